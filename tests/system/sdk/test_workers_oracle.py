#!/usr/bin/env tools/python
"""The oracles of test_workers_generated.py accept valid histories, and name the rule that an invalid one breaks.

Each history is written by hand, for one job with one retry. An entry is a word, the attempt, the process and a detail.
The fact "neighbour" gives the ending and the entries of a second job, which was cancelled. They are inserted
at "position", by default after the first entry.
"""
from tests.system.lib import checks
from tests.system.sdk import plain_workers_oracle as plain_oracle
from tests.system.sdk import workers_oracle as oracle

STOPPED = "start 1 7 -; program 1 9 {}; stopped 1 7 -; start 2 7 -; {} 2 7 9; return 2 7 -; on_success 2 7 2,completed"
FAILS = "start 1 7 -; raise 1 7 {}; start 2 7 -; raise 2 7 retried; on_failure 2 7 -"
THIRD_RUN = "; start 3 8 -; raise 3 8 retried"
CRASHES = "start 1 7 -; crash 1 7 -; start 2 8 -; crash 2 8 -"
CRASHED_ELSEWHERE = {"neighbour": ("crash", "start 1 5 -; crash 1 5 -"), "position": 0}
SEVERED = {"neighbour": ("cancel", "start 1 7 -; severed 1 7 pool")}
RELEASED_ONCE = {**SEVERED, "failures": 0, "attempts": 1, "is_lost": True}
HANGS = "start 1 7 -; end 1 7 -; start 2 8 -; end 2 8 -; start 3 8 -; end 3 8 -; on_failure 3 8 -"
# Each case has the start of the expected violation, the job's ending and state, the ledger, and further facts.
CASES: list[tuple[str, str, str, str, dict]] = [
    ("", "raise", "failed", FAILS.format("retried"), {}),
    ("Counted: a job ran more often", "raise", "failed", FAILS.format("retried") + THIRD_RUN, {}),
    ("", "raise", "failed", FAILS.format("memory") + THIRD_RUN, {"neighbour": ("cancel", "start 1 7 -")}),
    ("Counted: a job ran more often", "starve", "failed", FAILS.format("memory") + THIRD_RUN, {}),
    ("Counted: a job ran more often", "crash", "failed", CRASHES + "; start 3 9 -; crash 3 9 -; on_failure 3 6 -", {}),
    ("Counted: a job ran again despite retry_on", "crash", "failed",
     "start 1 7 -; crash 1 7 exit; end 1 7 -; start 2 8 -; crash 2 8 exit; end 2 8 -; on_failure 2 6 -",
     {"policy": "listed", "neighbour": ("cancel", "start 1 7 -; end 1 7 -")}),
    ("Spared: an exit skipped", "crash", "failed", "start 1 7 -; crash 1 7 exit; on_failure 1 6 -",
     {"policy": "listed"}),
    ("Final: on_failure did not run", "crash", "failed", CRASHES, {}),
    ("Final: on_failure did not run", "raise", "failed", "start 1 7 -; start 2 7 -; exit 0 7 -", CRASHED_ELSEWHERE),
    ("Final: on_success did not run", "return", "completed", "start 1 7 -; return 1 7 -", CRASHED_ELSEWHERE),
    ("Counted: a job failed although", "return", "failed", "start 1 7 -; return 1 7 -; on_failure 1 7 -; exit 0 7 -",
     CRASHED_ELSEWHERE),
    ("Counted: a job that shares no work", "return", "failed", "start 1 7 -; start 2 7 -; on_failure 2 7 -",
     {"steps": ["nap1"]}),
    ("Spared: a job was charged", "return", "failed", "start 1 7 -; disconnected 1 7 -; on_failure 1 7 -",
     {**SEVERED, "failures": 0, "attempts": 1}),
    ("Spared: a job was charged", "return", "completed", "disconnected 1 7 -; return 2 8 -; on_success 2 8 2,completed",
     {**SEVERED, "failures": 1, "attempts": 2}),
    ("", "raise", "failed", "start 0 7 -; disconnected 0 7 -; " + FAILS.format("retried"), {**SEVERED, "attempts": 3}),
    ("Counted: a job ran more often", "raise", "failed", FAILS.format("retried") + THIRD_RUN, SEVERED),
    ("", "hang", "failed", HANGS, SEVERED),
    ("Counted: a job ran more often", "hang", "failed", HANGS.replace("start 1 7 -", "end 0 7 -; start 1 7 -"),
     SEVERED),
    ("Counted: a job ran again despite retry_on", "hang", "failed",
     "start 1 7 -; stopped 1 7 -; start 2 8 -; on_failure 2 8 -", {**SEVERED, "policy": "filtered"}),
    ("Counted: a job was excused too often", "starve", "failed",
     "start 0 7 -; raise 0 7 memory; " + FAILS.format("memory") + THIRD_RUN, {"neighbour": ("cancel", "start 1 7 -")}),
    ("", "return", "failed", "start 1 7 -; disconnected 1 7 -; on_failure 1 8 -", RELEASED_ONCE),
    ("Final: on_failure did not run", "return", "failed", "start 1 7 -; disconnected 1 7 -", RELEASED_ONCE),
    ("Counted: a job was lost", "raise", "failed", "start 1 7 -; raise 1 7 retried; on_failure 1 8 -", RELEASED_ONCE),
    ("Exclusive: an asyncio task", "raise", "failed", "opened 1 7 task; start 2 7 -; on_failure 2 7 -", {}),
    ("", "raise", "failed", "opened 1 7 task; severed 1 7 task; start 2 7 -; on_failure 2 7 -", {}),
    ("Exclusive: a program overlapped", "hang", "completed", STOPPED.format("helper", "alive"),
     {"log": "kept subprocess 9", "shares_process": False}),
    ("Counted: a job ran again despite Final", "hang-final", "failed", FAILS.format("final"), {}),
    ("Counted: a job ran again despite retry_on", "other", "failed", FAILS.format("other"), {"policy": "listed"}),
    ("Counted: a job failed with retries", "raise", "failed", "start 1 7 -; on_failure 1 7 -", {"failures": 1}),
    ("Final: on_failure ran too often", "raise", "failed", FAILS.format("retried") + "; on_failure 2 7 -", {}),
    ("Final: on_failure did not run", "raise", "failed", "start 1 7 -; start 2 7 -", {}),
    ("Final: on_success did not run", "return", "completed", "start 1 7 -; return 1 7 -", {}),
    ("Final: on_success did not see", "return", "completed", "return 1 7 -; on_success 1 7 1,running", {}),
    ("", "hang", "completed", STOPPED.format("shell", "gone"), {}),
    ("Exclusive: a program overlapped", "hang", "completed", STOPPED.format("shell", "alive"), {}),
    ("Exclusive: a helper was kept", "hang", "completed", STOPPED.format("helper", "alive"), {}),
    ("", "hang", "completed", STOPPED.format("helper", "alive"), {"log": "kept subprocess 9"}),
    ("Spared: the program", "return", "completed",
     "program 1 9 daemon; gone 1 7 9; return 1 7 -; on_success 1 7 1,completed", {}),
    ("Spared: a shared", "cancel", "cancelled", "start 1 7 -; broken 1 7 -", {}),
    ("Bounded: a process exceeded", "raise", "failed", FAILS.format("retried"), {"max_jobs": 1}),
    ("Bounded: a process above", "raise", "failed", FAILS.format("retried"), {"oversized": [7]}),
]
RECOVERS = "start 1 7 -; {}; start 2 8 -; {}; on_success 2 8 2,completed"
TWICE = "process 0 7 -; start 1 7 -; process 0 8 -; start 2 8 -; on_success 2 8 2,completed; exit 0 8 -"
SHARED = {"is_isolated": False}
# The cases of edition 2. The facts are fields of the history or of the job, or the ending of a neighbour.
PLAIN_CASES: list[tuple[str, str, str, str, dict]] = [
    ("", "raise", "failed", FAILS.format("retried"), {}),
    ("Counted: a job with retries ran too often", "raise", "failed", FAILS.format("retried") + THIRD_RUN, {}),
    ("Counted: a job with retries ran too often", "other", "failed", FAILS.format("other"), {"policy": "listed"}),
    ("Counted: a job with retries ran too often", "hang-final", "failed", FAILS.format("final"), {}),
    ("Counted: a job without retries ran too often", "return", "completed", TWICE, {**SHARED, "retries": 0}),
    ("Counted: a job with retries", "return", "completed", TWICE, {**SHARED, "neighbour": "gather"}),
    ("", "return", "completed", TWICE, {**SHARED, "neighbour": "crash"}),
    ("Counted: a job with retries", "return", "completed", TWICE + "; exit 0 7 -", {**SHARED, "neighbour": "crash"}),
    ("Counted: a job with retries", "return", "completed", TWICE, {"neighbour": "crash"}),
    ("Counted: a job with retries", "return", "completed", TWICE, {**SHARED, "neighbour": "deaf", "is_python": False}),
    ("Counted: a job with retries", "return", "completed", TWICE, {**SHARED, "neighbour": "crash", "neighbour_pid": 5}),
    ("Final: on_success did not run", "return", "completed", "process 0 8 -; start 1 8 -; exit 0 8 -",
     {**SHARED, "neighbour": "crash"}),
    ("Timely", "deaf", "failed", "start 1 7 -", {"is_overdue": True}),
    ("Timely", "late", "completed", "start 1 7 -; on_success 1 7 1,completed", {}),
    ("", "hang", "completed", TWICE, {"recovers": True, "failures": 1}),
    ("", "snooze", "completed", TWICE, {}),
    ("Counted: a job ran too rarely", "raise", "failed", "start 1 7 -; on_failure 1 7 -", {}),
    ("Counted: a job ran too rarely", "hang", "failed", "start 1 7 -; on_failure 1 7 -", {"failures": 1}),
    ("", "hang", "failed", "start 1 7 -; on_failure 1 7 -", {"failures": 1, "policy": "filtered"}),
    ("Counted: a job had the wrong outcome", "return", "failed", "start 1 7 -; on_failure 1 7 -", {}),
    ("Counted: a job had the wrong outcome", "return", "failed", "process 0 7 -; start 1 7 -",
     {**SHARED, "neighbour": "crash"}),
    ("", "return", "failed", "process 0 7 -; start 1 7 -",
     {**SHARED, "neighbour": "crash", "is_once": True, "is_lost": True}),
    ("Counted: a job lost a pool", "cancel", "cancelled", "start 1 7 -; broken 1 7 -", SHARED),
    ("Final: on_failure ran too often", "raise", "failed", FAILS.format("retried") + "; on_failure 2 7 -", {}),
    ("Final: on_failure did not run", "crash", "failed", CRASHES, {}),
    ("Final: on_success did not run", "return", "completed", "start 1 7 -", {}),
    ("Final: on_success did not see", "return", "completed", "start 1 7 -; on_success 1 7 1,running", {}),
    ("", "snooze", "completed", RECOVERS.format("program 1 9 daemon", "gone 2 8 9"), {}),
    ("Exclusive: a program", "snooze", "completed", RECOVERS.format("program 1 9 daemon", "alive 2 8 9"), {}),
    ("", "snooze", "completed", RECOVERS.format("program 1 9 daemon", "alive 2 8 9"), SHARED),
    ("Exclusive: a shell", "snooze", "completed", RECOVERS.format("continued 1 9 -", "return 2 8 -"), {}),
    ("Exclusive: an attempt kept", "snooze", "completed", RECOVERS.format("call 1 7 free", "call 1 7 free"), {}),
    ("", "snooze", "completed", RECOVERS.format("call 1 7 bound", "call 1 7 free"), SHARED),
    ("Exclusive: an attempt kept", "snooze", "completed", RECOVERS.format("call 1 7 free", "call 1 7 bound"), SHARED),
    ("", "cancel", "cancelled", "processes 0 7 2; start 1 7 -", {}),
    ("Bounded: there were too many", "cancel", "cancelled", "processes 0 7 3; start 1 7 -", {}),
    ("Bounded: there were too many", "cancel", "cancelled", "processes 0 7 2; start 1 7 -", SHARED),
    ("", "cancel", "cancelled", "processes 0 7 2; start 1 7 -", {**SHARED, "max_jobs": 2}),
    ("Bounded: a process exceeded", "raise", "failed", FAILS.format("retried"), {"max_jobs": 1}),
    ("Bounded: a process above", "raise", "failed", FAILS.format("retried"), {"oversized": (7,)}),
]


def ledger_of(job, entries):
    return oracle.parse("".join(entry.replace(" ", f" {job.id} ", 1) + "\n" for entry in entries.split("; ")))


def test_histories(c):
    for expected, ending, state, entries, facts in CASES:
        job = oracle.Job(1, facts.get("policy", "any"), facts.get("steps", ["pool"]), ending, False, "j", state,
                         facts.get("failures", 2))
        jobs, ledger = [job], ledger_of(job, entries)
        job.attempts = facts.get("attempts", 0)
        job.is_once = job.is_lost = facts.get("is_lost", False)
        if neighbour := facts.get("neighbour"):
            jobs.append(oracle.Job(0, "any", [], neighbour[0], False, "n", "cancelled"))
            position = facts.get("position", 1)
            ledger[position:position] = ledger_of(jobs[1], neighbour[1])
        history = oracle.History(jobs, ledger, facts.get("log", ""), facts.get("shares_process", True),
                                 facts.get("max_jobs", 0), True, facts.get("oversized", []))
        kinds = [violation.kind for violation in oracle.judge(history)]
        c.check(expected or f"valid: {entries}",
                len(kinds) == bool(expected) and all(kind.startswith(expected) for kind in kinds), kinds)


def test_plain_histories(c: checks.Checks) -> None:
    for expected, ending, state, entries, facts in PLAIN_CASES:
        job = oracle.Job(1, "any", [], ending, False, "j", state, 2)
        history = plain_oracle.History([job], ledger_of(job, entries), is_isolated=True, is_python=True)
        for name, value in facts.items():
            if name == "neighbour":
                history.jobs.append(oracle.Job(0, "any", [], value, False, "n"))
                history.ledger[:0] = ledger_of(history.jobs[1], f"{value} 1 {facts.get('neighbour_pid', 7)} -")
            elif name != "neighbour_pid":
                setattr(job if hasattr(job, name) else history, name, value)
        kinds = [found.kind for found in plain_oracle.judge(history) if not found.detail.startswith("job n")]
        c.check(f"edition 2: {expected or 'valid'}: {entries}",
                len(kinds) == bool(expected) and all(kind.startswith(expected) for kind in kinds), kinds)


def test_oversized(c):
    for count in (oracle.OVERSIZED_MAX, oracle.OVERSIZED_MAX + 1):
        ledger = oracle.parse("".join(f"start long{pid} 1 {pid} -\nlarge j 1 {pid} -\nreturn j 1 {pid} -\n"
                                      for pid in range(count)))
        c.equal(f"{count} processes above max_memory run jobs",
                len(oracle.judge(oracle.History([], ledger, "", True, 0, True, []))), count - oracle.OVERSIZED_MAX)


if __name__ == "__main__":
    checks.run(test_histories, test_plain_histories, test_oversized)
