"""The Python worker of test_children_generated.py. Its one argument is its configuration as JSON.

A synchronous handler runs the same coroutines as an async one, but they never suspend.
"""
import asyncio
import contextvars
import json
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone

from chronos_tasks import App, Final, RetryAfter, Snooze, Stopped, context

CONFIG = json.loads(sys.argv[1])
IS_SYNC = CONFIG["kind"] == "processes"
OPTIONS = {"once": {"max_attempts": 1}, "later": {"delay": 3600}}
app = App("family")
client = app.client if IS_SYNC else app.async_client


def record(directory, *words):
    with open(f"{directory}/ledger", "a", encoding="ascii") as ledger:
        ledger.write(" ".join(map(str, words)) + "\n")


# Each deployment changes an option that the task declares.
@app.task(queue="leaves", timeout=600 + CONFIG["generation"])
async def leaf(directory, item, result=None):
    record(directory, "ran", item)
    if result == "failure":
        raise Final("the child has failed")
    return result


def complete(coroutine):
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a synchronous handler has suspended")


async def resolved(value):
    return value if IS_SYNC else await value


class Handler:
    def __init__(self, directory, disturbed):
        self.job, self.directory, self.disturbed = context(), pathlib.Path(directory), disturbed
        self.started, self.variables = [], contextvars.copy_context()

    def request(self, item, result=None, how="plain"):
        options = OPTIONS.get(how, {})
        if how == "timed":
            options = {"run_at": datetime.now(timezone.utc), "total_timeout": 3600 - self.job.attempt}
        return leaf.options(**options).request(str(self.directory), item, result)

    async def stage(self, name, function):
        if IS_SYNC:
            return self.job.stage(name, lambda: complete(function()))
        return await self.job.stage_async(name, function)

    async def save(self, value):
        await resolved((self.job.save if IS_SYNC else self.job.save_async)(value))

    async def pause(self):
        if self.job.stop_reason:  # A thread receives no exception.
            raise Stopped
        await resolved((time if IS_SYNC else asyncio).sleep(0.02))

    async def submit(self, item, how, place, result=None):
        request = self.request(item, result, how)
        jobs = await resolved(client.submit_many([request] * 3)) if how == "many" else [
            await resolved(client.submit(request))]
        for i, job in enumerate(jobs):
            record(self.directory, "submitted", job.id, item, f"{place}/{i}")
        if how == "call":
            await resolved(jobs[0].result())
        self.started += jobs * (how != "later")
        return jobs[0]

    async def batch(self, place, has_callback, how="plain"):
        callback = self.request("a-callback", "summary", how) if has_callback else None
        with open(self.directory / "ledger", encoding="ascii") as ledger:
            added = sum(line.endswith(f" a-batch {place}\n") for line in ledger) if how == "growing" else 0
        if added:
            record(self.directory, "grown")
        members = [self.request("a-batch", i, how) for i in range(2 + added)]
        if how == "shuffled" and self.job.attempt % 2:
            members.reverse()
        # In another thread, a batch needs the handler's context for its default key.
        batch = await resolved(self.variables.copy().run(client.submit_batch, members, callback, name=place))
        record(self.directory, "submitted", batch.id, "a-batch", place)
        if has_callback:
            record(self.directory, "submitted", batch.callback.id, "a-callback", place)
        return batch

    async def deploy(self, step):
        """Waits for a deployment, once between any two of the handler's own failures and snoozes."""
        marker = f"deployed-{step['at']}-{len(list(self.directory.glob('ended-*')))}"
        if not self.disturbed or (self.directory / marker).exists():
            return
        record(self.directory, "waiting", CONFIG["generation"], step["how"], marker)
        while not self.job.draining:
            await self.pause()
        if step["how"] == "yield":
            raise Snooze(0)
        if step["how"] == "stop":
            await self.stage(f"{marker}-{self.job.attempt}", self.pause)
        while True:
            await self.pause()

    async def end(self, step):
        if not (marker := self.directory / f"ended-{step['at']}").exists():
            for job in self.started:
                await resolved(job.wait())
            marker.touch()
            record(self.directory, step["do"])
            raise RetryAfter(0) if step["do"] == "fail" else Snooze(0)

    async def block(self, step, place, is_chosen):
        async def run_round(i):
            def body():  # Only the second round has deployments, failures and snoozes.
                return self.perform(step["body"], f"{place}.{i}", is_chosen and i == min(1, step["count"] - 1))

            await (self.stage(f"{place}.{i}", body) if step["do"] in ("stage", "stages") else body())

        rounds = range(step["count"])
        if step["do"] == "cursor":
            for i in range((self.job.saved or {}).get(place, 0), len(rounds)):
                await run_round(i)
                await self.save({**(self.job.saved or {}), place: i + 1})
        elif step["do"] == "outside":
            for i in rounds:
                if not (marker := self.directory / f"done{place.replace('/', '-')}.{i}").exists():
                    await run_round(i)
                    marker.touch()
        elif step["do"] in ("stage", "loop"):
            for i in rounds:
                await run_round(i)
        elif IS_SYNC:
            with ThreadPoolExecutor(len(rounds)) as pool:
                list(pool.map(complete, map(run_round, rounds)))
        else:
            await asyncio.gather(*map(run_round, rounds))

    async def perform(self, steps, outer, is_chosen):
        for step in steps:
            place = f"{outer}/{step['at']}"
            if "body" in step:
                await self.block(step, place, is_chosen)
            elif step["do"] == "submit":
                item = place if step["item"] == "own" else step["item"]
                await self.submit(f"{item}-{step['how']}", step["how"], place)
            elif step["do"] == "batch":
                await self.batch(place, True, step["how"])
            elif step["do"] == "save":
                await self.save(place)
            elif is_chosen:
                await (self.deploy(step) if step["do"] == "deploy" else self.end(step))

    async def run(self, steps, returns):
        record(self.directory, "started")
        await self.perform(steps, "", True)
        value = "done"
        if returns in ("batch", "callback"):
            value = await self.batch("last", returns == "callback")
        elif returns:
            value = await self.submit("last", "plain", "last", "returned" if returns == "job" else returns)
        record(self.directory, "returning")
        return value


def handle(directory, steps, returns, disturbed):
    return complete(Handler(directory, disturbed).run(steps, returns))


async def handle_async(directory, steps, returns, disturbed):
    return await Handler(directory, disturbed).run(steps, returns)


app.task("parent", isolate=CONFIG["kind"] == "other", resumable=True, retry=10, max_attempts=100,
         kill_grace=2)(handle if IS_SYNC else handle_async)
app.run(processes=CONFIG["slots"] if CONFIG["kind"] != "shared" else 1, queues=[CONFIG["queue"]], prefetch=1,
        drain_timeout=0.2)
