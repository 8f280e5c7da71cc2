"""The load of a golden cluster: jobs and definitions that use the features of a release, through its own CLI.

A step runs if the release has the feature level that the step states. SETUP runs while all nodes are up. FINISHED
produces the entries to replay, and UNFINISHED leaves work that the upgraded cluster must complete.
"""
import json
import os
from collections.abc import Callable
from typing import Any

from tests.system.lib import checks, rpc
from tests.system.lib.cron_host import OUT, write
from tests.system.lib.golden_machine import (CRONTAB, LARGE_INPUT, LEDGER, SECRET, UPGRADED, WORKER, WORKER_DIR,
                                             WORKER_TOKEN, Json, Machine)

OFFLINE = OUT / "offline"  # The writer creates this file when all nodes are down.
HOLD_FLOW = OUT / "hold-flow"  # If this file exists, a run of the workflow `flow` waits for OFFLINE.
SCHEDULE_FILE = OUT / "schedules.yaml"
FAILS_ONCE = f"test -e {OUT}/tried-$CHRONOS_JOB_ID || {{ touch {OUT}/tried-$CHRONOS_JOB_ID; exit 1; }}"
WORKFLOWS = f"""schedules:
  - name: flow
    cron: "@manual"
    steps:
      - name: count
        job:
          shell: 'until test -e {OFFLINE} || test ! -e {HOLD_FLOW}; do sleep 0.1; done; echo 42 >"$CHRONOS_RESULT"'
          run_timeout: none
      - {{name: copy, after: [count], job: {{shell: 'cp "$CHRONOS_INPUTS" "$CHRONOS_RESULT"'}}}}
  - name: broken
    cron: "@manual"
    steps:
      - {{name: load, job: {{shell: "echo no such table; exit 3"}}}}
      - {{name: report, after: [load], job: {{noop: true}}}}
      - {{name: clean, after: [report], when: all_done, job: {{shell: "true"}}}}
"""
LEVEL_5_SCHEDULES = """\
  - name: fan
    cron: "@manual"
    steps:
      - {name: list, job: {shell: 'echo [1,2] > "$CHRONOS_RESULT"'}}
      - {name: each, for_each: list, job: {shell: 'test "$CHRONOS_ITEM" = 1'}}
      - {name: clean, after: [each], when: all_done, run_if_cancelled: true, job: {shell: "true"}}
  - name: payroll
    cron: "0 9 1 * *"
    start: 2099-01-01
    skip_days: [holidays]
    params: [{name: DAY, default: a}]
    job: {shell: 'test "$DAY" = a'}
"""
LEVEL_8_SCHEDULES = """\
  - name: release
    cron: "@manual"
    steps:
      - {name: gate, approval: {prompt: "Publish?", timeout: 30d}}
      - {name: publish, after: [gate], job: {noop: true}}
"""
LEVEL_9_SCHEDULES = """\
  - name: optional
    cron: "@manual"
    overlap: replace_waiting
    steps:
      - {name: gate, approval: {prompt: "Publish?", on_reject: skip}}
      - {name: publish, after: [gate], job: {noop: true}}
"""


def recorded(body: str = "true") -> str:
    """Returns a shell line that records its start in the ledger."""
    return f"echo start $CHRONOS_JOB_ID >>{LEDGER}; {body}"


def recorded_tick(schedule: str) -> str:
    return f"echo {schedule} $CHRONOS_SCHEDULED_AT >>{LEDGER}"


def after_file(path: object) -> str:
    return f"until test -e {path}; do sleep 0.1; done"


class Load:
    def __init__(self, machine: Machine, level: int) -> None:
        self.machine, self.level, self.run = machine, level, machine.run
        self.unfinished: dict[str, Json] = {}
        self.scoped_token = ""

    def submit(self, *options: str, body: str = "true") -> str:
        return self.run("job", "submit", *options, "--shell", recorded(body))

    def wait(self, job: str, state: int, attempt: int | None = None) -> str:
        def has_state() -> bool:
            found = self.machine.client.get(job)
            return found.state == state and attempt in (None, found.attempt)

        if not checks.poll_for(has_state, 30):
            raise checks.Abort(f"the job has an unexpected state: {self.machine.client.get(job)}")
        return job

    def wait_idle(self) -> None:
        client = self.machine.client
        if not checks.poll_for(lambda: (s := client.status()).jobs_pending + s.jobs_running == 0, 30):
            raise checks.Abort(f"jobs remain: {[job for job in client.list() if job.state not in rpc.TERMINAL]}")

    def trigger(self, schedule: str, *options: str) -> str:
        return self.run("schedule", "trigger", schedule, *options).split()[0]

    def expect(self, name: str, job: str, state: str, **more: Any) -> str:
        """Records how an unfinished job must end. test_offline_upgrade.py describes the further keys."""
        self.unfinished[name] = {"id": job, "state": f"JOB_STATE_{state}", **more}
        return job


Step = Callable[[Load], None]
SETUP: list[tuple[int, Step]] = []
FINISHED: list[tuple[int, Step]] = []
UNFINISHED: list[tuple[int, Step]] = []


def step(steps: list[tuple[int, Step]], level: int) -> Callable[[Step], None]:
    return lambda function: steps.append((level, function))


@step(SETUP, 3)
def authentication(w: Load) -> None:
    """A change of access makes every node store its state, so no later step may make one."""
    cluster = w.machine.cluster
    cluster.token = w.run(*(("cluster", "close") if w.level == 3 else ("auth", "enable")))
    for node in cluster.nodes:
        node.forget_client()
    write(WORKER_TOKEN, w.run("token", "create", "workers", "--role", "worker"), 0o600)
    w.scoped_token = w.run("token", "create", "team", "--role", "operator", "--queue", "tenants")
    if w.level >= 4:  # Each node creates a token for itself.
        checks.wait_for(lambda: all(os.path.exists(f"{node.data_dir}/worker-token") for node in cluster.nodes), 30)


@step(SETUP, 1)
def worker(w: Load) -> None:
    w.machine.start_worker(w.level)
    checks.wait_for(lambda: any(x.is_alive for x in w.machine.client.status().workers), 30)


@step(SETUP, 1)
def ticking_schedules(w: Load) -> None:
    """Both start at the same minute, so that the dependent schedule has every tick of its upstream schedule."""
    w.machine.set_second(1)
    w.run("schedule", "create", "first", "--cron", "* * * * *", "--missed", "all", "--overlap", "allow",
          "--shell", recorded_tick("first"))
    if w.level >= 2:
        w.run("schedule", "create", "second", "--after", "first", "--overlap", "allow",
              "--shell", recorded_tick("second"))


@step(SETUP, 5)
def mirrored_crontab(w: Load) -> None:
    write(CRONTAB, f"# chronos: entry\n* * * * * root {recorded_tick('entry')}\n")
    w.run("cron", "enable", "--yes", "--data-dir", str(WORKER_DIR))


@step(SETUP, 3)
def notifier(w: Load) -> None:
    w.run("notify", "create", "ops", "--webhook", w.machine.receiver.url + "/notify")


@step(FINISHED, 1)
def commands(w: Load) -> None:
    w.wait(w.submit("--label", "team=a", body="echo good"), rpc.COMPLETED)
    w.wait(w.submit(body="echo bad; exit 3"), rpc.FAILED)
    w.wait(w.submit("--timeout", "1s", body="sleep 60"), rpc.FAILED)
    w.wait(w.run("job", "submit", "--", "/no/such/program"), rpc.FAILED)
    cancelled = w.wait(w.submit(body="sleep 60"), rpc.RUNNING)
    w.run("job", "cancel", cancelled)
    w.wait(cancelled, rpc.CANCELLED)


@step(FINISHED, 1)
def schedules(w: Load) -> None:
    w.run("schedule", "create", "spare", "--cron", "@manual", "--", "true")
    w.wait(w.trigger("spare"), rpc.COMPLETED)
    w.run("schedule", "create", "yearly", "--cron", "@yearly", "--overlap", "buffer_all", "--", "true")
    w.run("schedule", "pause", "yearly", "--reason", "audit")
    w.run("schedule", "resume", "yearly")
    w.run("schedule", "update", "yearly", "--description", "edited")
    w.run("schedule", "backfill", "yearly", "--from", "2023-06-01", "--until", "2025-06-01")
    w.wait_idle()
    w.run("schedule", "pause", "yearly")
    w.run("schedule", "create", "failing", "--cron", "@manual", "--", "false")
    w.run("schedule", "create", "deleted", "--cron", "@manual", "--", "false")
    for name in "failing", "failing", "deleted":
        w.wait(w.trigger(name), rpc.FAILED)
    w.run("schedule", "delete", "deleted")


@step(FINISHED, 2)
def retries_and_dependencies(w: Load) -> None:
    retry = "--retry", "1", "--retry-delay", "50ms"
    upstream = w.submit(*retry, body=FAILS_ONCE)
    w.wait(w.submit("--after", upstream), rpc.COMPLETED)
    failed = w.submit(*retry, body="echo bad; exit 3")
    w.wait(w.submit("--after", failed), rpc.CANCELLED)
    w.wait(w.submit("--after", failed, "--after", upstream, "--when", "any_failed"), rpc.COMPLETED)
    w.run("job", "retry", w.wait(w.submit(body="exit 4"), rpc.FAILED))
    w.run("job", "retry", w.wait(w.trigger("failing"), rpc.FAILED))
    w.wait(w.submit("--require", "gpu=true", "--queue-timeout", "1s"), rpc.FAILED)
    w.submit("--on", "each")
    w.submit("--delay", "100ms", "--head-start", "1m", "--host", WORKER)
    w.wait_idle()


@step(FINISHED, 2)
def queues(w: Load) -> None:
    w.run("queue", "set", "tenants", "--max-running", "2", "--per-key", "1", "--fair", "--rate", "100/1m")
    w.run("queue", "set", "scratch", "--keep-jobs-max", "1")
    for key in "aab":
        w.submit("--queue", "tenants", "--limit-key", key, body="sleep 0.1")
        w.run("job", "submit", "--queue", "scratch", "--", "true")
        w.submit("--unique", "only-one", body="sleep 0.2")
    w.run("cluster", "pause")
    w.submit()
    w.run("cluster", "resume")
    w.run("cluster", "retention", "--failed", "90d")
    w.wait_idle()


@step(FINISHED, 3)
def tokens_and_notifications(w: Load) -> None:
    w.run("notify", "test", "ops")
    w.machine.cluster.must("job", "submit", "--queue", "tenants", "--idempotency-key", "scoped", "--wait", "--", "true",
                           env={"CHRONOS_TOKEN": w.scoped_token})
    w.run("schedule", "update", "failing", "--finish-within", "1h", "--shell", "true")
    w.wait(w.trigger("failing"), rpc.COMPLETED)


@step(FINISHED, 4)
def secrets_requests_and_tasks(w: Load) -> None:
    w.run("secret", "set", "password", "--queue", "default", "--queue", "waiting", stdin=SECRET)
    w.wait(w.submit("--secret", "P=password", body='echo "$P"'), rpc.COMPLETED)
    w.wait(w.run("job", "submit", "--http", w.machine.receiver.url), rpc.COMPLETED)
    w.wait(w.submit("--like-cron", body="exit 24"), rpc.FAILED)
    w.run("queue", "set", "imports", "--breaker", "3/1m")
    w.wait(w.submit("--queue", "imports", body="exit 3"), rpc.FAILED)
    w.run("job", "submit", "--task", "add", "--input", LARGE_INPUT, "--retry", "1", "--retry-delay", "50ms")
    with w.machine.task_worker("add") as tasks:
        tasks.finish("FAILED", reason="FAILURE_REASON_ERROR", message="declined")
        tasks.finish("RELEASED")
        tasks.finish("COMPLETED", result=3)
    w.run("job", "submit", "--task", "add")
    with w.machine.task_worker("add") as tasks:
        tasks.finish("FAILED", reason="FAILURE_REASON_ERROR", message="declined")


@step(FINISHED, 4)
def workflows(w: Load) -> None:
    """Before level 7, the path of the file owns its schedules."""
    parts = {5: LEVEL_5_SCHEDULES, 8: LEVEL_8_SCHEDULES, 9: LEVEL_9_SCHEDULES}
    write(SCHEDULE_FILE, ("source: team\n" if w.level >= 7 else "") + WORKFLOWS
          + "".join(text for level, text in parts.items() if level <= w.level))
    if w.level >= 5:
        w.run("calendar", "set", "holidays", "-", stdin="sun\n2099-01-01 New Year\n")
    w.run("schedule", "apply", "-f", str(SCHEDULE_FILE))
    w.trigger("flow")
    w.trigger("broken")
    w.wait_idle()
    w.run("workflow", "rerun", "broken")
    w.wait_idle()


@step(FINISHED, 5)
def batches_and_replacements(w: Load) -> None:
    for body in "true", "echo no such order; exit 3":
        batch = w.run("job", "submit", "--batch")
        w.submit("--in", batch, body='echo 4 >"$CHRONOS_RESULT"')
        w.submit("--in", batch, body=body)
        w.submit("--after", batch)
        w.run("job", "close", batch)
    unique = "--unique", "newest", "--unique-conflict", "replace"
    w.submit(*unique, "--delay", "1h", "--max-delay", "2h")
    w.run("job", "dismiss", w.wait(w.submit(*unique, body="exit 5"), rpc.FAILED))
    w.wait(w.trigger("payroll", "--param", "DAY=b"), rpc.FAILED)
    w.submit("--after-run", w.trigger("fan"), "--when", "all_done")
    w.run("cluster", "retention", "--max-keys", "5000")
    w.wait_idle()


@step(FINISHED, 6)
def ordered_keys(w: Load) -> None:
    unique = "--unique", "ordered", "--unique-conflict", "wait"
    w.run("queue", "set", "tenants", "--rate-per-key", "100/1m")
    first = w.submit(*unique, "--delay", "1h")
    w.submit(*unique)
    w.submit("--queue", "tenants", "--limit-key", "a")
    w.run("job", "run-now", first)
    w.wait_idle()


@step(FINISHED, 7)
def paused_task(w: Load) -> None:
    w.run("queue", "pause", "default", "--task", "send", "--until", "1h")
    w.run("job", "submit", "--task", "send", "--retry", "1", "--retry-delay", "50ms", "--retry-jitter", "0.5")
    w.run("queue", "resume", "default", "--task", "send")
    with w.machine.task_worker("send") as tasks:
        tasks.finish("FAILED", reason="FAILURE_REASON_ERROR", message="declined")
        assignment = tasks.take()
        tasks.report([assignment], "STARTED")
        tasks.report([assignment], "FAILED", reason="FAILURE_REASON_ERROR", message="declined", unrepeatable=True)


@step(FINISHED, 8)
def checkpoints_and_approvals(w: Load) -> None:
    w.run("job", "submit", "--task", "import", "--keep", "1d")
    with w.machine.task_worker("import", confirms_receipt=True) as tasks:
        assignment = tasks.take()
        tasks.report([assignment], "RECEIVED")
        tasks.report([assignment], "SAVED", save_number=1, checkpoint={"stages": [{"name": "download", "result": 1}]})
        tasks.report([assignment], "FAILED", message="no space")
    for decision in "approve", "reject":
        w.run("workflow", decision, w.trigger("release"), "--reason", "the totals were compared")
        w.wait_idle()
    w.run("schedule", "pause", "yearly", "--until", "1h", "--keep-longer")


@step(FINISHED, 9)
def optional_approvals(w: Load) -> None:
    w.trigger("optional")
    w.run("workflow", "reject", w.trigger("optional"))
    w.run("schedule", "acknowledge", "broken")
    w.run("schedule", "set-completed", "spare", "2026-01-01")
    w.wait_idle()


@step(FINISHED, 10)
def children_and_declared_options(w: Load) -> None:
    """The second attempt receives the child of the first, and returns it. The child's retry includes its parent."""
    parent, token = w.run("job", "submit", "--task", "plan"), w.machine.cluster.token
    spec = {"shell": recorded(f"test -e {OUT}/repaired")}
    with w.machine.task_worker("plan", task_options=[{"tasks": ["plan"], "max_attempts": 7}]) as tasks:
        assignment = tasks.take()
        tasks.submit_child(assignment, spec, token)
        tasks.report([assignment], "RELEASED")
        assignment = tasks.take()
        child = tasks.submit_child(assignment, spec, token)
        tasks.report([assignment], "COMPLETED", child_id=child)
    w.wait(parent, rpc.FAILED)
    (OUT / "repaired").touch()
    w.run("job", "retry", child)
    w.wait_idle()


@step(FINISHED, 10)
def restored_schedules_and_requested_ticks(w: Load) -> None:
    w.run("schedule", "restore", "deleted")
    w.run("schedule", "delete", "deleted")
    w.run("schedule", "create", "annual", "--cron", "@yearly", "--queue", "history", "--", "true")
    w.run("queue", "pause", "history")
    w.run("schedule", "backfill", "annual", "--from", "2020-06-01", "--until", "2025-06-01")
    w.run("schedule", "cancel-backfill", "annual")
    w.run("queue", "resume", "history")
    w.wait(w.submit(body="true\nfalse\necho not reached"), rpc.FAILED)
    w.wait_idle()


@step(UNFINISHED, 1)
def attempts(w: Load) -> None:
    """Two attempts finish when the nodes are down, and two are killed with the worker."""
    def running(*options: str, body: str) -> str:
        return w.wait(w.submit("--no-timeout", *options, body=body), rpc.RUNNING)

    once, result = ("--max-attempts", "1"), 'echo 7 >"$CHRONOS_RESULT"' if w.level >= 4 else "true"
    success = w.expect("an unreported success", running(*once, body=f"{after_file(OFFLINE)}; echo done; {result}"),
                       "COMPLETED", starts=1, output="done\n", fields={"result": "7"} if w.level >= 4 else {})
    w.expect("an unreported failure", running(body=f"{after_file(OFFLINE)}; echo broken; exit 3"),
             "FAILED", starts=1, output="broken\n", fields={"exit_code": 3})
    w.expect("a killed job that may run only once", running(*once, body=after_file(UPGRADED)), "FAILED", starts=1,
             fields={"failure_reason": "FAILURE_REASON_WORKER_LOST"})
    w.expect("a killed job", running(body=after_file(UPGRADED)), "COMPLETED", starts=2)
    if w.level >= 2:
        w.expect("the dependent of an unreported job", w.submit("--after", success), "COMPLETED", starts=1)


@step(UNFINISHED, 2)
def waiting_jobs(w: Load) -> None:
    """The queue runs one job at a time, so its jobs fail if they overlap. The retry is due after the upgrade."""
    w.run("queue", "set", "waiting", "--max-running", "1")
    w.run("queue", "pause", "waiting")
    for number in 1, 2:
        w.expect(f"job {number} of a limited queue", w.submit(
            "--queue", "waiting", body=f"mkdir {OUT}/lock && sleep 0.2 && rmdir {OUT}/lock"), "COMPLETED", starts=1)
    w.expect("the holder of a unique key", w.submit("--queue", "waiting", "--unique", "held"), "COMPLETED", starts=1)
    w.expect("a delayed job", w.submit("--delay", "20s"), "COMPLETED", starts=1)
    w.expect("a retry", w.wait(w.submit("--retry", "1", "--retry-delay", "20s", body=FAILS_ONCE), rpc.PENDING, 1),
             "COMPLETED", starts=2)


@step(UNFINISHED, 4)
def open_workflow(w: Load) -> None:
    w.expect("a job with a secret", w.submit("--queue", "waiting", "--secret", "P=password",
                                             body=f'test "$P" = "{SECRET}"'), "COMPLETED", starts=1)
    HOLD_FLOW.touch()
    steps = json.loads(w.run("workflow", "get", w.trigger("flow"), "-o", "json"))["steps"]
    w.wait(steps[0]["job_id"], rpc.RUNNING)
    w.expect("a step after an unreported one", steps[1]["job_id"], "COMPLETED", fields={"result": '{"count":42}'})


@step(UNFINISHED, 5)
def open_batch(w: Load) -> None:
    batch = w.run("job", "submit", "--batch")
    w.wait(w.submit("--in", batch), rpc.COMPLETED)
    w.expect("a member of a batch", w.submit("--in", batch, "--queue", "waiting"), "COMPLETED", starts=1)
    w.expect("the callback of a batch", w.submit("--after", batch), "COMPLETED", starts=1)
    w.run("job", "close", w.expect("a batch", batch, "COMPLETED"))


@step(UNFINISHED, 8)
def open_approval(w: Load) -> None:
    steps = json.loads(w.run("workflow", "get", w.trigger("release"), "-o", "json"))["steps"]
    w.expect("an approval", steps[0]["job_id"], "COMPLETED")
    w.expect("a step after an approval", steps[1]["job_id"], "COMPLETED")


@step(UNFINISHED, 10)
def returned_child(w: Load) -> None:
    parent = w.run("job", "submit", "--task", "plan")
    with w.machine.task_worker("plan") as tasks:
        assignment = tasks.take()
        child = tasks.submit_child(assignment, {"queue": "waiting", "shell": recorded('echo 5 >"$CHRONOS_RESULT"')},
                                   w.machine.cluster.token)
        tasks.report([assignment], "COMPLETED", child_id=child)
    w.expect("a returned child", child, "COMPLETED", starts=1)
    w.expect("the parent of a returned child", parent, "COMPLETED", fields={"result": "5"})
