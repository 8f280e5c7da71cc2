"""The rules by which test_workers_generated.py judges a worker of edition 1, from the ledger, the log and the states.

Counted    A job runs as often as its policy allows, whatever its neighbours do. Final and retry_on end it at once.
Final      on_failure runs once for a failed job, and on_success once after a job has completed. Neither runs otherwise.
Exclusive  No program of a stopped attempt, and no asyncio task of any attempt, is alive when its job runs again.
Spared     A stop ends neither the programs of other jobs nor anything that the application has declared as shared.
           A job is not charged for an attempt that lost an asyncio task of another job.
Bounded    A process runs at most max_jobs jobs, and exits once it exceeds max_memory. At most OVERSIZED_MAX
           replaced processes that lack memory run jobs at a time, and one more for each pause with a warning.

Each exception names the section of the SDKs' pages, in docs/edition-1 or docs/reference, that gives its reason.
"""
import collections
import dataclasses
import re
import typing

from tests.system.lib.generated import Violation

# These endings have a short time limit.
TIMED = ("hang", "hang-final", "hang-raise", "hang-return", "deaf", "late", "raise-timed")
OVERSIZED_MAX = 3


class Entry(typing.NamedTuple):
    word: str
    job: str
    attempt: int
    pid: int
    detail: str


@dataclasses.dataclass
class Job:
    retries: int
    policy: str  # "any", "listed" for retry_on, or "filtered" if retry_on also decides about timeouts.
    steps: list[str]
    ending: str
    recovers: bool  # If true, the handler returns once the job has had a failure.
    id: str = ""
    state: str = ""
    failures: int = 0  # The cluster has counted this many failed attempts, if the job has retries.
    is_overdue: bool = False  # It is true if the cluster has ended an attempt because the worker's report was late.
    attempts: int = 0  # The cluster has assigned the job this many times.
    is_once: bool = False  # It is true for max_attempts=1.
    is_lost: bool = False  # It is true if the job failed with WORKER_LOST, as it does if it cannot be released.


@dataclasses.dataclass
class History:
    jobs: list[Job]
    ledger: list[Entry]
    log: str
    shares_process: bool  # It is true if handlers run concurrently in one process.
    max_jobs: int
    has_on_success: bool
    oversized: list[int]  # These processes exceeded max_memory, and did not exit while the worker was idle.
    has_asyncio: bool = False  # It is true for async Python handlers, whose known programs also end after a failure.
    kills_leftovers: bool = False  # This is the option killLeftovers of TypeScript.


def parse(text):
    lines = (line.split() for line in text.split("\n")[:-1])
    return [Entry(word, job, int(attempt), int(pid), detail) for word, job, attempt, pid, detail in lines]


def _lost_processes(h):
    """Returns the processes that died with several jobs in them. "Workers": those jobs run again."""
    if not (h.shares_process and any(job.ending in ("crash", "deaf") for job in h.jobs)):
        return set()
    return {e.pid for e in h.ledger if e.word == "start"} - {e.pid for e in h.ledger if e.word == "exit"}


def _has_unseen_attempt(h, job):
    """Returns True if the job's handler or on_success may have been in a process without writing to the ledger."""
    words = [e.word for e in h.ledger if e.job == job.id]
    return words.count("start") < job.attempts or (
        job.state == "completed" and h.has_on_success and "on_success" not in words)


def _had_neighbours(h, job, pid):
    """Returns False if the job was certainly the only one in the process."""
    return h.shares_process and any(
        _has_unseen_attempt(h, other) or any((e.job, e.pid) == (other.id, pid) for e in h.ledger)
        for other in h.jobs if other is not job)


def _may_lose_on_success(h, job):
    """Returns True if another job may have ended the process of on_success, which need not be that of the handler."""
    start = max((i for i, e in enumerate(h.ledger) if (e.word, e.job) == ("start", job.id)), default=0)
    later = {e.job for e in h.ledger[start:]}
    return h.shares_process and any(other.ending == "deaf" or other.ending == "crash" and other.id in later
                                    for other in h.jobs if other is not job)


def _forbids_retry(job, entry):
    if entry.word == "raise" or (entry.word, entry.detail) == ("crash", "exit"):
        return entry.detail == "final" or job.policy != "any" and entry.detail != "retried"
    return job.policy == "filtered" and entry.word in ("stopped", "deaf")


def _witnessed(h, job, start):
    """Returns True if the work of another job was cancelled in the process while this attempt's handler ran."""
    # A done callback writes the entry about a cancellation. It can follow the end of a handler that blocks the event
    # loop, or of one that finds the task cancelled in the same iteration.
    is_entry_late = job.ending == "late"
    for entry in h.ledger[h.ledger.index(start):]:
        is_own = (entry.job, entry.attempt) == (job.id, start.attempt)
        is_entry_late |= is_own and entry.word == "disconnected"
        if is_own and entry.word == "end" and not is_entry_late:
            break
        if entry.word in ("cancelling", "severed") and entry.pid == start.pid and entry.job != job.id:
            return True
    return False


def _disconnected(job, own):
    """Returns the attempts that lost another job's work, except those that then hung although timeouts are final."""
    return {e.attempt for e in own if e.word == "disconnected" and (job.policy, e.detail) != ("filtered", "hangs")}


def _disturbed(h, job, own):
    """Returns the attempts that may run again because another job's work was cancelled. See "Background work"."""
    raised, disconnected = {e.attempt for e in own if e.word == "raise"}, _disconnected(job, own)
    may_time_out = job.ending in TIMED and job.policy != "filtered"
    return {e.attempt for e in own if e.word == "start" and e.attempt not in raised
            and (may_time_out or e.attempt in disconnected) and _witnessed(h, job, e)}


def _counted(h, job, own, lost):
    runs = [e for e in own if e.word == "start"]
    # "Workers": a lack of memory in a shared process counts as the loss of that process.
    excused = {e.attempt for e in own if (e.pid in lost or e.detail == "memory") and _had_neighbours(h, job, e.pid)}
    excused |= _disturbed(h, job, own)
    excused -= {e.attempt for e in own if (e.word, e.detail) == ("crash", "exit")}
    if len(charged := [e for e in runs if e.attempt not in excused]) > job.retries + 1:
        yield "Counted: a job ran more often than its retries allow", f"{len(charged)} runs"
    # After each excused run, the job shares its process with fewer jobs. With max_attempts=1, it does not run again.
    if len(runs) - (job.retries + 1) > (0 if job.is_once else len(h.jobs) - 1) and len(charged) <= job.retries + 1:
        yield "Counted: a job was excused too often", f"{len(runs)} runs"
    is_unseen = lost and all(run.attempt < job.attempts for run in runs)
    if job.is_lost and not (job.is_once and (job.attempts in excused or is_unseen)):
        yield "Counted: a job was lost without a cause", ""
    for entry in own:
        if entry.attempt not in excused and any(run.attempt > entry.attempt for run in runs):
            if _forbids_retry(job, entry):
                cause = "Final" if entry.detail == "final" else "retry_on"
                yield f"Counted: a job ran again despite {cause}", f"after attempt {entry.attempt}"
            elif entry.word == "return" and job.ending not in TIMED:
                yield "Counted: a job ran again after it had returned", f"after attempt {entry.attempt}"
    may_stop_early = any(_forbids_retry(job, e) for e in own) or job.policy == "filtered" and job.ending in TIMED
    if job.state == "failed" and 0 < job.failures <= job.retries and not (may_stop_early or job.is_lost):
        yield "Counted: a job failed with retries left", f"after {job.failures} failures"
    returned = [e for e in own if e.word == "return"]
    if job.state == "completed" and not (returned or job.ending == "late"):
        yield "Counted: a job completed although its handler did not return", ""
    if job.state == "failed" and job.ending not in TIMED and any(e.attempt not in excused for e in returned):
        yield "Counted: a job failed although its handler returned", ""
    only_sleeps = job.ending == "return" and all(step.startswith("nap") for step in job.steps)
    if job.state == "failed" and only_sleeps and not job.is_lost:
        yield "Counted: a job that shares no work failed because of another job", ""


def _final(h, job, own, lost):
    failures, successes = ([e for e in own if e.word == word] for word in ("on_failure", "on_success"))
    # "Failures" and "Success": a hook ends with its process, and on_failure also at the end of kill_grace.
    last = [e for e in own if e.attempt >= job.attempts]
    may_be_cut = lost and not last or not any(e.word == "crash" for e in last) and any(
        e.pid in lost and _had_neighbours(h, job, e.pid) for e in last)
    overran = job.ending == "deaf" and sum(e.word == "deaf" for e in own) < max(job.failures, 1)
    if len(failures) > (job.state == "failed"):
        yield "Final: on_failure ran too often", f"{len(failures)} times, and the job is {job.state}"
    if job.state == "failed" and not failures and (job.is_lost or not (may_be_cut or overran)):
        yield "Final: on_failure did not run", ""
    if len(successes) > (job.state == "completed"):
        yield "Final: on_success ran too often", f"{len(successes)} times, and the job is {job.state}"
    if job.state == "completed" and h.has_on_success and not (successes or _may_lose_on_success(h, job)):
        yield "Final: on_success did not run", ""
    for entry in successes:
        if entry.detail != f"{entry.attempt},completed":
            yield "Final: on_success did not see the completed job and its result", entry.detail


def _programs(h, job, own, lost):
    programs = {e.pid: e for e in own if e.word == "program"}
    # "Background work": a program in its own process group survives the crash of its handler's process.
    crashed = {e.pid for e in h.ledger if e.word == "crash"}
    # If a job runs again after a late attempt, that attempt has timed out, or was lost with its process.
    stopped = {e.attempt for e in own if e.word in ("stopped", "deaf", "late") and e.pid not in crashed}
    stopped -= {e.attempt for e in own if e.word == "late" and e.pid in lost}
    # "Background work": the programs of a failed attempt are kept while other handlers run in its process.
    failed = {e.attempt for e in own if e.word == "raise" and e.pid not in lost and h.has_asyncio
              and not _had_neighbours(h, job, e.pid)}
    returned = {e.attempt for e in own if e.word == "return" and e.pid not in crashed}
    for entry in own:
        if entry.word == "broken":
            yield "Spared: a shared program or pool has ended", ""
        if entry.word == "continued":
            yield "Exclusive: a shell ran its next command after its program was killed", f"process {entry.pid}"
        if entry.word not in ("alive", "gone"):
            continue
        program = programs[int(entry.detail)]
        # A pool may be shared, and a thread may start its program after the failure.
        must_end = program.attempt in stopped or program.attempt in failed and program.detail not in ("helper", "shell")
        if entry.word == "alive" and must_end and program.attempt < entry.attempt:
            # "Callbacks that jobs share": the wait for a program in another job's context is bounded.
            if program.detail == "callback" and h.shares_process:
                if not re.search(rf"stopped job {job.id} .*subprocess {program.pid}\b", h.log):
                    yield "Exclusive: a callback's program continued without a warning", f"process {program.pid}"
            # The same section: an abandoned handler can run the functions of other jobs, so killing is an option.
            elif program.detail == "overrun" and h.shares_process and not h.kills_leftovers:
                if not re.search(rf"subprocess {program.pid}\b.* abandoned job {job.id}", h.log):
                    yield "Exclusive: a late program continued without a warning", f"process {program.pid}"
            # "Background work" and "Subprocesses": a process that jobs share keeps a presumed helper, with a warning.
            elif program.detail != "helper" or not h.shares_process:
                yield f"Exclusive: a program overlapped the retry ({program.detail})", f"process {program.pid}"
            elif not re.search(rf"kept .*\b{program.pid}\b", h.log):
                yield "Exclusive: a helper was kept without a warning", f"process {program.pid}"
        elif (entry.word == "gone" and program.attempt == entry.attempt and entry.attempt in returned
              and job.ending not in TIMED and entry.pid not in lost):
            yield f"Spared: the program of a running job was killed ({program.detail})", f"process {program.pid}"


def _tasks(h, job, own, lost):
    disconnected = _disconnected(job, [e for e in own if e.pid not in lost])
    is_last = job.state == "failed" and job.attempts in disconnected and not job.is_lost
    if is_last or disconnected and job.failures > job.attempts - len(disconnected) - (job.state == "completed"):
        yield "Spared: a job was charged after another job's task was cancelled", ""
    if job.state == "completed" and job.attempts in disconnected:
        yield "Spared: a job completed although one of its calls was cancelled", ""
    # "Workers": unless it is killed meanwhile, a process runs the finally blocks after sys.exit().
    exited = {e.pid for e in h.ledger if (e.word, e.detail) == ("crash", "exit")}
    exited -= {e.pid for e in h.ledger if e.word == "crash" and e.detail != "exit"}
    unfinished = {e.attempt for e in own if e.word == "start" and e.pid in exited}
    if unfinished - {e.attempt for e in own if e.word == "end"} and all(j.ending != "deaf" for j in h.jobs):
        yield "Spared: an exit skipped a finally block", ""
    running = set()
    for entry in own:
        if (entry.word, entry.detail) == ("opened", "task") and entry.pid not in lost:
            running.add(entry.attempt)
        elif (entry.word, entry.detail) == ("severed", "task"):
            running.discard(entry.attempt)
        elif entry.word == "start" and running:
            yield "Exclusive: an asyncio task overlapped the retry", f"attempt {entry.attempt}"


def _most_oversized(h, lost):
    """Returns the greatest number of processes that ran jobs although they had been replaced for their memory."""
    large, replaced, most = set(), set(), 0
    running: dict[str, int] = {}  # The process of each running job.
    for entry in (e for e in h.ledger if e.pid not in lost):
        if entry.word == "start":
            running[entry.job] = entry.pid
        elif entry.word == "large":
            large.add(entry.pid)
        elif entry.word in ("return", "raise", "stopped"):
            running.pop(entry.job, None)
            replaced |= large & {entry.pid} if entry.word == "return" else set()
            # A later attempt has a process of its own, whose start never waits.
            replaced |= {entry.pid} if (entry.detail, entry.attempt) == ("memory", 1) else set()
        most = max(most, len(replaced & set(running.values())))
    return most


def _bounded(h, lost):
    if (most := _most_oversized(h, lost)) > OVERSIZED_MAX + h.log.count("taking no async jobs for up to"):
        yield "Bounded: too many processes above max_memory ran jobs", f"{most} processes"
    for pid, count in collections.Counter(e.pid for e in h.ledger if e.word == "start").items():
        if count > h.max_jobs > 0:
            yield "Bounded: a process exceeded max_jobs", f"process {pid} ran {count} jobs"
    for pid in h.oversized:
        yield "Bounded: a process above max_memory did not exit", f"process {pid}"


def judge(h):
    """Returns the violations of a history whose jobs have all finished, and whose worker has exited."""
    lost = _lost_processes(h)
    violations = [Violation(*found) for found in _bounded(h, lost)]
    for job in h.jobs:
        # docs/reference/worker-protocol.md: 5 seconds after kill_grace, the cluster acts without the worker. Only
        # the ending "deaf" has a kill_grace that a starved worker can miss.
        if job.is_overdue and job.ending == "deaf":
            continue
        own = [entry for entry in h.ledger if entry.job == job.id]
        for rule in (_counted, _final, _programs, _tasks):
            violations += [Violation(kind, f"job {job.id} {detail}".rstrip())
                           for kind, detail in rule(h, job, own, lost)]
    return violations
