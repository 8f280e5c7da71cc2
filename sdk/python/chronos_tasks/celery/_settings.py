"""Rejects the settings of other brokers that decide which worker receives a task, or whether any worker does.

The remaining ones, such as visibility_timeout, the names of Redis's keys and the socket options, only tune their
broker. Like every transport of Kombu, this one ignores them.
"""
from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from celery.exceptions import ImproperlyConfigured
from kombu.transport.base import to_rabbitmq_queue_arguments

from ._options import FORMS, PRIORITY_ADVICE, warn_about_queue_order

SEPARATION = ("to separate applications, give each its own queues, control_exchange and event_exchange, and then "
              "remove the entry")
LIMIT = "limit the queue with `chronos queue set QUEUE --max-pending N`"
DEAD_LETTERS = "a failed task stays in Chronos as a failed job, which you can retry"
# These are the arguments of RabbitMQ that change delivery, each with its replacement.
QUEUE_ARGUMENTS = {
    "x-message-ttl": "give the tasks the option expires",
    "x-expires": "give the tasks the option expires",
    "x-max-length": LIMIT,
    "x-max-length-bytes": LIMIT,
    "x-overflow": LIMIT,
    "x-dead-letter-exchange": DEAD_LETTERS,
    "x-dead-letter-routing-key": DEAD_LETTERS,
    "x-delivery-limit": "limit the retries with the tasks' option max_retries",
    "x-single-active-consumer": "limit the queue with `chronos queue set QUEUE --max-running 1`",
}


def check_transport_options(options: Mapping[str, Any], has_priority_order: bool) -> None:
    """Raises ImproperlyConfigured for an entry of broker_transport_options that Chronos cannot honor.

    `has_priority_order` is true if the URL sets first_priority.
    """
    problems = [f"{name}: {SEPARATION}" for name in ("global_keyprefix", "queue_name_prefix") if options.get(name)]
    if not options.get("ack_emulation", True):
        problems.append("ack_emulation=False: remove it, and disable acks_late for the tasks that must not run twice")
    if (order := options.get("queue_order_strategy")) and order not in FORMS["queue_order_strategy"].split("|"):
        problems.append(f"queue_order_strategy={order}: remove it, and give the urgent queue its own workers, or its "
                        "tasks a priority")
    warn_about_queue_order(options)
    if options.get("priority_steps") and not has_priority_order:
        problems.append(f"priority_steps: {PRIORITY_ADVICE}")
    if problems:
        raise ImproperlyConfigured("\n  ".join(["Chronos does not support these entries of broker_transport_options:",
                                                *problems]))


def arguments_of(queue: Any) -> Mapping[str, Any]:
    """Returns the arguments of a kombu.Queue, including those that it has as attributes."""
    attributes = {name: getattr(queue, name) for name in ("expires", "message_ttl", "max_length", "max_length_bytes")}
    return dict(to_rabbitmq_queue_arguments(queue.queue_arguments or {}, **attributes))


def check_queue(name: str, arguments: Mapping[str, Any]) -> None:
    """Raises ImproperlyConfigured for an argument of a queue of tasks that Chronos cannot honor."""
    if problems := [f"{key}: {QUEUE_ARGUMENTS[key]}" for key in arguments if key in QUEUE_ARGUMENTS]:
        raise ImproperlyConfigured("\n  ".join([f"Chronos does not support these arguments of the queue {name}; remove "
                                                "them:", *problems]))
