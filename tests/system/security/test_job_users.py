#!/usr/bin/env tools/python
"""Goal: a job cannot read more than the token that defined it.

Method: one cluster for each way to run a worker. Jobs print their user id, and test whether they may open the files of
the test's own node, worker and jobs. The test creates no account, so it changes no file of the system.
"""
import os
import pathlib
import pwd
import signal

from tests.system.lib import checks, processes
from tests.system.lib.cluster import BIN, silent_address, temporary_directory
from tests.system.lib.task_worker import post
from tests.system.lib.teams import Teams

NOBODY, DAEMON = (str(pwd.getpwnam(name).pw_uid) for name in ("nobody", "daemon"))
FIRST_ID = 0x70000000
TOO_WIDE = "could read more than its token"
OTHER_USER = "would run it as another user"
ID = ("--", "id", "-u")


class World(Teams):
    def __init__(self, workers: bool = False) -> None:
        checks.need_root("run jobs as other users")
        super().__init__(1, workers=workers, trusted_jobs=False)
        self.dir.chmod(0o711)
        self.a, self.b = (self.token(q, "submitter", "--queue", f"{q}.*", "--allow", "shell") for q in "ab")
        self.ci = self.token("ci", "submitter", "--queue", "default")
        self.wide = self.token("wide", "submitter")

    def worker(self, name: str, *flags: str, scope: str = "", uid: str = "") -> processes.Process:
        """Starts a worker with its own token, as root or as the user `uid`, and waits for its registration."""
        home = self.dir / f"{name}-files"
        if not home.exists():
            home.mkdir(0o711)
            (home / "token").touch(0o600)
            (home / "token").write_text(self.token(name, "worker", *(("--queue", scope) if scope else ())))
            for path in (home, home / "token"):
                os.chown(path, int(uid or 0), int(uid or 0))
        prefix = ("setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups") if uid else ()
        process = self.cluster.start_worker(name, "--token-file", str(home / "token"), *flags, prefix=prefix,
                                            data_dir=str(home / "data"))
        self.command(self.admin, scope.replace("*", "x") or "default", "--host", name, "--", "true")
        return process

    def command(self, token: str, queue: str, *args: str) -> str:
        return self.output(self.must("job", "submit", "-q", queue, *args, token=token))

    def apply(self, token: str, name: str, body: str) -> tuple[int, str, str]:
        path = self.dir / f"{name}.yaml"
        path.write_text(f"source: {name}\nschedules:\n  - {{name: {name}, cron: '@manual', {body}}}\n")
        return self.attempt("schedule", "apply", "-f", str(path), token=token)

    def trigger(self, name: str, *args: str, token: str = "") -> str:
        return self.output(self.must("schedule", "trigger", name, *args, token=token))


def packaged() -> World:
    w = World()
    w.worker("host", "--default-user", "nobody", "--users", "root", "--scope-users", "mapped.*=daemon")
    return w


def test_jobs(c: checks.Checks) -> None:
    w = packaged()
    a, b = w.command(w.a, "a.x", *ID), w.command(w.b, "b.x", *ID)
    c.check("each scope has its own user", a != b and min(int(a), int(b)) >= FIRST_ID, (a, b))
    c.equal("and only its own group", w.command(w.a, "a.y", "--", "id", "-G"), a)
    c.equal("another token of the scope shares it",
            w.command(w.token("a2", "operator", "--queue", "a.*"), "a.y", *ID), a)
    c.equal("a single team has the default user",
            [w.command(t, "default", *ID) for t in (w.admin, w.wide, w.ci)], [NOBODY] * 3)
    c.equal("a setting assigns an account",
            w.command(w.token("m", "submitter", "--queue", "mapped.eu"), "mapped.eu", *ID), DAEMON)
    chooser = w.token("u", "submitter", "--queue", "a.*", "--allow", "user")
    c.equal("a job may request a user", w.command(chooser, "a.x", "--user", "root", *ID), "0")
    c.equal("a job that starts as under cron needs no account", w.command(w.a, "a.x", "--like-cron", *ID), a)
    home = w.command(w.a, "a.x", "--shell", "echo kept > ~/file; echo $HOME")
    c.equal("its files are private in any directory, unlike those of an account",
            [w.command(t, "a.x", "--shell", "umask") for t in (w.a, w.admin)], ["0077", "0022"])
    c.equal("the home directory is permanent", w.command(w.a, "a.x", "--shell", "cat ~/file"), "kept")

    w.must("secret", "set", "key", "-q", "a.*", stdin="value-of-team-a")
    for token in (w.a, w.admin):
        holder = w.must("job", "submit", "-q", "a.x", "--secret", "K=key", "--secret-file", "F=key", "--shell",
                        'test -r "$F" && echo /proc/$$/environ $F $PWD; exec sleep 60', token=token)
        paths = checks.wait_for(lambda job=holder: w.must("job", "logs", job), 20, 0.05)
        probe = (f"for f in {paths} {home}/file {w.dir}/host-files/token; "
                 "do (: <$f) 2>/dev/null && echo $f; done; echo end")
        c.equal("another scope opens no file of a job, its home or the worker",
                w.command(w.b, "b.x", "--shell", probe), "end")
        w.must("job", "cancel", holder)

    failed = w.must("job", "submit", "-q", "a.x", "--shell", "id -u; false", token=w.a)
    w.finish(failed)
    w.must("job", "retry", failed)
    why = w.attempt("why", failed)[1]
    c.check("the explanation of a failure names the scope's user and the setting",
            "user of the scope a.*" in why and "worker.scope_users" in why, why)
    c.equal("an admin's retry keeps the user", w.output(w.read("job", "get", failed)["retried_as"]), a)
    spec = w.read("job", "get", failed)["spec"]
    c.equal("the job shows the scope", spec["author_scope"], "a.*")
    for token, queue, user in ((w.b, "b.x", b), (w.admin, "a.x", NOBODY)):
        _, body = post(w.node.address, "jobs", {"spec": {**spec, "queue": queue}}, token)
        c.equal("a copy belongs to its submitter", w.output(body["job_id"]), user)
    keyed = [w.must("job", "submit", "--idempotency-key", "once", *ID, token=token) for token in (w.wide, w.admin)]
    c.equal("the scope is not part of a keyed request", keyed[0], keyed[1])
    _, body = post(w.node.address, "jobs/batch", {"jobs": [{"spec": {"queue": "a.x", "shell": "id -u"}}]}, w.a)
    c.equal("a bulk submit records the scope", w.output(body["results"][0]["job_id"]), a)
    w.cluster.stop()


def test_schedules(c: checks.Checks) -> None:
    w = packaged()
    a = w.command(w.a, "a.x", *ID)
    own, edited = "job: {queue: a.x, command: [id, -u]}", "job: {queue: a.x, command: [id, -ru]}"
    w.apply(w.a, "team", own)
    c.equal("a run has the author's user", w.trigger("team"), a)
    c.equal("the definition is returned as it was sent",
            w.attempt("schedule", "apply", "--check", "-f", str(w.dir / "team.yaml"))[0], 0)
    c.equal("an admin's edit keeps the user", (w.apply(w.admin, "team", edited)[0], w.trigger("team")), (0, a))
    c.equal("so do an admin's variables", w.trigger("team", "--env", "X=1"), a)
    c.check("a move out of the scope is rejected", OTHER_USER in w.apply(w.admin, "team", own.replace("a.x", "b.x"))[2])
    w.must("schedule", "rename", "team", "renamed")
    c.equal("a rename keeps the user", w.trigger("renamed"), a)

    w.apply(w.admin, "ops", own)
    c.check("a team cannot give an admin's schedule another command", OTHER_USER in w.apply(w.a, "ops", edited)[2])
    w.rejects(c, OTHER_USER, "schedule", "trigger", "ops", "--env", "X=1", token=w.a)
    c.equal("it can change the limits", w.apply(w.a, "ops", own.replace("{", "{run_timeout: 1m, "))[0], 0)
    c.equal("and trigger it", w.trigger("ops", token=w.a), NOBODY)

    w.apply(w.admin, "nightly", "job: {command: [id, -u]}")
    c.equal("the token for CI edits an admin's schedule", w.apply(w.ci, "nightly", "job: {command: [id, -ru]}")[0], 0)
    c.equal("which keeps the default user", w.trigger("nightly", "--env", "X=1", token=w.ci), NOBODY)

    steps = ("steps: [{name: list, job: {queue: a.x, shell: 'echo [1] > $CHRONOS_RESULT'}}, "
             "{name: item, after: [list], for_each: list, job: {queue: a.x, shell: 'id -u >> ~/ids'}}, "
             "{name: last, after: [item], job: {queue: a.x, shell: 'id -u >> ~/ids; false'}}]")
    c.equal("a team defines a workflow", w.apply(w.a, "flow", steps)[0], 0)
    run = w.must("schedule", "trigger", "flow", "--env", "X=1", token=w.a)
    for count in (2, 3):
        checks.wait_for(lambda n=count: w.command(w.a, "a.x", "--shell", "cat ~/ids; true").split() == [a] * n, 20, 0.1)
        if count == 2:
            checks.wait_for(lambda: w.attempt("workflow", "rerun", run)[0] == 0, 20, 0.1)
    c.equal("its steps, items and reruns have the team's user", w.command(w.a, "a.x", "--shell", "sort -u ~/ids"), a)
    views = [w.must("schedule", *view, "-o", "json") for view in (("list",), ("get", "flow"), ("revisions", "renamed"))]
    c.check("no definition shows the scope", not any('"a.*"' in view for view in views), views)
    w.apply(w.admin, "opsflow", "steps: [{name: only, job: {queue: a.x, command: [id]}}]")
    w.rejects(c, "declare the values", "schedule", "trigger", "opsflow", "--env", "X=1", token=w.a)
    w.cluster.stop()


def test_embedded_in_root(c: checks.Checks) -> None:
    w = World(workers=True)
    c.equal("an admin's job runs as the server", w.command(w.admin, "default", *ID), "0")
    users = {w.command(token, "default", *ID) for token in (w.wide, w.ci)}
    c.check("no other job runs as root", len(users) == 2 and "0" not in users, users)
    c.equal("a job reaches its home inside the node's directory",
            w.command(w.wide, "default", "--", "sh", "-c", "touch ~/file && ls ~"), "file")
    files = [str(p) for p in pathlib.Path(w.node.data_dir).rglob("*") if p.is_file() and p.stat().st_size]
    c.require("the node has an admin token", any(f.endswith("admin-token") for f in files))
    probe = 'for f; do test -r "$f" && echo "$f"; done; echo end'
    c.equal("a job reads no file of the node",
            w.command(w.wide, "default", "--", "sh", "-c", probe, "sh", *files), "end")
    w.cluster.stop()


def test_one_user(c: checks.Checks) -> None:
    w = World()
    waiting = w.must("job", "submit", "-q", "a.x", *ID, token=w.a)
    w.worker("shared", uid=NOBODY)
    c.equal("a worker runs the commands of a token as wide as its own", w.command(w.wide, "a.x", *ID), NOBODY)
    c.equal("and leaves a narrower one waiting", w.state(waiting), "PENDING")
    why = w.attempt("why", waiting)[1]
    c.check("why names the scope", "commands of the scope a.*" in why, why)
    for token, queue in ((w.a, "a.x"), (w.ci, "default")):
        w.rejects(c, TOO_WIDE, "job", "submit", "-q", queue, *ID, token=token)
    c.check("a schedule is rejected too", TOO_WIDE in w.apply(w.a, "s", "job: {queue: a.x, command: [id]}")[2])
    c.equal("a task is not affected", w.attempt("job", "submit", "-q", "a.x", "--task", "t", token=w.a)[0], 0)
    w.worker("team", scope="a.*", uid=DAEMON)
    c.equal("a worker of the scope takes the job", w.output(waiting), DAEMON)
    w.rejects(c, TOO_WIDE, "job", "submit", "-q", "a.x", "--on", "each", *ID, token=w.a)
    w.rejects(c, TOO_WIDE, "job", "submit", "-q", "a.x", *ID, token=w.token("narrow", "submitter", "--queue", "a.x"))
    w.worker("trusting", "--trusted-jobs", uid=NOBODY)
    c.equal("a worker with trusted jobs takes every command", w.command(w.b, "b.x", *ID), NOBODY)
    w.cluster.stop()


def test_user_of_node(c: checks.Checks) -> None:
    """The node and a separate worker run as one user other than root."""
    w = World()
    w.node.kill(signal.SIGTERM)
    for path in (pathlib.Path(w.node.data_dir), *pathlib.Path(w.node.data_dir).rglob("*")):
        os.chown(path, int(DAEMON), int(DAEMON))
    w.node.process = processes.start(["setpriv", f"--reuid={DAEMON}", f"--regid={DAEMON}", "--clear-groups",
                                      *w.node.argv(), "--worker.enabled=true", "--log.level=error"])
    checks.wait_for(lambda: "node1" in w.attempt("worker", "list")[1], 20, 0.1)
    w.worker("local", uid=DAEMON)
    for host in ("node1", "local"):
        w.rejects(c, TOO_WIDE, "job", "submit", "--host", host, *ID, token=w.wide)
        c.equal("an admin's job runs there", w.command(w.admin, "default", "--host", host, *ID), DAEMON)
    w.cluster.stop()


def test_settings(c: checks.Checks) -> None:
    for value, problem in (("a.*", "expected PATTERN=USER"), ("a=", "expected PATTERN=USER"),
                           ("a=root", "cannot be assigned to root")):
        code, _, err = processes.run([BIN, "worker", "--node", silent_address(), "--data-dir", temporary_directory(),
                                      "--scope-users", value])
        c.check(f"--scope-users {value} is rejected", code == 2 and problem in err, err)


checks.run(test_jobs, test_schedules, test_embedded_in_root, test_one_user, test_user_of_node, test_settings)
