"""The registry of an application's tasks."""
from __future__ import annotations

import copy
import dataclasses
import fnmatch
import functools
import inspect
import math
import os
import pathlib
import re
import ssl
import sys
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, TypeVar, Union, cast, overload

from ._client import deployment
from ._client.batches import is_batch_result
from ._client.calls import TraceHook
from ._client.client import AsyncClient, AsyncJob, Client, Job
from ._common import repeated_start
from ._common.credentials import Path
from ._common.errors import ChronosError
from ._common.http import Endpoints
from ._common.jobs import TASK_FIELDS, Child, JobRequest, Options, inherit, qualified, strings, without_conflicts
from ._common.jobs import convert as _convert_options
from ._common.modules import running_module
from ._common.naming import naming
from ._common.runs import Step
from ._common.schedules import OWNER_LABEL, Definition, Namespace, Overlap, ScheduleChanges, schedule_spec, with_label
from ._handler import paged
from ._handler.context import Context
from ._handler.execute import retries_timeouts
from ._handler.hooks import FailureHook, Hooks, SuccessHook, middleware
from ._handler.logs import configure_default, label_records
from ._handler.signatures import Parameters
from ._handler.types import ResultTypes, TaskTypes

if TYPE_CHECKING:
    from typing_extensions import ParamSpec, Unpack
elif sys.version_info >= (3, 10):
    from typing import ParamSpec
else:
    ParamSpec = TypeVar

P = ParamSpec("P")
R = TypeVar("R")  # The job's result.
C = TypeVar("C")  # The value of a direct call: R, or a coroutine for an async function.
Hook = TypeVar("Hook", bound=Callable[[], object])
CrashHook = TypeVar("CrashHook", bound=Callable[[Exception, Context], object])
AroundTask = TypeVar("AroundTask", bound=Callable[[Context], Union[Iterator[None], AsyncIterator[None]]])
AroundSubmit = TypeVar("AroundSubmit", bound=Callable[[list[JobRequest[Any]]], Iterator[None]])
OnFailure = TypeVar("OnFailure", bound=FailureHook)
OnSuccess = TypeVar("OnSuccess", bound=SuccessHook)
RetryOn = Union[type[BaseException], Sequence[type[BaseException]], Callable[[Any], object]]


class TaskOptions(Options, total=False):
    """The options of a task: those of its jobs, and those that the worker applies."""

    retry_on: RetryOn | None
    filter_timeouts: bool
    on_failure: FailureHook | None
    on_success: SuccessHook | None
    check_policy: bool  # It has no effect.
    supplied: Sequence[str]
    isolate: bool
    resumable: bool


def _predicate(retry_on: Any) -> Callable[[BaseException], object] | None:
    if retry_on is None or callable(retry_on) and not isinstance(retry_on, type):
        if inspect.iscoroutinefunction(retry_on):
            raise TypeError("retry_on must be a synchronous function")
        return retry_on
    classes = tuple(retry_on) if isinstance(retry_on, (tuple, list, set, frozenset)) else (retry_on,)
    if not all(isinstance(kind, type) and issubclass(kind, BaseException) for kind in classes):
        raise TypeError(f"retry_on must be exception classes or a function, but it is {retry_on!r}")
    return lambda error: isinstance(error, classes)


def _hook(hook: Any, name: str) -> Any:
    if hook is not None and not callable(hook):
        raise TypeError(f"{name} must be a function, but it is {hook!r}")
    return hook


def _flag(value: object, name: str) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be True or False, but it is {value!r}")
    return value


def _names(value: Any, name: str) -> list[str]:
    if not isinstance(value, Iterable):
        raise TypeError(f"{name} must be a list of names, but it is {value!r}")
    return strings(cast("Sequence[str]", value))


def _program_name(module: Mapping[str, Any]) -> str:
    """Returns the top-level name of the module with these global variables, or "" if it has none."""
    name = str(getattr(module.get("__spec__"), "name", None) or module.get("__name__", ""))
    return pathlib.Path(module.get("__file__", "")).stem if name == "__main__" else name.partition(".")[0]


_CELERY_METHODS = {"delay": "submit(...)", "apply_async": "options(...).submit(...)", "s": "request(...)",
                   "si": "request(...)"}


class Task(Generic[P, R, C]):
    """A registered function. Calling it runs the function directly, and submit() runs it on a worker."""

    def __init__(self, app: App, name: str, function: Callable[P, C], options: Options,
                 convert: bool = False) -> None:
        if not re.fullmatch(r"[A-Za-z0-9._:/-]{1,128}", name):
            raise ValueError(f"invalid task name {name!r}; use at most 128 letters, digits and ._:/-")
        self._set_parameters(Parameters(name, function))
        self._checked: set[tuple[object, ...]] = set()
        functools.update_wrapper(self, function, updated=())
        self.app = app
        self.name = name
        self.function = function
        self._types = TaskTypes(name, function, convert, app._strict)
        self._retry_on: Callable[[BaseException], object] | None = None
        self._retries_timeouts = True
        self._is_isolated = False
        self._is_resumable = False
        self._on_failure: FailureHook | None = None
        self._on_success: SuccessHook | None = None
        self._set_options(options)
        self._declared = self._spec  # options() does not change this.
        self._inheritable = {name: self._spec[name] for name in TASK_FIELDS if name in self._spec}

    @property
    def _hooks(self) -> Hooks:
        return self.app._hooks

    def _convert_inputs(self, context: Context, inputs: dict[str, Any]) -> dict[str, Any]:
        return self.app._convert_inputs(context, inputs)

    def _read_results(self, context: Context, incomplete: bool) -> None:
        """Reads the paged results of the completed or the incomplete upstream steps, unless that has been done."""
        if paged.unread(context._assignment, incomplete):
            with Client(self.app._address, tls=self.app._tls, **self.app._worker_credentials) as reader:
                reader._run(reader._calls.paged_results(context._assignment, incomplete))

    async def _prepare_inputs(self, context: Context) -> None:
        """Makes the requests for the context's inputs in advance, so that they do not block the event loop."""
        if context._read_results:
            async with AsyncClient(self.app._address, tls=self.app._tls, **self.app._worker_credentials) as reader:
                for incomplete in (False, True):
                    await reader._run(reader._calls.paged_results(context._assignment, incomplete))
        if self.app._convertible_inputs(context) and "input_tasks" not in context._assignment:
            client = self.app.async_client
            call = client._calls.input_tasks(context.job_id, context.run_id, context._assignment["inputs"])
            try:
                context._assignment["input_tasks"] = await client._run(call)
            except (ChronosError, ValueError) as error:  # It matters only if the handler reads its inputs.
                context._assignment["input_tasks"] = error

    def _set_parameters(self, parameters: Parameters) -> None:
        self._parameters, self._signature, self._positional = parameters, parameters.signature, parameters.positional

    def _set_options(self, options: Options) -> None:
        self._options = options
        self._spec: dict[str, Any]
        self._spec, self._fields = _convert_options(options, self.app._prefix)
        if self._spec.get("queue") is None and self.app._queue:
            self._spec["queue"] = self.app._queue

    if not TYPE_CHECKING:  # Type checkers must keep reporting unknown attributes.
        def __getattr__(self, name: str) -> Any:
            hint = f"; use task.{_CELERY_METHODS[name]}" if name in _CELERY_METHODS else ""
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}{hint}")

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> C:
        return self.function(*args, **kwargs)

    def options(self, **options: Unpack[Options]) -> Task[P, R, C]:
        """Returns the same task with other job options, as in `send.options(delay=60).submit(...)`."""
        task = copy.copy(self)
        task._set_options(cast("Options", inherit(without_conflicts(self._options, options), options)))
        given = set(_convert_options(options)[0])
        if "max_attempts" in given:  # A job with one attempt would inherit no retries.
            given.add("retry")
        task._inheritable = {name: value for name, value in self._inheritable.items() if name not in given}
        return task

    def request(self, /, *args: P.args, **kwargs: P.kwargs) -> JobRequest[R]:
        """Describes a call without submitting it, for Client.submit_many and Client.schedule."""
        shape = (len(args), *kwargs)
        if shape not in self._checked:  # Binding is slow, and its success depends only on the shape of the call.
            self._parameters.check(args, kwargs)
            if len(self._checked) < 100:
                self._checked.add(shape)
        arguments = self._types.encode_arguments(dict(zip(self._positional, args), **kwargs))
        request: JobRequest[R] = JobRequest({**self._spec, "task": {"name": self.name, "input": arguments}},
                                            dict(self._fields), self._types.result_decoder())
        request._incidental, request._inheritable = self._declared, self._inheritable
        return request

    def for_item(self) -> JobRequest[R]:
        """Describes the job of a step with for_each, whose arguments come from each item.

        An object supplies the arguments by name. Any other item is the first argument, and so is an object that
        does not match the parameters if the first one is converted.
        """
        request: JobRequest[R] = JobRequest({**self._spec, "task": {"name": self.name}}, dict(self._fields))
        request._inheritable = self._inheritable
        return request

    def parse_result(self, value: Any) -> R:
        """Converts a JSON result of this task, such as the `result` of a JobInfo, a StepInfo or a Member."""
        return cast(R, self.app._results.decode(self.name, value))

    def submit(self, /, *args: P.args, **kwargs: P.kwargs) -> Job[R]:
        """Submits a job that calls the function with these arguments, which must be JSON or convertible."""
        return self.app.client.submit(self.request(*args, **kwargs))

    async def submit_async(self, /, *args: P.args, **kwargs: P.kwargs) -> AsyncJob[R]:
        """Does the same as submit() without blocking the event loop."""
        return await self.app.async_client.submit(self.request(*args, **kwargs))


class _Decorator:
    def __init__(self, register: Callable[[Callable[..., Any]], Task[Any, Any, Any]]) -> None:
        self._register = register

    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, Child[R]]]  # type: ignore
                 ) -> Task[P, R, Coroutine[Any, Any, Any]]:
        ...

    @overload
    def __call__(self, function: Callable[P, Child[R]]) -> Task[P, R, Any]:
        ...

    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]]  # type: ignore
                 ) -> Task[P, R, Coroutine[Any, Any, R]]:
        ...

    @overload
    def __call__(self, function: Callable[P, R]) -> Task[P, R, R]:
        ...

    def __call__(self, function: Callable[P, Any]) -> Task[P, Any, Any]:
        return self._register(function)


class App:
    """A set of tasks and schedules, and the connection to their cluster.

    Write `App("shop")`. The names and keys of its tasks then have the prefix "shop:", their default queue is "shop",
    and its schedules have the prefix "shop.". With `namespaced=False`, it uses all names as they are, and needs a name
    only for schedules. The arguments and results of tasks are converted by their annotations, and rejected if they
    would not arrive equal. With `strict=False`, they are plain JSON, or with `convert`, converted where they are
    annotated. `defaults` has options for all tasks.

    With `debugger`, a worker's handlers can read the terminal, as breakpoint() does. Each kind of handler then runs one
    job at a time, without time limits, and logs are not captured. With `allow_missing_schedules`, a worker starts
    although the app's schedules have never been synchronized. The other arguments are those of Client.
    """

    _time_zone = "UTC"  # This is the default of the declared schedules.
    _sdk = "Python"  # The declared schedules have this value in a label.
    _sync_command = "`chronos-tasks MODULE:APP --sync-schedules`"
    task_class: type[Task[Any, Any, Any]] = Task  # A subclass can give its tasks more methods.

    def __init__(self, app_name: str | None = None, /, *, name: str = "", address: str | Sequence[str] | None = None,
                 token: str | None = None, token_file: Path | None = None, tls: ssl.SSLContext | None = None,
                 timeout: float = 30, trace: TraceHook | None = None, convert: bool = False,
                 strict: bool | None = None, namespaced: bool | None = None, defaults: TaskOptions | None = None,
                 on_failure: FailureHook | None = None, on_success: SuccessHook | None = None, debugger: bool = False,
                 edition: int | None = None, allow_missing_schedules: bool = False) -> None:
        name, namespaced = naming(app_name, name, namespaced, edition, address is not None)
        strict = True if strict is None else strict
        self._allows_debugger = debugger
        self._allows_missing_schedules = allow_missing_schedules
        self._isolates_all = False  # The option --isolate sets it.
        self._prefix = f"{name}:" if namespaced else ""
        caller = getattr(inspect.currentframe(), "f_back", None)
        self._program = _program_name(caller.f_globals if caller else {})
        self._defaults: dict[str, Any] = dict(defaults or {})
        self._queue: str = self._defaults.get("queue") or (name if namespaced else "")
        self._default_retry_on = _predicate(self._defaults.pop("retry_on", None))
        self._default_on_failure = _hook(self._defaults.pop("on_failure", None), "on_failure")
        self._default_on_success = _hook(self._defaults.pop("on_success", None), "on_success")
        self._default_filter_timeouts = self._defaults.pop("filter_timeouts", False)
        self._defaults.pop("check_policy", None)
        self._default_supplied = _names(self._defaults.pop("supplied", ()), "supplied")
        self._default_isolate = self._defaults.pop("isolate", False)
        self._default_resumable = _flag(self._defaults.pop("resumable", False), "resumable")
        if keys := self._defaults.keys() & {"unique", "idempotency_key"}:
            raise ValueError(f"the option {min(keys)} cannot apply to all tasks of an app")
        _convert_options(self._defaults)  # This rejects an invalid option.
        self._name, self._address, self._token, self._token_file, self._tls = name, address, token, token_file, tls
        self._worker_credentials: dict[str, Any] = {}  # run() sets them, also in the processes of handlers.
        self.client = Client(address, token=token, token_file=token_file, tls=tls, timeout=timeout, trace=trace)
        self.async_client = AsyncClient(address, token=token, token_file=token_file, tls=tls, timeout=timeout,
                                        trace=trace)
        self.tasks: dict[str, Task[Any, Any, Any]] = {}
        self._schedules: dict[str, dict[str, Any]] = {}
        self._schedule_origins: dict[str, tuple[str, str]] = {}  # The given name and the module of each schedule.
        self._module = running_module()
        self._namespace = Namespace(name if namespaced else "", self._has_task, "" if namespaced else name, self._queue)
        self._convert, self._strict = convert or strict, strict
        self._results = ResultTypes(self._prefix)
        self._hooks = Hooks(failure=[_hook(on_failure, "on_failure")] if on_failure else [],
                            success=[_hook(on_success, "on_success")] if on_success else [])
        self.client._middleware = self.async_client._middleware = self._hooks.around_submit
        self.client._prefix = self.async_client._prefix = self._prefix
        self.client._namespace = self.async_client._namespace = self._namespace
        self.client._strict = self.async_client._strict = strict
        self.client._results = self.async_client._results = self._results
        label_records()

    @overload
    def task(self, name: Callable[P, Coroutine[Any, Any, Child[R]]], /  # type: ignore
             ) -> Task[P, R, Coroutine[Any, Any, Any]]:
        ...

    @overload
    def task(self, name: Callable[P, Child[R]], /) -> Task[P, R, Any]:
        ...

    @overload
    def task(self, name: Callable[P, Coroutine[Any, Any, R]], /  # type: ignore
             ) -> Task[P, R, Coroutine[Any, Any, R]]:
        ...

    @overload
    def task(self, name: Callable[P, R], /) -> Task[P, R, R]:
        ...

    @overload
    def task(self, name: str | None = None, *, cron: str | Sequence[str] = (), time_zone: str | None = None,
             convert: bool | None = None, **options: Unpack[TaskOptions]) -> _Decorator:
        ...

    def task(self, name: Any = None, *, cron: str | Sequence[str] = (), time_zone: str | None = None,
             convert: bool | None = None, **options: Any) -> Any:
        """Registers a function, by default under the function's name. Use it as a decorator.

        `cron` declares a schedule that calls the function without arguments. `convert` overrides the app's option.
        With `retry_on`, only the exceptions of these classes, or those for which this function returns true, are
        retried. With `filter_timeouts`, it also decides about timeouts, as if they raised `Stopped`. `on_failure`
        and `on_success` are called as described for the methods of the same names, before the app's functions.
        The task's retries and limits also apply to jobs that are submitted by name, unless the submit sets them.
        `supplied` has the names of the arguments that the function's decorators add. With `isolate`, an async handler
        has a process to itself, as a synchronous one always has. A deployment interrupts a `resumable` task between
        two stages, with an exception, instead of letting it run until the drain timeout.
        """
        isolate = options.pop("isolate", self._default_isolate)
        resumable = _flag(options.pop("resumable", self._default_resumable), "resumable")
        supplied = _names(options.pop("supplied", self._default_supplied), "supplied")
        options.pop("check_policy", None)
        retry_on = _predicate(options.pop("retry_on", self._default_retry_on))
        on_failure = _hook(options.pop("on_failure", self._default_on_failure), "on_failure")
        on_success = _hook(options.pop("on_success", self._default_on_success), "on_success")
        if options.get("filter_timeouts") and retry_on is None:
            raise ValueError("filter_timeouts lets retry_on decide about timeouts, so it needs retry_on")
        filter_timeouts = options.pop("filter_timeouts", self._default_filter_timeouts)

        def register(function: Callable[..., Any]) -> Task[Any, Any, Any]:
            plain = name if isinstance(name, str) else function.__name__
            key = qualified(self._prefix, plain)
            if key in self.tasks:
                raise ValueError(f"task {key} is already registered; choose another name with app.task(name)")
            merged = inherit(without_conflicts(self._defaults, options), options)
            task = self.task_class(self, key, function, cast("Options", merged),
                                   self._convert if convert is None else convert)
            task._retry_on, task._on_failure, task._on_success = retry_on, on_failure, on_success
            task._retries_timeouts = not (filter_timeouts and retry_on) or retries_timeouts(key, retry_on)
            task._is_isolated, task._is_resumable = bool(isolate), resumable
            if supplied:
                task._set_parameters(Parameters(key, function, supplied))
            if retry_on and "retry" not in task._spec:
                raise ValueError(f"task {key} has retry_on but no retry policy, so it would not be retried; add an "
                                 "option such as retry=3 to the task or the app's defaults, or retry=0 for no retries")
            if cron:
                try:
                    request = task.request()
                except TypeError as error:
                    raise TypeError(f"task {key} cannot have cron: {error}; use app.schedule() instead") from None
                self.schedule(f"{self._name}.{re.sub('[:/]', '-', plain)}", cron, request, time_zone=time_zone)
            self.tasks[key], self._results[key] = task, task._types
            return task

        return register(name) if callable(name) else _Decorator(register)

    def schedule(self, name: str, cron: str | Sequence[str], job: JobRequest[Any] | Sequence[Step], *,
                 time_zone: str | None = None, overlap: Overlap = "skip",
                 spec: Mapping[str, Any] | None = None) -> None:
        """Declares a schedule for sync_schedules(). The arguments are those of Client.schedule."""
        self._require_name()
        if (key := self._namespace.resolve(name)) in self._schedules:
            raise ValueError(f"schedule {name} is already declared; choose another name")
        zone = time_zone or self._time_zone
        self._schedules[key] = schedule_spec(self._namespace, name, cron, job, zone, overlap, spec)
        module = running_module()
        self._schedule_origins[key] = name, "" if module == self._module else module

    def sync_schedules(self, *, dry_run: bool = False, prune_paused: bool = False, prune_whole_source: bool = False,
                       take_over: bool = False) -> ScheduleChanges:
        """Creates or updates the declared schedules, and deletes those that the app no longer declares.

        Raises ApiError without any change if it would delete a paused schedule; delete all schedules of the app, or
        those of a module that exists but is not imported; or replace one of another owner. The last three arguments
        confirm these cases, in that order. An existing schedule without an owner is adopted if it runs the same task.
        """
        self._require_name()
        self._load_tasks()
        definitions = [Definition(self._schedules[key], self._namespace.former(name), module)
                       for key, (name, module) in self._schedule_origins.items()]
        owner = {"app": self._name, "sdk": self._sdk, "program": self._program}
        options = {"dry_run": bool(dry_run), "prune_paused": prune_paused, "prune_whole_source": prune_whole_source,
                   "take_over": take_over}
        call = deployment.synchronize(self.client._calls, self._namespace, definitions, owner, options)
        return self.client._run(call)

    def _convertible_inputs(self, context: Context) -> list[str]:
        inputs = self._strict and context._assignment.get("inputs") or {}
        keys = [key for key, value in inputs.items()
                if not (value is None or isinstance(value, paged.Unreadable) or is_batch_result(value))]
        return keys if keys and self._results.exist() else []

    def _convert_inputs(self, context: Context, inputs: dict[str, Any]) -> dict[str, Any]:
        """In a strict app, converts the inputs that its tasks produced. Only the testing helpers name those tasks."""
        if not (keys := self._convertible_inputs(context)):
            return inputs
        if "input_tasks" not in context._assignment:
            call = self.client._calls.input_tasks(context.job_id, context.run_id, inputs)
            context._assignment["input_tasks"] = self.client._run(call)
        if isinstance(tasks := context._assignment["input_tasks"], Exception):
            raise tasks
        for key in keys:
            task = tasks.get(key, "")
            inputs[key] = ([self._results.decode(task[:-2], item) for item in inputs[key]] if task.endswith("[]")
                           else self._results.decode(task, inputs[key]))
        return inputs

    def _load_tasks(self) -> None:
        """Registers the tasks that a framework discovers."""

    def _has_task(self, plain_name: str) -> bool:
        self._load_tasks()
        return self._prefix + plain_name in self.tasks

    def _adds_default_queue(self, queues: list[str]) -> bool:
        """Returns True if the workers of the app's own queue take the jobs that other programs submit without one."""
        return bool(self._prefix) and not any(fnmatch.fnmatchcase("default", queue) for queue in queues) and not any(
            task._spec.get("queue") in ("", "default") for task in self.tasks.values())

    def _require_name(self) -> None:
        if not self._name:
            raise ValueError('an app with schedules needs a name that identifies them, such as name="shop"')

    def around_task(self, function: AroundTask) -> AroundTask:
        """Registers a generator function that yields once, while a handler runs. The first one is outermost.

        The handler's exception is raised at the yield. The function can raise another one, but cannot suppress
        it. An async function applies only to async handlers.
        """
        self._hooks.around_task.append(middleware(function, allow_async=True))
        return function

    def around_submit(self, function: AroundSubmit) -> AroundSubmit:
        """Registers a generator function that yields once, while the app's clients submit a list of requests.

        Before the yield, it can change the `spec` and `fields` of each request.
        """
        self._hooks.around_submit.append(middleware(function, allow_async=False))
        return function

    def on_failure(self, hook: OnFailure) -> OnFailure:
        """Registers a function that the worker calls after the attempt with which a job of any task fails.

        It receives the exception and the attempt's context. If the function itself raises, that is only logged.
        """
        self._hooks.failure.append(_hook(hook, "on_failure"))
        return hook

    def on_success(self, hook: OnSuccess) -> OnSuccess:
        """Registers a function that the worker calls once the cluster has stored the result of a job of any task.

        It receives the result and the attempt's context. The functions of a job have 10 seconds, and run at most once.
        If one raises, that is only logged.
        """
        self._hooks.success.append(_hook(hook, "on_success"))
        return hook

    def on_process_start(self, hook: Hook) -> Hook:
        """Registers a function that each handler process calls before its first job.

        An async function is called only in the processes of the async handlers, on their event loop.
        """
        self._hooks.process_start.append(hook)
        return hook

    def on_process_exit(self, hook: Hook) -> Hook:
        """Registers a function that each handler process calls after its last job, unless it crashes or is killed.

        The functions run in reverse order, within kill_grace. on_process_start describes async functions.
        """
        self._hooks.process_exit.append(hook)
        return hook

    def on_process_crash(self, hook: CrashHook) -> CrashHook:
        """Registers a function for attempts that crash their process, or are killed after their time limit.

        It receives an exception and the attempt's context. A new process calls it, between the synchronous
        on_process_start and on_process_exit functions, and is killed after 30 seconds.
        """
        self._hooks.process_crash.append(hook)
        return hook

    def run(self, *, processes: int | None = None, async_concurrency: int = 100,
            queues: Sequence[str] | Mapping[str, int | None] = (),
            labels: Mapping[str, str] | None = None, name: str = "python", prefetch: int = 1024,
            drain_timeout: float = 20, token: str | None = None, token_file: Path | None = None,
            max_jobs: int | None = None, max_memory: float | None = None, capture_logs: bool = True,
            kill_leftovers: bool | None = None, complete_after_stop: bool = False, reload: bool = False,
            exit_when_idle: float | None = None) -> None:
        """Runs a worker in the main thread until SIGTERM or SIGINT. Raises ChronosError if it cannot continue.

        Synchronous handlers run in `processes` processes, by default one for each CPU, and isolated async handlers in
        as many more. The other async handlers share one process, which runs `async_concurrency` of them at a time.
        While synchronous handlers are short, the worker accepts up to `prefetch` jobs for each process. At shutdown,
        handlers have `drain_timeout` seconds to finish.
        If `queues` maps a queue to a number, that queue has its own processes, and the number replaces `processes`
        and `async_concurrency`.
        The worker polls with `token` or `token_file` if one is given, while the app's clients keep the app's token.
        A process is replaced after `max_jobs` jobs, or after a job that leaves it with `max_memory` MiB.
        The programs, threads and tasks that an isolated handler leaves running are ended unless its job completes. If
        `kill_leftovers` is true, they are always ended, and if it is false, only after a stop.
        With `complete_after_stop`, a handler that returns after a stop completes its job, unless it timed out.
        With `reload`, the whole program is started again whenever its source files change.
        With `exit_when_idle`, the call returns after that many seconds without a job.
        If the program has connections or threads, each handler process runs it again up to this call.
        `queues` defaults to the token's queues, or else to all. A job's `require` selects workers by their `labels`,
        and `name` is the prefix of the worker's id. With `capture_logs`, a handler's log becomes its job's output.
        """
        if not hasattr(os, "fork"):
            raise ChronosError("a Python worker needs fork(), which this system lacks; on Windows, run the worker in "
                               "WSL or in a container")
        # Programs that only submit jobs need none of the worker's modules.
        from ._worker import fork_safety, launcher, reload as _reload, worker as _worker
        from ._worker.declared import DeclaredSchedules
        from ._worker.process import Program
        if processes is None:
            processes = len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1
        if not self.tasks:
            raise ValueError("the app has no tasks; import the modules that define them before run()")
        if any(limit is not None and limit < 1 for limit in (processes, async_concurrency, max_jobs, max_memory)):
            raise ValueError("processes, async_concurrency, max_jobs and max_memory must be at least 1")
        if exit_when_idle is not None and (reload or not exit_when_idle > 0):
            raise ValueError("exit_when_idle must be positive, and cannot be combined with reload")
        limits = queues if isinstance(queues, Mapping) else dict.fromkeys(strings(queues))
        if any(limit is not None and not (isinstance(limit, int) and limit >= 1) for limit in limits.values()):
            raise ValueError("the concurrency of a queue must be an integer of at least 1")
        if threading.current_thread() is not threading.main_thread():
            raise ValueError("a worker forks and handles signals, so it needs the main thread; run it as a separate "
                             "program, as in `chronos-tasks tasks:app`")
        if self._allows_debugger:  # Concurrent prompts would compete for the terminal, and would become job output.
            processes, async_concurrency, prefetch, capture_logs, limits = 1, 1, 1, False, dict.fromkeys(limits)
        program = Program(dict(self.tasks), self._hooks, max_jobs or math.inf, max_memory or math.inf, capture_logs,
                          kill_leftovers, complete_after_stop, self._isolates_all, self._allows_debugger)
        credentials = (token or None, token_file) if token or token_file else (self._token, self._token_file)
        self._worker_credentials = dict(zip(("token", "token_file"), credentials))
        if handoff := repeated_start.finish():
            configure_default()
            launcher.take_over(handoff, program)
        if reload and not _reload.is_supervised():
            _reload.supervise()
            return
        shared = _worker.Settings(processes, async_concurrency, [queue for queue in limits if limits[queue] is None],
                                  with_label(labels or {}, OWNER_LABEL, self._name), name, max(prefetch, 1),
                                  min(drain_timeout, 1) if reload else drain_timeout)
        groups = [dataclasses.replace(shared, processes=limit, async_concurrency=limit, queues=[queue])
                  for queue, limit in limits.items() if limit]
        groups = [shared, *groups] if shared.queues or not groups else groups
        if self._adds_default_queue(list(limits)):
            groups = [dataclasses.replace(group, extra_queues=("default",)) if self._name in group.queues else group
                      for group in groups]
        endpoints = Endpoints(self._address, *credentials, self._tls)
        configure_default()
        self.client.close()  # Its connections need not prevent a fork.
        obstacle = fork_safety.obstacle_at_start()
        declared = DeclaredSchedules(self._name, self._queue, self._schedules, self._sync_command,
                                     self._allows_missing_schedules)
        _worker.run(endpoints, groups, program, exit_when_idle, obstacle, declared)
