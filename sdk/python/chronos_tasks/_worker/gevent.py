"""The adaptations of a worker whose standard library gevent has patched. They have no effect without gevent."""
from __future__ import annotations

import contextlib
import importlib
import socket
import sys
import threading
from collections.abc import Callable, Iterator


def raw(connection: socket.socket) -> socket.socket:
    """Returns a socket that honors MSG_DONTWAIT. The socket of gevent waits despite that flag."""
    return getattr(connection, "_sock", connection)


def raise_in_handler(error: BaseException) -> None:
    """Raises an exception in the task's handler. A signal can also interrupt gevent's hub or another greenlet."""
    gevent = sys.modules.get("gevent")
    if gevent is None or gevent.getcurrent().parent is None:
        raise error
    hub = gevent.get_hub()
    hub.loop.run_callback_threadsafe(hub.parent.throw, error)


def has_patched_threads() -> bool:
    """Returns True if a threading.Thread is only a greenlet, which cannot run during a blocking system call."""
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_module_patched("threading"))


def native_lock() -> threading.Lock:
    """Returns a lock for which a native thread can wait while gevent's hub is blocked."""
    monkey = sys.modules.get("gevent.monkey")
    lock: threading.Lock = monkey.get_original("threading", "Lock")() if monkey else threading.Lock()
    return lock


@contextlib.contextmanager
def in_native_thread(function: Callable[[], None]) -> Iterator[None]:
    """Calls the function in a native thread during the block, and then waits for it. This function needs gevent."""
    pool = importlib.import_module("gevent.threadpool").ThreadPool(1)
    with contextlib.ExitStack() as stack:
        stack.callback(pool.kill)
        with contextlib.suppress(RuntimeError):  # A process limit has been reached.
            stack.callback(pool.spawn(function).wait)
        yield
