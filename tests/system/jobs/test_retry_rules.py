#!/usr/bin/env tools/python
"""Manual retries through a lagging follower, and into a full queue through the command line.

Goal: a follower decides about a retry on current state, and `chronos job retry` reports each job
that a full queue rejects and then stops. Method: a real cluster with authentication and no workers.
A follower is frozen while the others change the state, and finds a request waiting when it resumes.
"""
import contextlib
import http.client
import json
import os
import pathlib

from tests.system.lib import checks, rpc
from tests.system.lib.cluster import Cluster, cli

PERMISSION_DENIED = 7


def admin(world, *args):
    return cli(*args, address=world.leader().address, env={"CHRONOS_TOKEN": world.token})


def must(world, *args):
    status, out, err = admin(world, *args)
    if status != 0:
        raise checks.Abort(f"{args}: {err}")
    return out.strip()


def cancelled(client, **fields):
    job = client.submit(rpc.noop(**fields)).job_id
    client.cancel(job)
    return job


def start(c, world):
    for n in world.nodes:
        os.makedirs(n.data_dir, mode=0o700)
        n.start()
    path = pathlib.Path(world.nodes[0].data_dir, "admin-token")
    c.require("the cluster starts with authentication", checks.poll_for(path.exists, 10))
    world.token = path.read_text("ascii").strip()
    c.require("it reaches feature level 4", world.wait_ready() and checks.poll_for(
        lambda: all((s := n.status()) and s.feature_level >= 4 for n in world.nodes), 10))


def retry_on_lagging_follower(world, token, create_jobs):
    """Retries the jobs that create_jobs(client) creates while the follower is frozen."""
    leader = world.leader()
    late = next(n for n in world.nodes if n is not leader)
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    with contextlib.closing(http.client.HTTPConnection(late.address, timeout=60)) as connection:
        connection.request("GET", "/v1/caller", headers=headers)  # the follower knows the token
        connection.getresponse().read()
        late.freeze()
        try:
            ids = create_jobs(leader.client)
            connection.request("POST", "/v1/jobs/retry", json.dumps({"job_ids": ids}), headers)
        finally:
            late.thaw()
        return ids, json.loads(connection.getresponse().read())


def test_lagging_follower(c, world):
    for name, scope in (("all", ()), ("team", ("--queue", "q"))):
        token = must(world, "token", "create", name, "--role", "submitter", *scope)
        ids, response = retry_on_lagging_follower(world, token, lambda client: [
            cancelled(client, queue="q"), cancelled(client, queue="q", user="daemon")])
        c.equal(f"token {name}: the follower retries a new job, and rejects one that names a user",
                [r["code"] for r in response.get("results", [])], [0, PERMISSION_DENIED])
        c.equal(f"token {name}: only the first job has a retry",
                [bool(world.leader().client.get(i).retried_as) for i in ids], [True, False])


def test_full_queue(c, world):
    client = world.leader().client
    ids = [cancelled(client, queue="small") for _ in range(3)]
    must(world, "queue", "set", "small", "--max-pending", "2")
    status, out, err = admin(world, "job", "retry", *reversed(ids))
    retries = [client.get(i).retried_as for i in ids]
    c.equal("the oldest jobs fill the queue", [bool(r) for r in retries], [True, True, False])
    c.check("the command prints them", all(r in out for r in retries[:2]), out)
    c.check("it fails, and names the rejected job once",
            status == 1 and err.count("max_pending") == 1 and ids[2] in err, (status, err))
    status, _, err = admin(world, "job", "retry", ids[2])
    c.check("it does not wait for the queue", status == 1 and "max_pending" in err, (status, err))
    client.cancel(retries[0])
    must(world, "job", "retry", *ids)
    c.equal("once there is room, the same command retries only the last job",
            [client.get(i).retried_as for i in ids[:2]], retries[:2])
    c.check("which now has a retry", client.get(ids[2]).retried_as)


def test_held_key(c, world):
    submit = ("job", "submit", "-q", "keyed", "--unique", "k")
    first = must(world, *submit, "--queue-timeout", "1s", "--", "true")
    c.require("a job fails", checks.poll_for(lambda: world.leader().client.get(first).state == rpc.FAILED, 20))
    holder = must(world, *submit, "--", "true")
    status, out, err = admin(world, "job", "retry", "--failed", "-q", "keyed", "--dry-run")
    c.check("the dry run lists the job, and says that it does not check the key",
            status == 0 and first in out and "does not check unique keys" in err, (status, out, err))
    for output in ("table", "json"):
        status, out, _ = admin(world, "job", "retry", first, "-o", output)
        c.equal(f"{output}: the retry fails and names the holder", (status, holder in out), (1, True))
    must(world, "job", "cancel", holder)
    c.equal("with the key free, the retry and its repetition succeed",
            [admin(world, "job", "retry", first)[0] for _ in range(2)], [0, 0])


def test_hidden_upstream(c, world):
    """A team exports a schedule whose upstream it cannot see, and applies the file again."""
    must(world, "schedule", "create", "secret", "--cron", "@yearly", "--queue", "other", "--", "true")
    must(world, "schedule", "create", "report", "--after", "secret", "--queue", "q", "--", "true")
    env = {"CHRONOS_TOKEN": must(world, "token", "create", "q", "--role", "submitter", "--queue", "q")}
    status, out, err = world.cli("schedule", "export", env=env)
    c.check("the export hides the upstream", status == 0 and "report" in out and "secret" not in out,
            (status, out, err))
    path = pathlib.Path(world.directory, "schedules.yaml")
    path.write_text(out, "utf-8")
    status, out, err = world.cli("schedule", "apply", "--source=test", "-f", str(path), env=env)
    c.check("the unchanged file can be applied", status == 0, (out, err))
    path.write_text(path.read_text("utf-8").replace("true", "false"), "utf-8")
    status, out, err = world.cli("schedule", "apply", "--source=test", "-f", str(path), env=env)
    c.check("a change is rejected with the reason", status != 0 and "outside the scope" in err, (out, err))
    c.check("the dependency remains", "secret" in must(world, "schedule", "export"))


if __name__ == "__main__":
    cluster = Cluster(3, flags=("--security.tokens",), start=False, workers=False)
    checks.run(*checks.bind(cluster, start, test_lagging_follower, test_full_queue, test_held_key,
                            test_hidden_upstream),
               on_failure=cluster.print_logs)
