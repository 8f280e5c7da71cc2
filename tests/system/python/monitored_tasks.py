"""Tasks for test_python_libraries.py that report to Sentry or to OpenTelemetry, as the environment selects."""
import contextlib
import os
import time

from chronos_tasks import App, Snooze, Stopped, context, opentelemetry, sentry

app = App(namespaced=False)

if dsn := os.environ.get("TEST_DSN"):
    import sentry_sdk

    options: dict = {"_experiments": {"transport_compression_algo": "gzip"}}  # Version 1 does not declare this key.
    sentry_sdk.init(dsn, **options)
    sentry.install(app)
else:
    from opentelemetry import trace
    from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor

    provider = TracerProvider()
    exporter = OTLPSpanExporter(os.environ["TEST_COLLECTOR"], insecure=True)
    provider.add_span_processor(BatchSpanProcessor(exporter, schedule_delay_millis=3_600_000))  # Only a flush exports.
    trace.set_tracer_provider(provider)
    opentelemetry.install(app)
    trace.get_tracer("test").start_span("start").end()
    provider.force_flush()  # The worker then forks with an open connection.

# A handler must have started when its time limit expires, which takes longer on a busy machine.
TIMEOUT_S = 0.2 * max(1, os.getloadavg()[0] / os.cpu_count())


@app.task
def fail():
    raise KeyError("sync")


@app.task
async def fail_async():
    raise KeyError("async")


@app.task
def snooze():
    if context().attempt == 1:
        raise Snooze(0)


@app.task(timeout=TIMEOUT_S)
def hang():
    time.sleep(600)


@app.task
def crash():
    os.kill(os.getpid(), 9)


@app.task(timeout=TIMEOUT_S, kill_grace=0.1)
def stubborn():
    while True:
        with contextlib.suppress(Stopped):
            time.sleep(600)


if __name__ == "__main__":
    for task in (snooze, fail, fail_async, hang, crash, stubborn):  # A crash loses the data that is not exported.
        print(task.name, task.submit().wait(120).id)
