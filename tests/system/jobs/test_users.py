#!/usr/bin/env tools/python
"""Jobs get what they ask of a host, where it is, and passwords stay there.

Goal: a job of a user runs at the one worker of several that allows it, and waits for it while it is
away; what nobody allows fails at once and says who is allowed. A password of an env_file reaches the
job and is in no file of the cluster, whatever form it takes. Jobs of another user find nothing of the
server's. Only root can start jobs as others: without it the parts with users are skipped.
"""
import base64
import os
import pathlib
import signal

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import BIN, Cluster, free_base_port, temporary_directory

ROOT = os.geteuid() == 0
PASSWORD = "c4nary-3c1f\u00e4 %&"


def start_worker(world, name, directory, *flags):
    return world.start_worker(name, *flags, data_dir=directory)


def submit(world, *args):
    """The job as it ended."""
    code, out, err = world.cli("job", "submit", *args)
    if code != 0:
        raise AssertionError((args, code, out, err))
    client, job = world.live()[0].client, out.strip()
    checks.wait_for(lambda: client.get(job).state not in (rpc.PENDING, rpc.RUNNING), 20)
    return client.get(job)


def test_placement(c, world):
    checks.need_root("run jobs as other users")
    directory = temporary_directory()
    db = start_worker(world, "db", directory, "--users", "daemon", "--slots", "2")
    c.require("the worker is there", checks.poll_for(
        lambda: any(w.id == "db" for w in world.leader().status(local=False).workers), 20))
    jobs = [submit(world, "--user", "daemon", "--", "id", "-un") for _ in range(5)]
    c.check("each runs where its user is allowed, at the first try",
            all(j.worker_id == "db" and j.attempt == 1 and j.output_tail == b"daemon\n"
                for j in jobs), jobs)
    j = submit(world, "--user", "games", "--", "true")
    c.check("nobody allows it: it fails at once and says so", j.state == rpc.FAILED and
            j.attempt == 1 and "worker.users" in j.failure_message, j)
    db.send_signal(signal.SIGTERM)
    db.wait()
    code, waiting, _ = world.cli("job", "submit", "--user", "daemon", "--", "true")
    c.equal("submitted while the worker is away", code, 0)
    c.check("why says what it waits for", checks.poll_for(
        lambda: "(user:daemon)" in world.cli("why", waiting.strip())[1], 30, 0.5),
        world.cli("why", waiting.strip()))
    db = start_worker(world, "db", directory, "--users", "daemon", "--slots", "2")
    client = world.live()[0].client
    c.check("it runs when the worker is back", checks.poll_for(
        lambda: client.get(waiting.strip()).state == rpc.COMPLETED, 30), client.get(waiting.strip()))
    db.send_signal(signal.SIGTERM)
    db.wait()


def test_password(c, world):
    file = pathlib.Path(temporary_directory()) / "variables"
    file.write_text(f"PASSWORD='{PASSWORD}'\n", encoding="utf-8")
    file.chmod(0o600)
    want = str(len(PASSWORD.encode())).encode()
    j = submit(world, "--env-file", str(file), "--shell", 'printf %s "$PASSWORD" | wc -c')
    c.check("the job has it", j.state == rpc.COMPLETED and j.output_tail.strip() == want, j)
    file.write_text(f"{PASSWORD}\n", encoding="utf-8")
    j = submit(world, "--env-file", str(file), "--", "true")
    c.check("a wrong line is told by its number", j.state == rpc.FAILED and
            "line 1" in j.failure_message, j)
    code, _, err = world.cli("backup", "create", f"{world.directory}/backup")
    c.equal(f"a backup {err}", code, 0)
    raw = PASSWORD.encode()
    forms = [raw[:11], base64.b64encode(raw)[:16], raw.hex().encode()[:22]]
    found = [str(p) for p in pathlib.Path(world.directory).rglob("*") if p.is_file() and
             any(f in p.read_bytes() for f in forms)]
    c.check("it is in no file of the cluster", not found, found)


def test_closed(c, world):
    checks.need_root("run jobs as other users")
    os.chmod(world.directory, 0o711)
    node = world.nodes[0]
    # All that it can reach of the node's directory, but its own private one.
    look = (f"cd {node.data_dir}/worker/work && cd / && "
            f"for f in {node.data_dir}/* {node.data_dir}/worker/* $(ls {node.data_dir}) "
            f"{node.data_dir}/meta {node.data_dir}/server.pid {node.data_dir}/worker/journal; do "
            "cat $f && echo READ $f; (: >> $f) && echo WROTE $f; done 2>/dev/null; echo looked")
    j = submit(world, "--user", "nobody", "--shell", look)
    c.check("a job of another user reads and writes nothing of the node's",
            j.output_tail == b"looked\n", j)


def test_misspelt(c, world):
    """A user that is not there is told at the start, not by the first job of the night."""
    checks.need_root("run jobs as other users")
    directory = temporary_directory()
    p = start_worker(world, "misspelt", directory, "--users", "daemon,nosuch", "--default-user",
                     "nobdy")
    log = pathlib.Path(f"{world.directory}/misspelt.log")
    c.check("the worker's log names both", checks.poll_for(
        lambda: 'user "nosuch"' in log.read_text("utf-8") and 'user "nobdy"' in
        log.read_text("utf-8"), 10) and '"daemon"' not in log.read_text("utf-8"),
            log.read_text("utf-8"))
    p.send_signal(signal.SIGTERM)
    p.wait()
    port = free_base_port(1)
    code, _, err = processes.run([BIN, "server", "--node.data_dir", temporary_directory() + "/n",
                                  "--node.listen", f"127.0.0.1:{port}", "--node.peer_listen",
                                  f"127.0.0.1:{port + 2}", "--bootstrap", "--worker.users", "a b"],
                                 seconds=10)
    c.check("a server refuses what is no list of names", code == 78 and "names separated by commas"
            in err, (code, err))


def main():
    world = Cluster(1, flags=("--worker.users", "nobody", "--worker.lease", "3s",
                              "--worker.heartbeat_interval", "1s") if ROOT else ())
    checks.run(*checks.bind(world, test_placement, test_password, test_closed,
                             test_misspelt),
               on_failure=world.print_logs)


if __name__ == "__main__":
    main()
