"""An application for test_upgrade.py that uses only the Python SDK of the previous release.

It runs the task `python`. Until the file `finish-tasks` exists, it also submits that task and the task `node`, checks
their results, and prints the ids of the jobs. Any failed call ends it with an error.
Usage: sdk_app.py DIRECTORY
"""
import pathlib
import subprocess
import sys
import time

from chronos_tasks import App, JobRequest, context

app = App(timeout=60)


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
                jobs = [double.submit(1, ledger),
                        *app.client.submit_many(JobRequest.task("node", {"n": n, "ledger": ledger}) for n in (2, 3))]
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
