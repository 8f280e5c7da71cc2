"""Does the work of `make dist`: writes the source archive, builds it from scratch, packs it, and signs the checksums.

The build runs in build/source and not in the checkout, so untracked files and earlier builds cannot affect it.
"""
import argparse
import os
import pathlib
import re
import shutil
import subprocess
import sys

import dist
import source_archive

ROOT = source_archive.ROOT
OUT = ROOT / "build/dist"
TREE = ROOT / "build/source"
# These variables change the output of the compiler or of an archiver.
IGNORED_VARIABLES = re.compile(r"CC|(C|CPP|LD)FLAGS|CPATH|C_INCLUDE_PATH|LIBRARY_PATH|LD_RUN_PATH|PKG_CONFIG.*|"
                               r"CMAKE_(?!BUILD_PARALLEL_LEVEL).*|GZIP|XZ_.*|TAR_OPTIONS|DPKG_DEB_.*|POSIXLY_CORRECT")
# ccache would rewrite the paths below its base directory, and the program's build id depends on them.
FIXED_VARIABLES = {"LC_ALL": "C.UTF-8", "TZ": "UTC", "PYTHONNOUSERSITE": "1", "CCACHE_BASEDIR": ""}


def run(*command: object) -> None:
    """Runs a command in the unpacked source. If the command fails, the program exits."""
    words = [str(word) for word in command]
    if subprocess.run(words, cwd=TREE, check=False).returncode != 0:
        sys.exit(f"make dist: `{' '.join(words)}` failed in {TREE}.")


def sign(key: pathlib.Path, namespace: str, message: bytes) -> bytes:
    """Returns an SSH signature. If the key is unusable, the program exits."""
    done = subprocess.run(["ssh-keygen", "-q", "-Y", "sign", "-f", key, "-n", namespace], input=message,
                          capture_output=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stderr.decode(errors='replace')}make dist: cannot sign with {key}. Set SIGNING_KEY to a "
                 "private SSH key that only you can read, or to the public part of a key in ssh-agent.")
    return done.stdout


def check_key(key: pathlib.Path, source: source_archive.Source) -> None:
    sign(key, "trial", b"")
    if key.suffix != ".pub" and any(key.samefile(ROOT / name) for name in source.names if (ROOT / name).exists()):
        sys.exit(f"make dist: the source archive would contain the key {key}. Move the key out of {ROOT}.")


def unpack(source: source_archive.Source) -> None:
    """Writes the source archive and unpacks it. Downloads of another source are deleted, so that none is signed."""
    archive, packed = OUT / f"chronos-{source.version}-source.tar.gz", source_archive.pack(source)
    if not archive.exists() or archive.read_bytes() != packed:
        for path in (*OUT.glob("chronos*"), *OUT.glob(f"{dist.SUMS}*")):
            if path.is_file():
                path.unlink()
        dist.write(archive, packed)
    if TREE.exists():
        shutil.rmtree(TREE)
    TREE.mkdir()
    run("tar", "-x", "-f", archive, "--strip-components=1", "--touch")
    print(archive, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="make dist", description=__doc__)
    parser.add_argument("--preset", choices=("release", "arm64"), default="release")
    parser.add_argument("--key", type=pathlib.Path, help="the SSH key that signs the checksums")
    args = dist.parse_with_parts(parser)
    key = args.key.expanduser().absolute() if args.key else None
    source = source_archive.examine()
    dist.maintainer()  # Invalid settings must be reported before the build.
    if key:
        check_key(key, source)
    if source.commit.endswith("-modified"):
        print("NOTE: the source has uncommitted changes, so only its archive reproduces these downloads. Files that "
              "git does not track are omitted.", file=sys.stderr)

    for name in list(filter(IGNORED_VARIABLES.fullmatch, os.environ)):
        del os.environ[name]
    os.environ.update(FIXED_VARIABLES, SOURCE_DATE_EPOCH=str(source.epoch))
    os.umask(0o022)
    unpack(source)
    run("web/packages.sh")  # The build would continue without the dashboard, which a download must have.
    run("cmake", "--preset", args.preset, "--log-level=WARNING", "-DCHRONOS_TESTS=OFF", "-DCHRONOS_WERROR=OFF",
        "-DCHRONOS_FIXED_PATHS=ON")
    run("cmake", "--build", "--preset", args.preset, "--target", "chronos")
    run(sys.executable, "tools/dist.py", "--build", f"build/{args.preset}", "--out", OUT, *args.parts)
    if key:
        dist.write(OUT / dist.SIGNATURE, sign(key, "file", (OUT / dist.SUMS).read_bytes()))
        print(OUT / dist.SIGNATURE)


if __name__ == "__main__":
    main()
