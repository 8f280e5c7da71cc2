"""A Kombu transport that makes Chronos the broker of a Celery application.

Only this subpackage imports Celery. The cluster has no exchanges, so the sender selects the queues of each message.
"""
from __future__ import annotations

import functools
import math
import re
import select
import socket
import sys
import time
import traceback
import urllib.parse
import uuid
from collections.abc import Callable, Iterator
from typing import Any

from celery._state import _get_active_apps, get_current_app, get_current_worker_task
from celery.exceptions import ImproperlyConfigured
from celery.worker.consumer import Mingle
from kombu.common import maybe_declare
from kombu.transport import TRANSPORT_ALIASES, virtual
from kombu.transport.base import to_rabbitmq_queue_arguments

from .._client.calls import _new_key
from .._common.errors import ChronosError
from . import (_backlog, _bindings, _control, _deferred, _events, _migration, _options, _outage, _routing, _settings,
               _worker)
from ._bindings import Binding
from ._broker import (ERROR_PROPERTY, TOKEN, URL_PREFIX, Broker, Disconnected, Message, broker_of, check_priority,
                      control_queue_of, describe, safe_name, task_spec)
from ._move import move_tasks
from ._session import Inbox

__all__ = ["Transport", "move_tasks"]
KEYS = "chronos_keys"  # This property holds the idempotency keys and the start of a send that Kombu may repeat.
PREFIX = re.compile(r"^[\w.:]+\+")  # This part of a URL names the transport.
ANY_TOKEN = re.compile(r"chr_[\w-]{20,}")


class Declared:
    """Kombu's result of declaring a queue. Counting reads the whole backlog, so it happens only on demand."""

    consumer_count = 0

    def __init__(self, queue: str, count: Callable[[], int]) -> None:
        self.queue, self._count = queue, count

    @functools.cached_property
    def message_count(self) -> int:
        return self._count()

    def __getitem__(self, index: int) -> Any:
        return getattr(self, ("queue", "message_count", "consumer_count")[index])

    def __iter__(self) -> Iterator[Any]:
        return map(self.__getitem__, range(3))


def _size(broker: Broker, queue: str) -> int:
    return 0 if queue.endswith(_control.SUFFIX) else _backlog.size(broker, safe_name(queue))


def _retry_cause() -> str:
    """Describes the argument `exc` of the caller retry(), or else the exception that is being handled, if any."""
    given = next((frame.f_locals.get("exc") for frame, _ in traceback.walk_stack(None)
                  if (frame.f_globals.get("__name__"), frame.f_code.co_name) == ("celery.app.task", "retry")), None)
    error = sys.exc_info()[1] if given is None else given
    return "" if error is None else describe(error)


class Channel(virtual.Channel):
    do_restore = False  # The cluster requeues the attempts of a worker.
    _owner: _worker.Worker | None = None  # This worker has consumed from the channel.
    _has_consumed_tasks = False

    def exchange_declare(self, exchange: str | None = None, type: str = "direct", *args: Any, **kwargs: Any) -> None:
        if type not in (None, "direct", "topic") and not str(exchange).endswith(_control.SUFFIX):
            raise ImproperlyConfigured(f"the exchange {exchange} has the type {type}, but Chronos has only direct and "
                                       "topic exchanges; instead of a broadcast, send the task to each worker's queue")
        super().exchange_declare(exchange, type, *args, **kwargs)

    def prepare_queue_arguments(self, arguments: dict[str, Any], **attributes: Any) -> Any:
        return to_rabbitmq_queue_arguments(arguments, **attributes)

    def queue_declare(self, queue: str | None = None, passive: bool = False, **kwargs: Any) -> Any:
        if passive:
            return super().queue_declare(queue, passive, **kwargs)
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        if not queue.endswith(_control.SUFFIX):  # Each command has a new queue for its replies.
            self.connection.queue_arguments[queue] = kwargs.get("arguments") or {}
        return Declared(queue, functools.partial(_size, self.connection.broker, queue))

    def _size(self, queue: str) -> int:
        if _migration.is_calling():
            return _migration.Source(self.connection.broker, queue).count()
        return _size(self.connection.broker, queue)

    def _purge(self, queue: str) -> int:
        if queue.endswith(_control.SUFFIX):
            _control.awaited.pop(queue, None)
            return 0
        return _backlog.purge(self.connection.broker, safe_name(queue))

    def _delete(self, queue: str, exchange: str, routing_key: str, *_: Any, **__: Any) -> None:
        if self._carries_tasks(exchange):
            _bindings.remove(self.connection.broker, self.connection.control_queues(),
                             Binding(exchange, routing_key, queue))
        self._purge(queue)

    def _carries_tasks(self, exchange: str) -> bool:
        return not (exchange.endswith(_control.SUFFIX) or self.connection.carries_events(exchange))

    def _check_queue(self, queue: str) -> None:
        """Checks the arguments of a queue of tasks. Celery gives its queues for events some that would be rejected."""
        _settings.check_queue(queue, self.connection.queue_arguments.get(queue, {}))

    # Sending

    def basic_publish(self, message: Message, exchange: str, routing_key: str, **_: Any) -> None:
        is_task = bool(message["headers"].get("task"))
        if not is_task and self.connection.carries_events(exchange):
            return _events.send(self.connection.broker, exchange, routing_key, message)
        if message["headers"].get("retries") and is_task and get_current_worker_task():
            message["properties"].setdefault(ERROR_PROPERTY, _retry_cause())
        publish = functools.partial(self._publish, message, exchange, routing_key, is_task)
        is_in_task = get_current_worker_task() and _worker.sending_app() in self.connection.apps()
        if is_task and (is_in_task or _outage.is_beat_calling()):
            return _outage.outlast(publish, message["headers"]["task"])
        return publish()

    def _publish(self, message: Message, exchange: str, routing_key: str, is_task: bool) -> None:
        keys, deferred, started = message["properties"].setdefault(KEYS, ({}, set(), time.monotonic()))
        self.connection.check()
        body = message["body"]
        encoded, encoding = (body, None) if isinstance(body, str) else self.encode_body(body, "base64")
        properties = {name: value for name, value in message["properties"].items() if name != KEYS}
        properties.update(body_encoding=encoding, delivery_info={"exchange": exchange, "routing_key": routing_key})
        message = {**message, "body": encoded, "properties": properties}
        broker = self.connection.broker
        if not exchange.endswith(_control.SUFFIX):
            if not (is_task and message["headers"].get("id")):
                raise ImproperlyConfigured("Chronos carries only tasks, and only with task_protocol 2")
            if "delivery_tag" in properties and _migration.is_calling():  # It has declared the queues that it reads.
                return _migration.submit(broker, self._bound_queues(exchange, routing_key, set()), message)
            app = _worker.sending_app()
            check_priority(broker, message["headers"]["task"], properties.get("priority"), is_worker=bool(app))
            submit = broker.submit
            if app and app in self.connection.apps():
                submit = functools.partial(_deferred.submit, broker, control_queue_of(app), deferred=deferred)
            for queue in self._queues_for(exchange, routing_key):
                submit(task_spec(broker, queue, message), keys.setdefault(queue, _new_key()))
            _outage.note_sent(message, time.monotonic() - started)
        elif not message["headers"].get("ticket"):  # Only a reply has this header.
            _control.broadcast(broker, exchange, message, body)
        elif worker := _worker.obeying.get():
            if isinstance(body, str):  # The reply becomes a job's result, and Celery masks only some of its settings.
                message["body"] = ANY_TOKEN.sub("**", body)
            worker.reply = message

    def _queues_for(self, exchange: str, routing_key: str) -> list[str]:
        """Returns the queues that receive a message. Raises ChronosError if there are none, or if that is ambiguous."""
        own: set[Binding] = set()
        foreign: dict[str, set[Binding]] = {}
        if exchange:  # Celery declares only one queue for each message, and expects the broker to know the others.
            for queue in [queue for app in self.connection.apps() for queue in app.amqp.queues.values()]:
                if exchange in [bound.exchange.name for bound in (queue, *queue.bindings) if bound.exchange]:
                    maybe_declare(queue, self)
            control_queues = self.connection.control_queues()
            foreign = dict(_bindings.stored(self.connection.broker, exchange, control_queues))
            own = {binding for name in control_queues for binding in foreign.pop(name, ())}
        queues = self._bound_queues(exchange, routing_key, own)
        # The other application may be a subscriber, or another deployment that must not receive the message.
        for control_queue, bindings in sorted(foreign.items()):
            if missed := sorted(self._select(exchange, routing_key, bindings, set(queues)).difference(queues)):
                raise ChronosError(f"the routing key {routing_key!r} of the exchange {exchange!r} also matches the "
                                   f"queue {missed[0]} of another application, whose control queue is {control_queue}; "
                                   "add that queue to the sender's task_queues, or use another name for the exchange")
        for name in queues:
            self._check_queue(name)
        return queues

    def _bound_queues(self, exchange: str, routing_key: str, stored: set[Binding]) -> list[str]:
        """Returns the queues that a message reaches by this connection's bindings and by `stored`."""
        reached = set(filter(None, [_routing.queue_of_current_task(exchange, routing_key)]))
        if exchange:
            table = self.get_table(exchange) if exchange in self.state.exchanges else ()
            declared = {Binding(exchange, pattern, queue) for pattern, _, queue in table}
            reached |= self._select(exchange, routing_key, declared | stored, reached)
        elif routing_key:
            reached.add(routing_key)
        if not (reached or self.deadletter_queue):
            raise ChronosError(f"no queue is bound to the exchange {exchange!r} with the routing key {routing_key!r}; "
                               "add one to task_queues in the sender's configuration")
        return sorted(reached) or [self.deadletter_queue]

    def _select(self, exchange: str, routing_key: str, bindings: set[Binding], reached: set[str]) -> set[str]:
        if self.typeof(exchange).type == "topic":
            return _routing.select_topic(bindings, routing_key, self.connection.broker.topics, reached)
        return _routing.select_direct(bindings, routing_key)

    # Receiving

    def basic_consume(self, queue: str, no_ack: bool, callback: Callable[[Any], None], consumer_tag: str,
                      **kwargs: Any) -> None:
        bindings = [binding for binding in self.state.queue_bindings(queue)
                    if self.connection.carries_events(binding.exchange)]
        if bindings:
            self.connection.monitors[queue] = _events.Monitor(self.connection.broker, bindings[0].exchange,
                                                              [binding.routing_key for binding in bindings])
        elif _migration.is_calling():
            self.connection.sources[queue] = _migration.Source(self.connection.broker, queue)
        elif queue not in _control.awaited:
            worker = self._owner = _worker.attach(self.connection.broker, self.connection.client)
            if not queue.endswith(_control.SUFFIX):
                self._check_queue(queue)
                self._has_consumed_tasks = True
                self._record_bindings(worker.bindings, queue)
            self.connection.watch(worker.subscribe(queue, lambda raw: callback(self.Message(raw, channel=self))))
        super().basic_consume(queue, True, callback, consumer_tag, **kwargs)

    def _record_bindings(self, recorder: _bindings.Recorder, queue: str) -> None:
        """Stores a queue's bindings. Celery declares all queues before it consumes one, so the others are included."""
        if recorder.lacks(Binding(exchange, key, queue) for exchange, key, _ in self.state.queue_bindings(queue)):
            recorder.add(Binding(exchange, key, name) for name, exchange, key in list(self.state.bindings)
                         if self._carries_tasks(exchange))

    def basic_cancel(self, consumer_tag: str) -> None:
        if (queue := self._tag_to_queue.get(consumer_tag)) is None:  # The channel may already be closed.
            return
        if queue in self.connection.monitors:
            del self.connection.monitors[queue]
        elif queue in self.connection.sources:
            del self.connection.sources[queue]
        elif self._owner and queue not in _control.awaited:
            self._owner.unsubscribe(queue)
        super().basic_cancel(consumer_tag)

    def close(self) -> None:
        super().close()
        if self._has_consumed_tasks and self._owner:
            self._has_consumed_tasks = False
            self._owner.tasks.release_kept()

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        for source in self.connection.sources.values() if self.connection else ():
            source.acknowledge(delivery_tag)
        if self._owner:
            self._owner.tasks.settle(delivery_tag, rejected=False)

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        if self._owner:
            self._owner.tasks.settle(delivery_tag, rejected=True, requeue=requeue)


class Transport(virtual.Transport):
    """The transport for Celery. Kombu creates it for a broker URL that starts with its name."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "chronos"
    connection_errors = (*virtual.Transport.connection_errors, Disconnected)
    # Celery enables its control commands only if the transport declares fanout exchanges.
    implements = virtual.Transport.implements.extend(asynchronous=True,
                                                     exchange_type=frozenset(["direct", "topic", "fanout"]))

    def __init__(self, client: Any = None, **kwargs: Any) -> None:
        if client is None:  # Celery creates a result backend from the class that its URL names.
            raise ImproperlyConfigured("result_backend has the URL of Chronos, which is only a broker; set "
                                       "result_backend to a database or Redis")
        super().__init__(client, **kwargs)
        if client.alt:
            raise ImproperlyConfigured("broker_url has several URLs; list the nodes in one, separated by commas")
        if match := TOKEN.search(client.hostname):  # Celery hides only the password, for example from `inspect stats`.
            client.hostname, client.password = TOKEN.sub("", client.hostname), urllib.parse.unquote(match[1])
        self._url, self._token = client.hostname, client.password or None
        self.broker: Broker = broker_of(self._url, self._token, _options.files_of(client.ssl, self._url))
        self._inboxes: dict[int, Inbox] = {}
        self._hub: Any = None
        self._is_checked = False
        self.monitors: dict[str, _events.Monitor] = {}  # The key is the queue that a receiver of events has declared.
        self.sources: dict[str, _migration.Source] = {}  # The key is a queue that `celery migrate` reads.
        self.queue_arguments: dict[str, dict[str, Any]] = {}  # The key is a queue that has been declared.
        self._event_exchanges: set[str] = set()

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        shown = self._token and (urllib.parse.quote(self._token, safe="") if include_password else mask)
        prefix = f"{self.client.uri_prefix}+" if self.client.uri_prefix else URL_PREFIX
        return prefix + str(self._url).replace("//", f"//:{shown}@" if shown else "//", 1)

    def apps(self) -> list[Any]:
        """Returns the applications that use this broker. In most threads, celery.current_app is not one of them."""
        return [app for app in list(_get_active_apps())
                if app.configured and PREFIX.sub("", TOKEN.sub("", str(app.conf.broker_write_url))) == self._url]

    def control_queues(self) -> set[str]:
        return set(map(control_queue_of, self.apps() or [get_current_app()]))

    def carries_events(self, exchange: str) -> bool:
        if exchange not in self._event_exchanges:
            self._event_exchanges.update(app.conf.event_exchange for app in list(_get_active_apps()) if app.configured)
        return exchange in self._event_exchanges

    def establish_connection(self) -> Any:
        self._is_checked = False
        if not get_current_worker_task():  # Kombu does not retry a slow connection, so a task checks when it publishes.
            self.check()
        return super().establish_connection()

    def check(self) -> None:
        """Checks the settings and the cluster once for each connection. See Broker.check()."""
        if not self._is_checked:
            _settings.check_transport_options(self.client.transport_options, bool(self.broker.first_priority))
            self.broker.check()
            self._is_checked = True

    def watch(self, inbox: Inbox) -> None:
        """Makes this connection's loop run an inbox."""
        self._inboxes[inbox.descriptor] = inbox
        if self._hub:
            self._hub.add_reader(inbox.descriptor, inbox.run)

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        self._hub = loop

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        if queue := next((name for name in self._callbacks if name in _control.awaited), None):
            reply = _control.next_reply(self.broker, queue, time.monotonic() + (timeout or math.inf))
            reply["properties"]["delivery_tag"] = ""
            self._callbacks[queue](reply)
        elif self.monitors:
            self._receive(self.monitors, _events.READ_INTERVAL, timeout)
        elif self.sources:
            self._receive(self.sources, _migration.INTERVAL, timeout)
        elif ready := select.select(list(self._inboxes), [], [], timeout)[0]:
            for descriptor in ready:
                self._inboxes[descriptor].run()
        else:
            raise socket.timeout()

    def _receive(self, readers: dict[str, Any], interval: float, timeout: float | None) -> None:
        """Delivers one message of a monitor or a migration. Raises socket.timeout if there is none in time."""
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            for queue, reader in list(readers.items()):
                if message := reader.next():
                    readers[queue] = readers.pop(queue)  # The other readers come first next time.
                    self._callbacks[queue](message)
                    return
            if (now := time.monotonic()) >= deadline:
                raise socket.timeout()
            time.sleep(min(interval, deadline - now))


# From release 5.7 on, Kombu accepts only an alias in a URL, and no longer the name of a class.
TRANSPORT_ALIASES[Transport.driver_type] = f"{__name__}:Transport"
# In this step, a starting worker copies the revoked ids from the other workers. Celery skips it for an unknown driver.
Mingle.compatible_transports.add(Transport.driver_type)
