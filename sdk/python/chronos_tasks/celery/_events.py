"""Carries Celery's events as the broadcasts of a queue that has the name of their exchange.

A sender collects its events, and a thread sends them as numbered batches if a monitor is reading. A monitor discards
repeated batches, and restores the order between the senders. Events can be lost, as with other brokers.
"""
from __future__ import annotations

import atexit
import base64
import bisect
import collections
import functools
import itertools
import json
import math
import os
import secrets
import threading
import time
import zlib
from collections.abc import Iterator
from typing import Any, NamedTuple

from celery import signals
from celery.exceptions import ImproperlyConfigured

from .._common.errors import ApiError
from .._common.log import log
from . import _routing
from ._broker import Broker, Disconnected, Message, safe_name
from ._options import warn_once

# All times are in seconds.
GROUP_INTERVAL = 0.1
SEND_INTERVAL = 0.25
IDLE_INTERVAL = 0.5  # Without a monitor, a sender with events asks for one at this interval.
REJECTED_INTERVAL = 60.0
READER_WAIT = 10.0  # After an outage, no node knows a monitor until it reads again. A sender waits this long for that.
READ_INTERVAL = 0.2
HOLD = 0.75  # A monitor waits this long for the earlier events of other senders.
EXIT_TIMEOUT = 2.0
SENT_LEAD = 1.0  # The event task-sent follows the commit, which a worker may see first. Monitors expect it earlier.
BUFFER_BYTES = 8 << 20  # A sender keeps this much during an outage.
BATCH_BYTES = 200 << 10
DATA_BYTES = 256 << 10  # The limit of SendBroadcastRequest.data.
SENDERS_MAX = 10_000
TOKEN_CODES = "UNAUTHENTICATED", "PERMISSION_DENIED"


class Event(NamedTuple):
    """One of Kombu's messages. A worker may put several of Celery's events into it."""

    at: float  # This is the sender's timestamp.
    routing_key: str
    content_type: str
    content_encoding: str
    headers: dict[str, Any]
    body: str
    body_encoding: str | None


def cause_of(error: ApiError, queue: str) -> str:
    """Returns the message for a rejected call."""
    if error.code in TOKEN_CODES:
        return f"Celery's events are unavailable: {error.message}; use a token that includes the queue {queue}"
    return (f"a request for Celery's events was rejected: {error.message}; if there is a proxy, check that it accepts "
            "frequent requests of 350 KiB")


def check(broker: Broker, exchange: str) -> None:
    """Warns if the cluster does not accept events. Raises Disconnected."""
    queue = safe_name(exchange)
    try:
        broker.call("SendBroadcast", name=queue)
    except ApiError as error:
        warn_once(queue, "events", cause_of(error, queue))


class Sender:
    """The events of one process for one queue. A forked process gets its own sender."""

    def __init__(self, broker: Broker, queue: str) -> None:
        self._broker, self._queue = broker, queue
        self._events: collections.deque[Event] = collections.deque()
        self._added = self._removed = 0  # These sizes bound the buffer. Concurrent additions may make them inexact.
        self._id, self._numbers = secrets.token_hex(8), itertools.count(1)
        self._batch = b""  # This batch is repeated until a node has accepted it.
        self._has_readers = self._is_busy = False
        self._rejected_until, self._rejection = -math.inf, ""
        self._keep_until = -math.inf  # Until then, the events wait for a monitor that the cluster has forgotten.
        self._pid, self._wake = os.getpid(), threading.Event()
        threading.Thread(target=self._loop, name="chronos-events", daemon=True).start()
        atexit.register(self.finish)

    def add(self, event: Event) -> None:
        if self._rejection and time.monotonic() < self._rejected_until:
            self._warn_of(event)
        elif self._events and self._added - self._removed > BUFFER_BYTES:
            if self._has_readers:
                warn_once("", "event buffer", "discarding Celery's events, because the cluster does not take them in "
                          "time")
        else:
            self._added += len(event.body)
            self._events.append(event)

    def _warn_of(self, event: Event) -> None:
        if not event.routing_key.startswith("worker."):  # Every worker sends heartbeats by default.
            warn_once(self._queue, "events", self._rejection)

    def _take(self) -> Event:
        event = self._events.popleft()
        self._removed = self._removed + len(event.body) if self._events else self._added
        return event

    def _loop(self) -> None:
        while True:
            self._wake.wait(SEND_INTERVAL if self._has_readers else IDLE_INTERVAL)
            self._wake.clear()
            self._is_busy = True
            self._try_flush()
            self._is_busy = False

    def finish(self) -> None:
        """Sends the remaining events before the process exits. An outage delays that by at most EXIT_TIMEOUT."""
        deadline = time.monotonic() + EXIT_TIMEOUT
        while os.getpid() == self._pid and time.monotonic() < deadline and (
                self._events or self._batch or self._is_busy):
            self._wake.set()
            time.sleep(0.01)

    def _try_flush(self) -> None:
        try:
            self._flush()
        except Disconnected as error:  # The tasks' calls report an outage.
            log.debug("cannot send Celery's events: %s", error)
        except ApiError as error:
            if error.code not in TOKEN_CODES:
                warn_once(self._queue, f"events {error.code}", cause_of(error, self._queue))
                self._batch = b""
                return
            self._rejected_until, self._rejection = time.monotonic() + REJECTED_INTERVAL, cause_of(error, self._queue)
            self._batch, self._has_readers = b"", False
            while self._events:
                self._warn_of(self._take())

    def _flush(self) -> None:
        count = len(self._events)  # A monitor that starts after the next call must receive the later events.
        if (count or self._batch) and not self._has_readers:
            self._call(b"")
        while self._has_readers and (count or self._batch):
            if not self._batch:
                count -= self._pack(count)
            self._call(self._batch)
            if self._has_readers:
                self._batch = b""
        if not self._has_readers and time.monotonic() >= self._keep_until:
            self._batch = b""
            for _ in range(count):
                self._take()

    def _pack(self, count: int) -> int:
        """Makes the next batch of at most `count` events, and returns their number."""
        events: list[Event] = []
        size = 0
        for _ in range(count):
            size += len(self._events[0].body) + 200
            if events and size > BATCH_BYTES:
                break
            events.append(self._take())
        batch = {"sender": self._id, "number": next(self._numbers), "events": events}
        self._batch = zlib.compress(json.dumps(batch, default=str).encode(), 1)
        if len(self._batch) > DATA_BYTES:
            log.warning("discarding the event %s, because it exceeds 256 KiB after compression", events[0].routing_key)
            self._batch = b""
        return len(events)

    def _call(self, data: bytes) -> None:
        response = self._broker.call("SendBroadcast", name=self._queue, data=base64.b64encode(data).decode())
        if self._has_readers and not response["has_readers"]:
            self._keep_until = time.monotonic() + READER_WAIT
        self._has_readers = response["has_readers"]


_senders: dict[tuple[int, Broker, str], Sender] = {}


def send(broker: Broker, exchange: str, routing_key: str, message: Message) -> None:
    """Queues an event, without waiting for the cluster."""
    key, body = (os.getpid(), broker, exchange), message["body"]
    sender = _senders.get(key) or _senders.setdefault(key, Sender(broker, safe_name(exchange)))
    body, encoding = (body, None) if isinstance(body, str) else (base64.b64encode(body).decode(), "base64")
    sender.add(Event(time.time() - SENT_LEAD * (routing_key == "task.sent"), routing_key, message["content-type"],
                     message["content-encoding"], message["headers"], body, encoding))


@signals.worker_process_shutdown.connect  # The processes of a pool exit without the handlers of atexit.
def finish(**_: Any) -> None:
    for sender in list(_senders.values()):
        sender.finish()


class Grouping:
    """Makes a prefork worker publish several events in one message. `consumer` is Celery's Consumer.

    Celery publishes its buffer in each iteration of its loop, which takes longer than creating the events.
    """

    def __init__(self, consumer: Any) -> None:
        self._consumer = consumer
        self._timer: Any = None

    def start(self) -> None:
        if (dispatcher := self._consumer.event_dispatcher) and dispatcher.on_send_buffered:
            dispatcher.on_send_buffered = self._on_buffered
            self._flush()  # A restart of the consumer may have dropped the timer.

    def stop(self) -> None:
        """Restores Celery's behavior, because its timer does not run while it stops."""
        if (dispatcher := self._consumer.event_dispatcher) and dispatcher.on_send_buffered:
            dispatcher.on_send_buffered = self._consumer.on_send_event_buffered
            self._flush()

    def _on_buffered(self) -> None:
        # This event resets the task's state in a monitor, so it must precede those of the retry on another worker.
        if self._consumer.event_dispatcher._group_buffer["task"][-1]["type"] == "task-retried":
            self._flush()
        elif not self._timer:
            self._timer = self._consumer.timer.call_after(GROUP_INTERVAL, self._flush)

    def _flush(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = None
        if (dispatcher := self._consumer.event_dispatcher) and dispatcher._group_buffer.get("task"):
            dispatcher.flush()


class Monitor:
    """Receives the events whose routing keys match one of `patterns`. Raises ImproperlyConfigured if it cannot."""

    def __init__(self, broker: Broker, exchange: str, patterns: list[str]) -> None:
        self._broker, self._exchange, self._queue = broker, exchange, safe_name(exchange)
        self._is_wanted = functools.lru_cache(256)(lambda key: any(_routing.matches(p, key) for p in patterns))
        self._numbers: dict[str, int] = {}  # The last batch of each sender, least recent first.
        self._held: list[Event] = []
        self._releases: collections.deque[tuple[float, float]] = collections.deque()  # When, and up to which event.
        self._ready: collections.deque[Event] = collections.deque()
        self._cursor, self._read_at, self._is_connected = "", 0.0, True
        self._read()

    def next(self) -> Message | None:
        """Returns an event as Kombu's message, or None if none is ready."""
        if time.monotonic() >= self._read_at and not self._ready:
            self._try_read()
            self._release()
        if not self._ready:
            return None
        event = self._ready.popleft()
        return {"body": event.body, "content-type": event.content_type, "content-encoding": event.content_encoding,
                "headers": event.headers,
                "properties": {"delivery_tag": "", "body_encoding": event.body_encoding,
                               "delivery_info": {"exchange": self._exchange, "routing_key": event.routing_key}}}

    def _release(self) -> None:
        """Passes on the events that have been held for long enough, and all that precede them."""
        while self._releases and self._releases[0][0] <= time.monotonic():
            self._held.sort(key=lambda event: event.at)
            end = bisect.bisect_right([event.at for event in self._held], self._releases.popleft()[1])
            self._ready += self._held[:end]
            del self._held[:end]

    def _try_read(self) -> None:
        """Keeps the cursor during an outage, whereas a new connection would skip the events that a node still has."""
        try:
            self._read()
            self._is_connected = True
        except Disconnected as error:
            if self._is_connected:
                log.warning("cannot read Celery's events, retrying: %s", error)
            self._is_connected = False

    def _read(self) -> None:
        self._read_at = time.monotonic() + READ_INTERVAL
        try:
            response = self._broker.call("ReadBroadcasts", name=self._queue, cursor=self._cursor)
        except ApiError as error:
            raise ImproperlyConfigured(cause_of(error, self._queue)) from None
        self._cursor, self._read_at = response["cursor"], 0 if response["more"] else self._read_at
        if events := [event for broadcast in response["broadcasts"] for event in self._unpack(broadcast["data"])]:
            self._held += events
            self._releases.append((time.monotonic() + HOLD, max(event.at for event in events)))

    def _unpack(self, data: str) -> Iterator[Event]:
        """Yields the wanted events of a batch, unless it is invalid or a repetition."""
        try:
            batch = json.loads(zlib.decompressobj().decompress(base64.b64decode(data), 4 * BUFFER_BYTES))
            sender, number = str(batch["sender"]), int(batch["number"])
            events = [Event(float(at), str(key), *rest) for at, key, *rest in batch["events"]]
        except (KeyError, TypeError, ValueError, zlib.error):
            warn_once(self._queue, "foreign", f"ignoring the broadcasts of the queue {self._queue} that are not events")
            return
        last = self._numbers.pop(sender, number - 1)
        self._numbers[sender] = max(last, number)
        if len(self._numbers) > SENDERS_MAX:
            del self._numbers[next(iter(self._numbers))]
        if number > last + 1:
            log.warning("%d batches of Celery's events have been lost", number - last - 1)
        if number > last:
            yield from (event for event in events if self._is_wanted(event.routing_key))
