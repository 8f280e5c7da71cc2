"""The connections of async handlers in a project with TRACK_LEFTOVERS, which is the default of edition 1.

The module is frozen, like the package chronos_tasks._edition1.
"""
from __future__ import annotations

from collections.abc import AsyncIterator, Callable

from asgiref.sync import ThreadSensitiveContext, sync_to_async

from .. import Context
from .._handler.context import is_out_of_memory


def async_middleware(warn_of_rollback: Callable[[], None],
                     close_all: Callable[[], None]) -> Callable[[Context], AsyncIterator[None]]:
    """Returns middleware that gives each job its own thread for the ORM, as Django does for an ASGI request."""
    async def around_async(context: Context) -> AsyncIterator[None]:
        async with ThreadSensitiveContext():  # type: ignore[no-untyped-call]
            try:
                yield
            except BaseException as error:
                # If the job's thread could not start, starting it now would run the call that has just failed.
                if not (isinstance(error, RuntimeError) and is_out_of_memory(error)):
                    await _in_thread(close_all)
                raise
            await _in_thread(warn_of_rollback, close_all)

    return around_async


async def _in_thread(*steps: Callable[[], None]) -> None:
    """Runs the steps of a cleanup in the job's thread. A lack of memory here must not change the job's outcome."""
    try:
        await sync_to_async(lambda: [step() for step in steps])()
    except Exception as error:
        if not is_out_of_memory(error):
            raise
