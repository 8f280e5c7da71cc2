"""Writes the source archive, from which `make dist` builds all other downloads.

The archive depends only on the commit and on the names, contents and executable bits of the files. It records all of
these, so an unpacked archive yields the same archive again.
"""
import dataclasses
import gzip
import io
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
MANIFEST = "MANIFEST"  # The list of files. Only the archive has it.
STAMP = "cmake/commit.cmake"
STAMP_LINE = re.compile(r'^set\((commit|commit_date) "(.*)"\)', re.M)


@dataclasses.dataclass
class Source:
    version: str
    commit: str  # A hash, which "-modified" may follow, or "unknown".
    epoch: int
    names: list[str]


def git(*arguments: str) -> str:
    done = subprocess.run(["git", "--no-optional-locks", "-c", f"safe.directory={ROOT}", *arguments], cwd=ROOT,
                          stdout=subprocess.PIPE, encoding="utf-8", check=False)
    if done.returncode != 0:
        sys.exit(f"Cannot read the source tree: `git {' '.join(arguments)}` failed.")
    return done.stdout


def stamp() -> dict[str, str]:
    return dict(STAMP_LINE.findall((ROOT / STAMP).read_text(encoding="utf-8")))


def commit() -> str:
    if (ROOT / ".git").exists():
        changes = git("status", "--porcelain", "--untracked-files=no")
        return git("rev-parse", "HEAD").strip() + ("-modified" if changes else "")
    recorded = stamp()["commit"]
    return "unknown" if recorded.startswith("$") else recorded


def epoch() -> int:
    """Returns the date of the downloads. A copy of a checkout without its history has only the dates of its files."""
    if date := os.environ.get("SOURCE_DATE_EPOCH"):
        if not date.isdecimal():
            sys.exit(f"SOURCE_DATE_EPOCH is {date!r}. Set it to a number of seconds since 1970, or unset it.")
        return int(date)
    date = git("log", "-1", "--no-show-signature", "--format=%ct") if (ROOT / ".git").exists() else (
        stamp()["commit_date"])
    return int((ROOT / "LICENSE").stat().st_mtime if date.startswith("$") else date)


def file_names() -> list[str]:
    """Returns the files that git tracks, those of the manifest, or else all that .gitignore does not exclude."""
    if (ROOT / ".git").exists():
        return [name for name in git("ls-files", "-z").split("\0")[:-1] if os.path.lexists(ROOT / name)]
    if (ROOT / MANIFEST).exists():
        names = (ROOT / MANIFEST).read_text(encoding="utf-8").splitlines()
        if missing := [name for name in names if not os.path.lexists(ROOT / name)]:
            sys.exit(f"{MANIFEST} lists {missing[0]}, which does not exist. Restore the file, or remove its line.")
        return names
    with tempfile.TemporaryDirectory() as empty:
        git("init", "--quiet", "--bare", empty)
        return git(f"--git-dir={empty}", "--work-tree=.", "ls-files", "-z", "--others",
                   "--exclude-per-directory=.gitignore").split("\0")[:-1]


def examine() -> Source:
    version = re.findall(r"^project\(chronos VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text("utf-8"), re.M)[0]
    return Source(version, commit(), epoch(), sorted({MANIFEST, *file_names()}))


def content(source: Source, name: str) -> bytes:
    if name == MANIFEST:
        return "".join(f"{line}\n" for line in source.names).encode()
    if name == STAMP:
        values = {"commit": source.commit, "commit_date": source.epoch}
        return STAMP_LINE.sub(lambda line: f'set({line[1]} "{values[line[1]]}")',
                              (ROOT / STAMP).read_text(encoding="utf-8")).encode()
    return (ROOT / name).read_bytes()


def pack(source: Source) -> bytes:
    """Returns the compressed archive. Its files belong to root and have the date of the source."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT, encoding="utf-8") as archive:
        for name in source.names:
            path, member = ROOT / name, tarfile.TarInfo(f"chronos-{source.version}/{name}")
            member.mtime = source.epoch
            if path.is_symlink():
                member.type, member.linkname, member.mode = tarfile.SYMTYPE, os.readlink(path), 0o777
                archive.addfile(member)
                continue
            data = content(source, name)
            member.size = len(data)
            member.mode = 0o755 if name != MANIFEST and path.stat().st_mode & 0o100 else 0o644
            archive.addfile(member, io.BytesIO(data))
    return gzip.compress(packed.getvalue(), compresslevel=6, mtime=0)
