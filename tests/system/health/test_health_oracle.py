#!/usr/bin/env tools/python
"""The oracle of the generated test of health accepts valid histories, and names the rule that an invalid one breaks.

Method: each history is written out. It has one inspection, at second 1000.
"""
from tests.system.health import generated_oracle, generated_views
from tests.system.health.generated_record import CRITICAL, OK, WARNING, Inspection, Outcome, Record
from tests.system.lib import checks

ALERTS = {OK: {}, WARNING: {"A": "warning"}, CRITICAL: {"A": "critical", "B": "warning"}}


def judge(verdict, operations=(), outcomes=(), facts=("quorum", "worker"), **views):
    """Returns the rules that are broken. All views show the verdict, unless `views` has another value."""
    fields = {"status_text": "Health  OK" if verdict == OK else "Health  needs attention", "overview": verdict,
              "metric": verdict, "alerts": ALERTS[verdict]}
    record = Record(list(enumerate(operations)), [Outcome(100 + 5 * i, *x) for i, x in enumerate(outcomes)],
                    [Inspection(1000, frozenset(facts), verdict, **fields | views)])
    return [violation.kind.partition(":")[0] for violation in generated_oracle.violations(record)]


def notifications(*types, to="ops", **data):
    return [{"to": to, "type": kind, "data": data} for kind in types]


def test_agreed(c):
    c.equal("a healthy cluster", judge(OK), [])
    for name, value in {"status_text": "Health  OK", "overview": WARNING, "metric": None,
                        "alerts": ALERTS[WARNING]}.items():
        c.equal(f"another {name}", judge(CRITICAL, ["kill worker"], facts=["quorum"], **{name: value}), ["Agreed"])


def test_noticed_and_quiet(c):
    broken, run = ["break_work http"], [("http", False)] * 70 + [("http", True)] * 20
    c.equal("a reported run of failures", judge(WARNING, broken, run), [])
    c.equal("an unreported one", judge(OK, broken, run), ["Noticed"])
    c.equal("one that has ended", judge(OK, broken, [*run, ("http", False)]), [])
    c.equal("no workers, as a warning", judge(WARNING, ["stop worker"], facts=["quorum"]), ["Noticed"])
    c.equal("a warning without a cause", judge(WARNING, ["traffic http"], [("http", True)]), ["Quiet"])
    c.equal("a warning after the recovery", judge(WARNING, broken, is_final=True), ["Quiet"])


def test_notified(c):
    events = notifications("job.broken", "job.fixed", "job.broken", task="invoice")
    c.equal("a recovery comes last", judge(OK, is_final=True, notifications=events[:2]), [])
    c.equal("a failure comes last", judge(OK, is_final=True, notifications=events), ["Notified"])
    for to, expected in ("owner", []), ("ops", ["Notified"]):
        c.equal(f"the failure of a deleted schedule goes to {to}",
                judge(OK, ["delete payout"], [("payout", True)], notifications=notifications("job.broken", to=to)),
                expected)


def test_usable(c):
    for text, expected in ("no leader", []), ("Connection refused", ["Usable"]):
        c.equal(text, judge(CRITICAL, ["kill node 2"], facts=[], metric=None, errors=[text]), expected)
    for command, word in ("job list --state failed", None), ("job lsit", "lsit"), ("why NAME --deep", "--deep"):
        c.equal(command, generated_views.command_error(f"chronos {command}"), word)


if __name__ == "__main__":
    checks.run(test_agreed, test_noticed_and_quiet, test_notified, test_usable)
