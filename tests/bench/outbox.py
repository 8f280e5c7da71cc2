#!/usr/bin/env tools/python
"""Compares the relays of the outboxes with a bulk submit of the same jobs.

    [SDK=path/to/sdk] [OLD_SDK=path/to/sdk] [SDK_PYTHON=python] [COUNT=20000] [ROUNDS=3] [RELAYS=Python,Django] \\
        tests/bench/outbox.py CHRONOS

In each round, a relay finds COUNT rows in PostgreSQL, and is timed from that poll until it has deleted them. One
further round warms it up. With OLD_SDK, the relays of that SDK take turns with those of SDK.
"""
import os
import pathlib
import shutil
import subprocess
import time
import uuid

from tests.bench.comparison import OLD_SDK, PYTHON, SDK, report
from tests.system.lib import node_sdk, processes
from tests.system.lib.cluster import temporary_directory
from tests.system.lib.outbox import World, guide, stop

from chronos_tasks import JobRequest  # The module above has added it to the path.

WAIT_S = 60
# Each program prints a line when its table exists.
PROGRAMS = {"Python": """
import psycopg
from chronos_tasks import App
from chronos_tasks.outbox import Outbox

outbox = Outbox(App("shop"))
print("ready", flush=True)
outbox.run_relay(psycopg.connect)
""", "Django": """
import os
import django
from django.conf import settings
from django.core.management import call_command

settings.configure(INSTALLED_APPS=["chronos_tasks.django"], CHRONOS={"NAMESPACE": "shop"}, USE_TZ=True,
                   DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.getenv("PGDATABASE")}})
django.setup()
call_command("migrate", verbosity=0)
print("ready", flush=True)
call_command("chronos_outbox")
""", "TypeScript": """
const { App, Outbox } = require(process.argv[1]);
const { Client } = require(process.argv[2]);
const outbox = new Outbox(new App('shop'));
console.log('ready');
outbox.startRelay(() => new Client());
"""}
SPEC = """format('{"task":{"name":"shop:echo","input":{"value":%%s}},"queue":"%%s"}', n, %(queue)s::text)"""
INSERT = f"INSERT INTO chronos_outbox (spec) SELECT {SPEC}::json FROM generate_series(1, %(count)s) AS n"
# As in a project, a hundred successive jobs share a generated idempotency key.
DJANGO_INSERT = f"""
    INSERT INTO chronos_tasks_outbox (key, created_at, error, request)
    SELECT gen_random_uuid(), now(), '', format('{{"project":"shop","spec":%%s,"fields":'
        '{{"idempotency_key":"batch-%%s-%%s"}},"has_generated_key":true}}', {SPEC},
        md5(%(queue)s::text || n / 100), n %% 100)
    FROM generate_series(1, %(count)s) AS n"""


def compiled(sdk: pathlib.Path) -> pathlib.Path:
    """Returns the TypeScript library of an SDK, which it builds in a copy."""
    copy = pathlib.Path(temporary_directory(), "typescript")
    shutil.copytree(sdk / "typescript", copy, ignore=shutil.ignore_patterns("node_modules", "dist"))
    (copy / "node_modules").symlink_to(node_sdk.SDK / "node_modules")
    subprocess.run(["node", "build.mjs"], cwd=copy, check=True)
    return copy / "dist/index.cjs"


def new_name() -> str:
    return f"bench_{uuid.uuid4().hex}"


class Relay:
    """A running relay with a database of its own."""

    def __init__(self, world: World, kind: str, sdk: pathlib.Path) -> None:
        self.world, name = world, new_name()
        self.table, self.insert = (("chronos_tasks_outbox", DJANGO_INSERT) if kind == "Django"
                                   else ("chronos_outbox", INSERT))
        with world.connect(autocommit=True) as server:
            server.execute(f"CREATE DATABASE {name}")
        self.database = world.connect(autocommit=True, dbname=name)
        self.database.execute(guide("Submitting from a database transaction", "sql"))
        command = [PYTHON, "-B", "-c", PROGRAMS[kind]]
        if kind == "TypeScript":
            driver = world.node_project / "node_modules/pg"
            library = node_sdk.SDK / "dist/index.cjs" if sdk == node_sdk.SDK.parent else compiled(sdk)
            command = ["node", "-e", PROGRAMS[kind], str(library), str(driver)]
        self.process = processes.start(command, stdout=subprocess.PIPE,
                                       env={**world.env, "PYTHONPATH": str(sdk / "python"), "PGDATABASE": name})
        assert self.process.stdout.readline() == b"ready\n"

    def wait_while(self, query: str, interval: float) -> None:
        deadline = time.monotonic() + WAIT_S
        while self.database.execute(query).fetchone():
            assert time.monotonic() < deadline, f"the relay makes no progress: {query}"
            time.sleep(interval)

    def time(self, count: int) -> float:
        self.database.execute(f"VACUUM {self.table}")
        self.database.execute(self.insert, {"queue": (queue := new_name()), "count": count})
        (last, now), = self.database.execute(f"SELECT max(id), now() FROM {self.table}")
        self.wait_while(f"""SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_stat_activity WHERE query_start > '{now}'
            AND datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid())""", 0.002)
        start = time.perf_counter()
        for condition in f"id = {last}", "true":  # The first one is much cheaper to test.
            self.wait_while(f"SELECT 1 FROM {self.table} WHERE {condition} LIMIT 1", 0.01)
        seconds = time.perf_counter() - start
        assert self.world.client.demand(queue) == count
        return seconds


def time_bulk_submit(world: World, count: int) -> float:
    queue, start = new_name(), time.perf_counter()
    world.client.submit_many(JobRequest.task("shop:echo", {"value": n}, queue=queue) for n in range(count))
    return time.perf_counter() - start


def main() -> None:
    count, rounds = int(os.environ.get("COUNT", "20000")), int(os.environ.get("ROUNDS", "3"))
    world = World(1)
    for kind in os.environ.get("RELAYS", ",".join(PROGRAMS)).split(","):
        relays = [Relay(world, kind, sdk) for sdk in (SDK, OLD_SDK) if sdk]
        for relay in relays:
            relay.time(count // 2)
        bulk, times, *old = zip(*[[time_bulk_submit(world, count), *(relay.time(count) for relay in relays)]
                                  for _ in range(rounds)])
        report(f"{kind} relay, {count} rows", times, "submit_many()", bulk)
        if old:
            report(f"{kind} relay of the old SDK", old[0], "this SDK", times)
        for relay in relays:
            stop(relay.process)


if __name__ == "__main__":
    main()
