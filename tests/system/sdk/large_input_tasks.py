"""The Python application of test_large_inputs.py. It does the same as large_inputs.mjs."""
import json
import multiprocessing
import pathlib
import sys

from chronos_tasks import App, context

CASES = json.loads(pathlib.Path(sys.argv[1]).read_bytes())
app = App(namespaced=False)


@app.task(name="compare")
def compare(n: int, value: object) -> bool:
    return bool(value == CASES[n]["value"] and context().input == {"n": n, "value": value})


if __name__ == "__main__":
    jobs = app.client.submit_many([compare.options(labels=case["labels"]).request(n, case["value"])
                                   for n, case in enumerate(CASES)])
    worker = multiprocessing.get_context("fork").Process(target=app.run, kwargs={"processes": 2})
    worker.start()
    try:
        print(json.dumps([n for n, job in enumerate(jobs) if job.result() is not True]))
    finally:
        worker.terminate()
