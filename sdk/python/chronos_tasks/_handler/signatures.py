"""The parameters and annotations of the functions and classes that an application defines."""
from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Sequence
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
    """The arguments that a task accepts. `supplied` has the names of those that its decorators add."""

    def __init__(self, task: str, function: Callable[..., Any], supplied: Sequence[str] = ()) -> None:
        outer = _wrapper_signature(function) if hasattr(function, "__wrapped__") else signature_of(function)
        whole = outer or signature_of(function)
        if unknown := set(supplied) - whole.parameters.keys():
            raise TypeError(f"task {task} has no parameter {min(unknown)!r}; remove it from the option supplied")
        parameters = [p for p in whole.parameters.values() if p.name not in supplied]
        if any(p.kind in (p.POSITIONAL_ONLY, p.VAR_POSITIONAL) for p in parameters):
            raise TypeError(f"task {task} must accept all its arguments by name, because its input is a JSON object")
        self._advice = "" if outer else (  # A wrapper with *args or **kwargs hides the arguments that it adds.
            f"; if a decorator of task {task} supplies an argument, name that argument in the task's option supplied")
        self.signature = whole.replace(parameters=parameters)
        self.positional = [p.name for p in parameters if p.kind == p.POSITIONAL_OR_KEYWORD]

    def check(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        """Raises TypeError if the task does not accept a call."""
        try:
            self.signature.bind(*args, **kwargs)
        except TypeError as error:
            raise TypeError(f"{error}{self._advice if str(error).startswith('missing') else ''}") from None
