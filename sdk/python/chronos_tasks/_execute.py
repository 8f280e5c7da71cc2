"""One call of a handler, with its middleware and conversions. Workers and the testing helpers share this code."""
from __future__ import annotations

import asyncio
import contextlib
import inspect
from collections.abc import Callable
from typing import Any, Protocol

from ._handler import Context, Final
from ._hooks import Hooks, enter, enter_async
from ._jobs import to_json
from ._types import TaskTypes

RESULT_BYTES = 64 << 10


class Executable(Protocol):
    """The attributes of a Task that are needed to call its handler."""

    name: str
    function: Callable[..., Any]
    _signature: inspect.Signature
    _positional: list[str]
    _types: TaskTypes

    @property
    def _hooks(self) -> Hooks:
        ...


def _arguments(task: Executable, context: Context) -> dict[str, Any]:
    arguments = context.input
    if context.member_of and context.step:  # The item is the input, unless the step has its own.
        if not task._signature.parameters:
            return {}
        if task._positional and not isinstance(arguments, dict):
            arguments = {task._positional[0]: arguments}
        elif not isinstance(arguments, (dict, type(None))):
            raise Final(f"the item is not a JSON object, so {task.name} needs a positional parameter to receive it")
    if arguments is None:
        return {}
    if not isinstance(arguments, dict):
        raise Final(f"the input of {task.name} must be a JSON object with its arguments, or null")
    try:
        return task._types.decode_arguments(arguments)
    except ValueError as error:
        raise Final(str(error)) from error


def _result(task: Executable, context: Context, value: object) -> bytes:
    context._reject_late_result()
    try:
        result = b"null" if value is None else to_json(task._types.encode_result(value))
    except (TypeError, ValueError, RecursionError) as error:
        raise Final(f"the result is not JSON: {error}") from None
    if len(result) > RESULT_BYTES:
        raise Final(f"the result has {len(result)} bytes, and the limit is {RESULT_BYTES}; "
                    "store it elsewhere and return a reference")
    return result


def _call(task: Executable, context: Context) -> bytes:
    value = task.function(**_arguments(task, context))
    if inspect.iscoroutine(value):  # A synchronous decorator wraps an async function.
        value = asyncio.run(value)
    return _result(task, context, value)


def execute(task: Executable, context: Context) -> bytes:
    """Runs a synchronous handler and returns its JSON result. Raises Final for an invalid input or result."""
    if not (chain := task._hooks.around_task):
        return _call(task, context)
    with contextlib.ExitStack() as stack:
        enter(stack, chain, context)
        result = _call(task, context)
    return result


async def execute_async(task: Executable, context: Context) -> bytes:
    """Does the same as execute() on the running event loop."""
    async with contextlib.AsyncExitStack() as stack:
        await enter_async(stack, task._hooks.around_task, context)
        value = task.function(**_arguments(task, context))
        result = _result(task, context, await value if inspect.iscoroutine(value) else value)
    return result
