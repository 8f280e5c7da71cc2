#!/usr/bin/python3
"""Measures one broker for tools/celery_brokers.py.

    celery_load.py BROKER_URL MODE PROCESSES TASKS

This process fills a new queue, and a forked worker then drains it. Each task appends its number to a file, which must
show that it ran exactly once. The first fifth of the tasks is not measured. The output is a JSON object with the
rates of sending and of running.

    early, late    The worker acknowledges a task before or after running it, and has no events.
    unmonitored    Like early, but with Celery's default heartbeats.
    monitored      The worker also sends the events of tasks to another process, which must receive them all.
    send           There is no worker."""
import array
import json
import multiprocessing
import os
import pathlib
import sys
import tempfile
import time

import celery

NUMBER_BYTES = 4
MONITOR_SECONDS = 30
HANDLED = tempfile.TemporaryFile("a+b", buffering=0)


def note(number):
    HANDLED.write(number.to_bytes(NUMBER_BYTES, sys.byteorder))


def new_task(url, mode, queue):
    app = celery.Celery(broker=url)
    app.conf.update(task_ignore_result=True, task_acks_late=mode == "late", task_default_queue=queue)
    if url.startswith("amqp"):
        app.conf.update(task_default_queue_type="quorum", broker_transport_options={"confirm_publish": True})
    return app.task(name="note")(note)


def work(url, mode, queue, processes):
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # Celery announces its shutdown on standard output.
    events = {"unmonitored": [], "monitored": ["--task-events"]}.get(mode, ["--without-heartbeat"])
    new_task(url, mode, queue).app.worker_main(["--quiet", "worker", f"--concurrency={processes}", "--loglevel=ERROR",
                                                "--without-gossip", "--without-mingle", *events])


def watch(url, queue, tasks, ready):
    """Receives events until all tasks have succeeded."""
    app, remaining = new_task(url, "early", queue).app, iter(range(tasks - 1, -1, -1))
    receiver = app.events.Receiver(app.connection_for_read(), handlers={
        "task-succeeded": lambda _: next(remaining) or sys.exit()})
    receiver.on_consume_ready = lambda *_, **__: ready.set()
    receiver.capture()


def time_of(count, worker):
    """Returns the time at which `count` tasks have run."""
    while os.fstat(HANDLED.fileno()).st_size < count * NUMBER_BYTES:
        assert worker.is_alive(), "the worker has exited"
        time.sleep(0.005)
    return time.monotonic()


def main():
    url, mode, processes, tasks = *sys.argv[1:3], *map(int, sys.argv[3:5])
    sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "sdk/python"))
    queue, warm_up = f"load{os.getpid()}", tasks // 4
    task = new_task(url, mode, queue)
    for number in range(warm_up):
        task.delay(number)
    started = time.monotonic()
    for number in range(warm_up, warm_up + tasks):
        task.delay(number)
    send_per_s = tasks / (time.monotonic() - started)
    task.app.close()
    if mode == "send":
        print(json.dumps({"send_per_s": send_per_s}))
        return
    context = multiprocessing.get_context("fork")
    if mode == "monitored":
        ready = context.Event()
        monitor = context.Process(target=watch, args=(url, queue, warm_up + tasks, ready), daemon=True)
        monitor.start()
        assert ready.wait(MONITOR_SECONDS), "the monitor has not connected"
    worker = context.Process(target=work, args=(url, mode, queue, processes))
    worker.start()
    try:
        started = time_of(warm_up, worker)
        run_per_s = tasks / (time_of(warm_up + tasks, worker) - started)
        if mode == "monitored":
            monitor.join(MONITOR_SECONDS)
            assert monitor.exitcode == 0, "the monitor must receive all events"
    finally:
        worker.terminate()
        worker.join()
    numbers = array.array("I", os.pread(HANDLED.fileno(), 2 * (warm_up + tasks) * NUMBER_BYTES, 0))
    assert sorted(numbers) == list(range(warm_up + tasks)), "each task must run exactly once"
    print(json.dumps({"send_per_s": send_per_s, "run_per_s": run_per_s}))


if __name__ == "__main__":
    main()
