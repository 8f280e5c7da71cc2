"""Compares the calls of a small team and of an admin on a cluster in which other teams have much data."""
import functools
import itertools
import json
import time
from collections.abc import Callable, Iterator

from cases import Case
from interfaces import BULK, Api, Cli, Stand, task

JOBS, QUEUES, SCHEDULES, TOKENS = 400_000, 50_000, 20_000, 990
OWN_JOBS = 10


def timed(action: Callable[..., object], *arguments: object) -> Callable[[], float]:
    def seconds() -> float:
        start = time.perf_counter()
        action(*arguments)
        return time.perf_counter() - start

    return seconds


class Team:
    """A cluster with authentication, and the data and the clients of the team "small"."""

    def __init__(self, stand: Stand) -> None:
        client = functools.partial(Cli, stand.options.binary, stand.api.address)
        self.admin = client(json.loads(client().run("auth", "enable", "--json"))["token"])
        self.by_prefix, self.by_name = (client(self.token(name, pattern))
                                        for name, pattern in (("prefix", "team-small-*"), ("name", "team-small-mail")))
        self.admin.submit_all([{"spec": task("small", "echo", i, "team-small-mail")} for i in range(OWN_JOBS)])
        self.changes = itertools.count()
        for api, team in (self.by_prefix, "small"), (self.admin, "large"):
            self.set_calendar(api, team)
            self.set_secret(api, team)
        self.add_schedules("small", 1)

    def token(self, name: str, pattern: str) -> str:
        request = {"name": name, "role": "ROLE_OPERATOR", "queues": [pattern]}
        return str(self.admin.send("POST", "tokens", request)["token"])

    def set_calendar(self, api: Api, team: str) -> None:
        day = {"date": "2100-01-01", "label": str(next(self.changes))}
        api.send("PUT", f"calendars/team-{team}-days", {"days": [day]})

    def set_secret(self, api: Api, team: str) -> None:
        change = next(self.changes)
        api.send("PUT", f"secrets/team-{team}-key", {
            "value": "x" * (16 + change), "queues": [f"team-{team}-mail", f"team-{team}-{change}"]})

    def add_schedules(self, team: str, count: int) -> None:
        job = {"shell": "true", "queue": f"team-{team}-mail", "secrets": {"PASSWORD": f"team-{team}-key"}}
        spec = {"cron": ["0 3 29 2 *"], "skip_days": [f"team-{team}-days"], "job": job}
        for first in range(0, count, BULK):
            self.admin.send("POST", "deployments/write", {"writes": [
                {"name": f"{team}.s{i}", "action": "PLAN_ACTION_CREATE",
                 "spec": {"name": f"{team}.s{i}", **spec}}
                for i in range(first, min(count, first + BULK))]})

    def add_other_teams(self) -> None:
        for i in range(TOKENS):
            self.token(f"other{i}", f"team-other{i}-*")
        self.add_schedules("large", SCHEDULES)
        for first in range(0, JOBS, BULK):
            self.admin.submit_all([{"spec": task("large", "echo", i, f"team-large-{i % QUEUES}")}
                                   for i in range(first, first + BULK)])

    def list_jobs(self, client: Cli) -> None:
        assert len(json.loads(client.run("ls", "--json"))["jobs"]) == OWN_JOBS

    def calls(self) -> dict[tuple[str, str], Callable[[], float]]:
        own = self.by_prefix
        return {("ls, scope team-small-*", "CLI"): timed(self.list_jobs, own),
                ("ls, scope team-small-mail", "CLI"): timed(self.list_jobs, self.by_name),
                ("queue list, scoped", "CLI"): timed(own.run, "queue", "list"),
                ("schedule list, scoped", "CLI"): timed(own.run, "schedule", "list"),
                ("status, scoped", "CLI"): timed(own.run, "status"),
                ("Changing a calendar, scoped", "HTTP API"): timed(self.set_calendar, own, "small"),
                ("Changing a secret, scoped", "HTTP API"): timed(self.set_secret, own, "small")}


def teams(stand: Stand) -> Iterator[Case]:
    """Uses a second cluster without the other teams as the baseline."""
    shared, alone = Team(stand), Team(stand.enter_context(Stand(stand.options, workers=False)))
    shared.add_other_teams()
    baselines = alone.calls()
    for (what, interface), call in shared.calls().items():
        yield Case(what, interface, call, "without other teams", baselines[what, interface])
    admin, jobs = shared.admin, [{"spec": task("small", "echo", 1, "team-small-mail")}] * BULK
    yield Case("1,000 submits, scoped", "HTTP API", timed(shared.by_prefix.submit_all, jobs),
               "those of an admin", timed(admin.submit_all, jobs))
    yield Case(f"queue list of {QUEUES:,} queues", "CLI", timed(admin.run, "queue", "list"),
               "ls of as many jobs", timed(admin.run, "ls", "--limit", QUEUES))
