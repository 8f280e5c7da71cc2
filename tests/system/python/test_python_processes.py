#!/usr/bin/env tools/python
"""A Python worker follows the rules of shared and isolated handlers, and works on a developer's machine.

Real workers run the tasks of process_tasks.py against one node, some of them in a pseudo-terminal or without /proc.
"""
import contextlib
import gzip
import os
import pathlib
import re
import signal
import sys
import termios
import threading
import time

from tests.system.lib import checks, processes
from tests.system.lib.checks import poll_for, wait_for
from tests.system.lib.cluster import ROOT, Cluster, temporary_directory

sys.path.insert(0, str(ROOT / "sdk/python"))

import chronos_tasks as sdk  # noqa: E402

WAIT_S = 30
RETRY = sdk.Retry(1, delay=0.001)
LIMITS = {"hang": {"timeout": 1, "kill_grace": 600}, "ignore": {"timeout": 1, "kill_grace": 0.1}}
POOLS = 3  # With -p 1, the tasks of process_tasks.py need one process for each kind of handler.


class Worker:
    """A worker with a queue and a directory of its own. With `terminal`, it is the foreground job of a terminal."""

    def __init__(self, *arguments, terminal=False, **variables):
        self.directory = pathlib.Path(temporary_directory())
        self.queue = self.directory.name
        self.touch("ledger")
        self.touch("log")
        command = [sys.executable, "-B", "-m", "chronos_tasks", "process_tasks", "-p", "1", "-q", self.queue,
                   "--drain-timeout", "0", *arguments]
        env = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT / 'sdk/python'}:{ROOT / 'tests/system/python'}",
               "CHRONOS_ADDRESS": cluster.addresses, "TERM": "dumb", **variables}
        if terminal:
            self.keyboard, self.terminal = os.openpty()
            threading.Thread(target=self._copy_screen, daemon=True).start()
            # The leader of a session acquires the first terminal that it opens.
            command = ["sh", "-c", 'exec "$@" <>"$0" >&0 2>&0', os.ttyname(self.terminal), *command]
        with open(self.directory / "log", "ab") as log:
            self.process = processes.start(command, env=env, cwd=self.directory, stdout=log, stderr=log)
        workers.append(self)

    def _copy_screen(self):
        with contextlib.suppress(OSError), open(self.directory / "log", "ab", buffering=0) as log:
            while log.write(os.read(self.keyboard, 4096)):
                pass

    def touch(self, name):
        (self.directory / name).touch()

    def submit(self, task, value=None, **options):
        return client.submit(sdk.JobRequest.task(task, value, queue=self.queue, **options))

    def call(self, task, value=None, **options):
        return finished(self.submit(task, value, **options))

    def started(self, task, value=None, **options):
        job = self.submit(task, value, **options)
        wait_for(lambda: job.id in self.noted("waiting"), WAIT_S)
        return job

    def noted(self, word):
        words = (self.directory / "ledger").read_text(encoding="ascii").split()
        return [second for first, second in zip(words[::2], words[1::2]) if first == word]

    def most_processes(self):
        return max(map(int, self.noted("processes")))

    def pids(self, job):
        """Returns the handler's process, its program, its detached program and its detached orphan."""
        return list(map(int, (self.directory / f"{job.id}.pids").read_text().split()))

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def stop(self):
        self.process.terminate()
        return self.process.wait(WAIT_S)


def finished(job):
    return job.wait(WAIT_S * checks.PATIENCE_MAX)


def outcomes(*jobs):
    return [(info.state, info.attempt) for info in map(finished, jobs)]


def all_end(pids):
    return poll_for(lambda: not any(map(processes.alive, pids)), WAIT_S)


def test_runtime(c):
    for name, arguments, variables, expected in (("shared", (), {}, []), ("isolated", ("--isolate",), {}, []),
                                                 ("control", (), {"REPLACE": "1"}, ["os.system"])):
        worker = Worker(*arguments, **variables)
        job = worker.started("hold")
        job.cancel()
        finished(job)
        c.equal(f"{name}: the worker replaces no function, even at a stop",
                [worker.call(task).result for task in ("inspect_runtime", "inspect_runtime_async")], [expected] * 2)
        worker.stop()


def test_shared_failures(c):
    for loop in ("asyncio", "uvloop"):
        worker = Worker(LOOP=loop)
        neighbour = worker.started("hold", max_attempts=1)
        failed = {way: worker.call("fail", {"way": way}, retry=RETRY) for way in ("gather", "group", "exit")}
        c.equal(f"{loop}: each failure uses a retry, and names its cause",
                [(info.state, info.attempt, info.error) for info in failed.values()],
                [("failed", 2, "ConnectionError: status 503"),
                 ("failed", 2, "ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception): ConnectionError: "
                               "the quota is exhausted"),
                 ("failed", 2, "SystemExit: 3")])
        worker.touch("gate")
        c.equal(f"{loop}: the neighbour runs once", outcomes(neighbour), [("completed", 1)])
        c.check(f"{loop}: the other tasks of gather() continue",
                poll_for(lambda: worker.noted("sibling").count(failed["gather"].id) == 2, WAIT_S))
        c.equal(f"{loop}: no process is replaced", (worker.stop(), len(worker.noted("processes"))), (0, POOLS))


def test_shared_stops(c):
    worker = Worker()
    stopped, shielded, exposed = (
        [worker.started("await_common", {"is_shielded": value}, kill_grace=600) for value in values]
        for values in ((True, False), (True,), (False,)))
    for job in stopped:
        job.cancel()
    info = finished(exposed[0])
    c.equal("the cancellation of a common task is the failure of a job that awaits it, whose output names the remedy",
            (info.state, info.attempt, "asyncio.shield()" in info.output), ("failed", 1, True))
    c.equal("a stop cancels the handler", outcomes(*stopped), [("cancelled", 1)] * 2)
    worker.touch("gate")
    c.equal("it cancels no other task", outcomes(*shielded), [("completed", 1)])

    neighbour = worker.started("hold", {"gate": "second"})
    info = worker.call("ignore_stop", timeout=0.2, kill_grace=0.2)
    c.equal("a handler that ignores its stop times out, and a warning names it",
            (info.failure_reason, info.attempt, f"job {info.id} has not stopped in time" in worker.log()),
            ("timeout", 1, True))
    worker.touch("second")
    c.equal("its neighbour runs again, although it has no retries", outcomes(neighbour), [("completed", 2)])
    neighbour, info = worker.started("hold", {"gate": "third"}), worker.call("fail", {"way": "memory"})
    c.equal("MemoryError fails only its job", (info.state, info.attempt), ("failed", 1))
    following = worker.call("process_async").result[0]
    worker.touch("third")
    c.check("its process is replaced after the neighbour's end",
            outcomes(neighbour) == [("completed", 1)] and all_end([neighbour.result()]) and processes.alive(following))
    worker.stop()


def test_blocked_loop(c):
    worker = Worker()
    blocker = worker.started("block_loop")
    c.equal("a job whose time passes while another blocks the loop is not charged",
            worker.call("process_async", timeout=1, kill_grace=0.2).state, "completed")
    c.check("the warning names the blocking job", f"job {blocker.id} blocks its event loop" in worker.log())
    worker.touch("gate")
    finished(blocker)
    (worker.directory / "gate").unlink()
    blocker = worker.started("block_loop", timeout=0.1, kill_grace=600)
    reader = worker.submit("read_tenant")
    wait_for(lambda: reader.info().state == "running", WAIT_S)
    time.sleep(0.5)  # The time limit must pass.
    worker.touch("gate")
    c.equal("a handler that blocks the loop beyond its limit times out, and passes no context variable to the next",
            (finished(blocker).failure_reason, finished(reader).result), ("timeout", "none"))
    worker.stop()


def test_isolation(c):
    worker = Worker()
    for task in ("leave", "leave_async"):
        for ending in ("raise", "snooze", "crash", "hang", "ignore"):
            limits = LIMITS.get(ending, {})
            job = worker.submit(task, {"ending": ending}, retry=sdk.Retry(5, delay=0.001), **limits)
            c.equal(f"{task}, {ending}: nothing survives until the next attempt", finished(job).result, [])
            if ending in ("raise", "snooze"):
                c.equal(f"{task}, {ending}: the exit hooks run, and asyncio tasks can clean up",
                        (str(worker.pids(job)[0]) in worker.noted("exit"), job.id in worker.noted("cleaned")),
                        (True, task == "leave_async"))
    c.equal("a replacement starts only after its predecessor has exited", worker.most_processes(), POOLS)
    worker.touch("slow-exit")
    job = worker.started("leave", {"ending": "raise"})
    info = finished(job)
    c.equal("an exit hook that hangs delays the report, but does not change it", (info.error, info.attempt),
            ("ConnectionError", 1))
    c.check("its programs end too", all_end(worker.pids(job)))
    (worker.directory / "slow-exit").unlink()
    job = worker.submit("leave", {"ending": "return"})
    c.check("a completed attempt keeps its process and its programs", finished(job).state == "completed"
            and worker.call("process").result == worker.pids(job)[0] and all(map(processes.alive, worker.pids(job))))
    worker.stop()
    c.check("only its detached programs outlast the worker",
            all_end(worker.pids(job)[:2]) and all(map(processes.alive, worker.pids(job)[2:])))


def test_isolate_options(c):
    worker = Worker("--isolate", "-p", "2")
    jobs = [worker.started("hold"), worker.started("hold"), worker.submit("hold")]
    time.sleep(0.3)  # The third job must not start.
    c.equal("each isolated process runs one async job at a time", len(worker.noted("waiting")), 2)
    worker.touch("gate")
    c.equal("there are as many as `processes`", len({finished(job).result for job in jobs}), 2)
    seen = {tuple(worker.call("process_async").result) for _ in range(5)}
    c.check("each keeps its event loop and the tasks of its start hooks",
            len(seen) == len({pid for pid, _, _ in seen}) and not any(is_done for _, _, is_done in seen), seen)
    worker.stop()
    worker = Worker("--no-kill-leftovers")
    pid = worker.pids(worker.call("leave", {"ending": "raise"}))[0]
    c.equal("with --no-kill-leftovers, a process outlasts a failure", worker.call("process").result, pid)
    worker.stop()
    worker = Worker("--kill-leftovers", "--isolate")
    c.check("with --kill-leftovers, the programs of a completed attempt end",
            all_end(worker.pids(worker.call("leave_async", {"ending": "return"}))))
    worker.stop()
    worker = Worker("--kill-leftovers")
    c.check("--kill-leftovers is rejected for shared handlers",
            worker.process.wait(WAIT_S) == 1 and "isolate=True" in worker.log(), worker.log())


def test_process_bound(c):
    worker = Worker("--max-jobs", "1")
    jobs = [worker.started("hold") for _ in range(5)]
    c.check("long jobs keep only one replaced process alive, and the other exceeds max_jobs with a warning",
            worker.most_processes() == POOLS + 1 and "takes further jobs" in worker.log(), worker.log())
    worker.touch("gate")
    c.equal("those jobs run once", outcomes(*jobs), [("completed", 1)] * 5)
    c.check("both processes then exit", all_end({job.result() for job in jobs}))
    worker.stop()

    worker = Worker()
    jobs = [worker.started("hold", max_attempts=20) for _ in range(19)]
    culprit = worker.submit("crash", max_attempts=20)
    wait_for(lambda: culprit.info().state == "running", WAIT_S)
    worker.touch("crash")
    c.require("after two crashes, the groups without a process are released", poll_for(
        lambda: any(job.info().attempt > worker.noted("waiting").count(job.id) + 1 for job in jobs), WAIT_S, 0.5))
    c.equal("new jobs still run meanwhile", worker.call("process_async").state, "completed")
    worker.touch("gate")
    c.equal("only the job that crashes fails", ({finished(job).state for job in jobs}, finished(culprit).state),
            ({"completed"}, "failed"))
    c.equal("the separation needs four more processes", worker.most_processes(), POOLS + 4)
    worker.stop()


def test_zombies(c):
    worker = Worker()
    for task in ("orphan", "orphan_async", "orphan_isolated"):
        pids = {worker.call(task).result for _ in range(130)}
        c.equal(f"{task}: a process that has adopted 100 exited programs is replaced", len(pids), 2)
    worker.stop()


def test_exhausted_executor(c):
    worker = Worker()
    first = worker.call("use_thread").result
    worker.call("hang_threads", timeout=0.2)
    c.check("a process whose default executor is full is replaced with a warning",
            all_end([first]) and "default executor" in worker.log(), worker.log())
    c.equal("later jobs can use threads", worker.call("use_thread", timeout=10).state, "completed")
    worker.stop()


def test_thread_and_retry(c):
    worker = Worker()
    for value, options in (({"limit": 0.5}, {}), (None, {"timeout": 1})):
        c.equal(f"{value or options}: a thread that never returns ends with its process before the retry",
                worker.call("outlast_attempt", value, kill_grace=0.4, retry=RETRY, **options).result, "alone")
    neighbour = worker.started("hold")
    c.equal("at the end of kill_grace, the process is killed, and a warning names the job",
            (worker.call("outlast_attempt", timeout=1, kill_grace=2, retry=RETRY).result,
             "because a thread or program of job" in worker.log()), ("alone", True))
    c.check("its neighbour runs again, although it has no retries",
            poll_for(lambda: worker.noted("waiting").count(neighbour.id) == 2, WAIT_S))
    neighbour.cancel()
    finished(neighbour)
    neighbour, process = worker.started("hold"), worker.call("use_thread").result
    job = worker.started("outlast_attempt", timeout=1, kill_grace=600, retry=RETRY)
    wait_for(lambda: job.id in worker.noted("left"), WAIT_S)
    c.equal("the process takes other jobs while an attempt waits for its thread",
            (worker.call("use_thread").result, job.info().attempt, job.info().state), (process, 1, "running"))
    worker.touch("thread")
    c.equal("the retry follows the thread", (finished(job).result, neighbour.info().attempt), ("alone", 1))
    (worker.directory / "thread").unlink()
    job = worker.started("outlast_attempt", kill_grace=1)
    c.equal("a shutdown ends the thread, and returns its job", (worker.stop(), job.info().state), (0, "pending"))


def test_program_and_retry(c):
    worker = Worker()
    for value, options in (({"limit": 0.5}, {}), (None, {"timeout": 1}), ({"in_thread": True}, {"timeout": 1})):
        c.equal(f"{value or options}: an awaited program ends with its process before the retry",
                worker.call("await_program", value, kill_grace=0.4, retry=RETRY, **options).result, "alone")
    job = worker.started("await_program")
    job.cancel()
    c.check("the program of a cancelled job ends too",
            all_end([int((worker.directory / f"{job.id}.pid").read_text())]))
    stopped, neighbour = worker.started("hold"), worker.started("await_program")
    process = worker.call("use_thread").result
    stopped.cancel()
    finished(stopped)
    c.equal("a program that another job awaits causes no replacement", worker.call("use_thread").result, process)
    job = worker.started("await_program", timeout=1, kill_grace=600, retry=RETRY)
    wait_for(lambda: job.id in worker.noted("left"), WAIT_S)
    c.equal("the report waits for the program", (worker.call("use_thread").state, job.info().attempt), ("completed", 1))
    worker.touch("program")
    c.equal("the retry follows the program, and the neighbour runs once",
            (finished(job).result, outcomes(neighbour)), ("alone", [("completed", 1)]))
    worker.stop()


def test_signal_to_all(c):
    """By default, systemd sends SIGTERM to the main process, and then to all others."""
    worker = Worker("-p", "6", "--drain-timeout", "600")
    c.equal("a program that signals its own group still fails its job",
            outcomes(own := worker.submit("run_program", {"command": "kill 0"})), [("failed", 1)])
    jobs = [worker.started("run_program", {"command": "exec sleep 3600", "check": check}) for check in (True, False)]
    jobs += [worker.started("await_program", {"in_thread": in_thread}) for in_thread in (True, False)]
    jobs += [worker.started("ignore_exit_code", {"in_thread": in_thread}) for in_thread in (True, False)]
    jobs += [worker.started("run_system")]
    once = worker.started("run_program", {"command": "exec sleep 3600"}, max_attempts=1)
    unchecked = worker.started("run_program", {"command": "exec sleep 3600", "check": False}, max_attempts=1)
    calm = worker.started("hold_after_program")
    healthy, faulty = worker.started("hold"), worker.started("fail_at_gate")
    for pid in (worker.process.pid, *sorted(processes.descendants(worker.process.pid))):
        processes.signal_pid(pid, signal.SIGTERM)
    # A call that returns while the signal is pending cannot be distinguished from one whose program it has ended.
    wait_for(lambda: all(job.info().state == "pending" for job in jobs), WAIT_S, 0.05)
    worker.touch("gate")
    c.equal("the worker exits", worker.process.wait(WAIT_S * checks.PATIENCE_MAX), 0)
    c.equal("the jobs whose programs were ended are requeued, although they have no retries",
            [job.info().state for job in jobs], ["pending"] * 7)
    c.equal("a handler that ignores the exit code is stopped", worker.noted("continued"), [])
    c.equal("a handler whose programs had already exited completes", outcomes(calm), [("completed", 1)])
    c.equal("a failure without a program still counts", outcomes(faulty), [("failed", 1)])
    c.equal("a job without a program completes, and one that may start only once fails with its own error",
            (outcomes(healthy), "CalledProcessError" in finished(once).error, sorted(worker.noted("on_failure"))),
            ([("completed", 1)], True, sorted([own.id, once.id, unchecked.id])))
    c.check("such a job also fails if it ignores the exit code", "KillMode=mixed" in finished(unchecked).error)


def test_exit(c):
    def delivered(worker, name):
        words = [word for word in ("thread", "executor", "atexit", "file") if worker.noted(word) == [name]]
        return words, gzip.decompress((worker.directory / f"{name}.gz").read_bytes()).decode()

    for task, following, value in (("defer", "leave", {"ending": "raise"}), ("defer", "", None),
                                   ("defer_isolated", "leave_async", {"ending": "raise"}),
                                   ("defer_async", "fail", {"way": "memory"})):
        worker = Worker()
        worker.call(task, {"name": task}, kill_grace=600)
        if following:
            worker.call(following, value, kill_grace=600)
            wait_for(lambda: worker.noted("file") and (worker.directory / f"{task}.gz").stat().st_size, WAIT_S)
        worker.stop()
        c.equal(f"{task}: the work of a completed job outlasts {'a failure' if following else 'a shutdown'}",
                delivered(worker, task), (["thread", "executor", "atexit", "file"], f"file {task}\n"))
    worker = Worker()
    worker.call("defer", {"name": "late"})
    worker.call("leave_thread")
    info = worker.call("leave", {"ending": "raise"}, kill_grace=8)
    c.equal("a thread that never ends is named, and changes neither the report nor the other work",
            (info.error, "the threads endless" in worker.log(), delivered(worker, "late")),
            ("ConnectionError", True, (["thread", "executor", "atexit", "file"], "file late\n")))
    worker.stop()


def test_background_work(c):
    worker = Worker("--no-kill-leftovers", BACKGROUND="1")
    completed, failed = (worker.call("background", {"fails": fails}) for fails in (False, True))
    c.equal("a failure cancels only its own tasks, even with --no-kill-leftovers, and all exit hooks run",
            (failed.state, worker.noted("receipt"), len(worker.noted("exit"))), ("failed", [completed.id], 1))
    c.equal("the logging handlers are flushed", (worker.directory / "batched").read_text(), "batched record\n")
    for ending in ("raise", "crash"):
        detached = worker.pids(worker.call("leave_async", {"ending": ending}))[2]
        c.check(f"after {ending}, a warning names a detached program that is killed",
                re.search(rf"killing the detached programs .*\b{detached}\b", worker.log()), worker.log())
    worker.stop()


def test_known_culprit(c):
    worker = Worker()
    neighbours = [worker.started("hold") for _ in range(4)]
    info = worker.call("ignore_stop", timeout=0.2, kill_grace=0.2, retry=sdk.Retry(2, delay=0.001))
    worker.touch("gate")
    c.equal("the retries of a job that ignores its stop run apart, and its neighbours share the regular process",
            (info.attempt, outcomes(*neighbours), {job.result() for job in neighbours}),
            (3, [("completed", 2)] * 4, {worker.call("process_async").result[0]}))
    worker.stop()


def test_log(c):
    worker = Worker(MASKING="1")
    c.equal("the output has the redacted log, also of a thread, and omits the records that a late filter rejects",
            worker.call("write_log").output, "password ***\nfrom a thread\nprinted\n")
    worker.stop()


def test_terminal(c):
    worker = Worker(terminal=True)
    neighbour, settings = worker.started("hold"), termios.tcgetattr(worker.terminal)
    c.equal("a program cannot change the terminal, and is not suspended",
            (worker.call("use_terminal").result, termios.tcgetattr(worker.terminal) == settings), (1, True))
    errors = [worker.call(task, {"number": 1}).error for task in ("debug_sync", "debug_async")]
    c.check("breakpoint() fails the attempt, and names the option",
            all("--debugger" in error for error in errors), errors)
    worker.touch("gate")
    c.equal("the other job continues", outcomes(neighbour), [("completed", 1)])
    os.write(worker.keyboard, b"\x03")
    c.equal("Ctrl-C stops the worker", worker.process.wait(WAIT_S), 0)


def test_debug(c):
    def prompted(task, **options):
        prompts, job = worker.log().count("(Pdb)"), worker.submit(task, {"number": 111}, **options)
        wait_for(lambda: worker.log().count("(Pdb)") > prompts, WAIT_S)
        return job

    for arguments in (("--reload",), ()):
        worker = Worker("--debugger", *arguments, terminal=True)
        for factor, task in enumerate(("debug_sync", "debug_async"), 7):
            job = prompted(task, timeout=0.1, kill_grace=600)
            time.sleep(0.3)  # The time limit must pass.
            os.write(worker.keyboard, f"p number * {factor}\n".encode())
            wait_for(lambda: f"{111 * factor}\n" in worker.log(), WAIT_S)
            os.write(worker.keyboard, b"continue\n")
            info = finished(job)
            c.equal(f"{arguments}: {task} continues after the debugger, beyond its limit",
                    (info.state, info.result, info.output), ("completed", 111, ""))
        worker.stop()
    worker = Worker("--debugger", terminal=True)
    settings = termios.tcgetattr(worker.terminal)
    job = prompted("debug_async", timeout=0.1, kill_grace=0.1)
    wait_for(lambda: "continues for the debugger" in worker.log(), WAIT_S)
    time.sleep(1.5)  # Any other worker would kill the handler in this time.
    os.write(worker.keyboard, b"p number * 2\n")
    c.check("the debugger outlasts the cluster's own timeout", poll_for(lambda: "222\n" in worker.log(), WAIT_S))
    os.write(worker.keyboard, b"\x03")
    c.equal("Ctrl-C ends the worker at a prompt, and restores the terminal",
            (worker.process.wait(WAIT_S), termios.tcgetattr(worker.terminal) == settings), (0, True))


def test_without_proc(c):
    for system in ("linux", "darwin"):
        worker = Worker("--max-memory", "100", SYSTEM=system)
        for task, ending in (("leave", "ignore"), ("leave_async", "raise")):
            job = worker.submit(task, {"ending": ending}, **LIMITS.get(ending, {}))
            c.check(f"{system}: after {ending}, the process group ends",
                    finished(job).state == "failed" and all_end(worker.pids(job)[:2]), worker.log())
        if system == "linux":  # The unit of the peak memory is different on macOS.
            c.check(f"{system}: max_memory applies", all_end([worker.call("grow").result]))
        job = worker.started("leave", {"ending": "hang"})
        worker.process.kill()
        c.check(f"{system}: a handler and its group end with the main process", all_end(worker.pids(job)[:2]))


if __name__ == "__main__":
    cluster = Cluster(1, flags=("--worker.heartbeat_interval", "1s", "--worker.lost_after", "1h"), workers=False)
    client = sdk.Client(cluster.addresses, token="")
    workers: list[Worker] = []
    checks.run(test_runtime, test_shared_failures, test_shared_stops, test_blocked_loop, test_isolation,
               test_isolate_options, test_process_bound, test_zombies, test_exhausted_executor,
               test_thread_and_retry, test_program_and_retry, test_signal_to_all, test_exit, test_background_work,
               test_known_culprit, test_log, test_terminal, test_debug, test_without_proc,
               on_failure=lambda: print(workers[-1].log()[-3000:]))
