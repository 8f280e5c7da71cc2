"""The Python tasks of test_porting.py. tasks.mjs has the same ones."""

from chronos_tasks import App, Retry

app = App("python")
tasks = {
    name: app.task(name, **options)(lambda: None)
    for name, options in {
        "retried": {"retry": Retry(2, jitter=0.25)},
        "long": {"timeout": None},
        "complete": {"retry": 1, "timeout": 900},
        "unchecked": {"retry": 1, "check_policy": False},
        "confirmed": {"retry_on": OSError, "retry": 0},
        "filtered": {"retry_on": OSError, "retry": 1},
    }.items()
}
for name, cron, rule in (
    ("both", "0 9 1-7 * tue", "AND"),
    ("chosen", "0 9 1-7 * tue", "OR"),
    ("stepped", "0 9 */2 * tue", "AND"),
    ("plain", ["0 9 */2 * *", "0 9 */1 * tue", "0 9 1 * ?", "0 0 9 * 1 tue"], ""),
):
    app.schedule(name, cron, tasks["confirmed"].request(), spec={"day_match": f"DAY_MATCH_{rule}"} if rule else None)

if __name__ == "__main__":
    app.sync_schedules()
    for name in ("complete", "retried"):
        tasks[name].submit()
    try:
        list(app.client.jobs(task="complete"))
    except ValueError:
        print("rejected", len(list(app.client.jobs(task=tasks["complete"].name))), flush=True)
    app.run(processes=1)
