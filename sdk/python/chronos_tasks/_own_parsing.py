"""Recognizes a handler that annotates a parameter with a rich type, but parses the JSON value itself.

Release 0.4.0 converted nothing, so such a handler works there. Each form that is recognized here would raise an
exception for a converted value, so no handler that expects a conversion contains it.
"""
from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Callable
from typing import Any

_PARSERS = ("fromisoformat", "strptime", "isoparse", "parse_datetime", "parse_date", "parse_time", "UUID")


def _name(node: ast.AST | None) -> str:
    return node.id if isinstance(node, ast.Name) else ""


def _parsed_text(node: ast.AST) -> ast.AST | None:
    """Returns `x` for a call such as `UUID(x)` or `datetime.fromisoformat(x.replace("Z", ""))`."""
    if not (isinstance(node, ast.Call) and node.args and getattr(node.func, "attr", _name(node.func)) in _PARSERS):
        return None
    text = node.args[0]
    if isinstance(text, ast.Call) and isinstance(text.func, ast.Attribute) and text.func.attr == "replace":
        return text.func.value
    return text


def _used_dictionary(node: ast.AST) -> ast.AST | None:
    """Returns `x` for `Order(**x)` or `x["id"]`."""
    if isinstance(node, ast.keyword) and node.arg is None:
        return node.value
    if isinstance(node, ast.Subscript) and isinstance(getattr(node.slice, "value", None), str):
        return node.value
    return None


def parses_itself(function: Callable[..., Any], parameter: str, is_record: bool) -> bool:
    """Returns True if the source treats the parameter, or its items, as JSON. A record is a dataclass or a model."""
    try:
        nodes = list(ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function)))))
    except (OSError, TypeError, SyntaxError):
        return False
    texts = {parameter, *(_name(node.target) for node in nodes
                          if isinstance(node, (ast.For, ast.comprehension)) and _name(node.iter) == parameter)} - {""}
    return any(_name(_parsed_text(node)) in texts or is_record and _name(_used_dictionary(node)) == parameter
               for node in nodes)
