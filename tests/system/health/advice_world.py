"""A cluster in virtual time, and an operator who does what its alarms say."""
import json
import re
import shlex
import signal
import subprocess
import sys

from tests.system.cron.generated_world import ENVIRONMENT, STATE
from tests.system.health import generated_world
from tests.system.health.generated_world import SETTINGS, STRIDE_MS, address_of
from tests.system.lib import processes
from tests.system.lib.cluster import BIN


class World(generated_world.World):
    def __init__(self, c, machine):
        super().__init__(machine, 1)
        self.c, self.environment, self.mounts = c, {"CHRONOS_ADDRESS": address_of(1)}, []
        self.longest_stride_ms = STRIDE_MS

    def advance(self, limit_ms=STRIDE_MS):
        """Omits the scrapes of the base class."""
        self.clock.advance(min(limit_ms, self.stride_ms, self.longest_stride_ms))
        self.stride_ms = min(self.stride_ms * 4, STRIDE_MS)
        self.settle()

    def try_command(self, line, nodes=None, stride_ms=STRIDE_MS):
        with open(STATE / "output", "w+", encoding="utf-8") as output:
            process = processes.start([BIN, *shlex.split(line)], stdout=output, stderr=output,
                                      env=ENVIRONMENT | self.environment)
            self.await_true(lambda: process.poll() is not None, line, stride_ms)
            output.seek(0)
            return process.returncode, output.read()

    def command(self, line):
        code, output = self.try_command(line)
        if code != 0:
            self.c.require(line, False, output)
        return output

    # ---- processes ----

    def spawn(self, name, *argv, **environment):
        with open(STATE / f"{name}.log", "ab") as log:
            self.programs[name] = processes.start(list(argv), stdout=log, stderr=log, env=ENVIRONMENT | environment)
        self.machine.children.append(self.programs[name])
        self.clock.settle()

    def end(self, name):
        process = self.programs.pop(name)
        process.send_signal(signal.SIGKILL)
        self.await_true(lambda: process.poll() is not None, name)

    def node(self, number, flags="", first="--bootstrap"):
        """Starts or restarts a node. The argument `first` says how it finds its cluster."""
        if f"node {number}" in self.programs:
            self.end(f"node {number}")
        self.spawn(f"node {number}", BIN, "server", *shlex.split(
            f"--node.id {number} --node.data_dir {STATE}/{number} --node.listen {address_of(number)} "
            f"--node.peer_listen 127.0.0.1:74{number}2 {first} {SETTINGS} {flags}"))

    def worker(self, name="web1", flags="", directory=None):
        self.spawn(directory or name, BIN, "worker", *shlex.split(
            f"--node {self.environment['CHRONOS_ADDRESS']} --id {name} --data-dir {STATE}/{directory or name} {flags}"),
            **{key: value for key, value in self.environment.items() if key == "CHRONOS_TLS_CA"})
        self.pass_time(2)

    def single(self, flags="", worker_flags=""):
        self.node(1, flags)
        self.ready()
        self.worker(flags=worker_flags)

    def three(self, *flags):
        """Takes the options of the first nodes."""
        members = " ".join(f"--member {n}=127.0.0.1:74{n}2,{address_of(n)}" for n in (1, 2, 3))
        self.environment["CHRONOS_ADDRESS"] = ",".join(map(address_of, (1, 2, 3)))
        for number, own in zip((1, 2, 3), (*flags, "", "", "")):
            self.node(number, own, f"--bootstrap {members}")
        self.ready()
        self.worker()

    def ready(self):
        self.command("job list --timeout 100s")
        self.pass_time(10)

    def receiver(self, status=204):
        """Responds to all further requests at 127.0.0.1:7601 with this status."""
        if "receiver" in self.programs:
            self.end("receiver")
        self.spawn("receiver", sys.executable, "-S", "-c", (
            "import http.server as h\n"
            "def accept(r): r.rfile.read(int(r.headers.get('Content-Length', 0))); "
            f"r.send_response({status}); r.end_headers()\n"
            "server = h.HTTPServer(('127.0.0.1', 7601), type('Handler', (h.BaseHTTPRequestHandler,), "
            "{'do_GET': accept, 'do_POST': accept}))\n"
            "while True: server.handle_request()"))

    def small_disk(self, name, size):
        """Gives a data directory a file system of its own."""
        (STATE / name).mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "tmpfs", STATE / name], check=True)
        self.mounts.append(STATE / name)
        return STATE / name

    def close(self):
        self.machine.kill()
        if self.poll:
            self.poll.close()
        for path in self.mounts:
            subprocess.run(["umount", path], check=True)

    # ---- the operator ----

    def status(self):
        return json.loads(self.command("status -o json --timeout 100s"))

    def leap(self, seconds):
        """Passes time in steps of five minutes, without scrapes. It needs a single node with a longer lease."""
        for _ in range(seconds // 300):
            self.first_ms += 300_000
            self.clock.advance(300_000)
            self.settle()

    def within(self, seconds, condition):
        """Returns the first true value of condition(), or its last value after so many virtual seconds."""
        end, step = self.now + seconds, 5
        while not (value := condition()) and self.now < end:
            self.pass_time(step)
            step = min(2 * step, 120)
        return value

    def alarm(self, name, advice="", seconds=300):
        """Waits for the alarm whose text has the words `advice`, and returns its line in the output of `check`."""
        def find():
            return [a for a in self.status()["active_alarms"]
                    if a["name"] == name and advice in " ".join([a["cause"], *(x["text"] for x in a["actions"])])]

        raised = self.within(seconds, find)
        self.c.require(f"{name} is raised", raised, self.try_command("check")[1])
        code, output = self.try_command("check")
        lines = [line for line in output.splitlines() if raised[0]["cause"][:20] in line]
        self.c.require(f"check reports {name}", code in (1, 2) and lines, output)
        return lines[-1]

    def follow(self, message, subcommand, **values):
        """Runs the command that the message quotes, with values for its placeholders. Returns its output."""
        quoted = [x for x in re.findall(r'(?:"|: |^ +)chronos ([^"\n]+)', message, re.M) if x.startswith(subcommand)]
        self.c.require(f'the message suggests "{subcommand}"', quoted, message)
        line = re.sub(r"(?<!\S)[A-Z][A-Z_]*(?!\S)", lambda m: str(values[m[0]]), quoted[0])
        code, output = self.try_command(line)
        self.c.require(f'"{line}" succeeds', code == 0, output)
        return output

    def expect_health(self, name, seconds=120):
        self.c.require(f"{name}: check is healthy", self.within(seconds, lambda: self.try_command("check")[0] == 0),
                       self.try_command("check")[1])
        code, output = self.try_command("job submit --follow -- echo it runs")
        self.c.check(f"{name}: a job runs", code == 0 and "it runs" in output, output)
