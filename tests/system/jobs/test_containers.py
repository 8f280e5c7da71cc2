#!/usr/bin/env tools/python
"""Container jobs, with real Podman.

Goal: a job with an image behaves like a command, and leaves no container or process behind,
whichever of its supervisors is killed. Method: one node and separate workers, in private mount and
network namespaces. The image contains only busybox, and a registry on the loopback interface serves
it. One part runs rootless Podman as a user that exists only in the mount namespace.
"""
import gzip
import hashlib
import http.server
import io
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import tarfile
import threading

from tests.system.lib import checks, forwarded, manual, processes, rpc
from tests.system.lib.cluster import BIN
from tests.system.lib.fixture import Fixture

BUSYBOX = "/bin/busybox"
USER, UID = "chronos-test-box", 61234
# runc and these limits also work on hosts with cgroup v1 or a low limit on open files.
CONTAINERS_CONF = """[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
[network]
network_backend = "netavark"
"""
LOOP = "while :; do sleep 0.05; done"
STUBBORN = f"trap '' TERM; setsid env -i sleep 1000 & echo up; {LOOP}"


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def make_image():
    """Returns the manifest and the blobs of an image that contains busybox."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        tar.add(os.path.realpath(BUSYBOX), "bin/busybox")
        for name in "sh sleep cat echo env ls setsid touch id true".split():
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
    packed = gzip.compress(layer.getvalue(), 1)
    config = json.dumps({
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine], "os": "linux",
        "config": {"Env": ["PATH=/bin", "FROM_IMAGE=yes"], "Cmd": ["echo", "default command"]},
        "rootfs": {"type": "layers", "diff_ids": [digest(layer.getvalue())]}}).encode()

    def describe(kind, data):
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest(data), "size": len(data)}
    manifest = {"schemaVersion": 2, "config": describe("config.v1+json", config),
                "layers": [describe("layer.v1.tar+gzip", packed)]}
    return json.dumps(manifest).encode(), {digest(config): config, digest(packed): packed}


class Registry(http.server.BaseHTTPRequestHandler):
    """Serves the image as team/box. A request for team/slow gets no response."""
    manifest, blobs, paths = b"", {}, []

    def do_GET(self):
        self.paths.append(self.path)
        if "/team/slow/" in self.path:
            threading.Event().wait()
        body = {"/v2/": b"{}", "/v2/team/box/manifests/1": self.manifest,
                "/v2/team/box/manifests/latest": self.manifest}.get(
            self.path, self.blobs.get(self.path.rsplit("/", 1)[1]))
        self.send_response(200 if body else 404)
        body = body or b'{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}'
        self.send_header("Content-Type", "application/vnd.oci.image.manifest.v1+json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Containers(Fixture):
    def __init__(self):
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        super().__init__(1, workers=False, start=False,
                         flags=("--worker.lease", "4s", "--worker.heartbeat_interval", "300ms",
                                f"--security.local_users={UID}"))
        self.dir.chmod(0o755)
        for path in filter(os.path.isdir, ("/run", "/dev/shm", "/var/lib/containers")):
            subprocess.run(["mount", "-t", "tmpfs", "tmpfs", path], check=True)
        Registry.manifest, Registry.blobs = make_image()
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Registry)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.registry = f"127.0.0.1:{server.server_port}"
        self.image = f"{self.registry}/team/box:1"
        os.environ.update(
            CONTAINERS_CONF=self.write("containers.conf", CONTAINERS_CONF),
            CONTAINERS_STORAGE_CONF=self.storage("root"),
            CONTAINERS_REGISTRIES_CONF=self.write(
                "registries.conf", f'[[registry]]\nlocation = "{self.registry}"\ninsecure = true\n'))
        for name in [n for n in os.environ if n.lower().endswith("_proxy")]:
            del os.environ[name]
        code, _, err = processes.run(["podman", "run", "--rm", "--rmi", "--init", "--network=none", self.image])
        if code != 0:
            checks.skip_script(f"Podman cannot run a container here: {err.strip()[-200:]}")
        for name in ("data/inner", "shared/inner", "shared-other"):
            (self.dir / name).mkdir(parents=True)
        self.cluster.start()
        self.workers = {}

    def write(self, name, text):
        path = self.dir / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")
        return str(path)

    def storage(self, name):
        return self.write(f"{name}.conf", f'[storage]\ndriver = "vfs"\ngraphroot = "/run/{name}/graph"\n'
                                          f'runroot = "/run/{name}/run"\n')

    def start_worker(self, name="box", flags=None, **env):
        if flags is None:
            flags = ("--container-images", f"{self.registry}/team/*", "--keep-jobs", "--users", USER,
                     "--container-mounts", f"{self.dir}/data,{self.dir}/shared:ro")
        log = self.dir / f"{name}.log"
        with open(log, "wb") as out:
            self.workers[name] = processes.start(
                [BIN, "worker", "--node", self.cluster.addresses, "--id", name, "--data-dir", self.dir / name, *flags],
                stdout=out, stderr=out, env=os.environ | env)
        assert checks.poll_for(lambda: "worker started" in log.read_text(), 30), log.read_text()

    def stop_worker(self, name="box", number=signal.SIGTERM):
        self.workers[name].send_signal(number)
        self.workers.pop(name).wait()

    def submit(self, *args, image=None, network=False):
        code, out, err = self.cluster.cli("job", "submit", "--image", image or self.image,
                                          *([] if network else ["--no-network"]), *args)
        assert code == 0, err
        return out.strip()

    def end(self, job_id):
        checks.wait_for(lambda: self.client.get(job_id).state in rpc.TERMINAL, 40, 0.05)
        return self.client.get(job_id)

    def run(self, *args, **options):
        return self.end(self.submit(*args, **options))

    def begin(self, *args):
        """Submits a job, and waits until it has printed "up"."""
        job_id = self.submit(*args)
        is_up = checks.poll_for(lambda: "up\n" in self.cluster.cli("job", "logs", job_id)[1], 30, 0.1)
        assert is_up, self.client.get(job_id)
        return job_id

    @staticmethod
    def keeper(job_id):
        return next(p for p in processes.with_environment("CHRONOS_KEEPER=")
                    if f" {job_id}-" in processes.command_line(p))

    @staticmethod
    def contained():
        """Returns the processes that are in a container, or that supervise one."""
        def is_contained(pid):
            try:
                return (os.readlink(f"/proc/{pid}/ns/pid") != os.readlink("/proc/self/ns/pid")
                        or any(word in processes.command_line(pid) for word in ("conmon", "podman")))
            except OSError:
                return False
        return [processes.command_line(p) for p in processes.descendants(os.getpid())
                if processes.alive(p) and is_contained(p)]

    def left(self):
        """Returns everything that remains of all containers."""
        return (self.contained() + processes.run(["podman", "ps", "--all", "--quiet"])[1].split()
                + list((self.dir / "box/containers").glob("*")))


def test_placement(c, w):
    w.start_worker("plain", flags=())
    job_id = w.submit()
    c.check("without a container worker, the job waits and why explains it", checks.poll_for(
        lambda: "a worker that supports container" in w.cluster.cli("why", job_id)[1], 10, 0.2),
        w.cluster.cli("why", job_id))
    c.equal("no worker has tried it", w.client.get(job_id).attempt, 0)
    w.start_worker()
    job = w.end(job_id)
    c.equal("the image is pulled and its own command runs", (job.worker_id, job.attempt, job.output_tail),
            ("box", 1, b"default command\n"))
    c.check("the worker logs the digest", digest(Registry.manifest) in (w.dir / "box.log").read_text())
    w.stop_worker("plain")


def test_results(c, w):
    Registry.paths.clear()
    job = w.run("--cwd", "/bin", "--shell", "echo 1; echo 2 >&2; pwd; sleep 1000 & exit 125")
    c.equal("output keeps its order, and 125 is the program's exit code",
            (job.output_tail, job.failure_reason, job.exit_code),
            (b"1\n2\n/bin\n", rpc.job_pb.FAILURE_REASON_EXIT_CODE, 125))
    c.equal("an image that exists is not pulled", Registry.paths, [])
    job = w.run("--pull", "always", "--", "echo", "--rm", "a b")
    c.check("--pull always pulls, and arguments are not Podman's", Registry.paths and job.output_tail == b"--rm a b\n",
            job)
    for args, message in ((("--", "nonesuch"), "cannot execute the program"), (("--cwd", "/none"), "/none")):
        job = w.run(*args)
        c.check(f"{args} cannot start", job.failure_reason == rpc.job_pb.FAILURE_REASON_START
                and message in job.failure_message, job)
    job = w.run("--", "ls", "/sys/class/net", network=True)
    c.equal("the default network is used", job.output_tail, b"eth0\nlo\n")
    c.equal("nothing is left", w.left(), [])


def test_variables(c, w):
    values = {"PLAIN": ' c4nary "a" #$b\\ ', "LINES": "c4nary\nINJECTED=1\r\n", "LONG": "c4nary" * 12000, "EMPTY": "",
              "CONTAINERS_CONF": "/c4nary"}
    args = [word for item in values.items() for word in ("-e", "=".join(item))]
    env_file = w.write("shared/job.env", "FILE=c4nary-file\n")
    job_id = w.begin(*args, "--env-file", env_file, "--shell", f"cat /proc/$$/environ; echo up; {LOOP}")
    got = dict(x.split("=", 1) for x in w.client.logs(job_id)[0].decode().split("\0")[:-1])
    want = values | {"FILE": "c4nary-file", "FROM_IMAGE": "yes", "PATH": "/bin", "CHRONOS_JOB_ID": job_id,
                     "INJECTED": None}
    c.equal("variables arrive unchanged", [name for name, value in want.items() if got.get(name) != value], [])
    c.equal("no command line has a value", [line for line in w.contained() if "c4nary" in line], [])
    c.equal("Podman does not record a value as an argument", processes.run(
        ["podman", "inspect", "--latest", "--format", "{{.Config.CreateCommand}}"])[1].count("c4nary"), 0)
    w.cluster.cli("job", "cancel", job_id)
    c.equal("the job is cancelled", w.end(job_id).state, rpc.CANCELLED)
    w.cluster.must("schedule", "apply", "--source=test", "-f", w.write("params.yaml", f"""schedules:
      - {{name: params, cron: "@manual", params: [{{name: FILE}}],
         job: {{image: "{w.image}", no_network: true, env_file: {env_file}, shell: echo $FILE}}}}"""))
    job = w.end(w.cluster.must("schedule", "trigger", "params", "--param", "FILE=given").strip())
    c.equal("a declared parameter overrides the file", job.output_tail, b"given\n")
    (w.dir / "shared/latin1.env").write_bytes(b"NAME=J\xf6rg\n")
    job = w.run("--env-file", f"{w.dir}/shared/latin1.env")
    c.check("a value that Podman would change is rejected",
            job.failure_reason == rpc.job_pb.FAILURE_REASON_START and "UTF-8" in job.failure_message, job)
    job = w.run("-e", "LD_PRELOAD=a\nb")
    c.check("a variable that would affect Podman is rejected", "LD_PRELOAD" in job.failure_message, job)


def test_allow_lists(c, w):
    (w.dir / "shared/link").symlink_to(w.dir / "shared-other")
    job = w.run("--mount", f"{w.dir}/data:/a", "--mount", f"{w.dir}/shared/inner:/b:ro", "--", "touch", "/a/new",
                "/b/new")
    c.check("mounts are writable unless they are :ro",
            (w.dir / "data/new").exists() and b"Read-only" in job.output_tail, job)
    for mount in ("shared-other:/a:ro", "shared/link:/a:ro", "shared:/a", "shared/none:/a:ro", "data/inner:/a:ro"):
        job = w.run("--mount", f"{w.dir}/{mount}")
        c.check(f"the mount {mount} is rejected", "worker.container_mounts" in job.failure_message, job)
    job = w.run("--env-file", w.write("other.env", "A=b\n"))
    c.check("an environment file must be allowed too", "worker.container_mounts" in job.failure_message, job)
    job = w.run(image=f"{w.registry}/teams/box:1")
    c.check("another image is rejected", "worker.container_images" in job.failure_message, job)
    for flag, value in (("--container-images", "example.com*"), ("--container-mounts", "srv"),
                        ("--container-mounts", "/srv,/srv/a:ro")):
        code, _, err = processes.run(
            [BIN, "worker", "--node", w.cluster.addresses, "--data-dir", w.dir / "bad", flag, value])
        c.check(f"{flag} {value} is a usage error", code == 2 and flag in err and
                value.split(",")[-1] in err, err)


def test_latest(c, w):
    latest, loaded = f"{w.registry}/team/box", f"{w.registry}/team/loaded"
    for args, pulls in ((), True), ((), True), (("--pull", "missing"), False):
        Registry.paths.clear()
        job = w.run(*args, image=latest)
        c.equal(f"the tag latest with {args}", (job.state, bool(Registry.paths)), (rpc.COMPLETED, pulls))
    subprocess.run(["podman", "tag", latest, loaded], check=True)
    job = w.run(image=loaded)
    c.check("an image that the registry lacks still runs, with a notice",
            job.state == rpc.COMPLETED and b"using this host's image" in job.output_tail, job)
    subprocess.run(["podman", "tag", latest, "built"], check=True)
    w.start_worker("builder", ("--container-images", "built"))
    job = w.run("--host", "builder", image="built")
    c.equal("a local build is not pulled", (job.state, job.output_tail), (rpc.COMPLETED, b"default command\n"))
    w.stop_worker("builder")
    subprocess.run(["podman", "rmi", latest, loaded, "built"], check=True, stdout=subprocess.DEVNULL)
    job = w.run("--shell", "#!/bin/sh -e\necho a\nls /none 2>&-\necho b")
    c.equal("a script runs in a container", (job.state, job.output_tail), (rpc.FAILED, b"a\n"))


def test_pull_failures(c, w):
    job = w.run(image=f"{w.registry}/team/none:1")
    c.check("a pull failure is reported", job.failure_reason == rpc.job_pb.FAILURE_REASON_START and
            "cannot pull the image" in job.failure_message and "manifest unknown" in job.failure_message, job)
    job = w.run("--pull", "never", image=f"{w.registry}/team/none:1")
    c.check("--pull never needs the image", "--pull never" in job.failure_message, job)
    job = w.run("--timeout", "1s", image=f"{w.registry}/team/slow:1")
    c.check("the time limit bounds a pull",
            "cannot pull" in job.failure_message and "time limit" in job.failure_message, job)
    Registry.paths.clear()
    job_id = w.submit(image=f"{w.registry}/team/slow:1")
    c.require("the pull starts", checks.poll_for(lambda: any("slow" in p for p in Registry.paths), 20))
    w.stop_worker(number=signal.SIGKILL)
    w.start_worker()
    w.cluster.cli("job", "cancel", job_id)
    job = w.end(job_id)
    c.equal("a pull survives a restart and can be cancelled", (job.state, job.attempt), (rpc.CANCELLED, 1))
    # This worker has its own storage, and rejects the registry because it has no TLS.
    w.start_worker("offline", flags=("--container-images", "*"), CONTAINERS_STORAGE_CONF=w.storage("offline"),
                   CONTAINERS_REGISTRIES_CONF=w.write("empty.conf", ""))
    checks.wait_for(lambda: "offline" in w.cluster.cli("worker", "list")[1], 10)
    job = w.run("--prefer", "worker=offline")
    c.check("another worker runs the job", job.state == rpc.COMPLETED and job.worker_id == "box" and
            "cannot pull" in job.earlier_attempts[0].message, job)
    w.stop_worker("offline")
    c.equal("nothing is left", w.left(), [])


def test_termination(c, w):
    child = f"trap 'echo child; exit' TERM; echo up; {LOOP}"
    job_id = w.begin("--shell", f"trap 'echo parent' TERM; sh -c \"{child}\" & wait; wait; sleep 0.2")
    w.cluster.cli("job", "cancel", job_id)
    job = w.end(job_id)
    c.equal("a cancellation sends one SIGTERM to each process",
            (job.state, job.output_tail.count(b"parent"), job.output_tail.count(b"child")), (rpc.CANCELLED, 1, 1))
    job_id = w.submit("--timeout", f"{int(2000 * checks.patience())}ms", "--kill-grace", "200ms", "--shell", STUBBORN)
    job = w.end(job_id)
    c.equal("a timeout kills a program that ignores SIGTERM", (job.failure_reason, job.output_tail),
            (rpc.job_pb.FAILURE_REASON_TIMEOUT, b"up\n"))
    c.equal("nothing is left", w.left(), [])


def test_limits(c, w):
    controllers = processes.run(["podman", "info", "--format", "{{.Host.CgroupControllers}}"])[1].strip("[]\n").split()
    if not {"memory", "cpu", "pids"} <= set(controllers):
        raise checks.Skip("Podman lacks a cgroup controller")
    job = w.run("--memory", "16M", "--shell", "a=x; while :; do a=$a$a; done")
    c.equal("the memory limit is reported", job.failure_reason, rpc.job_pb.FAILURE_REASON_OUT_OF_MEMORY)
    job = w.run("--memory", "64M", "--cpus", "0.5", "--tasks", "20", "--shell",
                "cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us pids.max pids/pids.max 2>&-; exit 137")
    c.check("the CPU and task limits apply", {b"50000", b"20"} <= set(job.output_tail.split()), job)
    c.equal("exit code 137 alone is not a lack of memory", job.failure_reason, rpc.job_pb.FAILURE_REASON_EXIT_CODE)


def test_worker_restart(c, w):
    job_id = w.begin("--max-attempts", "1", "--mount", f"{w.dir}/data:/d", "--shell",
                     "echo up; until test -e /d/go; do sleep 0.05; done; echo down; exit 5")
    for number in (signal.SIGTERM, signal.SIGKILL):
        w.stop_worker(number=number)
        w.start_worker()
    (w.dir / "data/go").touch()
    job = w.end(job_id)
    c.equal("the container survives restarts of the worker", (job.attempt, job.exit_code, job.output_tail),
            (1, 5, b"up\ndown\n"))


def guards():
    return [p for p in processes.descendants(os.getpid()) if "chronos-guard" in processes.command_line(p)]


def test_kills(c, w):
    job_id = w.begin("--max-attempts", "1", "--shell", STUBBORN)
    for pid in (*guards(), w.keeper(job_id)):
        os.kill(pid, signal.SIGKILL)
    c.equal("keeper and guard killed: the attempt is lost", w.end(job_id).failure_reason,
            rpc.job_pb.FAILURE_REASON_WORKER_LOST)
    c.check("keeper and guard killed: the worker removes the container", checks.poll_for(lambda: not w.left(), 2),
            w.left())

    job_id = w.begin("--max-attempts", "1", "--shell", STUBBORN)
    w.stop_worker(number=signal.SIGKILL)
    os.kill(w.keeper(job_id), signal.SIGKILL)
    c.check("worker and keeper killed: the guard removes the container",
            checks.poll_for(lambda: len(w.left()) == 1 and not w.contained(), 20, 0.2), w.left())
    w.start_worker()
    c.equal("worker and keeper killed: the next worker deletes the record", w.left(), [])

    job_id = w.begin("--max-attempts", "1", "--shell", STUBBORN)
    w.stop_worker(number=signal.SIGKILL)
    for pid in (*guards(), w.keeper(job_id)):
        os.kill(pid, signal.SIGKILL)
    c.check("all killed: the container is still there", w.contained())
    w.start_worker(flags=())
    c.check("all killed: the next worker removes it, even with containers disabled",
            checks.poll_for(lambda: not w.left(), 2), w.left())
    w.stop_worker()
    w.start_worker()

    job_id = w.begin("--lost-after", "2s", "--kill-grace", "200ms", "--shell", STUBBORN)
    w.stop_worker(number=signal.SIGKILL)
    c.check("worker killed: the keeper removes the container when the lease ends",
            checks.poll_for(lambda: not w.contained() and not w.left(), 20, 0.2), w.left())
    w.cluster.cli("job", "cancel", job_id)
    w.start_worker()
    w.end(job_id)


def test_rootless(c, w):
    home, runtime = pathlib.Path("/run/home"), pathlib.Path(f"/run/user/{UID}")
    (home / ".config/containers").mkdir(parents=True)
    (home / ".config/containers/storage.conf").write_text('[storage]\ndriver = "vfs"\n', encoding="ascii")
    runtime.mkdir(parents=True, mode=0o700)
    subprocess.run(["chown", "-R", f"{UID}:{UID}", home, runtime], check=True)
    for name, line in (("passwd", f"{USER}:x:{UID}:{UID}::{home}:/bin/sh"), ("subuid", f"{USER}:900000:65536"),
                       ("subgid", f"{USER}:900000:65536")):
        pathlib.Path("/run", name).write_text(pathlib.Path("/etc", name).read_text() + line + "\n")
        subprocess.run(["mount", "--bind", f"/run/{name}", f"/etc/{name}"], check=True)
    (w.dir / "data").chmod(0o777)
    first = w.begin("--user", USER, "--max-attempts", "1", "-e", "A=b\nc", "--mount", f"{w.dir}/data:/d", "--shell",
                    f'echo "$A" > /d/owned; {STUBBORN}')
    owned = w.dir / "data/owned"
    c.equal("the container runs as the job's user", (owned.stat().st_uid, owned.read_text()), (UID, "b\nc\n"))
    pause = (runtime / "libpod/tmp/pause.pid").read_text()
    job = w.run("--user", USER, "--memory", "64M")
    c.check("a limit that cannot be enforced is rejected", "--limits-optional" in job.failure_message, job)
    job = w.run("--user", USER, "--memory", "64M", "--limits-optional")
    c.equal("an optional limit is dropped", job.output_tail, b"default command\n")
    for pid in (*guards(), w.keeper(first)):
        os.kill(pid, signal.SIGKILL)
    w.end(first)
    c.check("the worker removes the container as its user", checks.poll_for(lambda: not w.left(), 2) and
            not list(home.glob(".local/share/containers/storage/vfs-containers/*/")), w.left())
    c.check("the process that holds the user's namespace survives", processes.alive(int(pause)))


def test_inputs_and_results(c, w):
    """This runs after test_rootless, which creates the user."""
    upstream = w.run("--name", "up", "--shell", 'echo "[1]" > $CHRONOS_RESULT')
    copy = "cat $CHRONOS_INPUTS > /run/chronos/new && busybox mv /run/chronos/new $CHRONOS_RESULT"
    as_other = f"echo 'u:x:1000:1000::/:/bin/sh' > /etc/passwd; exec busybox su u -c 'id -u; {copy}'"
    for user in ((), ("--user", USER)):
        job = w.run(*user, "--after", upstream.id, "--shell", as_other)
        c.equal(f"any user of a container reads inputs and writes a result {user}", (job.output_tail, job.result),
                (b"1000\n", '{"up":[1]}'))
    job = w.run("--shell", f"busybox ln -s {w.write('host.json', '1')} $CHRONOS_RESULT")
    handler = w.run("--after", job.id, "--when", "any_failed", "--shell", "cat $CHRONOS_UPSTREAM_FAILURES")
    c.check("a failure handler reads the upstream failures", f'"job_id":"{job.id}"'.encode() in handler.output_tail,
            handler)
    c.check("a link to a file of the host is rejected", "symbolic link" in job.failure_message, job)
    c.check("the files are removed", checks.poll_for(lambda: not list(w.dir.glob("box/work/*")), 5))


def test_submounts(c, w):
    """This runs after test_rootless, which creates the user."""
    top = w.dir / "shared/top"
    for path in (top, top / "a b", top / "a b/deep"):
        path.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=777", "tmpfs", path], check=True)
        (path / "file").write_text("x", encoding="ascii")
    # The user's namespace was created before these mounts, and they do not propagate here.
    pause = pathlib.Path(f"/run/user/{UID}/libpod/tmp/pause.pid")
    pid = int(pause.read_text(encoding="ascii"))
    os.kill(pid, signal.SIGKILL)
    checks.wait_for(lambda: not processes.alive(pid), 10)
    pause.unlink()
    line = 'for d in /m "/m/a b" "/m/a b/deep"; do cat "$d/file"; touch "$d/new" 2>&- && echo "$d"; done; true'
    for user in ((), ("--user", USER)):
        job = w.run(*user, "--mount", f"{top}:/m/:ro", "--shell", line)
        c.equal(f"file systems below a read-only mount are visible and read-only {user}",
                (job.output_tail, job.failure_message), (b"xxx", ""))
    job = w.run("--mount", f"{top}:/m:ro", "--mount", f"{w.dir}/data:/m/a b", "--", "touch", "/m/a b/over")
    c.check("another mount of the job can replace one", (w.dir / "data/over").exists(), job)
    other = top / "overlay-containers/1/shm"
    other.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", other], check=True)
    (other / "file").touch()
    job = w.run("--mount", f"{top}:/m:ro", "--shell", "test ! -e /m/overlay-containers/1/shm/file")
    c.equal("the mounts of other containers, which can disappear, are left out", job.state, rpc.COMPLETED)
    subprocess.run(["umount", "--recursive", "--lazy", top], check=True)


def test_digests(c, w):
    other = f"{w.registry}/private/box:1"
    made = subprocess.run(["podman", "import", "--quiet", "-", other], capture_output=True, check=True,
                          input=gzip.decompress(list(Registry.blobs.values())[1]))
    foreign = processes.run(["podman", "image", "inspect", "--format={{.Digest}}", other])[1].strip()
    c.require("another repository has an image", foreign.startswith("sha256:"), made)
    for pull in ("never", "missing"):
        job = w.run("--pull", pull, "--", "/bin/true", image=f"{w.registry}/team/box@{foreign}")
        c.check(f"its digest does not pass for an allowed image (--pull {pull})",
                job.failure_reason == rpc.job_pb.FAILURE_REASON_START and "cannot" in job.failure_message, job)
    job = w.run("--pull", "never", image=f"{w.image}@{digest(Registry.manifest)}")
    c.equal("the repository's own digest does", job.output_tail, b"default command\n")
    subprocess.run(["podman", "tag", other, "docker.io/tiny:1"], check=True)
    w.start_worker("hub", flags=["--container-images", "docker.io/*"])
    job = w.run("--host", "hub", "--pull", "never", "--", "/bin/true", image=f"docker.io/tiny@{foreign}")
    c.equal("so does that of a short name on Docker Hub", (job.state, job.failure_message), (rpc.COMPLETED, ""))
    w.stop_worker("hub")


def test_leftover_files(c, w):
    """This runs after test_rootless, which creates the user."""
    data = pathlib.Path("/run/home/worker")
    program = shutil.copy(BIN, w.dir / "chronos")
    log = w.dir / "own.log"
    env = {k: v for k, v in os.environ.items() if k != "CONTAINERS_STORAGE_CONF" and not k.startswith("XDG_")}
    with open(log, "wb") as out:
        w.workers["own"] = processes.start(
            ["setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups", program, "worker", "--node",
             w.cluster.addresses, "--id", "own", "--data-dir", data, "--container-images", "*"],
            stdout=out, stderr=out, env=env | {"HOME": "/run/home"})
    c.require("a worker runs as the user", checks.poll_for(lambda: "worker started" in log.read_text(), 30),
              log.read_text())
    job = w.run("--host", "own", "--shell", "cd /run/chronos; busybox mkdir -p a/b; touch a/b/c; "
                "busybox chown -R 1000:1000 a; echo 1 > $CHRONOS_RESULT")
    c.equal("a container leaves files of a subordinate id", (job.state, job.result), (rpc.COMPLETED, "1"))
    c.check("they are removed", checks.poll_for(lambda: not list(data.glob("*/**/c")), 5), list(data.rglob("*")))
    (data / "trash/old/inner").mkdir(parents=True)
    (data / "trash/old/inner/file").touch()
    w.cluster.cli("job", "submit", "--host", "own", "--", "touch", "starts-a-sweep")
    c.check("a sweep ends and reports the files that it cannot remove",
            checks.poll_for(lambda: "cannot remove some files" in log.read_text(), 10), log.read_text())
    w.stop_worker("own")


def test_secrets(c, w):
    """This runs after test_rootless, which creates the user."""
    w.cluster.cli("secret", "set", "line", stdin=b"one-line-canary")
    w.cluster.cli("secret", "set", "lines", stdin=b"first-canary\nsecond-canary\n")
    options = ("--secret", "A=line", "--secret", "B=lines", "--secret-file", "F=lines")
    line = 'echo "$A ${#A} ${#B} $F"; cat "$F"; busybox stat -c "%a %s" "$F"; touch "$F" 2>&- || echo read-only'
    for user in ((), ("--user", USER)):
        job = w.run(*user, *options, "--shell", line)
        c.equal(f"a container receives variables and files {user}", job.output_tail,
                b"*** 15 27 /run/chronos-secrets/F\n***\n444 27\nread-only\n")
    w.cluster.cli("queue", "pause", "default")
    job_id = w.submit("--secret", "A=line", "--shell", 'echo "$A"')
    w.cluster.cli("secret", "set", "line", stdin=b"one-line-canary-\xe4")
    err = w.cluster.cli("job", "submit", "--image", w.image, "--secret", "A=line")[2]
    w.cluster.cli("queue", "resume", "default")
    job = w.end(job_id)
    c.check("a variable that is not UTF-8 is rejected at the submit, or else at the start",
            "not UTF-8" in err and "must be UTF-8" in job.failure_message and not job.output_tail, (err, job))
    w.cluster.cli("secret", "set", "line", stdin=b"one-line-canary")
    job_id = w.begin("--user", USER, *options, "--shell", f"echo up; {LOOP}")
    c.check("no argument contains a value", w.contained() and "canary" not in " ".join(w.contained()), w.contained())
    c.equal("on the host, only the job's user can reach the files",
            [(d.stat().st_uid, d.stat().st_mode & 0o777) for d in w.dir.glob("box/work/*.secrets")], [(UID, 0o700)])
    w.cluster.cli("job", "cancel", job_id)
    w.end(job_id)
    c.equal("the files are removed", list(w.dir.glob("box/work/*.secrets")), [])


def test_definitions(c, w):
    for args, message in ((("--image", "dir:/etc"), "registry"), (("--image=--privileged",), "registry"),
                          (("--no-network", "--", "true"), "image"), (("--image", "a", "--mount", "a:/b"), "HOST_PATH"),
                          (("--image", "a", "--mount", "/a:/b:U"), "HOST_PATH"),
                          (("--image", "a", "--cwd", "~"), "container"),
                          (("--image", "a", "--leave-running"), "container"),
                          (("--image", "a", "--task", "t"), "command or shell")):
        code, _, err = w.cluster.cli("job", "submit", *args)
        c.check(f"{args} is rejected", code != 0 and message in err, err)
    file = w.write("s.yaml",
                   f"schedules:\n- name: s\n  cron: '@manual'\n  job:\n    image: {w.image}\n    pull: never\n"
                   f"    no_network: true\n    mounts: ['{w.dir}/data:/d:ro']\n")
    c.equal("a schedule file is applied", w.cluster.cli("schedule", "apply", "--source=test", "-f", file)[0], 0)
    exported = w.cluster.cli("schedule", "export")[1]
    c.check("the export has the same keys",
            all(k in exported for k in (w.image, "pull: never", "no_network: true", ":/d:ro")), exported)
    code, out, err = w.cluster.cli("schedule", "trigger", "--follow", "s")
    c.check("its run uses the image", code == 0 and "default command" in out, out + err)
    c.check("a search finds the image", "team/box" in w.cluster.cli("schedule", "list", "--search", "team/box")[1])
    c.check("a crontab export omits it", "container" in "".join(w.cluster.cli("schedule", "export", "--crontab")[1:]))


def test_guide(c, w):
    """Runs the first example with this test's image, which has no network and no Debian files."""
    example = manual.blocks(manual.section("docs/guide/container-jobs.md", "Container jobs"), "sh")[0]
    example = re.sub(r"--image \S+", f"--no-network --image {w.image}", example)
    example = example.replace("/etc/debian_version", "/proc/version").replace("/srv/reports", f"{w.dir}/data")
    for line in [*example.splitlines(), "chronos schedule trigger --follow report"]:
        code, out, err = w.cluster.cli(*shlex.split(line)[1:])
        c.check(f"the guide's example works: {line}", code == 0, out + err)


def test_forwarding(c, w):
    path = w.dir / "forwarded.jsonl"
    w.start_worker("forwards", ("--container-images", w.image, "--forward-output", path))
    job = w.run("--host", "forwards", "--shell", "echo from a container")
    c.check("the output is forwarded", checks.poll_for(
        lambda: b"from a container\n" in forwarded.rebuild(forwarded.read(path)), 10), job)
    w.stop_worker("forwards")


def test_scopes(c, w):
    """This runs last, because it enables authentication, and after test_rootless, which creates the user."""
    admin = {"CHRONOS_TOKEN": w.json("auth", "enable")["token"]}
    worker, team = ({"CHRONOS_TOKEN": w.cli("token", "create", role, "-r", role, "-q", "team", env=admin).strip()}
                    for role in ("worker", "submitter"))

    def run(host, *args):
        return w.cluster.cli("job", "submit", "-q", "team", "--host", host, "--image", w.image, "--no-network",
                             "--follow", "--mount", f"{w.dir}/data:/d", "--", *args, env=team)
    for name, mounts in (("listed", f"{w.dir}/data"), ("anything", "*")):
        w.start_worker(name, ("--container-images", "*", "--container-mounts", mounts, "--default-user", USER),
                       **worker)
    result = run("listed", "touch", "/d/scoped")
    c.check("a scope's container runs as the default user",
            result[0] == 0 and (w.dir / "data/scoped").stat().st_uid == UID, result)
    result = run("anything", "true")
    c.check("unless it could mount that user's files", result[0] != 0 and "needs an account" in result[2], result)


def main():
    if os.geteuid() != 0:
        checks.skip_script("only root can run Podman as several users")
    missing = [p for p in ("podman", "runc", "catatonit", "newuidmap", BUSYBOX) if not shutil.which(p)]
    if missing:
        checks.skip_script(f"not installed: {', '.join(missing)}")
    if not os.environ.get("CHRONOS_TEST_UNSHARED"):
        os.environ["CHRONOS_TEST_UNSHARED"] = "1"
        checks.restart_in_namespaces("--mount", "--net")
    world = Containers()
    checks.run(*checks.bind(world, test_placement, test_results, test_variables, test_allow_lists, test_pull_failures,
                            test_latest,
                            test_termination, test_limits, test_worker_restart, test_kills, test_rootless,
                            test_inputs_and_results, test_submounts, test_digests, test_leftover_files,
                            test_secrets, test_definitions, test_guide, test_forwarding, test_scopes),
               on_failure=lambda: print((world.dir / "box.log").read_text()[-2000:]))


if __name__ == "__main__":
    main()
