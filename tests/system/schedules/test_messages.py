#!/usr/bin/env tools/python
"""Messages to the world outside: who hears of what, how often, and what the receiver may do.

Goal: what breaks is told once, after the last retry, and once more when it is well again; signed, in
order, also when the leader is killed in between. Method: real nodes; receivers of webhooks and mails
inside this script, on loopback. Nothing else is ever connected to.
"""
import base64
import email
import email.policy
import hashlib
import hmac
import json
import pathlib
import threading

from tests.system.lib import checks, rpc
from tests.system.lib.fixture import Fixture
from tests.system.lib.receiver import MailServer, Receiver


class Messages(Fixture):
    def __init__(self):
        self.receiver = Receiver()
        self.mails = MailServer()
        super().__init__(3, flags=[
            "--notify.allow_addresses", "127.0.0.1", "--notify.heartbeat", self.receiver.url + "/beat",
            "--notify.smtp", self.mails.url, "--notify.mail_from", "chronos@example.com"])
        self.secret = ""

    def create(self, name, *args):
        out = self.cli("notify", "create", name, *args, "-o", "json")
        return json.loads(out).get("secret", "")

    def notifier(self, name):
        return json.loads(self.cli("notify", "get", name, "-o", "json"))["notifier"]

    def job(self, *args):
        """Its id, once it has ended."""
        _, out, err = self.cluster.cli("job", "submit", "--wait", "-o", "json", *args)
        if not out:
            raise checks.Abort(err)
        return json.loads(out)["id"]

    def retry(self, job):
        """Run it again; the new job, when it has ended."""
        self.cli("job", "retry", job)
        client = self.cluster.nodes[0].client

        def ended():
            return next((j for j in client.list() if j.retry_of == job and
                         j.state in rpc.TERMINAL), None)
        return checks.poll_for(ended, 10)

    def told(self, path, count):
        """The messages that arrived there, when there are as many."""
        checks.wait_for(lambda: len(self.receiver.of(path)) >= count, 10)
        return self.receiver.of(path)


def is_signed(request, secret):
    """As standardwebhooks.com says; computed here by another library."""
    h = {k.lower(): v for k, v in request.headers.items()}
    text = f"{h['webhook-id']}.{h['webhook-timestamp']}.".encode() + request.body
    key = base64.b64decode(secret.removeprefix("whsec_"))
    wanted = "v1," + base64.b64encode(hmac.new(key, text, hashlib.sha256).digest()).decode()
    return wanted in h["webhook-signature"].split(" ")


def mail_of(text):
    return email.message_from_bytes(text, policy=email.policy.default)


def id_of(request):
    return {k.lower(): v for k, v in request.headers.items()}["webhook-id"]


def test_heartbeat(c, w):
    beats = w.told("/beat", 1)
    c.equal("a leader calls at once", [(b.method, b.body) for b in beats], [("GET", b"")])


def test_broken_and_fixed(c, w):
    w.secret = w.create("ops", "--webhook", w.receiver.url + "/ops")
    c.check("a secret is made and shown", w.secret.startswith("whsec_"))
    mark = pathlib.Path(w.cluster.directory, "disk")
    job = w.job("--retry", "1", "--retry-delay", "10ms", "--shell",
                f"[ -f {mark} ] || {{ echo 'no \"disk\"'; exit 7; }}")
    first = w.told("/ops", 1)
    body = json.loads(first[0].body)
    data = body["data"]
    c.equal("one message, after the last retry", (body["type"], data["job_id"], data["attempt"]),
            ("job.broken", job, 2))
    c.equal("it has what decides", (data["exit_code"], data["output"], data["why"]),
            (7, 'no "disk"\n', "exit code 7"))
    c.check("it is signed", is_signed(first[0], w.secret), first[0].headers)
    again = w.retry(job)
    c.equal("one that fails again is no news", (again.state, len(w.receiver.of("/ops"))),
            (rpc.FAILED, 1))
    mark.touch()
    well = w.retry(again.id)
    both = w.told("/ops", 2)
    c.equal("one message when it is well again", [json.loads(r.body)["type"] for r in both],
            ["job.broken", "job.fixed"])
    c.check("about the job that has completed", well.state == rpc.COMPLETED and
            json.loads(both[1].body)["data"]["job_id"] == well.id, both[1].body)
    c.check("with an id of its own", id_of(both[0]) != id_of(both[1]))


def test_schedule(c, w):
    """Its own rule counts, and a run by hand is a run."""
    w.create("team", "--slack", w.receiver.url + "/team")
    w.cli("schedule", "create", "nightly", "--cron", "@yearly", "--notify-to", "team", "--shell",
          "exit 4")
    w.cli("schedule", "trigger", "nightly")
    told = w.told("/team", 1)
    c.check("a schedule that breaks is told, as Slack wants it", len(told) == 1 and
            "schedule nightly is failing: exit code 4" in json.loads(told[0].body)["text"],
            w.receiver)
    c.equal("to whom it says, and nobody else", len(w.receiver.of("/ops")), 2)
    w.cli("schedule", "update", "nightly", "--notify-to", "none")
    w.cli("notify", "delete", "team")


def test_answers(c, w):
    """A receiver that says 500 is tried again; the id stays."""
    w.receiver.answer("/bad", 500, 204)
    w.create("bad", "--webhook", w.receiver.url + "/bad")
    code, _, err = w.cluster.cli("notify", "test", "bad")
    c.check("a test says what went wrong", code == 1 and "returned HTTP 500" in err, (code, err))
    c.check("so does the list", "returned HTTP 500" in w.cli("notify", "list"))
    both = w.told("/bad", 2)
    c.equal("it is tried again, with the same id", [id_of(r) for r in both], 2 * [id_of(both[0])])
    c.check("and taken", checks.poll_for(lambda: w.notifier("bad")["delivered"] == 1, 5))
    w.receiver.answer("/bad", 410)
    w.cluster.cli("notify", "test", "bad")
    c.check("410 switches it off", checks.poll_for(lambda: w.notifier("bad")["switched_off"], 5))
    w.cli("notify", "delete", "bad")


def test_own_result(c, w):
    """The command "notify test" reports the deliveries that it causes, not an earlier error."""
    w.receiver.answer("/back", 404)
    w.create("back", "--webhook", w.receiver.url + "/back")
    w.cluster.cli("notify", "test", "back")
    w.receiver.answer("/back", 503)
    _, _, err = w.cluster.cli("notify", "test", "back")
    c.check("a test that waits for an earlier notification reports the new error",
            "earlier notification" in err and "HTTP 503" in err, err)
    w.receiver.answer("/back", 204)
    w.receiver.hold("/back")
    threading.Timer(0.5, w.receiver.release, ["/back"]).start()
    code, _, err = w.cluster.cli("notify", "test", "back")
    c.equal("a test succeeds once the receiver has recovered", (code, err), (0, ""))
    w.cli("notify", "delete", "back")


def test_mail(c, w):
    w.create("night", "--email", "oncall@example.com")
    c.check("a mail is sent", "was delivered to night" in w.cli("notify", "test", "night"))
    w.cli("notify", "rule", "--to", "night")
    w.job("--name", "r\u00e4umen\u20ac", "--shell", "printf 'last\\n.\\nline'; exit 1")
    checks.wait_for(lambda: len(w.mails.mails) >= 2, 10)
    sender, to, text = w.mails.mails[-1]
    mail = mail_of(text)
    c.equal("from whom, to whom", (sender, to), ("chronos@example.com", ["oncall@example.com"]))
    c.check("the subject is readable", "r\u00e4umen\u20ac" in mail["Subject"], mail["Subject"])
    c.check("the output is whole", "last\n.\nline" in mail.get_content().replace("\r\n", "\n"))
    w.cli("notify", "rule", "--to", "inherit")
    w.cli("notify", "delete", "night")


def test_crontab(c, w):
    """Whoever MAILTO names hears of those entries, and of nothing else."""
    before = len(w.mails.mails)
    tab = pathlib.Path(w.cluster.directory, "crontab")
    tab.write_text("MAILTO=ann@example.com, root\n0 0 1 1 * echo lost; exit 9\n", encoding="utf-8")
    plan = w.cli("schedule", "import", "--host", "h", "--anywhere", "--dry-run", str(tab))
    c.check("the plan says so", "notifier ann-example.com  emails ann@example.com" in plan, plan)
    c.check("and makes nobody", "ann" not in w.cli("notify", "list"))
    w.cli("schedule", "import", "--host", "h", "--anywhere", str(tab))
    plan = w.cli("schedule", "import", "--host", "h", "--anywhere", str(tab))
    c.check("there is nothing to do then", "0 to create, 0 to change" in plan and
            "notifier" not in plan, plan)
    w.job("--shell", "exit 1")
    name = w.cli("schedule", "list", "-o", "json")
    name = next(s["spec"]["name"] for s in json.loads(name)["schedules"]
                if s["spec"].get("labels", {}).get("crontab.mailto"))
    w.cli("schedule", "trigger", name)
    checks.wait_for(lambda: len(w.mails.mails) > before + 1, 10)
    got = [(m[1], "lost" in mail_of(m[2]).get_content()) for m in w.mails.mails[before:]]
    c.equal("the output and the failure of that entry", got, [(["ann@example.com"], True)] * 2)
    tab.write_text("MAILTO=<ann@>\n0 0 1 1 * echo lost; exit 9\n", encoding="utf-8")
    code, _, err = w.cluster.cli("schedule", "import", "--host", "h", "--anywhere", str(tab))
    c.check("an address that cannot be had is named, and the earlier one stays", code == 0 and
            "could not create a notifier" in err and
            "notify_to: ann-example.com" in w.cli("schedule", "export", name), err)
    w.cli("schedule", "delete", name)
    w.cli("notify", "delete", "ann-example.com")


def test_refused(c, w):
    for name, args, why in (
            ("a", ["--webhook", "ftp://example.com/"], "https://"),
            ("a", ["--webhook", "https://u:p@example.com/"], "user or password"),
            ("a", ["--email", "a@b, c@d"], "one"),
            ("none", ["--webhook", "https://example.com/"], "none"),
            ("a", [], "--webhook")):
        code, out, err = w.cluster.cli("notify", "create", name, *args)
        c.check(f"refused: {name} {args}", code != 0 and why in err, (code, out, err))
    code, _, err = w.cluster.cli("queue", "set", "q", "--notify-to", "nobody-of-this-name")
    c.check("a rule names who is there", code != 0 and "there is no notifier" in err, err)


def test_secrets(c, w):
    """What is written only is nowhere to be read."""
    shown = w.cli("notify", "get", "ops", "-o", "json") + w.cli("notify", "list", "-o", "json") + \
        w.cli("audit", "-o", "json") + w.cli("cluster", "log") + \
        "".join(n.log() for n in w.cluster.nodes)
    c.check("neither secret nor path", w.secret not in shown and w.receiver.url + "/ops" not in shown)


def test_leader_killed(c, w):
    """While the receiver has a message and the answer is on its way."""
    before = len(w.receiver.of("/ops"))
    old = w.cluster.leader()
    other = next(n for n in w.cluster.nodes if n is not old)
    w.receiver.hold("/ops")
    job = other.client.submit(rpc.shell("exit 3")).job_id
    checks.wait_for(lambda: len(w.receiver.of("/ops")) > before, 10)
    old.kill()
    w.receiver.release("/ops")
    c.check("another leads", w.cluster.leader(other_than=old))
    checks.wait_for(lambda: len(w.receiver.of("/ops")) > before + 1, 10)
    checks.wait_for(lambda: w.notifier("ops")["waiting"] == 0, 10)
    got = w.receiver.of("/ops")[before:]
    c.check("the message comes twice at most, with one id", len(got) <= 2 and
            len({id_of(r) for r in got}) == 1 and
            {json.loads(r.body)["data"]["job_id"] for r in got} == {job}, w.receiver)
    c.check("the new leader calls the watcher", len(w.told("/beat", 2)) >= 2)


if __name__ == "__main__":
    world = Messages()
    checks.run(*checks.bind(world, test_heartbeat, test_broken_and_fixed, test_schedule, test_answers,
                            test_own_result, test_mail, test_crontab, test_refused, test_secrets, test_leader_killed),
               on_failure=world.cluster.print_logs)
