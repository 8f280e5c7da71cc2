#!/usr/bin/env python3
"""The files of `make dist` are complete, and need no more of a system than the manual says.

The test builds and unpacks them, and runs lintian and systemd-analyze. It installs nothing; tests/package does that.
Usage: check_package.py [BUILD_DIR]
"""
import os
import pathlib
import platform
import re
import subprocess
import sys
import tarfile
import tempfile
import urllib.parse
import zipfile
from collections.abc import Iterator

from check_docs import prose

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMMANDS = 20  # At least this many commands have a manual page.
FILES = ("lib/systemd/system/chronos.service", "lib/systemd/system/chronos-worker.service",
         "lib/systemd/system/chronos-sendmail.socket", "lib/systemd/system/chronos-sendmail@.service",
         "lib/systemd/system/chronos-failed.service", "lib/systemd/system/chronos-worker-failed.service",
         "lib/systemd/system/chronos-worker-stop.service", "lib/systemd/system/multi-user.target.d/chronos.conf",
         "lib/sysusers.d/chronos.conf", "lib/tmpfiles.d/chronos.conf", "share/man/man1/chronos.1.gz",
         "share/man/man1/chronos-job.1.gz", "share/bash-completion/completions/chronos",
         "share/fish/vendor_completions.d/chronos.fish", "share/doc/chronos/examples/chronos.yaml",
         "share/licenses/chronos/LICENSE", "share/licenses/chronos/BUNDLED.txt",
         "share/licenses/chronos/common/GPL-3", "share/licenses/chronos/common/LGPL-2.1",
         "share/doc/chronos/docs/README.md")
NOTICES = {"llhttp": "Fedor Indutny", "preact": "Jason Miller", "glibc": "Lesser General", "rocksdb": "Facebook",
           "gcc-runtime": "GCC RUNTIME LIBRARY EXCEPTION"}


def output(*command: object, cwd: pathlib.Path = ROOT) -> str:
    return subprocess.check_output([str(word) for word in command], cwd=cwd, text=True,
                                   env={**os.environ, "LC_ALL": "C"})


def check_links(top: pathlib.Path) -> Iterator[str]:
    """Every relative link of a Markdown file must lead to a file or directory of the same download."""
    for page in sorted(top.rglob("*.md")):
        for link in re.findall(r"\]\((?![a-z]+:)([^)#\s]+)", prose(page.read_text(encoding="utf-8"))):
            target = (page.parent / urllib.parse.unquote(link)).resolve()
            if not target.exists() or not target.is_relative_to(top.resolve()):
                yield f"{page} links to {link}, which is not in the download"


def check_tree(top: pathlib.Path, program: str, zsh: str) -> Iterator[str]:
    for name, mode in {program: 0o755, f"share/zsh/{zsh}/_chronos": 0o644, **dict.fromkeys(FILES, 0o644)}.items():
        if not (top / name).is_file() or (top / name).stat().st_mode & 0o7777 != mode:
            yield f"{top / name} is missing, or its mode is not {mode:o}"
    for path in top.rglob("*"):
        if path.is_dir() and path.stat().st_mode & 0o7777 != 0o755:
            yield f"the mode of the directory {path} is not 755"
        if path.is_file() and str(ROOT).encode() in path.read_bytes():
            yield f"{path} names a path of the build machine"
    if len(list(top.glob("share/man/man1/chronos-*.1.gz"))) < COMMANDS:
        yield f"{top} lacks manual pages"
    for name, text in NOTICES.items():
        if text not in (top / f"share/licenses/chronos/{name}.txt").read_text(encoding="utf-8"):
            yield f"{top} lacks the notice of {name}"
    yield from check_links(top)


def check_symbols(build: pathlib.Path, program: pathlib.Path) -> Iterator[str]:
    """The symbol versions must be those of RHEL 9: glibc 2.34, OpenSSL 3.0 and PAM 1.5."""
    if platform.freedesktop_os_release().get("VERSION_ID") != "12":
        print("SKIPPED symbols: only a build on Debian 12 runs with glibc 2.34")
        return
    versions = set(re.findall(r"Name: (\S+)", output("readelf", "-V", program, build / "chronos-keeper-pam")))
    allowed = re.compile(r"GLIBC_2\.([12]?\d|3[0-4])(\.\d)?|OPENSSL_3\.0\.0|LIBPAM_1\.[04]")
    yield from (f"the program needs {name}" for name in versions if not allowed.fullmatch(name))
    if "GLIBC_2.34" not in versions:
        yield "the program's symbol versions were not found"


def check_bundled(build: pathlib.Path) -> Iterator[str]:
    """Every archive on the linker's command line must have its package in packaging/bundled.txt."""
    bundled = (ROOT / "packaging/bundled.txt").read_text(encoding="utf-8")
    listed = re.findall(r"deb:(\S+)", bundled)
    of_compiler = {os.path.realpath(output("gcc", f"-print-file-name={name}").strip())
                   for name in re.findall(r" gcc:(\S+\.a) ", bundled)}
    link = output("ninja", "-C", build, "-t", "commands", "-s", "chronos")
    for archive in {os.path.realpath(path) for path in re.findall(r" (/\S+\.a)\b", link)} - of_compiler:
        package = output("dpkg-query", "-S", archive).split(":")[0]
        if package not in listed:
            yield f"packaging/bundled.txt lacks {package}"


def check_units(root: pathlib.Path) -> Iterator[str]:
    for name in ("bin/mkdir", "bin/kill", "bin/sh"):  # systemd looks for the programs that the units name.
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).touch(0o755)
    units = sorted(path for path in (root / "usr/lib/systemd/system").iterdir() if path.is_file())
    done = subprocess.run(["systemd-analyze", "verify", f"--root={root}", "--man=no", "--recursive-errors=no",
                           *(unit.name for unit in units)], capture_output=True, text=True, check=False)
    if done.returncode != 0 or done.stderr.strip():
        yield f"systemd does not accept the services: {done.stderr.strip()}"
    yield from (f"{unit.name} has a name that was not filled in" for unit in units
                if re.search(r"@\w+@", unit.read_text(encoding="utf-8")))


def check_sdks(dist: pathlib.Path, version: str) -> Iterator[str]:
    licence = (ROOT / "LICENSE").read_bytes()
    with zipfile.ZipFile(dist / f"chronos_tasks-{version}-py3-none-any.whl") as wheel:
        if [wheel.read(name) for name in wheel.namelist() if name.endswith("/LICENSE")] != [licence]:
            yield "the wheel lacks the licence"
    with tarfile.open(dist / f"chronos-tasks-{version}.tgz") as package:
        names = {f"package/{name}" for name in ("LICENSE", "README.md", "dist/index.mjs", "dist/index.cjs")}
        yield from (f"the npm package lacks {name}" for name in names - set(package.getnames()))


def check(build: pathlib.Path, work: pathlib.Path) -> Iterator[str]:
    dist = work / "dist"
    source = dist / "chronos-0.0.1-source.tar.gz"
    dist.mkdir()
    source.touch()
    output("tools/dist.py", "--build", build, "--out", dist, "--xz-level", 1)
    if source.exists():
        yield "a trial leaves the source archive in place, so `make dist` would sign the files of the trial"
    if output("sha256sum", "--check", "SHA256SUMS", cwd=dist).count(": OK") != len(list(dist.iterdir())) - 1:
        yield "SHA256SUMS omits a file"
    version = re.findall(r"^project\(chronos VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text("utf-8"), re.M)[0]
    (archive,), (deb,), (rpm,) = (dist.glob(f"chronos?{version}?*.{kind}") for kind in ("tar.gz", "deb", "rpm"))
    output("tar", "-x", "-p", "-f", archive, "-C", work)
    output("dpkg-deb", "-x", deb, work / "deb")
    output("sh", "-c", 'umask 022 && mkdir rpm && rpm2archive - <"$0" | tar -x -z -p -C rpm', rpm, cwd=work)
    top = work / archive.name.removesuffix(".tar.gz")
    yield from check_tree(top, "chronos", "site-functions")
    yield from check_tree(work / "deb/usr", "bin/chronos", "vendor-completions")
    yield from check_tree(work / "rpm/usr", "bin/chronos", "site-functions")
    if any((work / kind / "usr/bin/chronos").read_bytes() != (top / "chronos").read_bytes() for kind in ("deb", "rpm")):
        yield "the downloads contain different programs"
    yield from check_symbols(build, top / "chronos")
    depends = output("dpkg-deb", "-f", deb, "Depends")
    yield from (f"the Debian package does not depend on {name}"
                for name in ("libcurl4", "libpam0g", "libssl3", "tzdata") if name not in depends)
    yield from check_bundled(build)
    yield from check_units(work / "deb")
    yield from check_sdks(dist, version)
    found = subprocess.run(["lintian", "--allow-root", "--fail-on", "error,warning", deb], capture_output=True,
                           text=True, check=False)
    if found.returncode != 0 or re.search(r"^[EW]:", found.stdout, re.M):
        yield f"lintian: {found.stdout.strip()} {found.stderr.strip()}"


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        problems = list(check(ROOT / (sys.argv[1] if len(sys.argv) > 1 else "build/release"), pathlib.Path(directory)))
    print(*problems, f"the downloads have {len(problems)} problems", sep="\n")
    sys.exit(bool(problems))
