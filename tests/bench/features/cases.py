"""The features that are compared with a baseline on a cluster with workers. Each function yields its cases."""
import contextlib
import dataclasses
import functools
import http.client
import itertools
import json
import os
import socket
import time
from collections.abc import Callable, Iterator

from bench_servers import free_ports
from interfaces import APPS, Stand, task

SDKS = tuple(APPS)
SERVER_SIDE = ("CLI", "HTTP API")
ALL = SERVER_SIDE + SDKS
RESULT_BYTES_MAX = 2**20
RECEIVER = """require('node:http').createServer((_, response) => response.end('{}'))
    .listen(process.argv[1], '127.0.0.1', () => console.log('listening'))"""
NAMES = (f"b{i}" for i in itertools.count())

Timer = Callable[[], float]  # It does the work once, and returns the seconds.


@dataclasses.dataclass
class Case:
    what: str
    interface: str
    feature: Timer
    compared_with: str
    baseline: Timer


def timer(stand: Stand, jobs: int, interface: str, *operation: object) -> Timer:
    """Returns the timer of an operation that completes `jobs` jobs."""
    name, *arguments = operation
    return functools.partial(stand.seconds, stand.operation(interface, str(name), *arguments), jobs)


def plain(stand: Stand, interface: str, n: int) -> tuple[str, Timer]:
    return "as many plain tasks", timer(stand, n, interface, "tasks", n)


def sequence(stand: Stand, interface: str, n: int) -> tuple[str, Timer]:
    return "consecutive tasks", timer(stand, n, interface, "sequence", n)


def plain_and(stand: Stand, interface: str, n: int, what: str, work: Callable[[], object]) -> tuple[str, Timer]:
    """Returns a baseline that consists of plain tasks and of work that is done without Chronos."""
    _, tasks_alone = plain(stand, interface, n)

    def seconds() -> float:
        start = time.perf_counter()
        work()
        return time.perf_counter() - start + tasks_alone()

    return f"plain tasks + {what}", seconds


def many(n: int, one: str, more: str = "") -> str:
    return f"{n:,} {one if n == 1 else more or one + 's'}"


def app_of(interface: str) -> str:
    return "py" if interface == "Python" else "ts"


def tasks(stand: Stand) -> Iterator[Case]:
    yield Case("1 task", "CLI", timer(stand, 1, "CLI", "tasks", 1),
               *plain_and(stand, "HTTP API", 1, "status", stand.operation("CLI", "run", "status")))
    for n in 1, 10_000:
        yield Case(many(n, "task"), "HTTP API", timer(stand, n, "HTTP API", "tasks", n),
                   "3 times as many submits", timer(stand, 0, "HTTP API", "store", n))
        for interface in SDKS:
            yield Case(many(n, "task"), interface, timer(stand, n, interface, "tasks", n),
                       "the same, HTTP API", timer(stand, n, "HTTP API", "tasks", n))
    for interface, n in itertools.product(SDKS, (1, 10_000)):
        yield Case(many(n, "task with its result", "tasks with their results"), interface,
                   timer(stand, n, interface, "gather", n), *plain(stand, interface, n))


def commands(stand: Stand) -> Iterator[Case]:
    def spawn(n: int) -> None:
        for _ in range(n):
            os.waitpid(os.posix_spawn("/bin/true", ["true"], {}), 0)

    for interface, n in itertools.product(ALL, (1, 500)):
        yield Case(many(n, "command"), interface, timer(stand, n, interface, "commands", n),
                   *plain_and(stand, interface, n, "spawns", functools.partial(spawn, n)))


def http_jobs(stand: Stand) -> Iterator[Case]:
    def request(n: int) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", port)
        for _ in range(n):
            connection.request("GET", "/")
            connection.getresponse().read()
        connection.close()

    [port] = free_ports(1)
    url = f"http://127.0.0.1:{port}/"
    stand.servers.start("receiver", ["node", "-e", RECEIVER, port])
    stand.servers.wait_for_log("receiver", "listening")
    for interface, n in itertools.product(ALL, (1, 2000)):
        yield Case(many(n, "HTTP job"), interface, timer(stand, n, interface, "requests", n, url),
                   *plain_and(stand, interface, n, "requests", functools.partial(request, n)))


def define_workflow(stand: Stand, app: str, steps: list[dict[str, object]]) -> str:
    name = next(NAMES)
    stand.api.send("POST", "schedules", {"spec": {"name": f"{app}.{name}", "cron": ["@manual"], "steps": steps}})
    return name


def workflows(stand: Stand) -> Iterator[Case]:
    for interface, n in itertools.product(ALL, (2, 100)):
        app = app_of(interface)
        name = define_workflow(stand, app, [
            {"name": f"s{i}", "job": task(app, "echo", i), "after": [f"s{i - 1}"] if i else []} for i in range(n)])
        yield Case(f"A chain of {n} steps", interface, timer(stand, n, interface, "trigger", n, name),
                   *sequence(stand, interface, n))


def for_each(stand: Stand) -> Iterator[Case]:
    for interface, n in (*itertools.product(ALL, (10, 10_000)), ("TypeScript", 100_000)):
        app = app_of(interface)
        name = define_workflow(stand, app, [
            {"name": "list", "job": task(app, "items", n)},
            {"name": "each", "job": task(app, "item"), "for_each": "list"},
            {"name": "count", "job": {**task(app, "count"), "task": {"name": f"{app}:count", "input": {}}},
             "after": ["each"]}])
        yield Case(f"for_each with {n:,} items", interface, timer(stand, n + 3, interface, "trigger", n, name),
                   *plain_and(stand, interface, n, "2 calls", stand.operation(interface, "sequence", 2)))


def stages(stand: Stand) -> Iterator[Case]:
    for interface, n in itertools.product(SDKS, (1, 500)):
        yield Case(many(n, "stage"), interface, timer(stand, 1, interface, "call", n, "stages"),
                   *sequence(stand, interface, n))


def children(stand: Stand) -> Iterator[Case]:
    for interface, n in itertools.product(SDKS, (1, 100, 10_000)):
        yield Case(many(n, "awaited child", "awaited children"), interface,
                   timer(stand, n + 1, interface, "call", n, "awaits"),
                   "the same from a client", timer(stand, n, interface, "gather", n))
        yield Case(f"A returned batch of {n:,}", interface, timer(stand, n + 3, interface, "call", n, "returns_batch"),
                   *plain_and(stand, interface, n, "2 calls", stand.operation(interface, "sequence", 2)))
    for interface, n in itertools.product(SDKS, (1, 100)):
        yield Case(many(n, "returned child", "nested returned children"), interface,
                   timer(stand, n + 1, interface, "call", n, "returns_child"), *sequence(stand, interface, n + 1))
    parent = stand.api.send("POST", "jobs", {"spec": task("unserved", "parent")})["job_id"]
    for interface, n in itertools.product(SERVER_SIDE, (1, 10_000)):
        yield Case(many(n, "child", "children"), interface, timer(stand, n, interface, "children", n, parent),
                   *plain(stand, interface, n))


def batches(stand: Stand) -> Iterator[Case]:
    for interface, n in itertools.product(SDKS, (10, 10_000)):
        yield Case(f"A batch of {n:,}", interface, timer(stand, n + 2, interface, "batch", n),
                   *plain_and(stand, interface, n, "1 call", stand.operation(interface, "sequence", 1)))


def results(stand: Stand) -> Iterator[Case]:
    def store(n: int) -> None:
        """Passes the text to each node and to the caller as JSON, and syncs one copy for each node."""
        for copy in range(4):
            data = json.dumps("x" * n).encode()
            with contextlib.ExitStack() as stack:
                sender, receiver = map(stack.enter_context, socket.socketpair())
                for first in range(0, len(data), 65536):
                    sender.sendall(piece := data[first:first + 65536])
                    receiver.recv(len(piece), socket.MSG_WAITALL)
            json.loads(data)
            if copy:
                with open(stand.servers.directory / f"copy{copy}", "ab", buffering=0) as file:
                    file.write(data)
                    os.fdatasync(file.fileno())

    for interface, n in itertools.product(ALL, (1024, RESULT_BYTES_MAX - 2)):
        yield Case(f"A result of {round(n / 1024):,} KiB", interface, timer(stand, 1, interface, "call", n, "text"),
                   *plain_and(stand, interface, 1, "copies", functools.partial(store, n)))


def schedules(stand: Stand) -> Iterator[Case]:
    def store(interface: str, n: int, name: str, hours: Iterator[int]) -> float:
        name, hour = name or next(NAMES), next(hours)
        seconds = timer(stand, 0, interface, "schedules", n, name, hour)()
        assert stand.api.send("GET", f"schedules/{name}.s{n - 1}")["schedule"]["spec"]["cron"] == [f"0 {hour} 29 2 *"]
        return seconds

    for n, interface in itertools.product((10, 10_000), ALL):
        name = next(NAMES)
        store(interface, n, name, iter([3]))
        for what, owner, hours, baseline in (
                ("unchanged", name, [3], ("reading them", timer(stand, 0, interface, "export", n, name))),
                ("new", "", [3], plain(stand, interface, n)),
                ("changed", name, [4, 5], plain(stand, interface, n))):
            yield Case(f"{n:,} {what} schedules", interface,
                       functools.partial(store, interface, n, owner, itertools.cycle(hours)), *baseline)
    # The cluster now has the schedules of the earlier cases, among which an app must look for obsolete ones.
    for interface in SDKS:
        store(interface, 10, name := next(NAMES), iter([3]))
        yield Case("10 unchanged among all those", interface,
                   functools.partial(store, interface, 10, name, itertools.repeat(3)),
                   "reading them", timer(stand, 0, interface, "export", 10, name))


def backfills(stand: Stand) -> Iterator[Case]:
    def backfill(interface: str, n: int, together: bool) -> float:
        name = next(NAMES)
        cron = f"{(time.gmtime().tm_min + 30) % 60} * * * *"  # No regular tick is due during the measurement.
        stand.api.send("POST", "schedules", {"spec": {"name": name, "cron": [cron], "job": task("ts", "echo", 1)}})
        seconds = timer(stand, n, interface, "backfill", n, name, together)()
        stand.api.send("DELETE", f"schedules/{name}")
        return seconds

    for interface, n in itertools.product(SERVER_SIDE, (10, 1000)):
        yield Case(f"A backfill of {n:,} ticks", interface, functools.partial(backfill, interface, n, False),
                   *sequence(stand, interface, n))
        yield Case(f"The same {n:,} ticks at once", interface, functools.partial(backfill, interface, n, True),
                   *plain(stand, interface, n))


def restores(stand: Stand) -> Iterator[Case]:
    def restore(interface: str, n: int) -> float:
        stand.api.schedules(n, name := next(NAMES), "3")
        stand.api.send("POST", "deployments/write", {
            "writes": [{"name": f"{name}.s{i}", "action": "PLAN_ACTION_DELETE"} for i in range(n)]})
        return timer(stand, 0, interface, "restore", n, name)()

    def create(interface: str, n: int) -> float:
        return timer(stand, 0, interface, "create_each", n, next(NAMES))()

    for interface, n in itertools.product(SERVER_SIDE, (1, 1000)):
        yield Case(many(n, "restored schedule"), interface, functools.partial(restore, interface, n),
                   "creating each", functools.partial(create, interface, n))


def keys(stand: Stand) -> Iterator[Case]:
    for interface, n in itertools.product(ALL, (1, 20_000)):
        yield Case(many(n, "idempotency key"), interface, timer(stand, n, interface, "keys", n),
                   *plain(stand, interface, n))


def queues(stand: Stand) -> Iterator[Case]:
    for count in 2, 100, 10_000:
        yield Case(f"20,000 tasks in {count:,} queues", "HTTP API",
                   timer(stand, 20_000, "HTTP API", "queues", 20_000, count), *plain(stand, "HTTP API", 20_000))
