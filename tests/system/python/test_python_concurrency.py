#!/usr/bin/env tools/python
"""The concurrent calls of an AsyncClient share requests and connections, and each still has its own outcome."""
import asyncio
import contextvars
import functools
import re
import socket
import subprocess
import sys
import tempfile
from unittest import mock

from tests.system.lib import checks, processes
from tests.system.lib.cluster import ROOT, Cluster
from tests.system.lib.http_proxy import HttpProxy

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402
from chronos_tasks import JobRequest, testing  # noqa: E402
from chronos_tasks._client import calls as client_calls, streams  # noqa: E402

WAIT_S = 120
CONNECTIONS_MAX = 96
PARENT = """
import asyncio
from chronos_tasks import App, JobRequest, Retry, context
app = App(namespaced=False)

@app.task(retry=Retry(1, delay=0.001))
async def parent():
    await asyncio.gather(*(app.async_client.submit(JobRequest.task("none", min(i, 16), queue="children"))
                           for i in range(20)))
    assert context().failures

app.run()
"""
WORKFLOW = """
source: flow
schedules:
  - name: flow
    cron: "0 1 1 1 *"
    steps: [{name: first, job: {shell: "true"}}, {name: second, job: {shell: "true"}}]
"""
cluster = Cluster(1, workers=False, flags=("--limits.jobs_per_call", "300"))
reader = sdk.Client(cluster.addresses, token="")


def with_client(**options):
    """Runs an async part with a client whose requests pass through a proxy of its own."""
    def decorate(part):
        async def main(c):
            proxy = HttpProxy(cluster.nodes[0].port)
            async with sdk.AsyncClient(proxy.address, token="", **{"timeout": WAIT_S, **options}) as client:
                await part(c, client, proxy)
            proxy.close()

        return functools.wraps(part)(lambda c: asyncio.run(main(c)))

    return decorate


def job(queue, value=None, **options):
    return JobRequest.task("none", value, queue=queue, **options)


def inputs(queue):
    return sorted(info.input for info in reader.jobs(queue=queue))


def outcomes(calls):
    return asyncio.gather(*calls, return_exceptions=True)


async def occupy(client, proxy):
    """Starts a submit that stays in the proxy, so that all later ones share requests. Returns its task."""
    arrived, _ = proxy.hold("occupied")
    task = asyncio.ensure_future(client.submit(job("occupied")))
    await asyncio.to_thread(arrived.wait, WAIT_S)
    return task


@with_client()
async def test_many(c, client, proxy):
    proxy.lose("results")
    jobs = await asyncio.gather(*(client.submit(job("many", i)) for i in range(2000)))
    c.check("submits share requests, also above the node's limit", proxy.requests < 50, proxy.requests)
    c.equal("each caller has its own job, once, although a response was lost",
            ({info.id: info.input for info in reader.jobs(queue="many")}, proxy.losses),
            ({each.id: i for i, each in enumerate(jobs)}, []))
    infos = await asyncio.gather(*(each.info() for each in jobs[:400]))
    c.equal("each caller reads its own job", [info.input for info in infos], list(range(400)))
    waits = [asyncio.ensure_future(each.wait(WAIT_S)) for each in jobs[:300]]
    await followed(c, proxy, jobs[64:300])
    await client.cancel_many(each.id for each in jobs[200:300])
    c.equal("the last waits end while the first ones occupy the connections",
            {info.state for info in await asyncio.gather(*waits[200:])}, {"cancelled"})
    await client.cancel_many(each.id for each in jobs[:200])
    c.equal("all waits end", [info.input for info in await asyncio.gather(*waits)], list(range(300)))
    c.check("the connections are bounded", proxy.connections - len(proxy.streams) <= CONNECTIONS_MAX + 1,
            (proxy.connections, len(proxy.streams)))
    _, released = proxy.hold(f'"{jobs[300].id}"')
    blocked = [asyncio.ensure_future(call) for _ in range(CONNECTIONS_MAX)
               for call in (jobs[300].info(), jobs[300].wait())]
    late = await outcomes(each.wait(0.01) for each in jobs[301:311])
    c.equal("a wait that finds no free connection times out", {type(error) for error in late}, {sdk.WaitTimeout})
    for task in blocked:
        task.cancel()
    await outcomes(blocked)
    released.set()


async def followed(c, proxy, jobs):
    """Waits until each of the jobs has been named in a request for an event stream."""
    def named():
        return {name for line in list(proxy.streams) for name in re.findall(r"job_ids=(\w+)", line)}

    await asyncio.to_thread(checks.wait_for, lambda: named() >= {each.id for each in jobs}, WAIT_S)
    c.require("event streams cover the further waits", named() >= {each.id for each in jobs})


@with_client()
async def test_streams(c, client, proxy):
    jobs = [await client.submit(job("streams", delay=3600, unique="streams", unique_conflict="replace"))]
    jobs[:0] = await client.submit_many(job("streams", delay=3600) for _ in range(250))
    for _ in range(3):
        jobs[:0] = await client.submit_many(job("streams", delay=3600) for _ in range(250))
    # Without the periodic renewal of requests and streams, only an event can end a wait.
    with mock.patch.object(streams, "WAIT_MAX", 3600), mock.patch.object(client_calls, "EXPLAIN_AFTER", 3600):
        waits = [asyncio.ensure_future(each.wait()) for each in jobs]
        await followed(c, proxy, jobs[64:])
        for i in 64, 500, 999:
            await jobs[i].cancel()
            c.equal(f"wait {i} ends while all others continue", (await asyncio.wait_for(waits[i], WAIT_S)).id,
                    jobs[i].id)
        newer = await client.submit(job("streams", 1, delay=3600, unique="streams", unique_conflict="replace"))
        await followed(c, proxy, [newer])
        await newer.cancel()
        c.equal("a wait follows a replacement", (await asyncio.wait_for(waits[-1], WAIT_S)).id, newer.id)
        c.equal("a finished job is returned without any time to wait", (await jobs[500].wait(0)).state, "cancelled")
        c.equal("no other wait has ended", sum(wait.done() for wait in waits), 4)
        await client.cancel_many(each.id for each in jobs[:-1])
        c.equal("all waits end", {info.state for info in await asyncio.wait_for(asyncio.gather(*waits), WAIT_S)},
                {"cancelled"})


@with_client()
async def test_runs(c, client, proxy):
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        print(WORKFLOW, file=file, flush=True)
        cluster.cli("schedule", "apply", "-f", file.name)
    jobs = await client.submit_many(job("runs", delay=3600) for _ in range(64))
    run = await client.trigger("flow")
    first, second = (client.job(step.job_id) for step in (await run.info()).steps.values())
    *others, wait = (asyncio.ensure_future(each.wait(WAIT_S)) for each in (*jobs, first))
    await followed(c, proxy, [first])
    await first.cancel()
    await followed(c, proxy, [second])
    c.check("a wait for a run continues after its first step", not wait.done())
    await second.cancel()
    c.equal("it ends with the last step", (await wait).state, "cancelled")
    await client.cancel_many(each.id for each in jobs)
    await asyncio.gather(*others)


@with_client()
async def test_rejected_streams(c, client, proxy):
    proxy.rename = (b"after_index", b"wrong_index")
    jobs = await client.submit_many(job("rejected", delay=3600) for _ in range(70))
    waits = [asyncio.ensure_future(each.wait()) for each in jobs]
    await followed(c, proxy, jobs[64:])
    await client.cancel_many(each.id for each in jobs[64:])
    c.equal("waits end although their stream is rejected",
            {info.state for info in await asyncio.wait_for(asyncio.gather(*waits[64:]), WAIT_S)}, {"cancelled"})
    await client.cancel_many(each.id for each in jobs[:64])
    await asyncio.gather(*waits)


@with_client()
async def test_errors(c, client, proxy):
    cluster.cli("queue", "set", "full", "--max-pending", "1")
    reader.submit_many([job("full"), job("held", unique="held"), job("held", 1, idempotency_key="used")])
    bad = [job("no such queue!"), job("bad", spec={"unknown": 1}), job("bad", spec={"timeout": []}), job("full"),
           job("held", unique="held", unique_conflict="refuse"), job("held", 2, idempotency_key="used"),
           job("bad", after=["#0"]), job("bad", after=["j999999999"]), job("bad", {1}), job("bad", "x" * (2 << 20))]

    def described(error):
        names = ("code", "message", "reason", "holder_id", "existing_job_id")
        return type(error), *(getattr(error, name, None) for name in names)

    alone = [(await outcomes([client.submit(request)]))[0] for request in bad]
    c.require("each of the requests fails alone", all(isinstance(error, Exception) for error in alone), alone)
    await occupy(client, proxy)
    results = await outcomes(client.submit(each) for i, other in enumerate(bad) for each in (job("good", i), other))
    c.equal("each fails in the same way among others", list(map(described, results[1::2])), list(map(described, alone)))
    c.equal("the others are submitted", (inputs("good"), inputs("bad")), (list(range(len(bad))), []))
    first, second = await asyncio.gather(*(client.submit(job("same", idempotency_key="same")) for _ in range(2)))
    c.equal("one key creates one job", (second.id, first.existing, second.existing), (first.id, False, True))


@with_client()
async def test_cancellation(c, client, proxy):
    await occupy(client, proxy)
    calls = [asyncio.ensure_future(client.submit(job("unsent", i))) for i in range(3)]
    await asyncio.sleep(0)
    calls[1].cancel()
    await outcomes(calls)
    c.equal("the job of a cancelled caller is not sent", inputs("unsent"), [0, 2])

    def replacing(value):
        return asyncio.ensure_future(client.submit(job("sent", value, unique="sent", unique_conflict="replace")))

    arrived, released = proxy.hold('"older"')
    older, other = replacing("older"), asyncio.ensure_future(client.submit(job("other", 1)))
    await asyncio.to_thread(arrived.wait, WAIT_S)
    older.cancel()
    newer = replacing("newer")
    for _ in range(3):  # The newer job could be sent meanwhile.
        await client.submit(job("unrelated"))
    released.set()
    await asyncio.gather(other, newer)
    c.equal("a cancelled job that was sent does not overtake a newer one, and its request continues",
            ([info.input for info in reader.jobs(queue="sent", states=["pending"])], inputs("other")), (["newer"], [1]))


def test_cancelled_connect(c):
    async def ignores_cancellation(address, iterations):
        async with sdk.AsyncClient(address, token="", timeout=0.5) as client:
            call = asyncio.ensure_future(client.job("j11").info())
            for _ in range(iterations):
                await asyncio.sleep(0)
            was_running = call.cancel()
            await asyncio.gather(call, return_exceptions=True)
            return was_running and not call.cancelled()

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        for kind, address in ("succeeds", cluster.addresses), ("fails", f"127.0.0.1:{refusing.getsockname()[1]}"):
            c.equal(f"a call can be cancelled at each step of a connect that {kind}",
                    [n for n in range(20) if asyncio.run(ignores_cancellation(address, n))], [])


@with_client(timeout=0.5)
async def test_outage(c, client, proxy):
    proxy.rewrite = (rb"^\{", b"<")  # The node stores the jobs, but no response is valid.
    errors = await outcomes(client.submit(job("outage", i)) for i in range(20))
    c.require("each caller fails", all(isinstance(error, sdk.Unavailable) for error in errors), errors)
    for i, error in enumerate(errors):
        reader.submit(job("outage", i, idempotency_key=error.idempotency_key))
    c.equal("its key makes a repetition safe", inputs("outage"), list(range(20)))
    proxy.partitioned = True
    errors = await outcomes(client.job("j11").info() for _ in range(200))
    c.equal("calls that wait for a connection fail too", {type(error) for error in errors}, {sdk.Unavailable})


traceparent = contextvars.ContextVar("traceparent")


@with_client(trace=lambda carrier: carrier.update(traceparent=traceparent.get()))
async def test_contexts(c, client, _):
    async def traced(i):
        traceparent.set(f"00-{i:032x}-b7ad6b7169203331-01")
        return (await (await client.submit(job("traced"))).info()).raw["traceparent"] == traceparent.get()

    c.check("each job has its caller's trace context", all(await asyncio.gather(*map(traced, range(1, 20)))))
    app = sdk.App(namespaced=False, address=cluster.addresses, token="")
    with testing.capture(app) as captured:
        await asyncio.gather(*(app.async_client.submit(job("captured", i)) for i in range(5)))
    await asyncio.gather(*(app.async_client.submit(job("captured", i)) for i in range(5, 10)))
    c.equal("only the submits outside of capture() reach the cluster", (len(captured), inputs("captured")),
            (5, list(range(5, 10))))


def test_children(c):
    env = {"PYTHONPATH": str(ROOT / "sdk/python"), "CHRONOS_ADDRESS": cluster.addresses, "PYTHONDONTWRITEBYTECODE": "1"}
    worker = processes.start([sys.executable, "-c", PARENT], env=env, stderr=subprocess.DEVNULL)
    parents = reader.submit_many(JobRequest.task("parent", {}) for _ in range(3))
    attempts = [parent.wait(WAIT_S).attempt for parent in parents]
    c.equal("concurrent children keep their parents, and a retry repeats only those that are equal",
            (attempts, [sorted(child.input for child in parent.children()) for parent in parents]),
            ([2] * 3, [[*range(16), *[16] * 8]] * 3))
    worker.terminate()
    worker.wait(WAIT_S)


checks.run(test_many, test_streams, test_runs, test_rejected_streams, test_errors, test_cancellation,
           test_cancelled_connect, test_outage, test_contexts, test_children)
