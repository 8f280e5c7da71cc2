"""Reports failed attempts to Sentry. It needs the package sentry-sdk, and a call of sentry_sdk.init()."""
from __future__ import annotations

import contextlib
import importlib
from collections.abc import Iterator

from ._app import App
from ._handler.context import Context, is_failure

__all__ = ["install"]


def install(app: App) -> None:
    """Gives each attempt its own scope, and sends an event if the attempt fails, times out or crashes."""
    sentry = importlib.import_module("sentry_sdk")
    new_scope = getattr(sentry, "isolation_scope", None) or (lambda: sentry.Hub(sentry.Hub.current))  # Version 2 or 1.

    @contextlib.contextmanager
    def scope(context: Context) -> Iterator[None]:
        with new_scope():
            for name in ("task", "queue", "job_id", "attempt"):
                sentry.set_tag(f"chronos.{name}", getattr(context, name))
            yield

    @app.around_task
    def report(context: Context) -> Iterator[None]:
        with scope(context):
            try:
                yield
            except BaseException as error:
                if is_failure(context, error):
                    sentry.capture_exception(error)
                raise

    @app.on_process_crash
    def report_crash(error: Exception, context: Context) -> None:
        with scope(context):
            sentry.capture_exception(error)

    app.on_process_exit(lambda: sentry.flush(timeout=2))
