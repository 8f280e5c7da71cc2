"""An application of the test aging: it runs a worker, and submits a job for each line of its input."""
import sys
import threading

from chronos_tasks import App, ChronosError

app = App("billing")


@app.task(queue="billing")
def record(ledger: str, entry: str) -> None:
    with open(ledger, "a", encoding="ascii") as f:
        f.write(f"{entry}\n")


def submit_each_line() -> None:
    for line in sys.stdin:
        try:
            record.submit(*line.split())
        except ChronosError as e:
            print(f"cannot submit: {e}", flush=True)


if __name__ == "__main__":
    threading.Thread(target=submit_each_line, daemon=True).start()
    app.run(processes=1)
