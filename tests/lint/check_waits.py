#!/usr/bin/env tools/python
"""Goal: no test ignores that a wait has reached its time limit.

Method: a polling function reports the limit only through its result. These are poll_for(), the functions in POLLING,
and each function that returns the result of another one. A statement that only calls such a function is rejected.
Functions are matched by name: those of tests/system/lib in all files, and the others in their own file.
"""
import ast
import pathlib
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
LIBRARY = ROOT / "tests/system/lib"
POLLING = {"poll_for", "poll_exit", "digests_equal", "grow"}
EXAMPLE = """
def is_up():
    return bool(checks.poll_for(up, 1))
def start():
    def inner():
        return is_up()
    assert is_up()
    w.is_up()
    poll_for(up, 1)
start()
"""


def callee(node: ast.AST | None) -> str:
    """Returns the name of the function that an expression calls, apart from bool(), or an empty string."""
    if not isinstance(node, ast.Call):
        return ""
    name: str = getattr(node.func, "id", getattr(node.func, "attr", ""))
    return callee(node.args[0]) if name == "bool" and node.args else name


def statements(node: ast.AST, in_functions: bool = True) -> Iterator[ast.AST]:
    """Yields the statements below a node, including those in nested functions if requested."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, field, ()):
            yield child
            if in_functions or not isinstance(child, ast.FunctionDef):
                yield from statements(child, in_functions)


def returned(function: ast.FunctionDef) -> set[str]:
    """Returns the names of the functions whose result this function returns."""
    return {callee(node.value) for node in statements(function, False) if isinstance(node, ast.Return)}


def polling(trees: list[ast.Module], known: set[str]) -> set[str]:
    """Returns the known polling functions together with those that the modules define."""
    functions = [(node.name, returned(node)) for tree in trees for node in statements(tree)
                 if isinstance(node, ast.FunctionDef)]
    while more := {name for name, callees in functions if callees & known} - known:
        known = known | more
    return known


def discarded(tree: ast.Module, known: set[str]) -> list[tuple[int, str]]:
    """Returns the line and the function of each discarded result."""
    names = polling([tree], known)
    return sorted((node.lineno, callee(node.value)) for node in statements(tree)
                  if isinstance(node, ast.Expr) and callee(node.value) in names)


def main() -> int:
    assert discarded(ast.parse(EXAMPLE), POLLING) == [(8, "is_up"), (9, "poll_for")]
    trees = {path: ast.parse(path.read_bytes(), path) for folder in ("tests", "tools")
             for path in sorted((ROOT / folder).rglob("*.py")) if "node_modules" not in path.parts}
    shared = polling([tree for path, tree in trees.items() if path.parent == LIBRARY], POLLING)
    found = [(path, *place) for path, tree in trees.items() for place in discarded(tree, shared)]
    for path, line, name in found:
        print(f"FAILED  {path.relative_to(ROOT)}:{line}: the result of {name}() is discarded; "
              "check it, or use a wait that raises, such as wait_for()")
    print(f"{len(trees)} files, {len(found)} discarded results")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
