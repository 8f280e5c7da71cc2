"""Creates build/released/VERSION, in which the tests of a release find today's product.

Everything that stands for a user's program is taken from the release: the tests with their libraries and golden files,
the schemas from which they generate clients, the examples, the Kubernetes manifests, and the manual, including the
README of each SDK. The source code of the release's program is absent, so that no test can use it by mistake. That of
its dashboard remains, because the browser tests derive their cases from it; today's program serves the pages.
"""
import compileall
import contextlib
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Iterator

from tests.released.differences import Edit

ROOT = pathlib.Path(__file__).resolve().parents[2]
# These paths are links to today's tree.
LINKED = ("LICENSE", "package.json", ".gitignore", "packaging/systemd", "packaging/container", "tools/dist.py",
          "build/django6")
BUILT = {"node_modules", "dist", "build", "__pycache__"}


@contextlib.contextmanager
def locked(directory: pathlib.Path) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def remove(path: pathlib.Path) -> None:
    subprocess.run(["rm", "-rf", "--one-file-system", path], check=True)


@contextlib.contextmanager
def outdated(stamp: pathlib.Path, state: str) -> Iterator[bool]:
    """Yields true unless the stamp records this state, and records it if the block succeeds."""
    is_outdated = not stamp.exists() or stamp.read_text("ascii") != state
    if is_outdated:
        stamp.unlink(missing_ok=True)
    yield is_outdated
    stamp.write_text(state, "ascii")


def edited(text: str, edit: Edit) -> str:
    if edit.old not in text:
        raise SystemExit(f"FAILED  tests/released/differences.toml: {edit.file} lacks {edit.old!r}; correct the edit")
    return text.replace(edit.old, edit.new)


def extract(commit: str, tree: pathlib.Path, edits: list[Edit]) -> None:
    remove(tree)
    (tree / "build").mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", commit, ".", ":!src"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
    for name in LINKED:
        remove(tree / name)
        (tree / name).symlink_to(ROOT / name)
    subprocess.run([sys.executable, "tools/generate/generate.py", tree / "web/generated/types.ts"], cwd=tree,
                   check=True)
    for edit in edits:
        (tree / edit.file).write_text(edited((tree / edit.file).read_text("utf-8"), edit), "utf-8")


def sdk_digest() -> str:
    digest = hashlib.sha256()
    for directory, folders, names in os.walk(ROOT / "sdk"):
        folders[:] = sorted(set(folders) - BUILT)
        for path in (pathlib.Path(directory, name) for name in sorted(names)):
            digest.update(bytes(path) + path.read_bytes())
    return digest.hexdigest()


def copy_sdks(tree: pathlib.Path) -> None:
    """Replaces the SDKs with today's. They are copies because `npm pack` omits links."""
    guides = {path: path.read_bytes() for path in tree.glob("sdk/*/README.md")}
    # Building first saves each release a build. If it fails, a test that needs the SDK repeats it and reports why.
    subprocess.run([ROOT / "sdk/typescript/build.sh"], check=False, capture_output=True)
    remove(tree / "sdk")
    with locked(ROOT / "sdk/typescript"):  # The lock of build.sh.
        shutil.copytree(ROOT / "sdk", tree / "sdk", symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for path, text in guides.items():
        path.write_bytes(text)
    compileall.compile_dir(tree / "sdk/python", quiet=1)  # Some tests forbid their processes to write bytecode.


def prepare(version: str, commit: str, edits: list[Edit]) -> pathlib.Path:
    """Returns the tree of a release, after creating or updating it. Several tests may call this concurrently."""
    tree = ROOT / "build/released" / version
    tree.parent.mkdir(parents=True, exist_ok=True)
    layout = hashlib.sha256(pathlib.Path(__file__).read_bytes() + bytes(ROOT) + repr(edits).encode()).hexdigest()
    with locked(tree.parent):
        with outdated(tree / "build/tree.stamp", commit + layout) as needed:
            if needed:
                extract(commit, tree, edits)
        with outdated(tree / "build/sdk.stamp", sdk_digest()) as needed:
            if needed:
                copy_sdks(tree)
    return tree


def install_packages(package: pathlib.Path) -> bool:
    """Installs the locked dependencies of a released npm package in its own folder. Returns true on success."""
    stamp = package / "node_modules/.installed"
    with locked(package):
        if not stamp.exists():
            command = ["timeout", "300", "npm", "ci", "--prefer-offline", "--no-audit", "--no-fund"]
            if subprocess.run(command, cwd=package, check=False).returncode != 0:
                return False
            stamp.touch()
    return True
