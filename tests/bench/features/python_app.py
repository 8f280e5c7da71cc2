"""The Python application of tests/bench/features/run.py. node_app.mjs has the same tasks and operations.

    python_app.py ADDRESSES worker|caller

The caller reads an operation and its arguments from each line, and prints {} when the operation has finished."""
import asyncio
import sys
import uuid
from collections.abc import Callable
from typing import Any

from chronos_tasks import App, JobRequest, context

ADDRESS, ROLE = sys.argv[1:]
app = App("py", address=ADDRESS)


@app.task
def echo(n: int) -> int:
    return n


@app.task
def text(n: int) -> str:
    return "x" * n


@app.task
def items(n: int) -> list[int]:
    return list(range(n))


@app.task
def item(n: int) -> int:
    return n


@app.task
def count() -> int:
    return len(context().inputs["each"])


@app.task(resumable=True)
def stages(n: int) -> int:
    return sum(context().stage(f"stage-{i}", lambda: 1) for i in range(n))


async def call_all(n: int) -> int:
    return len([await job.result() for job in await app.async_client.submit_many(map(echo.request, range(n)))])


@app.task
async def awaits(n: int) -> int:
    return await call_all(n)


def submit_batch(n: int) -> Any:
    return app.client.submit_batch((echo.request(i) for i in range(n)), echo.request(n))


@app.task
def returns_batch(n: int) -> Any:
    return submit_batch(n)


@app.task
def returns_child(n: int, depth: int = 0) -> Any:
    return app.client.submit(TASKS["returns_child"].request(n, depth + 1)) if depth < n else n


TASKS: dict[str, Any] = {"text": text, "stages": stages, "awaits": awaits, "returns_batch": returns_batch,
                         "returns_child": returns_child}


class Operations:
    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()

    def submit(self, n: int, request: Callable[[int], JobRequest[Any]]) -> None:
        """Submits n jobs, and waits for the last one."""
        jobs = [app.client.submit(request(0))] if n == 1 else app.client.submit_many(map(request, range(n)))
        jobs[-1].result()

    def tasks(self, n: int) -> None:
        self.submit(n, echo.request)

    def commands(self, n: int) -> None:
        self.submit(n, lambda _: JobRequest.command(["/bin/true"]))

    def requests(self, n: int, url: str) -> None:
        self.submit(n, lambda _: JobRequest.http(url))

    def keys(self, n: int) -> None:
        prefix = uuid.uuid4()
        self.submit(n, lambda i: echo.options(idempotency_key=f"{prefix}-{i}").request(i))

    def gather(self, n: int) -> None:
        self.loop.run_until_complete(call_all(n))

    def batch(self, n: int) -> None:
        assert submit_batch(n).callback.result() == n

    def sequence(self, n: int) -> None:
        for i in range(n):
            assert echo.submit(i).result() == i

    def call(self, n: int, name: str) -> None:
        result = TASKS[name].submit(n).result()
        assert (len(result) if isinstance(result, str) else result) == n

    def trigger(self, _: int, name: str) -> None:
        assert app.client.trigger(name).wait().state == "completed"

    def schedules(self, n: int, name: str, hour: str) -> None:
        owner = App(name, address=ADDRESS)
        task = owner.task("echo")(lambda n: None)
        for i in range(n):
            owner.schedule(f"s{i}", f"0 {hour} 29 2 *", task.request(i))
        owner.sync_schedules()

    def export(self, n: int, name: str) -> None:
        assert sum(1 for _ in App(name, address=ADDRESS).client.schedules()) == n


def serve_operations() -> None:
    operations = Operations()
    for line in sys.stdin:
        name, n, *rest = line.split()
        getattr(operations, name)(int(n), *rest)
        print("{}", flush=True)


if __name__ == "__main__":
    if ROLE == "worker":
        app.run(queues=["py"])
    else:
        serve_operations()
