"""The rules that the views of health must obey. They read only the operations and the ledger of the jobs.

Agreed:   check, status, the overview, the metric and the alerts have the same verdict.
Noticed:  a part of the system that is unhealthy makes check report at least the severity that the manual gives.
Quiet:    check is OK while nothing is wrong, even if a job fails occasionally, and again after a recovery.
Steady:   an alarm for failing work stays until a job succeeds or an operator closes the failures.
Notified: the last notification about a schedule, a task or an alarm matches its state, and has the right recipient.
Usable:   every suggested command exists, errors name a lost quorum, and an alarm does not contradict itself.
"""
import itertools
import re

from tests.system.health.generated_record import CRITICAL, KINDS, OK, SCHEDULES, WARNING
from tests.system.lib.generated import Violation

NAMES = "OK", "WARNING", "CRITICAL", "UNKNOWN"
# The manual lists the alerts that are independent of the verdict, because they have thresholds of their own.
INDEPENDENT = {"ChronosTicksNotRun", "ChronosQueueWaits", "ChronosQueuePaused"}
HARMLESS = "traffic", "submit", "add", "trigger", "delete", "retry", "dismiss", "repair", "wait", "inspect"
RECOVERIES = "schedule.fixed", "job.fixed", "alarm.cleared"


class Moment:
    """An inspection, and the history that has led to it."""

    def __init__(self, record, seen):
        self.seen = seen
        self.operations = [(time, text) for time, text in record.operations if time < seen.time]
        self.outcomes = [outcome for outcome in record.outcomes if outcome.time < seen.time]

    def last(self, *prefixes):
        """Returns the time of the last such operation, or -1."""
        return max((time for time, text in self.operations if text.startswith(prefixes)), default=-1)

    def outcomes_of(self, work):
        return [outcome for outcome in self.outcomes if outcome.work == work]

    def failures_in_a_row(self, work):
        """Returns the newest failures, unless an operator has dealt with them."""
        closed = self.last(f"retry {work}", f"dismiss {work}", f"delete {work}", f"add {work}")
        return list(itertools.takewhile(lambda x: x.failed and x.time > closed, reversed(self.outcomes_of(work))))

    def causes(self):
        """Yields the name and the least severity of each problem that the cluster certainly has."""
        facts = self.seen.facts
        if "quorum" not in facts:
            yield "a lost quorum", CRITICAL
            return
        if any(fact.startswith("down") for fact in facts):
            yield "a node that is down", WARNING
        if "paused work" in facts:
            yield "a pause of all work", WARNING
        if not facts & {"worker", "application"}:
            yield "the absence of workers", CRITICAL
        if not facts & {"worker", "forgotten"} and self.last("kill worker") > self.last("stop worker"):
            yield "a lost worker", WARNING  # After a clean stop, the manual allows ten minutes.
        if "crontab" in facts and "worker" not in facts and self.last("forget") < 0 and "paused work" not in facts:
            yield "a lost crontab host", CRITICAL
        for name in SCHEDULES:
            if name in facts and self.failures_in_a_row(name):
                yield "a failing schedule", CRITICAL
        for kind in KINDS:
            yield from self.failing_work(kind)

    def failing_work(self, kind):
        failed, total = [x.time for x in self.failures_in_a_row(kind)], len(self.outcomes_of(kind))
        if f"retrying {kind}" in self.seen.facts:
            asked = [time for time, text in self.operations if text.startswith(f"submit {kind}") and "retrying" in text]
            if len(failed) >= 5 and min(failed) >= self.last(f"submit {kind}") == max(asked) and \
                    self.seen.time - max(failed) > 300:
                yield f"a backlog of retries ({kind})", WARNING
        elif 5 <= len(failed) == total:
            yield f"failing jobs ({kind})", WARNING
        elif len(failed) >= 20 and max(failed) - min(failed) > 65:
            yield f"a long run of failures ({kind})", WARNING

    def is_healthy(self):
        return self.seen.is_final or all(text.startswith(HARMLESS) for _, text in self.operations)


def agreed(seen):
    verdict = f"check is {NAMES[seen.check]}"
    if bool(re.search(r"^Health:? +OK", seen.status_text, re.M)) != (seen.check == OK):
        yield f"Agreed: {verdict}, but status differs", seen.status_text.partition("\n")[0]
    if seen.overview != seen.check:
        yield f"Agreed: {verdict}, but the overview is {NAMES[seen.overview]}", seen.check_text
    if seen.metric != (seen.check if "quorum" in seen.facts else None):  # Only a leader has the metric.
        yield "Agreed: the metric differs from check", f"{verdict}, and chronos_health is {seen.metric}"
    severities = [NAMES.index(severity.upper()) for name, severity in seen.alerts.items() if name not in INDEPENDENT]
    if max(severities, default=OK) != seen.check:
        yield (f"Agreed: {verdict}, but the alerts are {NAMES[max(severities, default=OK)]}",
               f"{seen.alerts}; {seen.check_text}")


def steady(before, moment):
    """Compares an inspection with the previous one."""
    for kind in KINDS:
        alarm = rf"[Qq]ueue {kind}: failing since"
        ends = [moment.last(f"retry {kind}", f"dismiss {kind}", "kill node", "start node"),
                *(x.time for x in moment.outcomes_of(kind) if not x.failed)]
        if max(ends) < before.time and re.search(alarm, before.check_text) and \
                not re.search(alarm, moment.seen.check_text):
            yield "Steady: an alarm has cleared although no job has succeeded", moment.seen.check_text


def notified(moment):
    seen, last = moment.seen, {}
    for n in seen.notifications:
        for event in [n["data"] | member for member in n["data"].get("members", [{}])]:
            subject = event.get("schedule") or event.get("task") or (event.get("alarm"), event.get("subject"))
            last[subject] = n["type"]
    if seen.is_final:
        for subject, kind in last.items():
            # A deletion or a dismissal of single jobs is not a recovery, so the manual promises no notification.
            # Commands and HTTP jobs have no common subject, because each notification is about one job.
            is_excused = (moment.last(f"delete {subject}") >= 0 or subject == (None, None) or
                          (subject == "invoice" and moment.last("dismiss task") >= 0))
            if kind not in RECOVERIES and not is_excused:
                yield f"Notified: all is well, but the last notification is {kind}", str(subject)
    if "quorum" not in seen.facts or "paused work" in seen.facts:  # Notifications wait.
        return
    for name in SCHEDULES:
        if name in seen.facts and moment.failures_in_a_row(name) and last.get(name) != "schedule.broken":
            yield "Notified: a schedule is failing, but the last notification differs", f"{name}: {last.get(name)}"
    if any(x.failed for x in moment.outcomes_of("payout")) and not any(n["to"] == "owner" for n in seen.notifications):
        yield "Notified: the recipient of a schedule has not heard of its failure", "payout"


def violations(record):
    found = [("Usable: a suggested command is invalid", f"{word} in {command}")
             for command, word in record.invalid_commands.items()]
    for before, seen in zip([None, *record.inspections], record.inspections):
        moment = Moment(record, seen)
        found += [*agreed(seen), *notified(moment), *(steady(before, moment) if before else ())]
        if " 0% of its recent jobs" in seen.check_text:
            found.append(("Usable: work is failing, but the alarm reports no failure", seen.check_text))
        found += [(f"Noticed: check does not report {cause}", seen.check_text)
                  for cause, severity in moment.causes() if seen.check < severity]
        if moment.is_healthy() and seen.check != OK:
            found.append(("Quiet: check is not OK " + ("after the recovery" if seen.is_final else "without a cause"),
                          seen.check_text))
        found += [("Usable: an error does not name the lost quorum", text)
                  for text in seen.errors if not re.search("quorum|leader", text) or "chronos dev" in text]
    return [Violation(kind, " ".join(detail.split())[:400]) for kind, detail in found]
