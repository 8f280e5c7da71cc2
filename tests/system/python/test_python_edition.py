#!/usr/bin/env tools/python
"""The editions of the Python SDK have the defaults that the manual states, and the testing helpers follow them.

It also checks the sources that a worker of edition 2 loads. No cluster is needed.
"""
import argparse
import ast
import asyncio
import functools
import json
import os
import re
import sys
from datetime import date

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT

sys.path.insert(0, str(ROOT / "sdk/python"))

from chronos_tasks import App, cli, testing  # noqa: E402
from chronos_tasks._common import editions as _editions, http as _http  # noqa: E402
from chronos_tasks._handler import context as _handler  # noqa: E402
from chronos_tasks._worker import attempt as _attempt  # noqa: E402

PACKAGE = ROOT / "sdk/python/chronos_tasks"
ENV = {"PATH": os.environ["PATH"], "PYTHONPATH": str(PACKAGE.parent), "PYTHONDONTWRITEBYTECODE": "1"}
# The names with an underscore that the SDK uses but does not define, apart from those of edition 1 and Celery.
FOREIGN_NAMES = {
    "_exit", "_fields", "_replace",  # The standard library documents these as public.
    "_sock",  # gevent
    "_initialize_channel_and_stub",  # OpenTelemetry
}


def error_of(function, *args, **kwargs):
    try:
        function(*args, **kwargs)
    except (AssertionError, RuntimeError, TypeError, ValueError) as error:
        return str(error)
    return ""


def python(code):
    return "".join(processes.run([sys.executable, "-c", code], 60, env=ENV)[1:]).strip()


def test_manual(c):
    section = (ROOT / "docs/reference/editions.md").read_text().partition("\n## Python SDK\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| (.+?) \| `(.+?)` \| `(.+?)` \|", section, re.M)
    c.equal("the manual has exactly the table of the SDK", rows,
            [("The first argument", *values) if name == "first_argument" else (f"`{name}`", *map(repr, values))
             for name, *values in zip(_editions.Defaults._fields, *_editions.EDITIONS.values())])
    c.check("each row is a difference", all(old != new for _, old, new in rows))


def behavior(app):
    """Returns the name of a task, the type of an argument after its JSON, and whether an argument may be missing."""
    def decorated(day: date, other: int):
        return type(day).__name__

    task = app.task("work")(functools.wraps(decorated)(lambda **arguments: decorated(**arguments)))
    day = date(2027, 1, 2) if app._strict else "2027-01-02"
    with testing.eager(app):
        results = {task.submit(day, 1).result(), testing.run(app, task.request(day, 1))}
    return task.name, *results, not error_of(task.request, day=day), app._track_leftovers


def test_options(c):
    old, new = ("work", "str", True, True), ("shop:work", "date", False, False)
    c.equal("without an edition, the first one applies", behavior(App(name="shop")), old)
    c.equal("edition 2 changes each default, also in the testing helpers", behavior(App("shop", edition=2)), new)
    c.equal("options override edition 2", behavior(App(
        "shop", edition=2, namespaced=False, strict=False, defaults={"supplied": None}, track_leftovers=True)), old)
    c.equal("options override edition 1", behavior(App(
        name="shop", namespaced=True, strict=True, defaults={"supplied": []}, track_leftovers=False)), new)
    apps = App("shop"), App("shop", edition=2), App(address="shop", name="blog", edition=2)
    c.equal("the first argument is the address in edition 1, and the name in edition 2",
            [(app._name, app._address) for app in apps], [("", "shop"), ("shop", None), ("blog", "shop")])
    for args, options, remedy in (
            (["node:7400"], {}, "address="), (["node"], {"name": "shop"}, "address="), ([["node"]], {}, "address="),
            ([], {"address": "node"}, "needs a name"), (["a"], {"address": "b", "edition": 1}, "cannot be given"),
            *(([], {"edition": value}, "from 1 to 2, or upgrade") for value in (0, 3, "2", 2.0, True, None))):
        c.check(f"App(*{args}, **{options}) is rejected with the remedy",
                remedy in error_of(App, *args, **{"edition": 2, **options}))
    app = App("shop", edition=2)
    app.task("work", cancel_tasks_on_failure=True)(asyncio.sleep)
    c.check("cancel_tasks_on_failure is rejected for a shared handler", "isolate=True" in error_of(app.run))


def test_own_command(c):
    """The new options of the worker must not disturb a program that has its own command and its own run()."""
    class Subclass(App):
        def run(self, *, labels):
            calls.append((self._allows_debugger, self._isolates_all))

    calls, parser = [], argparse.ArgumentParser()
    parser.add_argument("--debug", action="store_true")
    cli.add_worker_arguments(parser)
    for arguments in (["--debug"], ["--debugger", "--isolate"]):
        cli.execute(Subclass(), vars(parser.parse_args(arguments)))
    c.equal("the program keeps its --debug, and run() gets no new argument", calls, [(False, False), (True, True)])
    c.equal("the abbreviations of --max-memory remain valid",
            {parser.parse_args(["--max-memory"[:size], "5"]).max_memory for size in range(7, 13)}, {5})


def test_django(c):
    def configured(**setting):
        return python(f"import json\nfrom django.conf import settings\nsettings.configure(CHRONOS={setting!r})\n"
                      "from chronos_tasks.django import app\n"
                      "print(json.dumps([app._prefix, app._strict, app._track_leftovers, app._default_supplied]))")

    for setting, expected in (
            ({}, ["", False, True, None]), ({"EDITION": 2}, ["shop:", True, False, []]),
            ({"EDITION": 2, "NAMESPACED": False, "STRICT": False, "TRACK_LEFTOVERS": True}, ["", False, True, []])):
        c.equal(f"the setting {setting}", configured(NAME="shop", **setting), json.dumps(expected))
    c.check("an unknown edition names the setting",
            'ImproperlyConfigured: CHRONOS["EDITION"]: unknown edition 3' in configured(NAME="shop", EDITION=3))
    c.check("edition 2 needs a name", 'ImproperlyConfigured: set CHRONOS["NAME"]' in configured(EDITION=2))
    for edition in 1, 2:
        output = python(f"""
import contextvars, threading
from asgiref.sync import sync_to_async
from django.conf import settings
settings.configure(CHRONOS={{"NAME": "shop", "EDITION": {edition}}})
from chronos_tasks import testing
from chronos_tasks.django import app
variable = contextvars.ContextVar("variable", default="clean")
@app.task
async def query():
    variable.set("leaked")
    return await sync_to_async(threading.get_ident)()
print(testing.run(app, query.request()) == threading.get_ident(), variable.get())""")
        c.equal(f"edition {edition}: run() leaks no context variable, and only edition 2 queries in the test's thread",
                output, f"{edition == 2} clean")


def test_lifespan(c):
    app, events = App("shop", edition=2), []
    app.on_process_start(lambda: events.append("start"))
    app.on_process_exit(lambda: events.append("exit"))

    @app.on_process_start
    async def open_pool():
        events.append(asyncio.get_running_loop())

    @app.on_process_exit
    async def close_pool():
        events.append("close")

    @app.task
    async def query():
        return asyncio.get_running_loop() in events

    async def async_test():
        async with testing.lifespan(app):
            with testing.eager(app):
                return [await testing.run_async(app, query.request()), await (await query.submit_async()).result()]

    with testing.lifespan(app):
        c.equal("an async block works inside a synchronous one", asyncio.run(async_test()), [True, True])
    events.clear()
    c.check("run() rejects a task in place of its request", "task.request(" in error_of(testing.run, app, query))
    advice = _http.Endpoints("shop", "", None, None).advice(_http.Unreachable("UNAVAILABLE", ""))
    c.check("an unreachable address that can be the app's name points to the edition", "edition=2" in advice, advice)
    c.equal("async handlers run on the loop of the start hooks, and the exit hooks run in reverse order",
            (asyncio.run(async_test()), events[0], events[2:]), ([True, True], "start", ["close", "exit"]))
    events.clear()
    with testing.lifespan(app):
        error = error_of(testing.run, app, query.request())
    c.equal("a synchronous block calls the synchronous hooks", events, ["start", "exit"])
    c.check("it rejects a handler that would lack the async ones", "async with" in error, error)
    c.equal("the rejection ends with the block", testing.run(app, query.request()), False)


def private_names(tree):
    """Yields the names with one leading underscore that a module reads as attributes, and those of other packages."""
    imported = {alias.asname or alias.name for node in ast.walk(tree) if isinstance(node, ast.Import)
                for alias in node.names}
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute):
            yield node.attr, getattr(node.value, "id", None) in imported
        elif isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("getattr", "hasattr"):
            yield getattr(node.args[1], "value", ""), False
        elif isinstance(node, ast.Import) or isinstance(node, ast.ImportFrom) and not node.level:
            yield from ((part, True) for alias in node.names
                        for part in f"{getattr(node, 'module', '')}.{alias.name}".split("."))


def foreign_names(paths, others=()):
    """Returns the private names that the files use, although neither they nor the others define them."""
    trees = {path: ast.parse(path.read_bytes()) for path in (*paths, *others)}
    defined = {getattr(node, "name", None) or getattr(node, "attr", None) or getattr(node, "id", None)
               for tree in trees.values() for node in ast.walk(tree)
               if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)
               or isinstance(getattr(node, "ctx", None), ast.Store)}
    return {name for path in paths for name, is_foreign in private_names(trees[path])
            if re.match("_[^_]", str(name)) and (is_foreign or name not in defined)}


def test_private_attributes(c):
    plain = [path for path in PACKAGE.rglob("*.py") if path.parent.name not in ("edition1", "celery")]
    c.equal("edition 2 uses no private name of the standard library", foreign_names(plain) - FOREIGN_NAMES, set())
    found = foreign_names(list(PACKAGE.glob("_worker/edition1/*.py")), plain)
    c.check("the same search finds those of edition 1",
            {"_exception", "_cancel_message", "_current_frames", "_target", "_thread"} <= found, found)


def test_transitions(c):
    attempt = _attempt.Attempt({"attempt": {"job_id": "j1", "fencing_token": 1}}, 0)
    attempt.advance(_attempt.State.ENDED)
    c.equal("an attempt cannot end twice", error_of(attempt.advance, _attempt.State.ENDED),
            "job j1 went from ENDED to ENDED")
    context = _handler.Context(attempt.assignment, print, False)
    c.equal("a handler cannot skip its failure hooks", error_of(context._advance, _handler.Phase.FAILED),
            "job j1 went from HANDLING to FAILED")


def test_without_fork(c):
    output = python(
        "import asyncio, os, signal, ssl, sys, uuid\n"
        "sys.modules.update(dict.fromkeys(['fcntl', 'resource', 'termios']))\n"
        "del os.fork, os.register_at_fork, os.sysconf, os.killpg, signal.SIGKILL, signal.SIGUSR1\n"
        "from chronos_tasks import App, testing\n"
        "app = App('shop', edition=2)\n"
        "print(testing.run(app, app.task('one')(lambda: 1).request()))\n"
        "app.run()")
    c.check("without the POSIX modules, tests work, and a worker names the remedy",
            output.startswith("1\n") and output.endswith("run the worker in WSL or in a container"), output)


if __name__ == "__main__":
    checks.run(test_manual, test_options, test_own_command, test_django, test_lifespan, test_private_attributes,
               test_transitions, test_without_fork)
