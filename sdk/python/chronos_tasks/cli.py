"""The options of `chronos-tasks`, for programs that offer the worker as a command of their own."""
from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from typing import Any

from ._app import App
from ._common.schedules import CONFIRMATIONS, describe

__all__ = ["add_worker_arguments", "execute"]

_RUN_OPTIONS = ("processes", "async_concurrency", "queues", "name", "prefetch", "drain_timeout", "token_file",
                "max_jobs", "max_memory", "capture_logs", "kill_leftovers", "complete_after_stop", "reload",
                "exit_when_idle")
_SYNC_OPTIONS = {"dry_run": "only print the changes that the synchronization would make", **CONFIRMATIONS}


def _label(text: str) -> str:
    if "=" not in text:
        raise argparse.ArgumentTypeError("a label must have the form KEY=VALUE")
    return text


def _concurrency(queues: Sequence[str]) -> dict[str, int | None]:
    parts = [queue.partition("=") for queue in queues]
    if any(sign and not number.isdecimal() for _, sign, number in parts):
        raise ValueError("a queue must have the form NAME or NAME=N, where N is a number")
    return {name: int(number) if sign else None for name, sign, number in parts}


def add_worker_arguments(parser: argparse.ArgumentParser, *, async_concurrency: int = 100) -> None:
    """Adds the options. Each is None unless it is given. `async_concurrency` is the default that the help shows."""
    add = parser.add_argument
    add("-p", "--processes", type=int, metavar="N",
        help="processes for synchronous handlers, and for isolated async ones (default: one for each CPU)")
    add("--async-concurrency", type=int, metavar="N",
        help=f"async handlers at a time in the shared process (default: {async_concurrency})")
    add("--isolate", action="store_true", default=None, help="give each running async handler a process to itself")
    add("-q", "--queue", dest="queues", action="append", metavar="NAME[=N]",
        help="take jobs only from this queue, and with N, run that many of them at a time; can be repeated")
    add("-l", "--label", dest="labels", action="append", type=_label, metavar="KEY=VALUE", help="add a worker label")
    add("--name", help="prefix of the worker's id (default: python)")
    add("--prefetch", type=int, metavar="N",
        help="maximum short jobs for each process; 1 disables prefetching (default: 1024)")
    add("--drain-timeout", type=float, metavar="SECONDS", help="time for handlers to finish at shutdown (default: 20)")
    add("--exit-when-idle", type=float, metavar="SECONDS", help="exit after this long without a job")
    add("--token-file", metavar="FILE",
        help="poll with the token in this file, and leave CHRONOS_TOKEN to the handlers' submits")
    add("--max-jobs", type=int, metavar="N", help="replace a process after this many jobs")
    add("--max-memory", type=float, metavar="MIB", help="replace a process that has this much memory after a job")
    add("--no-capture-logs", dest="capture_logs", action="store_false", default=None,
        help="do not store the log of a handler as the job's output")
    add("--kill-leftovers", action=argparse.BooleanOptionalAction,
        help="end the programs and threads that an isolated handler leaves running also after a success, or only after "
             "a stop (default: after a failure or a stop)")
    add("--complete-after-stop", action="store_true", default=None,
        help="complete the job of a handler that catches a request to stop and returns, unless it timed out")
    add("--reload", action="store_true", default=None, help="restart when a source file changes, for development")
    add("--debugger", action="store_true", default=None,
        help="let breakpoint() and debuggers use the terminal: run one job at a time, without time limits")
    add("--allow-missing-schedules", action="store_true", default=None,
        help="start although the app's schedules have never been synchronized, as during a migration")
    add("--sync-schedules", action="store_true", default=None,
        help="instead of running a worker, create, update and delete the app's schedules as it declares them")
    _add_sync_arguments(parser)


def _add_sync_arguments(parser: argparse.ArgumentParser) -> None:
    for name, text in _SYNC_OPTIONS.items():
        parser.add_argument(_flag(name), action="store_true", default=None, help=text)


def _flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _synchronize(app: App, options: Mapping[str, Any]) -> list[str]:
    """Synchronizes the schedules, and returns the lines to print."""
    # An override of sync_schedules() may lack the confirmations.
    confirmed = {name: True for name in CONFIRMATIONS if options.get(name)}
    dry_run = bool(options.get("dry_run"))
    return describe(app.sync_schedules(dry_run=dry_run, **confirmed), dry_run)


def execute(app: App, options: Mapping[str, Any]) -> None:
    """Runs the worker or synchronizes the schedules. It ignores unknown options and those that are None."""
    if options.get("sync_schedules"):
        if options.get("token_file"):
            raise ValueError("--token-file is the worker's token; --sync-schedules uses the app's own token")
        for line in _synchronize(app, options):
            print(line)
    elif given := [name for name in _SYNC_OPTIONS if options.get(name)]:
        raise ValueError(f"{_flag(given[0])} needs --sync-schedules")
    else:
        arguments = {name: options[name] for name in _RUN_OPTIONS if options.get(name) is not None}
        if isinstance(arguments.get("queues"), (list, tuple)) and any("=" in queue for queue in arguments["queues"]):
            arguments["queues"] = _concurrency(arguments["queues"])
        # Subclasses override run(), so these options are not among its arguments.
        app._isolates_all = bool(options.get("isolate"))
        app._allows_debugger = app._allows_debugger or bool(options.get("debugger"))
        app._allows_missing_schedules = app._allows_missing_schedules or bool(options.get("allow_missing_schedules"))
        labels = options.get("labels") or ()
        app.run(labels=labels if isinstance(labels, Mapping) else dict(label.split("=", 1) for label in labels),
                **arguments)
