#!/usr/bin/env tools/python
"""Goal: the relays of both SDKs keep working with a large backlog, a long transaction, PgBouncer and a new primary.

Method: real PostgreSQL servers. Each scenario has a table for each language, and the relays run at the same time.
"""
import collections
import contextlib
import random

from tests.system.lib import checks
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.outbox import WAIT_S, World, guide, spec, stop
from tests.system.lib.postgres import Postgres

RELAYS = ("psycopg", "pg")
BACKLOG = 50_000


@contextlib.contextmanager
def relays(c, w, scenario, prepare=lambda name: None, drivers=RELAYS, **env):
    """Creates a table for each driver, calls `prepare` with its name, and runs a relay. Yields the names."""
    names = [f"{scenario}_{driver}" for driver in drivers]
    for name in names:
        w.create_table(name)
        prepare(name)
    running = [w.start(driver, name, "relay", **env) for driver, name in zip(drivers, names)]
    yield names
    c.equal("the relays stop", list(map(stop, running)), [0] * len(running))


def count(w, name):
    return w.postgres.query(f"SELECT count(*) FROM {name}")[0]


def replacing(name, value, key):
    return spec(name, value, unique={"key": f"{name}:{key}", "on_conflict": "UNIQUE_CONFLICT_REPLACE"})


@contextlib.contextmanager
def long_transaction(w):
    """Keeps PostgreSQL from removing the rows that are deleted meanwhile."""
    with w.connect() as connection:
        connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        connection.execute("SELECT pg_current_xact_id()")
        yield


def busy_key(c, w):
    def prepare(name):
        w.postgres.query(f"INSERT INTO {name} (spec, unique_key) SELECT '{replacing(name, 0, 'busy')}', '{name}:busy' "
                         f"FROM generate_series(1, {2 * BACKLOG}); DELETE FROM {name} WHERE id <= {BACKLOG};"
                         f"ANALYZE {name}")

    with long_transaction(w), relays(c, w, "busy", prepare) as names:
        for name in names:
            w.insert(name, spec(f"{name}_other", 1))
        for name in names:
            c.check(f"{name}: the backlog drains", poll_for(lambda: count(w, name) < BACKLOG - 500, WAIT_S, 0.5))
            c.check(f"{name}: another row overtakes it", poll_for(lambda: w.values(f"{name}_other"), WAIT_S, 0.5))


def blocked_backlog(c, w):
    def prepare(name):
        w.postgres.query(f"INSERT INTO {name} (spec, unique_key) SELECT '{{}}', 'key' || i % 100 "
                         f"FROM generate_series(1, {BACKLOG}) AS i")
        w.insert(name, spec(name, 1))

    with relays(c, w, "blocked", prepare) as names:
        for name in names:
            c.check(f"{name}: a row overtakes the rows that wait", poll_for(lambda: w.values(name), WAIT_S, 0.5))


def mixed_keys(c, w):
    """Two relays in different languages share a table. Half of the rows lack the column unique_key."""
    generator, name = random.Random(checks.SEED), "mixed"
    keys = [generator.choice([None, "busy", generator.randrange(20), generator.randrange(2000)]) for _ in range(2000)]
    w.create_table(name)
    with long_transaction(w):
        with w.connect() as connection:
            connection.cursor().executemany(f"INSERT INTO {name} (spec, unique_key) VALUES (%s, %s)", [
                (spec(name, i), None) if key is None else
                (replacing(name, i, key), generator.choice([None, f"{name}:{key}"])) for i, key in enumerate(keys)])
        running = [w.start(driver, name, "relay") for driver in RELAYS]
        c.require("the table drains", poll_for(lambda: not count(w, name), 2 * WAIT_S, 0.5))
    c.equal("the relays stop", list(map(stop, running)), [0, 0])
    values, by_key = w.values(name), collections.defaultdict(list)
    for value in values:
        by_key[keys[value]].append(value)
    c.check("each row has one job", sorted(values) == list(range(len(keys))))
    c.equal("each key keeps its order", [key for key, own in by_key.items() if key is not None and own != sorted(own)],
            [])


def full_pages(c, w):
    """Each key has a row in two successive pages, of which the second is read while the first is being submitted."""
    keys, rejected = 1000, range(0, 1000, 7)

    def prepare(name):
        with w.connect() as connection:
            connection.cursor().executemany(f"INSERT INTO {name} (spec, unique_key) VALUES (%s, %s)", [
                *[(spec(f"{name}_other", 0), None)] * 700,  # The pages grow meanwhile.
                *(("{}" if i - keys in rejected else replacing(name, i, i % keys), f"{name}:{i % keys}")
                  for i in range(4 * keys))])

    with relays(c, w, "full", prepare) as names:
        for name in names:
            c.require(f"{name}: only the rejected rows and their successors stay",
                      poll_for(lambda: count(w, name) == 3 * len(rejected), WAIT_S, 0.2), count(w, name))
            c.check(f"{name}: the other rows have one job each, in the order of each key",
                    sorted(w.values(name), key=lambda value: value % keys) ==
                    [i for key in range(keys) for i in range(key, keys if key in rejected else 4 * keys, keys)])


def late_commit(c, w):
    with relays(c, w, "late") as names:
        for name in names:
            with w.connect() as slow:
                slow.execute(f"INSERT INTO {name} (spec) VALUES (%s)", [replacing(name, "first", "k")])
                w.insert(name, spec(name, "other"))
                wait_for(lambda: w.values(name), WAIT_S)
                slow.execute(f"INSERT INTO {name} (spec) VALUES (%s)", [replacing(name, "second", "k")])
            c.check(f"{name}: the rows of a long transaction follow in order",
                    poll_for(lambda: w.values(name) == ["other", "first", "second"], WAIT_S), w.values(name))


def reset_sequence(c, w):
    def prepare(name):
        for start in 0, 3:
            w.insert(name, *(spec(name, start + i) for i in range(3)))
            w.postgres.query(f"SELECT setval(pg_get_serial_sequence('{name}', 'id'), 1, false)")

    with relays(c, w, "reset", prepare) as names:
        for name in names:
            wait_for(lambda: not count(w, name), WAIT_S)
            c.equal(f"{name}: rows with the same id have their own jobs", sorted(w.values(name)), list(range(6)))


def insert_only(c, w):
    w.create_table(name := "insert_only")
    w.postgres.query(f"CREATE ROLE writer LOGIN; GRANT INSERT ON {name} TO writer")
    with w.connect(user="writer") as connection:
        connection.execute(guide("Other languages", "sql").replace("chronos_outbox", name))
    c.equal("a role needs only INSERT to store a row", count(w, name), 1)


def pgbouncer(c, w):
    bouncer = w.postgres.start_pgbouncer()
    with relays(c, w, "pooled", drivers=(*RELAYS, "sqlalchemy"), PGPORT="6432") as names:
        for size in range(1, 11):
            for name in names:
                w.insert(name, replacing(name, size, "k"))
            wait_for(lambda: not any(count(w, name) for name in names), WAIT_S)
        for name in names:
            c.equal(f"{name}: each row has one job, without an error", (w.values(name), w.log(name)),
                    (list(range(1, 11)), ""))
    c.equal("no lock remains", w.postgres.query("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"), [0])
    with w.connect(port=6432, autocommit=True) as connection:
        c.equal("no session keeps a setting",
                {connection.execute("SHOW statement_timeout", prepare=False).fetchone()[0] for _ in range(20)}, {"0"})
    stop(bouncer)


def new_primary(c, w):
    """The relays' address is a symbolic link. Their sessions with a former primary stay open."""
    other, address = Postgres(), w.directory / "primary"
    address.symlink_to(w.postgres.directory)

    def switch(server):
        (link := w.directory / "next").symlink_to(server.directory)
        link.replace(address)

    def follow(server, value):
        """Returns True if the relays submit a row that only this server has."""
        for name in names:
            server.query(f"INSERT INTO {name} (spec) VALUES ('{spec(name, value)}')")
        return poll_for(lambda: all(value in w.values(name) for name in names), WAIT_S, 0.2)

    def prepare(name):
        other.query(guide("Submitting from a database transaction", "sql").replace("chronos_outbox", name))

    with relays(c, w, "primary", prepare, (*RELAYS, "sqlalchemy", "sqlalchemy_async"), PGHOST=str(address)) as names:
        c.require("the relays work", follow(w.postgres, "first"))
        switch(other)
        c.check("they leave a former primary that still accepts writes", follow(other, "second"))
        c.equal("that is no error", [w.log(name) for name in names], [""] * len(names))
        other.query("ALTER SYSTEM SET default_transaction_read_only = on")
        other.query("SELECT pg_reload_conf()")
        c.check("they report a server that has become read-only",
                poll_for(lambda: all("a former primary" in w.log(name) for name in names), WAIT_S, 0.2))
        switch(w.postgres)
        c.check("they continue when their address leads to the primary", follow(w.postgres, "third"))


checks.run(*checks.bind(world := World(1), busy_key, blocked_backlog, mixed_keys, full_pages, late_commit,
                        reset_sequence, insert_only, pgbouncer, new_primary), on_failure=world.print_logs)
