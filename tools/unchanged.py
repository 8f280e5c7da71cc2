"""Finds the system tests of a release that would only repeat one of today's tests.

A released script is unchanged if it and its support code are the same today. The support code consists of the modules
that it imports and the files and folders that it names, and of their support code. Comments and the layout of Python
code do not count. If tools/releases.txt names an equivalent commit, the comparison starts from there.

The harness is support code of nearly every script, and is not compared. Instead, a few scripts always run: those that
use the released harness and schemas most, and the one that expects the harness's feature level.
"""
import ast
import collections
import functools
import pathlib
import posixpath
import re
import subprocess

import suite
from suite import ROOT

HARNESS = (*(f"tests/system/lib/{name}.py" for name in ("checks", "cluster", "processes", "rpc", "task_worker")),
           "proto/", "tools/generate/")
HARNESS_SAMPLES = ("http", "clients", "first_contact")
# Released tests use today's version of these paths (tests/released/tree.py), except for the guides of the SDKs.
PRODUCT = re.compile(r"(src|web/src|sdk|packaging/systemd|packaging/container)/(?!\w+/README.md)")
QUOTED_PATH = re.compile(r"""["']([\w.-]+/[\w./-]*|README\.md|docs|proto)(?=["'{])""")
QUOTED_NAME = re.compile(r"""["'/]([\w.-]+)(?=["':/])""")
MODULE = re.compile(r"^\s*(?:from ([\w.]+) )?import (\([^)]*\)|.*)", re.M)


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, encoding="utf-8", errors="replace")


def syntax(source: str) -> str:
    """Returns a form of Python code that is independent of its layout, comments and docstrings."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, (ast.Module, ast.ClassDef, ast.FunctionDef)) and ast.get_docstring(node):
            del node.body[0]
    return ast.dump(tree)


class Comparison:
    """The files of a release, compared with the working tree."""

    def __init__(self, commit: str) -> None:
        self.commit = commit
        self.edited = set(git("diff", "--name-only", "--no-renames", commit).splitlines())
        self.below = collections.defaultdict(set)  # The files that each path of a file or a folder stands for.
        for file in git("ls-tree", "-r", "--name-only", commit).splitlines():
            if not PRODUCT.match(file):
                for path in file, *map(str, pathlib.PurePosixPath(file).parents[:-1]):
                    self.below[path].add(file)

    @functools.cache
    def differs(self, path: str) -> bool:
        if path not in self.edited:
            return False
        if not path.endswith(".py") or not (ROOT / path).exists():
            return True
        return syntax(git("show", f"{self.commit}:{path}")) != syntax((ROOT / path).read_text("utf-8"))

    @functools.cache
    def used_by(self, path: str) -> set[str]:
        """Returns the files that a file of the tests imports or names."""
        if not path.startswith("tests/system/") or not (ROOT / path).exists():
            return set()
        text, folder = (ROOT / path).read_text("utf-8", "replace"), posixpath.dirname(path)
        paths = {f"{base}{name.rstrip('/')}" for name in QUOTED_PATH.findall(text) for base in ("", "tests/")}
        paths |= {f"{folder}/{name}{suffix}" for name in QUOTED_NAME.findall(text) for suffix in ("", ".py")}
        for package, imported in MODULE.findall(text):
            for module in package, *(f"{package}.{name}".lstrip(".") for name in re.findall(r"[\w.]+", imported)):
                paths |= {f"{module.replace('.', '/')}.py", f"{folder}/{module}.py"}
        if path.endswith(".js"):  # Its npm package determines its libraries.
            paths.add(folder)
        return {file for used in paths for file in self.below.get(used, ())}

    def support(self, script: str) -> set[str]:
        """Returns a script and its support code."""
        found = {script}
        while new := {file for path in found for file in self.used_by(path)} - found:
            found |= new
        return found


def unchanged_tests(release: suite.Release) -> set[str]:
    """Returns the names of the unchanged tests of a release, such as released.0.6.0.http."""
    scripts = suite.released_scripts(release)
    if not scripts:
        return set()
    has_equivalent = release.equivalent and git("rev-list", "-1", "--ignore-missing", release.equivalent)
    comparison = Comparison(release.equivalent if has_equivalent else release.commit)
    return {f"released.{release.version}.{name}" for name, script in scripts.items()
            if name not in HARNESS_SAMPLES and
            not any(comparison.differs(path) for path in comparison.support(script) if not path.startswith(HARNESS))}
