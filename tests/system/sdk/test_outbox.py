#!/usr/bin/env tools/python
"""The outboxes of both SDKs follow docs/guide/outbox.md, with a real PostgreSQL server and each supported driver.

test_outbox_ledger.py kills the programs at random.
"""
import itertools
import json
import os
import signal
import sys

from tests.system.lib import checks, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.outbox import PYTHON_DRIVERS, WAIT_S, World, current_python, guide, spec, stop

from chronos_tasks import Client, JobRequest, Retry

RELAYS = ("psycopg", "pg")  # One relay in each language.
STORED = ["a", "b", ["\0 é😀 \\u0000 ' %s :data $1 $data", 2 ** 70]]
# The table that examples/tasks/outbox.py of release 0.8.0 creates. That of release 0.9.0 only has a further index.
EXAMPLE_SCHEMA = """
CREATE TABLE chronos_outbox (key uuid PRIMARY KEY DEFAULT gen_random_uuid(), spec json NOT NULL,
    due timestamptz NOT NULL DEFAULT now(), error text, id bigserial, unique_key text,
    fields json NOT NULL DEFAULT '{}');
CREATE INDEX chronos_outbox_due ON chronos_outbox (due);
CREATE INDEX chronos_outbox_order ON chronos_outbox (unique_key, id)
"""


def eventually(c, title, read, expected):
    c.check(title, poll_for(lambda: read() == expected, WAIT_S, 0.1), f"{read()!r} instead of {expected!r}"[:600])


def check_stages(c, w, driver, name, python):
    """No job completes after the rollback of changes that its checkpoint records as done."""
    def call(case, task="staged"):
        request = JobRequest.task(f"shop:{task}", {"case": case}, queue=f"{name}_stages", retry=Retry(1, delay=0.001))
        info = w.client.submit(request).wait(WAIT_S * checks.patience())
        return (info.state, "uncommitted changes" in info.raw["failure_message"], info.raw["failures"],
                w.postgres.query(f"SELECT count(*) FROM {name}_writes WHERE value = '{case}'")[0])

    w.postgres.query(f"CREATE TABLE {name}_writes (value text); INSERT INTO {name}_writes VALUES ('locking')")
    # Like a server that only speaks the protocol of PostgreSQL, this role cannot call the function of the check.
    w.postgres.query("DROP ROLE IF EXISTS restricted; CREATE ROLE restricted;"
                     "REVOKE ALL ON FUNCTION txid_current_if_assigned FROM PUBLIC")
    worker = w.start(driver, name, "stage_worker", python=python)
    refused, unsaved, passed = ("failed", True, 1, 0), ("failed", True, 2, 0), ("completed", False, 0, 0)
    cases = [("a transaction around a stage", ["around"], refused),
             ("a transaction around save()", ["cursor"], unsaved),
             ("a transaction inside a stage", ["inside"], ("completed", False, 0, 1)),
             ("the transaction of a concurrent stage", ["concurrent"], ("completed", False, 0, 2)),
             ("a transaction that only reads and holds a lock", ["reading"], passed),
             ("a transaction that only reads, and cannot be checked", ["restricted"], passed),
             ("a transaction that a read has aborted", ["aborted"], passed),
             ("a row lock around a stage and save()", ["locking"], ("completed", False, 0, 1)),
             ("a row lock and a change around a stage", ["locked_change"], refused)]
    if driver != "psycopg2":  # Its connections are found through the handler's variables.
        cases.append(("save() during the transaction of another branch", ["branch"], ("completed", False, 0, 2)))
    if driver in ("psycopg", "psycopg_async", "asyncpg", "pg"):
        cases += [("save() during a COPY", ["copy", "streaming"], unsaved),
                  ("save() during a COPY in a transaction", ["copy_in_transaction", "streaming"], unsaved),
                  ("save() during a stream that follows a read", ["stream", "streaming"], passed),
                  ("save() during a stream that follows a change", ["changed_stream", "streaming"], unsaved)]
    if driver == "psycopg2":
        cases += [("save() during a COPY FROM", ["copy_from", "staged_blocking"], unsaved),
                  ("save() during a COPY TO", ["copy_to", "staged_blocking"], passed),
                  ("a transaction of SQLite that only reads", ["sqlite_reading", "staged_blocking"], passed)]
    if driver == "pg":
        cases.append(("a change in a SELECT", ["hidden"], refused))
        cases.append(("another caller's transaction in callbacks", ["callbacks"], ("completed", False, 0, 1)))
    elif "async" not in driver:
        cases += [(f"a synchronous handler, {case}", [case, "staged_blocking"], refused) for case in ("open", "sqlite")]
    if driver == "psycopg":
        cases += [(f"a {case}", [case, "staged_blocking"], refused) for case in ("pipeline", "pipeline with a fetch")]
        cases.append(("a pipeline that only reads", ["reading_pipeline", "staged_blocking"], passed))
    if "sqlalchemy" in driver:
        cases.append(("an object that the session has not flushed", ["unflushed"], refused))
    for title, arguments, expected in cases:
        c.equal(f"{name}: {title}", call(*arguments), expected)
    stop(worker)
    if driver == "asyncpg":
        worker = w.start(driver, name, "stage_worker", python=python, OTHER_VERSION="1")
        c.equal(f"{name}: a version that lacks a private method", call("reading"), passed)
        stop(worker)
    code, _, errors = processes.run(w.command(driver, name, "stages", python=python), WAIT_S, env=w.env)
    c.check(f"{name}: the testing helpers only warn", code == 0, errors)


def check_driver(c, w, driver, name, python=sys.executable, schema=None):
    w.create_table(name, schema)
    code, _, errors = processes.run(w.command(driver, name, "store", python=python), WAIT_S, env=w.env)
    c.require(f"{name}: wrong calls are rejected, and a transaction commits", code == 0, errors)
    c.equal(f"{name}: nothing is submitted without a relay", (w.values(name), w.errors(name)), ([], [None] * 4))
    worker = w.start(driver, name, "worker", python=python)
    eventually(c, f"{name}: a worker relays and runs the committed jobs",
               lambda: [job.result for job in w.client.jobs(queue=name)][::-1], STORED)
    c.equal(f"{name}: the middleware has run", [job.raw["spec"]["labels"] for job in w.client.jobs(queue=name)],
            [{"by": "middleware"}] * 3)
    children = processes.descendants(worker.pid)
    c.equal(f"{name}: the worker stops, and leaves no row", (stop(worker), w.errors(name)), (0, []))
    c.check(f"{name}: no process remains, and no error was logged",
            poll_for(lambda: not any(map(processes.alive, children)), WAIT_S) and "outbox" not in w.log(name))
    if not schema:
        check_stages(c, w, driver, name, python)


def example_table(c, w):
    check_driver(c, w, "psycopg", "example_psycopg", schema=EXAMPLE_SCHEMA)


def example_rows(c, w):
    """The relays continue with the rows that the example's enqueue() and relay have left."""
    for driver in RELAYS:
        w.create_table(name := f"left_{driver}", EXAMPLE_SCHEMA)
        w.insert(name, *(spec(name, value) for value in ("submitted", "postponed", "suspended", "new")))
        key = w.postgres.query(f"SELECT key::text FROM {name} WHERE id = 1")[0]
        w.client.submit(JobRequest(json.loads(spec(name, "submitted")), {"idempotency_key": f"outbox:{key}"}))
        w.postgres.query(f"UPDATE {name} SET error = 'UNAVAILABLE: no leader' WHERE id = 2;"
                         f"UPDATE {name} SET error = 'ALREADY_EXISTS: taken', due = 'infinity' WHERE id = 3")
        relay = w.start(driver, name, "relay")
        eventually(c, f"{driver} repeats no job, and leaves the suspended row",
                   lambda: (w.errors(name), sorted(w.values(name))),
                   (["ALREADY_EXISTS"], ["new", "postponed", "submitted"]))
        stop(relay)


def drivers(c, w):
    check_driver(c, w, "pg", "example_pg", schema=EXAMPLE_SCHEMA)
    check_stages(c, w, "pg", "system_pg", None)
    for driver in (*PYTHON_DRIVERS, "psycopg2"):
        check_driver(c, w, driver, f"system_{driver}")


def current_drivers(c, w):
    python = current_python()
    for driver in PYTHON_DRIVERS:
        check_driver(c, w, driver, f"current_{driver}", python)


def examples(c, w):
    w.create_table("chronos_outbox")
    w.postgres.query("CREATE TABLE orders (id integer PRIMARY KEY)")
    (w.node_project / "guide.py").write_text(guide("Python", "python") + (
        "app.task('order')(lambda: checkout(3))\napp.run(processes=1)\n"))
    (w.node_project / "checkout.py").write_text(guide("Python", "python") + "checkout(1)\n")
    (w.node_project / "guide.mjs").write_text(guide("TypeScript", "js") + (
        "const client = new pg.Client(); await client.connect(); await checkout(client, 2);"
        "app.task('order', () => checkout(client, 4)); await app.run(); await client.end();"))
    url = f"postgresql://test@/postgres?host={w.postgres.directory}"
    code, _, errors = processes.run([sys.executable, "checkout.py"], WAIT_S, cwd=w.node_project,
                                    env={**w.env, "DATABASE_URL": url})
    c.require("the Python example commits", code == 0, errors)
    for count, command in enumerate(([sys.executable, "guide.py"], ["node", "guide.mjs"]), 1):
        w.postgres.query(guide("Other languages", "sql"))
        worker = processes.start(command, cwd=w.node_project, env={**w.env, "DATABASE_URL": url})
        parent = w.client.submit(JobRequest.task("shop:order", queue="shop"))
        eventually(c, f"the jobs of {command[1]} and that of the plain INSERT complete",
                   lambda: [job.state for job in w.client.jobs(task="shop:receipt")], ["completed"] * 3 * count)
        c.equal("the row of a handler is its child", len(list(parent.children())), 1)
        c.equal("the worker stops", stop(worker), 0)


def for_each_relay(check):
    def part(c, w):
        for driver in RELAYS:
            w.create_table(name := f"{check.__name__}_{driver}")
            print(f"#       {name}", flush=True)
            check(c, w, name, lambda **env: w.start(driver, name, "relay", **env))
    part.__name__ = check.__name__
    return part


@for_each_relay
def invalid_rows(c, w, name, start):
    valid = spec(name, 0)
    invalid = ["[]", "null", "{}", '{"a\\u0000b": 1}', spec("\ud800", 0), spec(name, "x" * 300_000),
               spec(name, "x" * 6_000_000), spec(name, 0, after=["#0"]), spec(name, 0, unique=7), spec("?", 0),
               spec(name, 0, unique={"key": "\0" + "".join(map(str, range(3000)))}), spec(name, 0, retry=3),
               valid.replace("0}", "[" * 3000 + "]" * 3000 + "}"), (valid, "[]"), (valid, '{"idempotency_key": 1}'),
               (valid, '{"spec": {}}'), (valid, '{"other": 1}')]
    w.insert(name, *(row for i, bad in enumerate(invalid) for row in (bad, spec(name, i))))
    relay = start()
    eventually(c, "only the invalid rows remain", lambda: w.errors(name), ["INVALID_ARGUMENT"] * len(invalid))
    c.equal("each other row became a job", w.values(name), list(range(len(invalid))))
    c.check("the log has the row and the cause", "1 from row 19: INVALID_ARGUMENT: spec.queue" in w.log(name))
    wait_for(lambda: w.postgres.query(f"SELECT id FROM {name} WHERE id = 1 AND due > now() + '5s'"), WAIT_S)
    w.postgres.query(f"UPDATE {name} SET spec = '{spec(name, 'corrected')}', due = now() WHERE id = 1")
    eventually(c, "a corrected row is submitted", lambda: w.values(name)[-1], "corrected")
    c.equal("the relay stops", stop(relay), 0)


@for_each_relay
def keys(c, w, name, start):
    def keyed(value, key, rule):
        return spec(name, value, unique={"key": f"{name}:{key}", "on_conflict": f"UNIQUE_CONFLICT_{rule}"})

    w.client.submit(JobRequest(json.loads(spec("other", 0)), {"idempotency_key": name}))
    holder = w.client.submit(JobRequest(json.loads(keyed("holder", "held", "REFUSE"))))
    w.insert(name, (keyed("suspended", "s", "WAIT"), json.dumps({"idempotencyKey": name})),
             keyed("blocked", "s", "WAIT"), keyed("refused", "held", "REFUSE"),
             *(keyed(i, "r", "REPLACE") for i in range(30)))
    relays = [start(), start()]
    eventually(c, "a rejected row holds back only its key", lambda: w.errors(name),
               ["ALREADY_EXISTS", None, "ALREADY_EXISTS"])
    c.equal("two relays keep the order of a key", w.values(name, states=["pending"]), ["holder", 29])
    c.check("the log names the suspended and the blocked row", poll_for(
        lambda: "suspended: 1 from row 1;" in w.log(name) and "unique key: 1 from row 2;" in w.log(name), WAIT_S))
    c.equal("only the row whose idempotency key is taken is suspended",
            w.postgres.query(f"SELECT id FROM {name} WHERE due = 'infinity'"), [1])
    holder.cancel()
    w.postgres.query(f"DELETE FROM {name} WHERE id = 1; UPDATE {name} SET due = now()")
    eventually(c, "the other rows follow", lambda: set(w.values(name, states=["pending"])), {29, "blocked", "refused"})
    c.equal("the relays stop", list(map(stop, relays)), [0, 0])


@for_each_relay
def limits(c, w, name, start):
    full, large = f"{name}_full", "x" * 200_000
    w.cluster.must("queue", "set", full, "--max-pending", "2")
    batch = w.client.submit_batch([JobRequest.task("none", queue="other")])
    w.insert(name, *(spec(full, i, unique={"key": f"{full}{i}", "on_conflict": "UNIQUE_CONFLICT_WAIT"})
                     for i in range(80)), *[spec(name, large)] * 12, spec(name, "closed", in_batch=batch.id),
             spec(name, "delayed", delay_ms=3_600_000), spec(name, "dependent", after=[batch.id]))
    relay = start()
    eventually(c, "a full queue and a closed batch hold back no other row", lambda: w.errors(name),
               ["RESOURCE_EXHAUSTED"] * 78 + ["FAILED_PRECONDITION"])
    c.check("the other jobs exist", w.values(name) == [large] * 12 + ["delayed", "dependent"])
    c.equal("a job keeps its delay", w.values(name, waiting=["scheduled"]), ["delayed"])
    w.cluster.must("queue", "set", full, "--max-pending", "100")
    eventually(c, "the rows follow when the queue has capacity", lambda: sorted(w.values(full)), list(range(80)))
    c.equal("the relay stops", stop(relay), 0)


def takeover(c, w):
    """A relay is killed between its submit and its DELETE, and one in the other language continues."""
    for first, second in (RELAYS, RELAYS[::-1]):
        w.create_table(name := f"takeover_{first}")
        numbers = spec(name, "?").replace('"?"', "[1.0, 1e2, 0.10, 12345678901234567890.5]")
        for count, row in enumerate((numbers, (numbers, json.dumps({"idempotency_key": name})), spec(name, "old")), 1):
            w.insert(name, row)
            with w.connect() as blocker:
                blocker.execute(f"SELECT FROM {name} FOR UPDATE")
                relay = w.start(first, name, "relay")
                wait_for(lambda: len(w.values(name)) == count, WAIT_S)
                children = processes.descendants(relay.pid)
                relay.kill()
                c.check("no process outlives a relay", poll_for(lambda: not any(map(processes.alive, children)), 10))
                blocker.execute(f"UPDATE {name} SET spec = replace(spec::text, 'old', 'edited')::json")
            c.equal(f"{first} has left its row", w.errors(name), [None])
            relay = w.start(second, name, "relay")
            eventually(c, f"{second} deletes it without a second job",
                       lambda: (w.errors(name), len(w.values(name))), ([], count))
            stop(relay)


def repeated_rows(c, w):
    """A deployment interrupts a task that has stored rows. Each case has the transactions of its two attempts.

    A transaction has one row for each letter. One that ends with "!" is rolled back.
    """
    cases = {"repeated": (["a", "bc"], ["a", "bc", "d"], "abcd"), "undone": (["a!"], ["a"], "a"),
             "retried": (["a!", "a"], ["a"], "a"), "retried_later": (["a"], ["a!", "a"], "a"),
             "early_loop": (["a"], ["a", "a"], "aaa"), "late_loop": (["a", "a"], ["a"], "aaa"),
             "mixed_loop": (["a", "b"], ["c", "b"], "abbc")}
    for driver in RELAYS:
        w.create_table(name := f"repeated_{driver}")
        job = w.client.submit(JobRequest.task("shop:store_rows", {"cases": cases}, queue=name))
        worker = w.start(driver, name, "worker")
        wait_for(lambda: "mixed_loop b" in w.values(name, task="shop:echo"), WAIT_S)
        stop(worker)
        worker = w.start(driver, name, "worker")
        info = job.wait(WAIT_S * checks.patience())
        c.equal(f"{driver}: the second attempt completes", (info.state, info.attempt), ("completed", 2))
        wait_for(lambda: not w.errors(name), WAIT_S)
        values = [child.input["value"].split() for child in job.children()]
        for case, (*_, expected) in cases.items():
            c.equal(f"{driver}: the children of the case {case}",
                    "".join(sorted(letter for each, letter in values if each == case)), expected)
        stop(worker)


def killed_process(c, w):
    """The main process of a Python worker or relay replaces each of its descendants."""
    for command in ("worker", "relay"):
        w.create_table(name := f"killed_{command}")
        main = w.start("psycopg", name, command)
        for count in range(3):
            w.insert(name, spec(name, count))
            eventually(c, f"the {command} submits row {count}", lambda: (w.errors(name), w.values(name)),
                       ([], list(range(count + 1))))
            eventually(c, "it has reported each kill", lambda: w.log(name).count("relay has exited with status -9"),
                       count)
            if command == "worker":  # It exits if its first handler process dies during the start.
                wait_for(lambda: w.values(name, states=["completed"]), WAIT_S)
            children = processes.descendants(main.pid)
            for pid in children if count < 2 else ():
                processes.signal_pid(pid, signal.SIGKILL)
        c.equal("it stops with all its processes", (stop(main), list(filter(processes.alive, children))), (0, []))


@for_each_relay
def privileges(c, w, name, start):
    w.postgres.query(f"CREATE ROLE {name} LOGIN; GRANT SELECT, UPDATE ON {name} TO {name}")
    w.insert(name, spec(name, 1))
    relay = start(PGUSER=name)
    c.check("a relay that cannot delete reports that, and submits nothing",
            poll_for(lambda: "permission denied" in w.log(name), WAIT_S) and not w.values(name))
    w.postgres.query(f"GRANT DELETE ON {name} TO {name}")
    eventually(c, "the documented privileges suffice", lambda: (w.errors(name), w.values(name)), ([], [1]))
    stop(relay)


def outages(c, w):
    relays, sent = {}, []
    for driver in (*PYTHON_DRIVERS, "pg"):
        w.create_table(name := f"outage_{driver}")
        relays[name] = w.start(driver, name, "relay")

    def send():
        sent.append(len(sent))
        for name in relays:
            w.insert(name, spec(name, sent[-1]))

    def check(title):
        eventually(c, f"all relays work {title}", lambda: {name: (w.errors(name), w.values(name)) for name in relays},
                   dict.fromkeys(relays, ([], sent)))

    def have_logged(text, count=1):
        return poll_for(lambda: all(w.log(name).count(text) >= count for name in relays), 2 * WAIT_S, 0.2)

    def sessions(condition="true"):
        return w.postgres.query(f"SELECT pid FROM pg_stat_activity WHERE application_name ~ '^outage_' AND {condition}")

    send()
    check("at first")
    w.postgres.stop()
    c.check("they report a stopped database", have_logged("cannot access the outbox table", 2))
    w.postgres.start()
    send()
    check("after a restart of the database")

    # The first sessions never respond again. The server also hangs until each relay has tried a new connection.
    frozen = sessions()
    server = processes.stat(frozen[0])["parent"]
    try:
        for pid in (*frozen, server):
            os.kill(pid, signal.SIGSTOP)
        c.check("they give up a query and a connection attempt that hang", have_logged("no response within", 2))
        os.kill(server, signal.SIGCONT)
        send()
        check("while their first sessions still hang")
    finally:
        for pid in (*frozen, server):
            os.kill(pid, signal.SIGCONT)

    with w.connect() as blocker:
        blocker.execute(f"LOCK {', '.join(relays)}")
        c.check("the server cancels their queries that wait for a lock", have_logged("statement timeout"))
        c.check("no abandoned session waits", len(sessions("wait_event_type = 'Lock'")) <= len(relays))

    w.cluster.nodes[0].freeze()
    send()
    c.check("they report a cluster that hangs", have_logged("cannot submit outbox rows"))
    w.cluster.nodes[0].kill()
    w.cluster.nodes[0].wait(WAIT_S)
    w.cluster.nodes[0].start()
    check("after a restart of the cluster")

    w.cluster.nodes[0].freeze()
    send()
    for relay in relays.values():
        relay.terminate()
    c.equal("they stop during an outage", [relay.wait(15 * checks.patience()) for relay in relays.values()],
            [0] * len(relays))
    w.cluster.nodes[0].thaw()


def enable_authentication(w):
    if not w.cluster.token:
        w.cluster.token = w.cluster.must("auth", "enable").strip()
        w.client = Client(w.cluster.addresses, token=w.cluster.token)


def scoped_token(c, w):
    enable_authentication(w)
    for driver in RELAYS:
        w.create_table(name := f"scoped_{driver}")
        token = w.directory / f"{name}.token"
        token.write_text("chr_unknown")
        w.insert(name, *(spec(name if i != 5 else "foreign", i) for i in range(12)))
        relay = w.start(driver, name, "relay", CHRONOS_TOKEN_FILE=str(token))
        c.check(f"{driver} reports an invalid token", poll_for(lambda: "UNAUTHENTICATED" in w.log(name), WAIT_S))
        token.write_text(w.cluster.must("token", "create", name, "--role", "submitter", "--queue", name))
        eventually(c, "with a new token, only the row outside its scope remains", lambda: w.errors(name),
                   ["PERMISSION_DENIED"])
        c.equal("the other rows became jobs", sorted(w.values(name)), [i for i in range(12) if i != 5])
        stop(relay)


def mixed_tokens(c, w):
    """The first relay has submitted a row and cannot delete it yet. The second has the other kind of token."""
    enable_authentication(w)
    for first, second in (RELAYS, RELAYS[::-1]):
        w.create_table(name := f"mixed_{first}")
        scoped = w.cluster.must("token", "create", name, "--role", "submitter", "--queue", name)
        tokens = {"psycopg": w.cluster.token, "pg": scoped.strip()}
        w.insert(name, spec(name, 0))
        with w.connect() as blocker:
            blocker.execute(f"SELECT FROM {name} FOR UPDATE")
            old = w.start(first, name, "relay", CHRONOS_TOKEN=tokens[first])
            wait_for(lambda: w.values(name), WAIT_S)
            new = w.start(second, name, "relay", CHRONOS_TOKEN=tokens[second])
            c.check(f"{second} submits the row too", poll_for(lambda: w.postgres.query(
                f"SELECT count(*) FROM pg_stat_activity WHERE application_name = '{name}' "
                "AND wait_event_type = 'Lock'") == [2], WAIT_S))
        eventually(c, "the row has one job", lambda: (w.errors(name), w.values(name)), ([], [0]))
        stop(old)
        w.insert(name, spec(name, 1))
        eventually(c, f"{second} takes over", lambda: (w.errors(name), w.values(name)), ([], [0, 1]))
        stop(new)


def mixed_takeover(c, w):
    """A relay is killed between its submit and its DELETE, and one with another kind of token continues."""
    enable_authentication(w)
    for (first, second), kinds in itertools.product((RELAYS, RELAYS[::-1]), ("su", "us", "sb")):
        w.create_table(name := f"change_{first}_{kinds}")
        tokens = [w.cluster.token if kind == "u" else w.cluster.must(
            "token", "create", name + kind, "--role", "submitter", "--queue", name,
            *(["--queue", "other"] if kind == "b" else [])).strip() for kind in kinds]
        w.insert(name, spec(name, 0))
        w.insert(name, (spec(name, 1), json.dumps({"idempotency_key": name})))
        for count in (1, 2):  # The first page of a relay has one row.
            with w.connect() as blocker:
                blocker.execute(f"SELECT FROM {name} WHERE id = {count} FOR UPDATE")
                relay = w.start(first, name, "relay", CHRONOS_TOKEN=tokens[0])
                wait_for(lambda: len(w.values(name)) >= count, WAIT_S)
                relay.kill()
                w.postgres.query("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity "
                                 f"WHERE application_name = '{name}'")
            w.postgres.query(f"UPDATE {name} SET due = CASE id WHEN {count} THEN now() ELSE 'infinity' END")
            relay = w.start(second, name, "relay", CHRONOS_TOKEN=tokens[1])
            wait_for(lambda: len(w.errors(name)) == 2 - count, WAIT_S)
            c.equal(f"{name}: row {count} has one job", w.values(name), list(range(count)))
            stop(relay)
            w.postgres.query(f"UPDATE {name} SET due = now()")


world = World(1, ["--limits.jobs_per_call", "50"])  # A page of the relay is larger.
checks.run(*checks.bind(world, example_table, example_rows, drivers, current_drivers, examples, invalid_rows, keys,
                        limits, takeover, repeated_rows, killed_process, privileges, outages, scoped_token,
                        mixed_tokens, mixed_takeover),
           on_failure=world.print_logs)
