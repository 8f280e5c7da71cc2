"""The two readings of the wildcards in a topic, and the bindings that a sender may not know."""
from __future__ import annotations

import functools
import re
from collections.abc import Iterable
from typing import Any

from celery._state import get_current_worker_task
from kombu.transport.virtual import exchange

from .._common.errors import ChronosError
from ._options import warn_once

QUEUE_PROPERTY = "chronos_queue"  # A worker stores the name of a received message's queue in this property.
WILDCARDS = {"*": r"\.[^.]*", "#": r"(\.[^.]*)*"}


@functools.lru_cache(1024)
def _compile(pattern: str) -> re.Pattern[str]:
    return re.compile("".join(WILDCARDS.get(word, re.escape(f".{word}")) for word in pattern.split(".")))


def matches(pattern: str, routing_key: str) -> bool:
    """Returns True if a key matches a pattern, in which "*" is one word and "#" is any number of words."""
    return bool(_compile(pattern).fullmatch(f".{routing_key}"))


class TopicExchange(exchange.TopicExchange):
    """In Kombu's own class, both wildcards match one or more words."""

    def lookup(self, table: Iterable[tuple[str, str, str]], exchange: str, routing_key: str, default: Any) -> set[str]:
        return {queue for pattern, _, queue in table if matches(pattern, routing_key)}


def _matches_in_kombu(regex: str, routing_key: str) -> bool:
    try:
        return bool(re.match(regex, routing_key))
    except re.error:  # Kombu does not escape a "*" inside a word, so a pattern such as "*x" is invalid there.
        return False


def check_topic(table: list[tuple[str, str, str]], exchange: str, routing_key: str, known_queue: str | None) -> None:
    """Raises ChronosError if a key reaches other queues with the wildcards of AMQP than with those of Kombu.

    `table` has the pattern, Kombu's regular expression and the queue of each binding. The message reaches `known_queue`
    in any case.
    """
    amqp = {queue: pattern for pattern, _, queue in table if matches(pattern, routing_key)}
    kombu = {queue: pattern for pattern, regex, queue in table if _matches_in_kombu(regex, routing_key)}
    if disputed := sorted((amqp.keys() ^ kombu.keys()) - {known_queue}):
        cases = ", and ".join(f"the binding {(amqp | kombu)[queue]!r} of the queue {queue} only with "
                              f"topics={'amqp' if queue in amqp else 'kombu'}" for queue in disputed)
        raise ChronosError(f"the routing key {routing_key!r} of the exchange {exchange!r} matches {cases}; add "
                           "topics=amqp to broker_url to route as with RabbitMQ, or topics=kombu as with Redis")


def queue_of_current_task(exchange: str, routing_key: str) -> str | None:
    """Returns the queue of the running task if its message has come by this route, which proves that binding.

    retry() uses the same route, but the worker's configuration need not have the binding.
    """
    if not (task := get_current_worker_task()):
        return None
    route = task.request.delivery_info or {}
    is_same = (route.get("exchange"), route.get("routing_key")) == (exchange, routing_key)
    return (task.request.properties or {}).get(QUEUE_PROPERTY) if is_same else None


def warn_of_bindings(channel: Any, app: Any, queue: str) -> None:
    """Warns if a worker's queue has a binding other than those that Celery gives every queue."""
    default = app.amqp.default_exchange.name, app.conf.task_default_routing_key or app.conf.task_default_queue
    for name, key, _ in channel.state.queue_bindings(queue):
        is_private = key in (queue, default[1]) if name in (queue, default[0]) else key == queue
        if not (is_private or queue == f"{key}.dq2"):  # The last is the queue of worker_direct.
            warn_once(name, "bindings", f"the queue {queue} is bound to the exchange {name} with the key {key!r}, but "
                      "Chronos applies only the sender's bindings; check that task_queues of every sender has all "
                      "queues of this exchange")
