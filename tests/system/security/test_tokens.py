#!/usr/bin/env tools/python
"""Nobody gets into a closed cluster without a token, and its work goes on.

Goal: a cluster that is formed closed refuses every call without a token from the first moment, on
every node; a new token opens all of them at once, a revoked one none after a second, and its streams
end; a node without contact says no more than how it is; secrets are in no file but their own, no log,
no backup and no command line; an open cluster is as it was, and closing it costs no running job.
Method: real servers, called with tokens that the command line made.
"""
import base64
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import signal
import stat
import time
import urllib.error
import urllib.request

import grpc

from tests.system.lib import checks, processes, rpc
from tests.system.lib.cluster import BIN, Cluster, cli, temporary_directory

DENIED = grpc.StatusCode.UNAUTHENTICATED


def code(call):
    """How it ended; OK when it was answered."""
    try:
        call()
        return grpc.StatusCode.OK
    except grpc.RpcError as e:
        return e.code()


def token_of(world, *args):
    status, out, err = world.cli("token", "create", *args, env={"CHRONOS_TOKEN": world.token})
    if status != 0:
        raise checks.Abort(err)
    return out.strip()


def test_formed_closed(c, world):
    for n in world.nodes:
        os.makedirs(n.data_dir, mode=0o700)
        n.start()
    strangers = [rpc.Client(n.address) for n in world.nodes]
    path = pathlib.Path(world.nodes[0].data_dir, "admin-token")
    seen = set()

    def formed():
        seen.update(code(lambda s=s: s.list_page(timeout=1)) for s in strangers)
        return path.exists()
    c.require("the first admin's token is in a file", checks.poll_for(formed, 10))
    c.check("nobody came in before it was there", grpc.StatusCode.OK not in seen, seen)
    c.equal("which only its owner may read", stat.S_IMODE(path.stat().st_mode), 0o600)
    world.token = path.read_text("ascii").strip()
    c.require("with it the cluster is ready, workers included", world.wait_ready())
    c.equal("without it nobody is answered", {code(s.status) for s in strangers}, {DENIED})
    with urllib.request.urlopen(f"http://{world.nodes[0].address}/healthz", timeout=5 * checks.patience()) as page:
        c.equal("but probes", page.status, 200)
    status, out, err = world.cli("job", "submit", "--follow", "--", "env",
                                 env={"CHRONOS_TOKEN": world.token})
    c.check("a job runs, and sees no token", status == 0 and "PATH=" in out and "chr_" not in out,
            (status, out, err))


def test_worker(c, world):
    """On another host: it shows a token of its own, and its jobs do not get it."""
    token = token_of(world, "host7", "--role", "worker")
    with open(f"{world.directory}/host7.log", "ab") as log:
        worker = processes.start([BIN, "worker", "--node", world.addresses, "--id", "host7",
                                  "--data-dir", temporary_directory()], stdout=log, stderr=log,
                                 env={**os.environ, "CHRONOS_TOKEN": token})
    status, out, err = world.cli("job", "submit", "--host", "host7", "--follow", "--", "env",
                                 env={"CHRONOS_TOKEN": world.token})
    c.check("its job runs, and sees no token", status == 0 and "PATH=" in out and "chr_" not in out,
            (status, out, err))
    c.equal("the token is good for nothing else", code(rpc.Client(
        world.nodes[0].address, token=token).list_page), grpc.StatusCode.PERMISSION_DENIED)
    worker.send_signal(signal.SIGTERM)
    worker.wait()


def test_revoked(c, world):
    token = token_of(world, "leaver", "--role", "viewer")
    clients = [rpc.Client(n.address, token=token) for n in world.nodes]
    c.equal("a new token is good on every node at once",
            {code(x.list_page) for x in clients},
            {grpc.StatusCode.OK})
    watches = [x.watch() for x in clients]
    for w in watches:
        next(w)  # it is open
    status, _, err = world.cli("token", "revoke", "leaver", env={"CHRONOS_TOKEN": world.token})
    since = time.monotonic()
    c.equal(f"it is revoked {err}", status, 0)
    c.check("after that no node takes it", checks.poll_for(
        lambda: all(code(x.list_page) == DENIED for x in clients), 5, 0.01))
    took = time.monotonic() - since
    c.check(f"within a second: {took * 1000:.0f} ms", took < checks.patience(), took)
    ends = {code(lambda w=w: list(w)) for w in watches}
    took = time.monotonic() - since
    c.equal("streams that it had opened end", ends, {grpc.StatusCode.PERMISSION_DENIED})
    c.check(f"as soon: {took * 1000:.0f} ms", took < 2 * checks.patience(), took)


def test_rejected_worker(c, world):
    """An autoscaler relies on the exit of a worker that gets no jobs."""
    token = world.must("token", "create", "no-worker", "--role", "viewer").strip()
    status, _, err = cli("worker", "--node", world.nodes[0].address, "--data-dir", f"{world.directory}/rejected",
                         "--exit-when-idle", "100ms", env={"CHRONOS_TOKEN": token})
    c.check("an idle worker that is rejected exits with an error", status == 1 and "rejects this worker" in err, err)


def page_of(connection, path, token, meanwhile=lambda: None):
    """The status of the answer."""
    connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
    meanwhile()
    answer = connection.getresponse()
    answer.read()
    return answer.status


def test_behind(c, world):
    """The request is there before the node has heard of its token."""
    for number, path in enumerate(("/metrics", "/openapi.json", "/v1/jobs")):
        leader = world.leader()
        late = next(n for n in world.nodes if n is not leader)
        with contextlib.closing(http.client.HTTPConnection(late.address, timeout=30)) as connection:
            c.equal(f"{path}: a known token", page_of(connection, path, world.token), 200)
            late.freeze()
            try:
                status, out, err = cli("token", "create", f"new{number}", "--role", "viewer",
                                       address=leader.address, env={"CHRONOS_TOKEN": world.token})
                c.require("a token is made without the node", status == 0, err)
                c.equal(f"{path}: the node takes it",
                        page_of(connection, path, out.strip(), late.thaw), 200)
            finally:
                late.thaw()
            c.equal(f"{path}: but none that nobody has made", page_of(connection, path, "chr_no"), 401)


def test_sharing_behind(c, world):
    """A request arrives before the node has heard that another team's calendar is private, or shared again."""
    team = world.must("token", "create", "sharing", "--role", "operator", "--queue", "sharing").strip()
    world.must("calendar", "set", "weekend", "-", stdin=b"sat\n")
    for sharing, expected in ("private", 403), ("shared", 200):
        leader = world.leader()
        late = next(n for n in world.nodes if n is not leader)
        spec = {"name": sharing, "cron": ["@yearly"], "skip_days": ["weekend"], "job": {"queue": "sharing", "noop": {}}}
        with contextlib.closing(http.client.HTTPConnection(late.address, timeout=30)) as connection:
            c.equal("the node is up to date", page_of(connection, "/v1/jobs", team), 200)
            late.freeze()
            try:
                status, _, err = cli("calendar", "set", "weekend", "-", "--sharing", sharing, stdin=b"sat\n",
                                     address=leader.address, env={"CHRONOS_TOKEN": world.token})
                c.require("the calendar changes without the node", status == 0, err)
                connection.request("POST", "/v1/schedules", json.dumps({"spec": spec}),
                                   {"Authorization": f"Bearer {team}", "Content-Type": "application/json"})
            finally:
                late.thaw()
            c.equal(f"the node treats the calendar as {sharing}", connection.getresponse().status, expected)


def test_cut_off(c, world):
    """What is refused is refused by the node's own doubt: its state would answer at once."""
    last = world.nodes[2]
    others = world.nodes[:2]
    for n in others:
        n.freeze()
    try:
        c.check("without contact a node answers no good token either", checks.poll_for(
            lambda: code(lambda: last.client.list_page(consistency=1, timeout=1)) !=
            grpc.StatusCode.OK, 10))
        with contextlib.closing(http.client.HTTPConnection(last.address, timeout=30)) as connection:
            connection.request("POST", "/v1/login", f'{{"token": "{world.token}"}}',
                               {"Content-Type": "application/json"})
            _, _, err = world.cli("job", "list", "--stale", "--timeout", "2s", "-a", last.address,
                                  env={"CHRONOS_TOKEN": world.token})
            c.check("the CLI reports the lost quorum", "quorum" in err, err)
            body = connection.getresponse().read().decode()
            c.check("so does a login, which does not suggest a stale read",
                    "cannot reach a quorum" in body and "CONSISTENCY_STALE" not in body, body)
        c.equal("but how it is", code(lambda: last.client.status(local=True)), grpc.StatusCode.OK)
        with contextlib.closing(http.client.HTTPConnection(last.address)) as impatient:
            impatient.request("GET", "/metrics", headers={"Authorization": "Bearer chr_no"})
        with contextlib.closing(http.client.HTTPConnection(last.address, timeout=30)) as connection:
            c.equal("and its metrics", page_of(connection, "/metrics", world.token), 200)
            c.equal("it cannot judge a token that it does not know",
                    page_of(connection, "/metrics", "chr_no"), 503)
    finally:
        for n in others:
            n.thaw()
    c.check("it goes on when the others are back", checks.poll_for(
        lambda: code(lambda: last.client.list_page(timeout=1)) == grpc.StatusCode.OK, 10))


def ask_everything(world, token):
    """All that the API tells the holder of this token, refusals too."""
    told = b""
    for path in ("v1/jobs", "v1/schedules", "v1/queues", "v1/notifiers", "v1/cluster", "v1/cluster/log",
                 "v1/audit", "v1/tokens", "v1/caller", "metrics"):
        request = urllib.request.Request(f"http://{world.nodes[0].address}/{path}",
                                         headers={"Authorization": f"Bearer {token}"})
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                told += answer.read()
        except urllib.error.HTTPError as refusal:
            told += refusal.read()
    return told


def test_secrets(c, world):
    """The canaries are real: every token that this script has seen."""
    tokens = [world.token, token_of(world, "canary", "--role", "operator", "--queue", "q")]
    tokens += [token_of(world, f"canary-{role}", "--role", role) for role in ("viewer", "submitter", "admin")]
    told = b"".join(ask_everything(world, token) for token in tokens)
    c.check("the API tells of them", b"canary-viewer" in told, told[:300])
    pathlib.Path(world.directory, "answers").write_bytes(told)
    tokens += [p.read_text("ascii").strip() for p in pathlib.Path(world.directory).rglob("*-token")]
    status, _, err = world.cli("backup", "create", f"{world.directory}/backup",
                               env={"CHRONOS_TOKEN": world.token})
    c.equal(f"a backup {err}", status, 0)
    code(rpc.Client(world.nodes[0].address, token=tokens[1][:-1] + "0").status)  # it is logged
    lines = [pathlib.Path(f"/proc/{pid}/cmdline").read_bytes() for n in world.nodes
             for pid in (n.pid, n.worker_pid)]
    for n in world.nodes:
        n.kill(signal.SIGABRT)  # what a crash leaves is searched, too
    forms = []
    for secret in {t.split("_")[2] for t in tokens}:
        raw = bytes.fromhex(secret)
        forms += [secret[:24].encode(), secret[:24].upper().encode(), raw[:12],
                  base64.b64encode(raw)[:16]]
    files = [p for p in pathlib.Path(world.directory).rglob("*")
             if p.is_file() and not p.name.endswith("-token")]
    found = [str(p) for p in files if any(f in p.read_bytes() for f in forms)]
    c.check(f"{len(forms)} forms of {len(forms) // 4} secrets are in none of {len(files)} files",
            len(forms) >= 40 and not found, found)
    c.check("nor on a command line", not any(f in line for f in forms for line in lines), lines)


def test_closed_later(c):
    """The open cluster knows nothing of tokens, as before."""
    world = Cluster(1)
    client = world.nodes[0].client
    release = pathlib.Path(world.directory, "release")
    job = client.submit(rpc.shell(f"until [ -e {release} ]; do sleep 0.05; done")).job_id
    c.require("a job runs in an open cluster", checks.poll_for(
        lambda: client.get(job).state == rpc.RUNNING, 10))
    status, out, err = world.cli("auth", "enable")
    c.equal(f"it is closed {err}", status, 0)
    c.check("and asks whoever was there already", checks.poll_for(
        lambda: code(lambda: client.get(job)) == DENIED, 5))
    world.token = out.strip()
    world.nodes[0].forget_client()
    client = world.nodes[0].client
    c.require("its worker comes back by itself", world.wait_ready())
    release.touch()
    c.check("the job goes on as if nothing had been", checks.poll_for(
        lambda: client.get(job).state == rpc.COMPLETED, 10) and client.get(job).attempt == 1,
            client.get(job))
    lost, node = world.token, world.nodes[0]
    node.kill(signal.SIGTERM)
    node.flags = ["--new-admin-token"]
    node.start()
    path = pathlib.Path(node.data_dir, "admin-token")
    c.check("when the token is lost, who can start a node gets another one", checks.poll_for(
        lambda: path.read_text("ascii").strip() != lost, 10))
    world.token = path.read_text("ascii").strip()
    status, _, err = world.cli("auth", "disable", env={"CHRONOS_TOKEN": world.token})
    c.equal(f"it is opened again {err}", status, 0)
    c.equal("and asks nobody", code(rpc.Client(world.nodes[0].address).status),
            grpc.StatusCode.OK)
    world.nodes[0].kill(signal.SIGTERM)


def validates_alone(world):
    """Returns True if a follower handles a write with a token while the other nodes are stopped."""
    leader = world.leader()
    follower = next(node for node in world.nodes if node is not leader)
    others = [node for node in world.nodes if node is not follower]
    client = rpc.Client(follower.address, token="unused")
    code(lambda: client.submit(rpc.shell("true", queue="invalid name")))  # This call confirms the follower's state.
    for node in others:
        node.freeze()
    result = code(lambda: client.submit(rpc.shell("true", queue="invalid name"), timeout=0.3))
    for node in others:
        node.thaw()
    return result == grpc.StatusCode.INVALID_ARGUMENT


def test_enabled_before_a_crash(c):
    """Node 2 applied `auth enable` before it crashed, and node 3 was down and missed it."""
    world = Cluster(3, workers=False)
    first, crashed, absent = world.nodes
    # A node without the feature level would check each call again after a read barrier.
    c.require("node 3 has the feature level", checks.poll_for(
        lambda: (s := absent.status()) and s.feature_level >= 5, 10))
    c.check("without authentication, a token does not cause a read barrier for each write",
            checks.poll_for(lambda: validates_alone(world), 20))
    absent.kill(signal.SIGTERM)
    c.require("the other nodes have a leader", world.leader())
    status, token, err = cli("auth", "enable", address=first.address)
    c.check("authentication is enabled", status == 0, err)
    c.require("the change is flushed", checks.poll_for(lambda: "snapshot index=" in crashed.log(), 10))
    first.kill()
    crashed.kill()

    crashed.start()
    c.check("a crashed node requires a token without a quorum", checks.poll_for(
        lambda: code(lambda: rpc.Client(crashed.address).status(local=True)) == DENIED, 10))
    crashed.kill()

    absent.start()
    client = rpc.Client(absent.address)
    c.require("the absent node serves", checks.poll_for(
        lambda: code(lambda: rpc.Client(absent.address).status(local=True)) == grpc.StatusCode.OK, 10))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        write = pool.submit(code, lambda: client.submit(rpc.shell("true")))
        read = pool.submit(code, client.list_page)
        admin = rpc.Client(absent.address, token=token.strip())
        admin_write = pool.submit(code, lambda: admin.submit(rpc.shell("true")))
        admin_read = pool.submit(code, admin.list_page)
        first.start()
        crashed.start()
        c.equal("it rejects a write that waited for a leader", write.result(), DENIED)
        c.equal("it rejects a read that waited for a leader", read.result(), DENIED)
        c.equal("it accepts such a write with a token", admin_write.result(), grpc.StatusCode.OK)
        c.check("and such a read succeeds or can be retried",
                admin_read.result() in (grpc.StatusCode.OK, grpc.StatusCode.UNAVAILABLE), admin_read.result())
    c.check("it then requires a token", checks.poll_for(lambda: code(client.list_page) == DENIED, 10))


def main():
    world = Cluster(3, flags=("--security.tokens", "--log.level", "debug"), start=False)
    checks.run(*checks.bind(world, test_formed_closed, test_worker, test_revoked, test_behind, test_sharing_behind,
                             test_rejected_worker, test_cut_off, test_secrets),
               test_closed_later, test_enabled_before_a_crash, on_failure=world.print_logs)


if __name__ == "__main__":
    main()
