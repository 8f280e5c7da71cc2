"""Creates OpenTelemetry spans for submits and attempts. It needs the package opentelemetry-api."""
from __future__ import annotations

import contextlib
import gc
import importlib
import pathlib
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

from ._app import App
from ._common.jobs import JobRequest
from ._common.log import log
from ._handler.context import Context, is_failure

__all__ = ["install"]

FLUSH_TIMEOUT_MS = 2000
GRPC_STOP_TIMEOUT = 5.0
GRPC_THREADS = (b"grpc", b"event_engine", b"lifeguard")


def _common(values: set[str]) -> str:
    return values.pop() if len(values) == 1 else ""


def _is_grpc_running() -> bool:
    for path in pathlib.Path("/proc/self/task").glob("*/comm"):
        with contextlib.suppress(OSError):  # The thread has exited.
            if path.read_bytes().startswith(GRPC_THREADS):
                return True
    return False


def _grpc_exporters() -> list[Any]:
    """Returns the gRPC exporters of spans, metrics and logs. Their providers have no method that lists them."""
    base = getattr(sys.modules.get("opentelemetry.exporter.otlp.proto.grpc.exporter"), "OTLPExporterMixin", None)
    return [item for item in gc.get_objects() if base in type(item).__mro__] if base else []


def _suspend_grpc(app: App, flush: Callable[[], None]) -> Iterator[None]:
    """Stops gRPC while the worker runs, because it hangs in a forked process. Each child reconnects the exporters."""
    if not (found := _grpc_exporters()):
        yield
        return
    exporters = [exporter for exporter in found if hasattr(exporter, "_initialize_channel_and_stub")]

    def connect() -> None:
        for exporter in exporters:
            exporter._initialize_channel_and_stub()

    flush()
    for exporter in exporters:
        exporter._channel.close()
        exporter._channel = exporter._client = None
    gc.collect()  # gRPC stops its threads after its last object has been freed.
    deadline = time.monotonic() + GRPC_STOP_TIMEOUT
    while (is_running := _is_grpc_running()) and time.monotonic() < deadline:
        time.sleep(0.01)
    if is_running or exporters != found:
        log.warning("the gRPC exporter cannot work in the worker's forked processes, because it is too old or another "
                    "gRPC channel is open; set up OpenTelemetry and other gRPC clients in on_process_start")
    app._hooks.process_start.insert(0, connect)
    try:
        yield
    finally:
        app._hooks.process_start.remove(connect)
        connect()


def install(app: App, tracer_provider: Any = None) -> None:
    """Connects each attempt's span to the span of its submit. By default, it uses the global tracer provider."""
    trace = importlib.import_module("opentelemetry.trace")
    # Chronos carries only the W3C fields, whichever propagator the application has chosen.
    w3c = importlib.import_module("opentelemetry.trace.propagation.tracecontext").TraceContextTextMapPropagator()
    tracer = trace.get_tracer("chronos_tasks", tracer_provider=tracer_provider)

    @app.around_submit
    def send(requests: list[JobRequest[Any]]) -> Iterator[None]:
        task = _common({request.spec.get("task", {}).get("name", "") for request in requests})
        attributes = {"messaging.system": "chronos", "messaging.batch.message_count": len(requests)}
        if queue := _common({str(request.spec.get("queue", "default")) for request in requests}):
            attributes["messaging.destination.name"] = queue
        with tracer.start_as_current_span(f"send {task or 'jobs'}", kind=trace.SpanKind.PRODUCER,
                                          attributes=attributes):
            for request in requests:
                if "traceparent" not in request.fields:
                    w3c.inject(request.fields)
            yield

    def attempt_span(context: Context) -> Any:
        parent = w3c.extract({"traceparent": context.traceparent, "tracestate": context.tracestate})
        attributes = {"messaging.system": "chronos", "messaging.destination.name": context.queue,
                      "messaging.message.id": context.job_id, "chronos.attempt": context.attempt}
        return tracer.start_as_current_span(f"process {context.task}", parent, trace.SpanKind.CONSUMER, attributes,
                                            record_exception=False, set_status_on_exception=False)

    def record_failure(span: Any, error: BaseException) -> None:
        span.record_exception(error)
        span.set_status(trace.Status(trace.StatusCode.ERROR, f"{type(error).__name__}: {error}"))

    @app.around_task
    def process(context: Context) -> Iterator[None]:
        with attempt_span(context) as span:
            try:
                yield
            except BaseException as error:
                if is_failure(context, error):
                    record_failure(span, error)
                raise

    @app.on_process_crash
    def replace_lost_span(error: Exception, context: Context) -> None:
        with attempt_span(context) as span:
            record_failure(span, error)

    @app.on_process_exit
    def flush() -> None:
        provider = tracer_provider or trace.get_tracer_provider()
        if hasattr(provider, "force_flush"):  # The default provider records nothing, and lacks the method.
            provider.force_flush(FLUSH_TIMEOUT_MS)

    app._hooks.around_worker.append(contextlib.contextmanager(lambda _: _suspend_grpc(app, flush)))
