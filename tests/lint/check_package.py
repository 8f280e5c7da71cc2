#!/usr/bin/env python3
"""The Debian package, as far as it can be looked at without being installed.

Goal: it has what a server needs and nothing else, with the modes that belong to it; it depends on what
the program loads; its services are accepted by systemd; lintian finds nothing. Method: package the
build that is there, unpack it, look. What happens when it is installed: make test-package.
Usage: check_package.py [BUILD_DIR]
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMMANDS = 20  # at least so many have a page of their own
FILES = {
    "usr/bin/chronos": 0o755,
    "lib/systemd/system/chronos.service": 0o644,
    "lib/systemd/system/chronos-worker.service": 0o644,
    "usr/lib/sysusers.d/chronos.conf": 0o644,
    "usr/lib/tmpfiles.d/chronos.conf": 0o644,
    "usr/share/man/man1/chronos.1.gz": 0o644,
    "usr/share/man/man1/chronos-job.1.gz": 0o644,
    "usr/share/bash-completion/completions/chronos": 0o644,
    "usr/share/zsh/vendor-completions/_chronos": 0o644,
    "usr/share/fish/vendor_completions.d/chronos.fish": 0o644,
    "usr/share/doc/chronos/examples/chronos.yaml": 0o644,
}
LIBRARIES = {"libssl3", "libuv1", "libcurl4", "tzdata"}


def run(*argv, **options):
    return subprocess.run(argv, capture_output=True, text=True, check=False, **options)


def check_files(root, problems):
    for name, mode in FILES.items():
        path = root / name
        if not path.is_file():
            problems.append(f"{name} is missing")
        elif path.stat().st_mode & 0o7777 != mode:
            problems.append(f"{name} has mode {path.stat().st_mode & 0o7777:o}, not {mode:o}")
    for path in root.rglob("*"):
        if path.is_dir() and path.stat().st_mode & 0o7777 != 0o755:
            problems.append(f"{path.relative_to(root)}: directory of mode {path.stat().st_mode & 0o7777:o}")
        if path.is_file() and str(ROOT).encode() in path.read_bytes():
            problems.append(f"{path.relative_to(root)} names a path of the machine that built it")
    if len(list(root.glob("usr/share/man/man1/chronos-*.1.gz"))) < COMMANDS:
        problems.append("commands without a manual page")


def check_control(package, problems):
    fields = run("dpkg-deb", "-f", package, "Version", "Depends").stdout
    version = re.search(r"^project\(chronos VERSION ([\d.]+)", (ROOT / "CMakeLists.txt").read_text(
        encoding="utf-8"), re.M)[1]
    if f"Version: {version}\n" not in fields:
        problems.append(f"not of version {version}: {fields}")
    depends = {d.split()[0] for d in re.search(r"Depends: (.*)", fields)[1].split(", ")}
    if not LIBRARIES <= depends:
        problems.append(f"does not depend on {', '.join(LIBRARIES - depends)}")


def check_units(root, problems):
    """systemd looks for the programs that they name, which are all in the tree or faked there."""
    for name in ("bin/mkdir", "bin/kill"):
        path = root / name
        path.parent.mkdir(exist_ok=True)
        path.write_text("#!/bin/sh\n", encoding="utf-8")
        path.chmod(0o755)
    units = ["chronos.service", "chronos-worker.service"]
    done = run("systemd-analyze", "verify", f"--root={root}", "--man=no", "--recursive-errors=no",
               *units, env={**os.environ, "LC_ALL": "C"})
    if done.returncode != 0 or done.stderr.strip():
        problems.append(f"systemd does not accept the services: {done.stderr.strip()}")
    for name in units:
        for line in (root / "lib/systemd/system" / name).read_text(encoding="utf-8").splitlines():
            if "@" in line.split("@system-service")[0].split("~@privileged")[0]:
                problems.append(f"{name} has a word that was not filled in: {line}")


def main():
    build = sys.argv[1] if len(sys.argv) > 1 else "build/release"
    problems = []
    with tempfile.TemporaryDirectory() as directory:
        made = run("tools/deb.sh", build, directory, cwd=ROOT)
        if made.returncode != 0:
            sys.exit(made.stdout + made.stderr)
        package = made.stdout.strip().splitlines()[-1]
        root = pathlib.Path(directory) / "root"
        subprocess.run(["dpkg-deb", "-x", package, root], check=True)
        check_files(root, problems)
        check_control(package, problems)
        check_units(root, problems)
        found = run("lintian", "--allow-root", "--fail-on", "error,warning", package)
        if found.returncode != 0 or re.search(r"^[EW]:", found.stdout, re.M):
            problems.append(f"lintian: {found.stdout.strip()} {found.stderr.strip()}")
    for problem in problems:
        print(problem, file=sys.stderr)
    if problems:
        sys.exit(1)
    print("the package is in order")


if __name__ == "__main__":
    main()
