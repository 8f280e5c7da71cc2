#!/usr/bin/env tools/python
"""The oracle of test_workers_generated.py accepts valid histories, and names the rule that an invalid one breaks.

Each history is written by hand, for one job with one retry. An entry is a word, the attempt, the process and a detail.
The fact "neighbour" gives the ending and the entries of a second job, which was cancelled. They are inserted
at "position", by default after the first entry.
"""
from tests.system.lib import checks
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


def test_oversized(c):
    for count in (oracle.OVERSIZED_MAX, oracle.OVERSIZED_MAX + 1):
        ledger = oracle.parse("".join(f"start long{pid} 1 {pid} -\nlarge j 1 {pid} -\nreturn j 1 {pid} -\n"
                                      for pid in range(count)))
        c.equal(f"{count} processes above max_memory run jobs",
                len(oracle.judge(oracle.History([], ledger, "", True, 0, True, []))), count - oracle.OVERSIZED_MAX)


if __name__ == "__main__":
    checks.run(test_histories, test_oversized)
