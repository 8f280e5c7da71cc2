#!/usr/bin/env tools/python
"""A worker forwards the output of its jobs as JSON lines, and loses none of it silently.

Method: Debian's rsyslog runs the manual's configuration, and sends the lines over loopback to a
second ruleset, which parses them and stores them by job. The output is rebuilt from the lines and
compared byte by byte. Each part has its own worker. The full disks are in a mount namespace.
"""
import contextlib
import glob
import http.server
import os
import pathlib
import random
import shutil
import signal
import subprocess
import threading
import urllib.request
from collections.abc import Callable
from typing import Any

from tests.system.lib import checks, manual, mounts, processes, rpc
from tests.system.lib.checks import Checks, poll_for, wait_for
from tests.system.lib.cluster import BIN, Cluster, cli, free_base_port
from tests.system.lib.fixture import Fixture
from tests.system.lib.forwarded import Line, parse, read, rebuild

RSYSLOG = "/usr/local/lib/chronos-test-rsyslog"
LOGROTATE = "chronos-test-logrotate"
CENTRAL = """
module(load="imtcp")
module(load="mmjsonparse")
input(type="imtcp" address="127.0.0.1" port="PORT" ruleset="central")
template(name="path" type="string" string="DIR/central/%$!job%")
template(name="line" type="string" string="%msg%\\n")
ruleset(name="central") {
    action(type="mmjsonparse" cookie="")
    action(type="omfile" dynaFile="path" template="line")
}
"""


def numbers(first: int, last: int) -> bytes:
    return b"".join(b"%d\n" % n for n in range(first, last + 1))


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, start=False, flags=("--worker.heartbeat_interval", "200ms", "--worker.lease", "10s",
                                                "--worker.http_allow", "127.0.0.1"))
        self.log = self.dir / "jobs.jsonl"
        self.node.flags += ["--worker.forward_output", str(self.log)]
        self.cluster.start()
        rsyslog, logrotate = (text.replace("/var/log/chronos", str(self.dir)) for text in manual.blocks(
            manual.section("docs/operations/forwarding-output.md", "Collecting with rsyslog"), "text"))
        port = str(free_base_port(1))
        (self.dir / "logrotate.conf").write_text(logrotate)
        (self.dir / "rsyslog.conf").write_text(
            f'global(workDirectory="{self.dir}")\n'
            + rsyslog.replace("logs.example.com", "127.0.0.1").replace('"514"', f'"{port}"')
            + CENTRAL.replace("PORT", port).replace("DIR", str(self.dir))
            + f'action(type="omfile" file="{self.dir}/rsyslog.log")\n')
        processes.start([f"{RSYSLOG}/usr/sbin/rsyslogd", "-n", "-iNONE", "-f", self.dir / "rsyslog.conf",
                         "-M", glob.glob(f"{RSYSLOG}/usr/lib/*/rsyslog")[0]])

    def worker(self, name: str, to: object, *flags: str, pipe: int | None = None) -> "subprocess.Popen[bytes]":
        """Starts a worker. With `pipe`, both its standard output and its log go there."""
        with open(self.dir / f"{name}.log", "ab") as log:
            process: subprocess.Popen[bytes] = processes.start(
                [BIN, "worker", "--node", self.cluster.addresses, "--id", name, "--data-dir", self.dir / name,
                 "--forward-output", str(to), *flags], stdout=pipe or log, stderr=pipe or log)
        wait_for(lambda: any(x.id == name and x.is_alive for x in self.node.status().workers), 20)
        return process

    def start(self, host: str, line: str, *flags: str) -> str:
        return str(self.cli("job", "submit", "--host", host, *flags, "--shell", line)).strip()

    def finish(self, host: str, line: str, *flags: str) -> str:
        job = self.start(host, line, *flags)
        if self.wait(job).state != rpc.COMPLETED:
            raise checks.Abort(f"{job} did not complete: {self.client.get(job)}")
        return job

    def gate(self, name: str) -> str:
        """Returns a command that waits until the file `name` exists."""
        return f"until [ -e {self.dir}/{name} ]; do sleep 0.02; done"

    def collected(self, job: str) -> list[Line]:
        return read(self.dir / "central" / job)

    def alarm(self, worker: str) -> str:
        return "".join(a.cause for a in self.node.status().active_alarms
                       if a.name == "forward_output" and a.subject.id == worker)

    def metric(self, state: str) -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.node.address}/metrics") as response:
            text = response.read().decode()
        return int(text.split(f'chronos_unforwarded_attempts{{state="{state}"}} ')[1].split()[0])

    def arrives(self, c: Checks, name: str, job: str, want: bytes, lines: Callable[[], list[Line]] | None = None,
                attempt: int = 1) -> list[Line]:
        """Checks that the output arrives, by default at rsyslog. Returns the job's lines."""
        def mine() -> list[Line]:
            return [x for x in (lines() if lines else self.collected(job))
                    if x["job"] == job and x["attempt"] == attempt]
        wait_for(lambda: rebuild(mine()) == want, 20, 0.05)
        got = rebuild(mine())
        c.check(name, got == want, f"{len(got)} of {len(want)} bytes, ending in {got[-100:]!r}")
        return mine()


def test_settings(c: Checks, w: World) -> None:
    for value, words in (("stderr", "is not stdout, off or a path"), (f"{w.dir}/none/x", "existing directory"),
                         (str(w.dir), "cannot open")):
        code, _, err = cli("worker", "--node", w.node.address, "--data-dir", f"{w.dir}/bad", "--forward-output", value)
        c.check(f"a worker rejects {value}", code == 2 and words in err, err)
    other = Cluster(1, start=False, flags=("--worker.forward_output", f"{w.dir}/none/x"))
    code, _, err = processes.run(other.nodes[0].argv())
    c.check("a server rejects it, instead of restarting its worker forever", code > 0 and "forward_output" in err, err)

    del other.flags[-2:]
    os.makedirs(other.nodes[0].data_dir, exist_ok=True)
    with open(w.dir / "stdout", "wb") as out:
        server = processes.start(other.nodes[0].argv(), stdout=out, stderr=subprocess.DEVNULL,
                                 env=os.environ | {"CHRONOS_WORKER_FORWARD_OUTPUT": "stdout"})
    wait_for(other.nodes[0].status, 20)
    job = other.must("job", "submit", "--", "echo", "hello").strip()
    w.arrives(c, "with the image's variable, a server's standard output has only the lines", job, b"hello\n",
              lambda: read(w.dir / "stdout"))
    server.terminate()

    (w.dir / "chronos.yaml").write_text(f"worker:\n  forward_output: {w.log}\n")
    worker = w.worker("configured", "off", "--config", str(w.dir / "chronos.yaml"))
    w.arrives(c, "a separate worker reads the setting from its file", w.finish("configured", "echo a"), b"a\n")
    worker.terminate()


def test_format(c: Checks, w: World) -> None:
    job = w.finish("node1", "echo out; echo; echo err >&2; printf end", "--name", 'a "name"', "--queue", "q")
    lines = w.arrives(c, "both streams arrive", job, b"out\n\nerr\nend")
    c.equal("a line has the documented fields", {**lines[-1], "time": len(lines[-1]["time"])}, {
        "time": 24, "worker": "node1", "job": job, "attempt": 1, "queue": "q", "name": 'a "name"', "offset": 9,
        "partial": True, "message": "end"})
    c.equal("only the worker's user can read the file", w.log.stat().st_mode & 0o777, 0o600)

    rng = random.Random(checks.SEED)
    data = "".join("".join(rng.choices('a"\\\0\x1b\r\té€😀', k=rng.choice((0, 3, 80, 30000)))) + "\n"
                   for _ in range(30)).encode() + b"x" * 16384 + b"\n" + b"\1" * 40000
    (w.dir / "data").write_bytes(data)
    lines = w.arrives(c, "long lines and control characters arrive", w.finish("node1", f"cat {w.dir}/data"), data)
    c.equal("lines are split at 16 KiB", max(len(x["message"].encode()) for x in lines), 16384)
    w.arrives(c, "invalid UTF-8 is replaced", w.finish("node1", r"printf 'a\377b\n'"), "a\ufffdb\n".encode())

    job = w.finish("node1", "seq 100000", "--output-limit", "1000")
    whole = numbers(1, 100000)
    gap = len(whole) - 1000 - 65536
    lines = w.arrives(c, "beyond the limit, the tail arrives", job, whole[:1000] + b"?" * gap + whole[-65536:])
    c.equal("events report the gap", [(x["event"], x["offset"], x["bytes"]) for x in lines if "event" in x],
            [("limit", 1000, 0), ("dropped", 1000, gap)])
    w.arrives(c, "a tail that overlaps the file is not repeated",
              w.finish("node1", "seq 1000", "--output-limit", "1000"), numbers(1, 1000))


def test_kinds(c: Checks, w: World) -> None:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"the body\n")

        def log_message(self, *_: Any) -> None:
            pass

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    job = w.run(rpc.job_pb.JobSpec(http={"url": f"http://127.0.0.1:{server.server_port}/", "method": "GET"})).id
    logs = w.cli("job", "logs", job)
    c.check("an HTTP job has output", "the body" in logs, logs)
    w.arrives(c, "it arrives", job, logs.encode())

    job = w.finish("node1", "echo $CHRONOS_ATTEMPT; test $CHRONOS_ATTEMPT = 2", "--retry", "1", "--retry-delay", "10ms")
    for attempt in 1, 2:
        w.arrives(c, f"attempt {attempt} of a retried job arrives", job, b"%d\n" % attempt, attempt=attempt)

    job = w.start("node1", "trap 'echo bye; exit' TERM; echo up; sleep 100 & wait")
    w.arrives(c, "output arrives while the job runs", job, b"up\n")
    w.cli("job", "cancel", job)
    w.arrives(c, "the last line of a cancelled job arrives", job, b"up\nbye\n")

    (w.dir / "flow.yaml").write_text(
        'schedules:\n- {name: flow, cron: "@manual", steps: [{name: dump, job: {shell: echo step}}]}\n')
    w.cli("schedule", "apply", "--source=test", "-f", str(w.dir / "flow.yaml"))
    job = w.cli("schedule", "trigger", "flow").strip()
    line = w.arrives(c, "a step's output arrives", job, b"step\n")[0]
    c.equal("with its schedule, run and step", (line["schedule"], line["run"], line["step"]), ("flow", job, "dump"))

    worker = w.worker("second", w.log)
    jobs = w.cli("job", "submit", "--on", "each", "--", "seq", "5000").split()
    c.equal("--on each names both workers, which share the file",
            sorted(w.arrives(c, f"{job} arrives", job, numbers(1, 5000))[0]["worker"] for job in jobs),
            ["node1", "second"])
    worker.terminate()
    c.check("they leave no empty line in it", b"\n\n" not in w.log.read_bytes())


def test_split_secret(c: Checks, w: World) -> None:
    w.cli("secret", "set", "password", stdin=b"correct-horse-battery")
    job = w.start("node1", f"printf '%0300d correct-horse' 0; {w.gate('rest')}; echo '-battery!'",
                  "--secret", "PASSWORD=password")
    c.check("an incomplete line is forwarded while the job waits", poll_for(lambda: w.collected(job), 20))
    (w.dir / "rest").touch()
    w.arrives(c, "a secret that is split across two writes is masked", job, b"0" * 300 + b" ***!\n")
    c.check("no part of it is in the file", "correct" not in w.log.read_text())


def test_lost_host(c: Checks, w: World) -> None:
    worker = w.worker("doomed", w.log)
    job = w.start("doomed", "seq 20000; exec sleep 100")
    wait_for(lambda: rebuild([x for x in read(w.log) if x["job"] == job]) == numbers(1, 20000), 20, 0.1)
    for pid in [worker.pid, *processes.descendants(worker.pid)]:
        processes.signal_pid(pid, signal.SIGKILL)
    worker.wait()
    shutil.rmtree(w.dir / "doomed")
    c.equal("the cluster has no output of the lost attempt", w.client.get(job).output_tail, b"")
    w.arrives(c, "rsyslog has all of it", job, numbers(1, 20000))


def test_rotation(c: Checks, w: World) -> None:
    worker = w.worker("rotated", w.log)
    job = w.start("rotated", "; ".join(f"seq {n}001 {n + 1}000; {w.gate(f'rotated{n}')}" for n in (1, 2, 3)))
    for n in 1, 2, 3:
        w.arrives(c, f"part {n} arrives", job, numbers(1001, n * 1000 + 1000))
        if n < 3:
            subprocess.run([LOGROTATE, "--force", "--state", w.dir / "state", w.dir / "logrotate.conf"], check=True)
        if n == 2:
            worker.send_signal(signal.SIGHUP)
        (w.dir / f"rotated{n}").touch()
    c.equal("each file has its own part", [[x["message"] for x in read(pathlib.Path(f"{w.log}{suffix}"))][::999]
                                           for suffix in (".1", "")], [["2001", "3000"], ["3001", "4000"]])
    worker.terminate()
    c.equal("SIGHUP did not end the worker", worker.wait(30), 0)


def test_blocked_reader(c: Checks, w: World) -> None:
    reader, writer = os.pipe()
    worker = w.worker("blocked", "stdout", "--drain", "60s", "--log-level", "debug", pipe=writer)
    os.close(writer)
    first = w.finish("blocked", "seq 50000")
    c.check("a blocked reader raises the alarm", poll_for(lambda: "not being read" in w.alarm("blocked"), 20))
    second = w.finish("blocked", "echo still running")
    c.check("jobs and heartbeats continue, although the log shares the pipe",
            poll_for(lambda: w.metric("waiting") == 2, 20))
    worker.terminate()
    c.check("a stopping worker waits for the reader", not poll_for(lambda: worker.poll() is not None, 1))
    with open(reader, "rb") as pipe:
        lines = parse(b"".join(x for x in pipe if x.startswith(b"{")))
    w.arrives(c, "the reader then gets everything", first, numbers(1, 50000), lambda: lines)
    w.arrives(c, "also of the later job", second, b"still running\n", lambda: lines)
    c.equal("exactly once, and the worker exits", (len(lines), worker.wait(30)), (50001, 0))


def test_restart(c: Checks, w: World) -> None:
    path = w.dir / "restart.jsonl"
    worker = w.worker("restart", path, "--keep-jobs")
    job = w.start("restart", f"seq 9; {w.gate('a')}; seq 10 19; {w.gate('b')}; seq 20 29; touch {w.dir}/c",
                  "--name", "kept")
    w.arrives(c, "the first part arrives", job, numbers(1, 9), lambda: read(path))
    worker.terminate()
    worker.wait(30)
    (w.dir / "a").touch()
    worker = w.worker("restart", path, "--keep-jobs")
    lines = w.arrives(c, "the next worker continues", job, numbers(1, 19), lambda: read(path))
    c.equal("without repeating a line", len(lines), 19)
    worker.kill()
    worker.wait()
    (w.dir / "b").touch()
    wait_for((w.dir / "c").exists, 20)
    worker = w.worker("restart", path)
    lines = w.arrives(c, "a job that finished after a crash arrives", job, numbers(1, 29), lambda: read(path))
    c.equal("with its fields", {x.get("name") for x in lines}, {"kept"})
    worker.terminate()
    worker.wait(30)

    os.mkfifo(w.dir / "fifo")
    worker = w.worker("restart", w.dir / "fifo", "--drain", "100ms")
    job = w.finish("restart", "seq 1000", "--output-limit", "100")
    corrupt = w.finish("restart", "echo corrupt")
    worker.terminate()
    c.equal("without a reader, the worker exits after its drain timeout", worker.wait(30), 0)
    next((w.dir / "restart/forward").glob(f"{corrupt}-*")).write_bytes(b"\xff" * 200)
    with open(path, "ab") as f:
        f.write(b'{"torn')
    worker = w.worker("restart", path)

    def rest() -> list[Line]:
        return parse(path.read_bytes().partition(b'{"torn\n')[2])
    w.arrives(c, "the backlog and its tail survive, and start on a new line", job, numbers(1, 1000), rest)
    w.arrives(c, "so does an attempt whose position is corrupt", corrupt, b"corrupt\n", rest)
    c.check("no state remains", poll_for(lambda: not os.listdir(w.dir / "restart/forward"), 20))
    worker.terminate()


def test_pipe_reader_restarts(c: Checks, w: World) -> None:
    fifo, received = w.dir / "named-pipe", bytearray()
    os.mkfifo(fifo)
    reader = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
    worker = w.worker("pipe", fifo)

    def lines() -> list[Line]:
        with contextlib.suppress(BlockingIOError):
            received.extend(os.read(reader, 65536))
        return parse(bytes(received))
    for recreate in (False, True):
        unread = w.finish("pipe", "seq 5")
        c.require("the output is in the pipe", poll_for(lambda: not os.listdir(w.dir / "pipe/forward"), 20))
        os.close(reader)
        later = w.finish("pipe", "seq 3")
        c.check("a missing reader raises the alarm", poll_for(lambda: w.alarm("pipe"), 60))
        if recreate:
            fifo.unlink()
            os.mkfifo(fifo)
        reader = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
        w.arrives(c, f"the next reader gets new output (new pipe: {recreate})", later, numbers(1, 3), lines)
        if not recreate:
            w.arrives(c, "and the output that the first one left unread", unread, numbers(1, 5), lines)
    worker.terminate()
    os.close(reader)


def test_full_destination(c: Checks, w: World) -> None:
    disk = w.dir / "disk"
    mounts.tmpfs(disk, 4)
    mounts.fill(disk, 8192)
    worker = w.worker("full", disk / "log", "--output-keep", "1")
    first = w.finish("full", "seq 5000")
    c.check("a full disk raises the alarm", poll_for(lambda: "space" in w.alarm("full").lower(), 20), w.alarm("full"))
    jobs = [w.finish("full", "echo deleted") for _ in range(17)]
    (disk / "stranger").unlink()
    lines = w.arrives(c, "with free space, the output arrives in whole lines", first, numbers(1, 5000),
                      lambda: read(disk / "log"))
    c.equal("exactly once", len(lines), 5000)
    c.check("output that retention deleted first is counted", poll_for(lambda: w.metric("lost") == 2, 20))
    c.check("and reported by the alarm", "2 attempts was lost" in w.alarm("full"), w.alarm("full"))
    c.equal("and by events", [(x["job"], x["event"], x["bytes"]) for x in read(disk / "log") if "event" in x],
            [(job, "lost", 8) for job in jobs[-2:]])
    w.arrives(c, "otherwise a small --output-keep loses nothing", w.finish("full", "echo kept"), b"kept\n",
              lambda: read(disk / "log"))
    worker.terminate()


def test_full_data_directory(c: Checks, w: World) -> None:
    mounts.tmpfs(w.dir / "small", 8)
    worker = w.worker("small", w.log)
    job = w.start("small", f"echo up; {w.gate('filled')}; seq 30000")
    w.arrives(c, "the job starts", job, b"up\n")
    mounts.fill(w.dir / "small", 0)
    (w.dir / "filled").touch()
    whole = b"up\n" + numbers(1, 30000)
    lost = poll_for(lambda: [x for x in w.collected(job) if x.get("event") == "lost"], 20)
    c.require("output that the worker could not store is reported", lost)
    kept = lost[0]["offset"]
    w.arrives(c, "and its tail arrives", job, whole[:kept] + b"?" * (len(whole) - kept - 65536) + whole[-65536:])
    worker.terminate()


def main() -> None:
    if not os.path.isdir(RSYSLOG) or not shutil.which(LOGROTATE):
        checks.skip_script("rsyslog or logrotate is not installed")
    mounts.own_namespace()
    checks.run(*checks.bind(World(), test_format, test_kinds, test_settings, test_split_secret, test_lost_host,
                            test_rotation, test_blocked_reader, test_restart, test_pipe_reader_restarts,
                            test_full_destination, test_full_data_directory))


if __name__ == "__main__":
    main()
