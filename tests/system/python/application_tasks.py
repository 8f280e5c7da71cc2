"""The app of test_python_application.py. APP_NAME is its name."""
import asyncio
import os
import time
from datetime import date

from chronos_tasks import App, Context, Final, Retry, RetryAfter, context

NAME = os.environ.get("APP_NAME", "shop")
app = App(NAME, defaults={"retry": Retry(2, delay=0.001), "labels": {"team": NAME}})


@app.on_failure
def record(error: BaseException, job: Context) -> None:
    if "late" in job.labels:  # The hook outlasts the time limit.
        time.sleep(1.5)
    with open(os.environ["JOURNAL"], "a", encoding="ascii") as file:
        file.write(f"{job.job_id} {job.attempt} {type(error).__name__}\n")


@app.task
def whoami() -> list[object]:
    return [NAME, context().queue, context().labels]


@app.task
def parameters() -> str:
    return repr(sorted(context().typed_params.items()))


@app.task
def today() -> date:
    return date.min


@app.task(retry_on=ConnectionError)
def fail(how: str, count: int = 0) -> bool:
    if how == "crash":
        os.kill(os.getpid(), 9)
    if how == "timeout":
        time.sleep(600)
    if how == "until last" and context().is_last_attempt:
        return True
    raise {"other": KeyError(), "final": Final(), "later": RetryAfter(0.001)}.get(how, ConnectionError())


@app.task(retry_on=lambda error: isinstance(error, ConnectionError))
async def fail_async(how: str) -> None:
    await asyncio.sleep(600 if how == "timeout" else 0)
    raise KeyError() if how == "other" else ConnectionError()


@app.task
def hold(path: str) -> None:
    while not os.path.exists(path):
        time.sleep(0.01)
