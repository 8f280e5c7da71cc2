"""The parameters and annotations of the functions and classes that an application defines."""
from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from typing import Any

# From Python 3.14 on, reading an annotation evaluates it. This format keeps an undefined name as a ForwardRef.
if sys.version_info >= (3, 14):
    from annotationlib import Format, get_annotations

    def signature_of(function: Callable[..., Any], follow_wrapped: bool = True) -> inspect.Signature:
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)

    def annotations_of(kind: type) -> dict[str, Any]:
        return next(filter(None, (get_annotations(base, format=Format.FORWARDREF) for base in kind.__mro__)), {})
else:
    def signature_of(function: Callable[..., Any], follow_wrapped: bool = True) -> inspect.Signature:
        return inspect.signature(function, follow_wrapped=follow_wrapped)

    def annotations_of(kind: type) -> dict[str, Any]:
        return getattr(kind, "__annotations__", {})


def _wrapper_signature(function: Callable[..., Any]) -> inspect.Signature | None:
    """Returns the signature of a decorator's wrapper, or None if it does not name all the arguments that it accepts."""
    try:
        signature = signature_of(function, follow_wrapped=False)
    except ValueError:  # The wrapper is written in C.
        return None
    is_open = any(p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD) for p in signature.parameters.values())
    return signature if hasattr(function, "__signature__") or not is_open else None


class Parameters:
    """The arguments that a task accepts.

    A wrapper with *args or **kwargs may supply any argument of the function that it wraps, so all are optional.
    """

    def __init__(self, task: str, function: Callable[..., Any]) -> None:
        self._task = task
        outer = _wrapper_signature(function) if hasattr(function, "__wrapped__") else signature_of(function)
        self.signature = outer or signature_of(function)
        parameters = self.signature.parameters.values()
        if any(p.kind in (p.POSITIONAL_ONLY, p.VAR_POSITIONAL) for p in parameters):
            raise TypeError(f"task {task} must accept all its arguments by name, because its input is a JSON object")
        self.positional = [p.name for p in parameters if p.kind == p.POSITIONAL_OR_KEYWORD]
        self._required = [p.name for p in parameters if p.name in self.positional and p.default is p.empty]
        if not outer:
            self.signature = self.signature.replace(
                parameters=[p if p.kind == p.VAR_KEYWORD else p.replace(default=None) for p in parameters])

    def check(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        """Raises TypeError if the task does not accept a call, or if the names of its arguments are unknown."""
        given = self.signature.bind(*args, **kwargs).arguments
        if args and (missing := [name for name in self._required if name not in given]):
            raise TypeError(f"missing a required argument: {missing[0]!r}; if a decorator of task {self._task} "
                            "supplies an argument, pass the others by name")
