"""Moves an application's tasks between Redis and Chronos, and reports every task that remains.

The caller names no queues. A task moves only into a queue that a worker of the new broker reads, and the final check
reads both brokers completely. Each task therefore either has a worker or is reported.
"""
from __future__ import annotations

import collections
import importlib
import time
from collections.abc import Iterable, Iterator
from typing import Any

from kombu.utils import json

from .._common.errors import ChronosError
from . import _migration
from ._broker import ID_LABEL, REVOKED_HEADER, Broker, Message, eta_of, safe_name, task_name


def move_tasks(app: Any, old: str, new: str, *, timeout: float = 5) -> int:
    """Moves the tasks of `app` from the broker with the URL `old` to `new`, and returns their number.

    The workers have `timeout` seconds to reply. Raises ChronosError if a task may remain in the old broker, or waits
    in a queue of the new one that has no worker. The call can then be repeated.
    """
    with app.connection_for_read(old) as source, app.connection_for_write(new) as destination:
        drivers = source.transport.driver_type, destination.transport.driver_type
        if sorted(drivers) != ["chronos", "redis"]:
            raise ChronosError(f"one broker must be Redis and the other Chronos, but they are {' and '.join(drivers)}")
        if workers := _ask(app, source, "active_queues", timeout):
            raise ChronosError(f"the old broker has the workers {', '.join(sorted(dict(workers)))}; stop them first")
        workers = _ask(app, destination, "active_queues", timeout)
        served = sorted({queue["name"] for _, queues in workers for queue in queues})
        if drivers[0] == "redis":
            redis, broker = Redis(source.default_channel), destination.transport.broker
            count = sum(redis.move(queue, broker) for queue in served)
            remaining, stranded = list(redis.remaining(served)), list(_stranded_jobs(broker, served))
        else:
            broker, channel = source.transport.broker, destination.default_channel
            visibility_timeout = _check_options(channel, dict(workers), _ask(app, destination, "stats", timeout))
            remaining = []
            count = sum(_move_jobs(broker, queue, channel, visibility_timeout, remaining) for queue in served)
            remaining += _remaining_jobs(broker)
            stranded = list(Redis(channel).stranded(served))
    if remaining or stranded:
        raise ChronosError("\n  ".join([
            f"the move is incomplete (tasks moved: {count}):", *(f"old broker: {text}" for text in remaining),
            *(f"new broker: {text}" for text in stranded),
            f"the new workers read {', '.join(served) or 'no queue'}; if a queue is missing, start a worker for it"]))
    return count


def _ask(app: Any, connection: Any, command: str, timeout: float) -> list[tuple[str, Any]]:
    """Sends a control command, and returns each worker's name and reply. Several workers can have the same name."""
    mailbox = app.control.mailbox(connection)
    mailbox.producer_pool = None  # The pool would send the command to the application's own broker.
    return [item for reply in mailbox.multi_call(command, timeout=timeout) for item in reply.items()]


def _check_options(channel: Any, workers: Iterable[str], stats: list[tuple[str, Any]]) -> float:
    """Returns the lowest visibility timeout of `channel` and the workers. Each applies its own to all tasks in Redis.

    Raises ChronosError if a worker may not read every key that `channel` writes.
    """
    reported = [(name, reply["broker"]["transport_options"]) for name, reply in stats if "broker" in reply]
    if missing := sorted(set(workers) - set(dict(reported))):
        raise ChronosError(f"the new workers {', '.join(missing)} have not replied to `inspect stats`; repeat the call")
    lowest: float = channel.visibility_timeout
    for name, options in reported:
        steps = options.get("priority_steps") or type(channel).priority_steps
        if not set(channel.priority_steps) <= set(steps):
            raise ChronosError(f"the new worker {name} has the priority_steps {steps}, but this application has "
                               f"{channel.priority_steps}; give both the same broker_transport_options")
        lowest = min(lowest, options.get("visibility_timeout") or type(channel).visibility_timeout)
    return lowest


def _pauses(broker: Broker, queue: str) -> dict[str | None, str]:
    """Returns the command that ends the pause of each paused task of a queue. The key None stands for all its tasks."""
    name = safe_name(queue)
    state = broker.call("GetQueue", name=name, period="ACTIVITY_PERIOD_HOUR")["queue"]
    pauses: dict[str | None, str] = {task["task"]: f"chronos queue resume {name} --task {task['task']}"
                                     for task in state.get("tasks", ()) if task.get("paused")}
    if state["paused"]:
        pauses[None] = f"chronos queue resume {name}"
    elif broker.call("GetClusterStatus")["work_paused"]:
        pauses[None] = "chronos cluster resume"
    return pauses


def _move_jobs(broker: Broker, queue: str, channel: Any, visibility_timeout: float, problems: list[str]) -> int:
    """Moves a queue to Redis, except paused tasks and those that Redis could run twice. Returns the number moved."""
    source, count, longest = _migration.Source(broker, queue), 0, 0.0
    pauses = _pauses(broker, queue)
    blocking: set[str] = set()
    while message := source.next():
        if resume := pauses.get(None) or pauses.get(task_name(message["headers"]["task"])):
            blocking.add(resume)
            continue
        delay = eta_of(message) - time.time()
        if delay >= visibility_timeout and not message["headers"].get(REVOKED_HEADER):
            longest = max(longest, delay)
            continue
        channel._put(queue, message)
        source.acknowledge(message["properties"]["delivery_tag"])
        count += 1
    problems += (f"the queue {queue!r} has paused tasks, which Redis would run; when they may run, use `{resume}`"
                 for resume in sorted(blocking))
    if longest:
        problems.append(f"a task of the queue {queue!r} is due in {longest:.0f} seconds, so Redis could run it twice; "
                        "raise visibility_timeout above that, and restart the new workers one at a time")
    return count


def _count_jobs(broker: Broker, *states: str) -> list[tuple[tuple[str, str], int]]:
    """Returns the number of tasks for each pair of a queue and a state. A deferred task counts for its own queue."""
    return sorted(collections.Counter((job["spec"]["task"]["input"]["queue"], job["state"])
                                      for job in broker.jobs(states=list(states))
                                      if ID_LABEL in job["spec"]["labels"]).items())


def _stranded_jobs(broker: Broker, served: list[str]) -> Iterator[str]:
    """Yields a description of each queue that has tasks, but no worker of any application."""
    read = {queue for worker in broker.call("GetClusterStatus")["workers"] if worker["is_alive"]
            for queue in worker["queues"]}
    for (queue, _), count in _count_jobs(broker, "JOB_STATE_PENDING"):
        if queue not in served and safe_name(queue) not in read:
            yield f"the queue {queue!r} has waiting tasks: {count}"


def _remaining_jobs(broker: Broker) -> Iterator[str]:
    """Yields a description of each place in which the cluster may still have a task."""
    for (queue, state), count in _count_jobs(broker, "JOB_STATE_PENDING", "JOB_STATE_RUNNING"):
        yield f"the queue {queue!r} has {'waiting' if state == 'JOB_STATE_PENDING' else 'running'} tasks: {count}"
    token = broker.call("GetCaller").get("token") or {}
    if token.get("queues") or token.get("schedules"):
        yield "the token's scope can hide tasks; repeat the call with a token that is not limited to queues"


def _task(text: bytes | None) -> Message | None:
    """Returns the task message that an element of a Redis list holds, if any."""
    try:
        message: Message = json.loads(text)
        return message if message["headers"]["task"] and message["properties"]["delivery_info"] else None
    except (KeyError, TypeError, ValueError):
        return None


class Redis:
    """The database of a Redis channel. Consuming from the channel would route a rejected message a second time."""

    def __init__(self, channel: Any) -> None:
        self._channel, self._prefix = channel, channel.global_keyprefix
        # The channel's own client adds the prefix to only some commands.
        self._client = importlib.import_module("redis").Redis(connection_pool=channel.client.connection_pool)

    def _keys(self, queues: Iterable[str]) -> list[bytes]:
        return [(self._prefix + self._channel._q_for_pri(queue, priority)).encode()
                for queue in queues for priority in self._channel.priority_steps]

    def move(self, queue: str, broker: Broker) -> int:
        """Moves a queue to Chronos, and returns the number of tasks. Each task stays until Chronos has accepted it."""
        count = 0
        for key in self._keys([queue]):
            while message := _task(text := self._client.lindex(key, -1)):
                # A retry uses this route, and the original exchange can also have other queues.
                message["properties"]["delivery_info"] = {"exchange": "", "routing_key": queue}
                _migration.submit(broker, [queue], message)
                if not self._client.lrem(key, -1, text):
                    raise ChronosError(f"a worker has received task {message['headers']['id']} during its move, so it "
                                       "may run on both brokers; stop the old workers")
                count += 1
        return count

    def _lists(self, suspects: list[bytes], ignored: list[bytes]) -> Iterator[str]:
        """Yields a description of each list that has tasks. Any element of one of `suspects` counts as a task."""
        for key in sorted(set(self._client.scan_iter(count=1000, _type="list")) - set(ignored)):
            if key in suspects or any(_task(self._client.lindex(key, end)) for end in (0, -1)):
                cause = "" if _task(self._client.lindex(key, -1)) else "; the oldest is not a task of task_protocol 2"
                yield f"the key {_shown(key)} has waiting messages: {self._client.llen(key)}{cause}"

    def stranded(self, served: list[str]) -> Iterator[str]:
        """Yields a description of each key that has tasks, except those of the queues `served`."""
        return self._lists([], self._keys(served))

    def remaining(self, served: list[str]) -> Iterator[str]:
        """Yields a description of each key that may still have a task, whatever options have named it."""
        # Workers return tasks from the hashes to the lists, so this order misses none.
        for key in sorted({*self._client.scan_iter("*unacked", 1000),
                           (self._prefix + self._channel.unacked_key).encode()}):
            if self._client.type(key) == b"hash":
                yield f"the key {_shown(key)} has tasks that a worker has not returned: {self._client.hlen(key)}"
        yield from self._lists(self._keys(served), [])
        if not any(self._client.scan_iter("*_kombu.binding.*", 1000)):
            yield "no Celery worker has used this Redis database; check the URL, including the database's number"


def _shown(key: bytes) -> str:
    return repr(key.decode(errors="replace"))
