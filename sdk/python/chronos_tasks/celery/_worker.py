"""Attaches the transport to the Celery workers of this process, and receives their control commands."""
from __future__ import annotations

import asyncio
import contextvars
import functools
import threading
from collections.abc import Callable
from typing import Any

import celery
from celery import signals
from celery._state import get_current_worker_task
from celery.backends.rpc import RPCBackend
from celery.exceptions import ImproperlyConfigured
from celery.worker import control
from celery.worker.request import Request
from kombu.utils.compat import detect_environment

from .._common.errors import ChronosError
from .._common.log import log
from . import _bindings, _control, _deferred, _events, _scheduled, _settings
from ._broker import Broker, Message, check_priority, control_queue_of, pack, safe_name
from ._session import Attempt, Inbox, Session
from ._tasks import Receiver, Tasks, message_of

TESTED_VERSIONS = (5, 2), (5, 6)
CONTROL_SLOTS = 4


def _check(broker: Broker, app: Any) -> None:
    """Raises ImproperlyConfigured for a setting that cannot work."""
    if isinstance(app.backend, RPCBackend):
        raise ImproperlyConfigured("Chronos cannot carry rpc:// results; set result_backend to a database or Redis")
    if detect_environment() == "eventlet":
        raise ImproperlyConfigured("Chronos does not support eventlet; use the pool gevent, threads or prefork")
    if not TESTED_VERSIONS[0] <= tuple(celery.VERSION[:2]) <= TESTED_VERSIONS[1]:
        log.warning("Celery %s is not tested with Chronos, so outcomes and guarantees may differ; use 5.2 to 5.6",
                    celery.__version__)
    for queue in app.amqp.queues.values():  # A task can send to any of them, and an error would then end its chain.
        _settings.check_queue(queue.name, _settings.arguments_of(queue))
    try:
        for task in app.tasks.values():
            check_priority(broker, task.name, task.priority)
        for entry in app.conf.beat_schedule.values():  # Beat would only log the error, and skip the task.
            check_priority(broker, entry.get("task"), (entry.get("options") or {}).get("priority"))
    except ChronosError as error:
        raise ImproperlyConfigured(str(error)) from None


class Worker:
    """The two registrations of a worker. They outlast Kombu's connections, which Celery replaces after errors."""

    def __init__(self, broker: Broker, controller: Any) -> None:
        self._broker, self._consumer = broker, controller.consumer
        self.app = controller.app
        self.tasks = Tasks(broker, self._consumer)
        _check(broker, self.app)
        if controller.task_events:
            _events.check(broker, self.app.conf.event_exchange)
        self._grouping = _events.Grouping(self._consumer)
        self._command_queue = control_queue_of(self.app)
        self.bindings = _bindings.Recorder(broker, self._command_queue)
        self._claims: dict[str, int] = {}  # The commands that this worker is taking during a pause.
        self._commands: Session = Session(
            broker, "celery-control", {_control.NODE_LABEL: safe_name(self._consumer.hostname)}, receive=self._route,
            cancel=lambda _: None, kill=lambda _: None, upkeep=self._sweep, upkeep_interval=_control.SWEEP_INTERVAL)
        self._command_receiver: Receiver | None = None
        self._commands.check(self._command_queue)
        self._commands.offer([_deferred.TASK], [self._command_queue], CONTROL_SLOTS)  # Commands may be disabled.
        self.reply: Message | None = None  # The reply to the command in progress.
        # Handlers of atexit are too late for this, because the one for SIGHUP replaces the process.
        controller.blueprint.on_stopped = functools.partial(self._stopped, controller, controller.blueprint.on_stopped)

    def _stopped(self, controller: Any, original: Callable[[], None]) -> None:
        original()
        self.tasks.leave()
        self._commands.leave()
        _events.finish()
        workers.pop(controller, None)
        if controller in _controllers and len(_controllers) > 1:  # After a cold shutdown, tasks can still send.
            _controllers.remove(controller)

    def subscribe(self, queue: str, receiver: Receiver) -> Inbox:
        """Starts to consume a queue. Returns the inbox that the caller's loop must run."""
        if queue.endswith(_control.SUFFIX):
            self._commands.offer([_control.TASK, _deferred.TASK], [self._command_queue], CONTROL_SLOTS)
            self._command_receiver = receiver
            self._commands.await_registration()  # A command must reach a worker that has reported that it is ready.
            return self._commands.inbox
        self.tasks.session.check(safe_name(queue))
        self.tasks.receivers[safe_name(queue)] = receiver
        self.tasks.offer()
        if self.tasks.can_kill:  # Other pools create events in their threads, which must not use Celery's timer.
            self._grouping.start()
        return self.tasks.session.inbox

    def unsubscribe(self, queue: str) -> None:
        if queue.endswith(_control.SUFFIX):
            self._command_receiver = None
            self._commands.offer([_deferred.TASK], [self._command_queue], CONTROL_SLOTS)
        elif self.tasks.receivers.pop(safe_name(queue), None):
            self.bindings.release(queue)
            self.tasks.offer()
            self.tasks.release(safe_name(queue))
            if self.tasks.can_kill and not self.tasks.receivers:
                self._grouping.stop()

    def _route(self, attempt: Attempt) -> None:
        if attempt.assignment["task"] == _deferred.TASK:
            asyncio.ensure_future(_deferred.move(self._broker, self._commands, attempt))
        else:
            self._commands.inbox.post(self._receive, attempt)

    def _receive(self, attempt: Attempt) -> None:
        if message := message_of(self._commands, attempt):
            self._obey(message, functools.partial(_control.respond, self._broker, self._commands, attempt))

    async def _sweep(self) -> None:
        await _control.sweep(self._commands, self._command_queue, self._claims)
        async for job_id, message in _control.take(self._commands, self._claims):
            message["properties"]["delivery_tag"] = job_id
            self._commands.inbox.post(self._obey, message, functools.partial(
                _control.submit_reply, self._broker, self._command_queue, job_id))
        await self.bindings.restore(self._commands)

    def delayed_tasks(self, state: Any) -> list[dict[str, Any]]:
        """Returns the entries that the cluster adds to this worker's reply to `inspect scheduled`."""
        if not self._broker.reports_waiting:
            return []
        return _scheduled.entries_of(state, self._broker, self.tasks.session.worker_ids())

    def _obey(self, message: Message, respond: Callable[[dict[str, Any] | None], None]) -> None:
        token = obeying.set(self)
        try:
            if self._command_receiver:
                self._command_receiver(message)
        finally:
            obeying.reset(token)
            reply, self.reply = self.reply, None
            respond(reply and pack(reply))
        self.tasks.offer()  # The command may have resized the pool.


_controllers: list[Any] = []  # Celery's workers, oldest first. A test suite can embed several in one process.
workers: dict[Any, Worker] = {}  # The key is a controller that has consumed from Chronos.
obeying: contextvars.ContextVar[Worker | None] = contextvars.ContextVar("obeying", default=None)
_attaching = threading.Lock()  # With gevent, two greenlets attach, and a new Worker waits for the cluster.


def sending_app() -> Any:
    """Returns the worker's application if the caller is a task or a worker, or else None."""
    return _controllers[-1].app if _controllers and (workers or get_current_worker_task()) else None


def attach(broker: Broker, connection: Any) -> Worker:
    """Returns the worker that owns a connection, or else the newest. Raises ImproperlyConfigured if there is none."""
    if not (candidates := [controller for controller in _controllers if getattr(controller, "consumer", None)]):
        raise ImproperlyConfigured("only a Celery worker or a monitor of events can consume from Chronos, so rpc:// "
                                   "results do not work; use another result backend")
    controller = next((c for c in candidates if c.consumer.connection is connection), candidates[-1])
    with _attaching:
        if controller not in workers:
            workers[controller] = Worker(broker, controller)
        return workers[controller]


# With gevent, Kombu imports the transport after worker_init. An embedded worker does not send celeryd_after_setup.
@signals.worker_init.connect
@signals.celeryd_after_setup.connect
def _on_worker_init(sender: Any, instance: Any = None, **_: Any) -> None:
    if (controller := instance or sender) in _controllers:
        return
    # The strategies copy these functions, and add-ons can wrap both, so they are replaced as early as possible.
    if instance:
        instance.consumer.on_task_request = functools.partial(_process, controller, instance.consumer.on_task_request)
    else:
        sender._process_task = functools.partial(_process, controller, sender._process_task)
        sender._process_task_sem = functools.partial(_process, controller, sender._process_task_sem)
    _controllers.append(controller)
    Broker.in_worker = True


def _process(controller: Any, original: Callable[[Any], None], request: Any) -> None:
    if not ((worker := workers.get(controller)) and worker.tasks.enqueue(request)):
        original(request)


def _observe_requests() -> None:
    """Makes the worker observe each new Request. A custom strategy need not send a signal for its requests."""
    original = Request.__init__

    @functools.wraps(original)
    def initialize(request: Any, *args: Any, **kwargs: Any) -> None:
        original(request, *args, **kwargs)
        for worker in list(workers.values()):
            worker.tasks.observe(request)

    Request.__init__ = initialize


def _list_scheduled(state: Any, **kwargs: Any) -> list[dict[str, Any]]:
    """Replaces Celery's handler of `inspect scheduled`. The process can also have workers of other brokers."""
    worker = obeying.get()
    return [*control.scheduled(state, **kwargs), *(worker.delayed_tasks(state) if worker else ())]


_observe_requests()
control.Panel.data["scheduled"] = control.Panel.data["dump_schedule"] = _list_scheduled
