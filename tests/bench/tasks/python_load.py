#!/usr/bin/python3
"""Measures Chronos' Python SDK or Celery for tools/peers.py and tools/release_costs.py.

    python_load.py chronos|celery ADDRESSES PROCESSES JOBS [SDK_DIRECTORY]

This process submits the jobs, and a forked worker runs them in PROCESSES processes. Each job adds two numbers and
appends its own number to a file, which must show that it ran exactly once. An additional quarter of the jobs runs first
and is not measured. The output is a JSON object with the rate, and with the CPU time for each job of the producer, the
worker's parent process and its children.

The variable INPUT_FILE names a JSON array, whose elements are added to the inputs of Chronos in turn. The output then
includes the time to encode and decode one of them."""
import array
import json
import multiprocessing
import os
import pathlib
import sys
import tempfile
import time
import urllib.request

SDK = pathlib.Path(__file__).resolve().parents[3] / "sdk/python"
BATCH_JOBS = 500
NUMBER_BYTES = 4
HANDLED = tempfile.TemporaryFile("a+b", buffering=0)
PADS = json.loads(pathlib.Path(os.environ["INPUT_FILE"]).read_bytes()) if "INPUT_FILE" in os.environ else []


def add(a, b, pad=None):  # pylint: disable=unused-argument
    HANDLED.write(a.to_bytes(NUMBER_BYTES, sys.byteorder))
    return a + b


def pad_of(a):
    return (PADS[a % len(PADS)],) if PADS else ()


def round_trip_us():
    start = time.thread_time()
    for pad in PADS:
        json.loads(json.dumps(pad).encode())
    return (time.thread_time() - start) * 1e6 / len(PADS)


class Chronos:
    def __init__(self, address):
        from chronos_tasks import App
        self.app = App(address=address, namespaced=False, edition=2)  # The SDK of 0.9.0 needs the edition.
        self.add = self.app.task()(add)
        self.status = f"http://{address.split(',')[0]}/v1/cluster"
        self.before = self.completed()

    def completed(self):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.status) as response:
            return json.load(response)["jobs_completed"]

    def work(self, processes):
        self.app.run(processes=processes)

    def submit(self, numbers):
        self.app.client.submit_many([self.add.request(a, 1, *pad_of(a)) for a in numbers])

    def acknowledged(self, count):
        return self.completed() >= self.before + count


class Celery:
    """Celery is configured for speed. It stores no results, and it acknowledges a job before running it."""

    def __init__(self, address):
        import celery
        self.app = celery.Celery(broker=f"redis://{address}")
        self.app.conf.update(task_ignore_result=True, worker_prefetch_multiplier=256, worker_disable_rate_limits=True)
        self.add = self.app.task(name="add")(add)

    def work(self, processes):
        self.app.worker_main(["--quiet", "worker", f"--concurrency={processes}", "--loglevel=ERROR", "--without-gossip",
                              "--without-mingle", "--without-heartbeat"])

    def submit(self, numbers):
        with self.app.producer_or_acquire() as producer:
            for a in numbers:
                self.add.apply_async((a, 1), producer=producer)

    def acknowledged(self, count):
        return True


def cpu_us(worker):
    """Returns the CPU time that the processes have used so far, by role."""
    children = pathlib.Path(f"/proc/{worker.pid}/task/{worker.pid}/children").read_text("ascii").split()
    roles = {"producer_us": [os.getpid()], "parent_us": [worker.pid], "children_us": children}
    # This is the id of a process's CPU clock, which includes the threads that have exited.
    return {role: sum(time.clock_gettime(~int(pid) << 3 | 2) * 1e6 for pid in pids) for role, pids in roles.items()}


def run(system, worker, start, end):
    """Runs the jobs from `start` to `end`, and returns their figures."""
    before, started = cpu_us(worker), time.monotonic()
    for first in range(start, end, BATCH_JOBS):
        system.submit(range(first, min(first + BATCH_JOBS, end)))
    while os.fstat(HANDLED.fileno()).st_size < end * NUMBER_BYTES or not system.acknowledged(end):
        assert worker.is_alive(), "the worker has exited"
        time.sleep(0.005)
    rate = (end - start) / (time.monotonic() - started)
    numbers = array.array("I", os.pread(HANDLED.fileno(), (end + 1) * NUMBER_BYTES, 0))
    costs = {role: (spent - before[role]) / (end - start) for role, spent in cpu_us(worker).items()}
    assert sorted(numbers) == list(range(end)), "each job must run exactly once"
    return {"per_s": rate, **costs, **({"round_trip_us": round_trip_us()} if PADS else {})}


def main():
    name, address, processes, jobs = *sys.argv[1:3], *map(int, sys.argv[3:5])
    sys.path.insert(0, sys.argv[5] if sys.argv[5:] else str(SDK))
    system = {"chronos": Chronos, "celery": Celery}[name](address)
    worker = multiprocessing.get_context("fork").Process(target=system.work, args=(processes,))
    worker.start()
    try:
        run(system, worker, 0, jobs // 4)
        print(json.dumps(run(system, worker, jobs // 4, jobs // 4 + jobs)))
    finally:
        worker.terminate()
        worker.join()


if __name__ == "__main__":
    main()
