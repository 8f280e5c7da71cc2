"""An application for test_upgrade.py that uses only the Python SDK of the previous release.

It runs the task `python`. Until the file `finish-tasks` exists, it also submits that task and the task `node`, checks
their results, and prints the ids of the jobs. Any failed call ends it with an error. With APP_NAME, it has edition 2
and that namespace, and otherwise plain names.
Usage: [APP_NAME=NAME] sdk_app.py DIRECTORY
"""
import os
import pathlib
import subprocess
import sys
import time

from chronos_tasks import App, JobRequest, context

NAME = os.environ.get("APP_NAME")
app = App(NAME, edition=2, timeout=60) if NAME else App(timeout=60)
NODE_TASK, QUEUE = (f"{NAME}:node", NAME) if NAME else ("node", "default")


@app.task("python")
def double(n: int, ledger: str) -> int:
    for event in ("start", "end"):
        with open(ledger, "a", encoding="ascii") as out:
            out.write(f"{event} task {context().job_id} -\n")
        time.sleep(0.1)
    return 2 * n


def main() -> None:
    directory = pathlib.Path(sys.argv[1])
    ledger = str(directory / "ledger")
    command = [sys.executable, "-m", "chronos_tasks", "sdk_app:app", "--processes", "2"]
    with subprocess.Popen(command, stdout=sys.stderr) as worker:
        try:
            while not (directory / "finish-tasks").exists():
                requests = (JobRequest.task(NODE_TASK, {"n": n, "ledger": ledger}, queue=QUEUE) for n in (2, 3))
                jobs = [double.submit(1, ledger), *app.client.submit_many(requests)]
                assert [job.result(timeout=60) for job in jobs] == [2, 4, 6]
                print(*(job.id for job in jobs), flush=True)
                time.sleep(0.5)
            print("done", flush=True)
            sys.stdin.read()  # The other application may still need this worker.
        finally:
            worker.terminate()
    sys.exit(worker.returncode)


if __name__ == "__main__":
    main()
