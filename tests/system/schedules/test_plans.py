#!/usr/bin/env tools/python
"""The plans that a node computes, and the execution of their writes.

Goal: ambiguous deployments change nothing, a plan survives paging and limits, and its writes are safe to repeat.
Method: the CLI and the API against one node with authentication. The node admits only small messages and few
pending writes, so that a plan of moderate size needs many requests.
"""
import json
import shutil
from collections.abc import Callable, Iterable
from typing import Any

import grpc

from tests.system.lib import checks
from tests.system.lib.fixture import Fixture
from tests.system.lib.rpc import deployment_pb as pb

KEEP = "--keep-omitted"
MANY = 1500
PLANS_MAX = 8
GROUP_MAX = 100  # schedules that dependencies can connect


def schedule(name: str, task: str = "", cron: str = "@yearly", **keys: object) -> dict[str, object]:
    return {"name": name, "cron": cron, "time_zone": "UTC", "job": {"task": task or name}, **keys}


def spec(name: str, queue: str = "default", **fields: object) -> dict[str, object]:
    return {"name": name, "cron": ["@yearly"], "job": {"task": {"name": name}, "queue": queue}, **fields}


class World(Fixture):
    def __init__(self) -> None:
        super().__init__(1, workers=False,
                         flags=("--limits.message_bytes", "64KiB", "--limits.pending_proposals", "16",
                                "--limits.lists", str(PLANS_MAX)))
        self.cluster.token = self.cluster.cli("auth", "enable")[1].strip()
        self.use(self.cluster.token)
        self.tree = self.dir / "tree"

    def use(self, token: str) -> None:
        self.client.metadata = (("authorization", f"Bearer {token}"),)

    def versions(self) -> dict[str, int]:
        found: dict[str, int] = {}
        page: Any = None
        while page is None or page.next_page_token:
            page = self.client.schedule("ListSchedules", page_size=1000,
                                        page_token=page.next_page_token if page else "")
            found.update((s.spec.name, s.version) for s in page.schedules)
        return found

    def call(self, method: str, **fields: object) -> Any:
        return self.client.call("DeploymentService", method, getattr(pb, f"{method}Request")(**fields),
                                getattr(pb, f"{method}Response"), None)

    def clear(self) -> None:
        self.call("WriteSchedules", writes=[{"name": name, "action": "PLAN_ACTION_DELETE"} for name in self.versions()])
        shutil.rmtree(self.tree, ignore_errors=True)

    def write(self, path: str, schedules: Iterable[dict[str, object]], source: str = "shop") -> None:
        (self.tree / path).parent.mkdir(parents=True, exist_ok=True)
        (self.tree / path).write_text(json.dumps({"source": source, "schedules": list(schedules)}), encoding="utf-8")

    def apply(self, *args: str) -> tuple[int, str]:
        code, out, err = self.cluster.cli("schedule", "apply", *args, cwd=self.tree, seconds=120,
                                          env={"CHRONOS_TOKEN": self.cluster.token})
        return code, out + err


def code_of(call: Callable[[], object]) -> str:
    try:
        call()
    except grpc.RpcError as error:
        return str(error.code().name)
    return "OK"


def expect(c: checks.Checks, name: str, result: tuple[int, str], code: int, *parts: str) -> None:
    c.check(name, result[0] == code and all(part in result[1] for part in parts), (result[0], result[1][-600:]))


def test_rename(c: checks.Checks, w: World) -> None:
    w.clear()
    w.write("a.yaml", [schedule("other"), schedule("invoice")])
    w.apply("a.yaml")
    before = w.versions()
    for cron in "@yearly", "@monthly":
        w.write("a.yaml", [schedule("other"), schedule("invoices", "invoice", cron)])
        expect(c, f"a rename with {cron} is rejected", w.apply("a.yaml"), 2,
               "invoice (shop:a.yaml), like invoices", KEEP)
    w.write("b.yaml", [schedule("invoices", "invoice")])
    expect(c, "so is one into another file", w.apply("b.yaml"), 2, "schedule rename", KEEP)
    c.equal("nothing has changed", w.versions(), before)
    w.write("b.yaml", [schedule("monthly", "invoice", "@monthly")])
    expect(c, "another file may run the job at other times", w.apply("b.yaml"), 0, "1 to create")
    w.write("a.yaml", [schedule("other"), schedule("invoices", "changed")])
    expect(c, "a rename that changes the job is rejected", w.apply("a.yaml"), 2, "like invoices", KEEP)
    w.write("a.yaml", [schedule("other"), schedule("new", cron="@weekly")])
    expect(c, "a file may omit a schedule and add another job at other times", w.apply("a.yaml"), 0, "1 to create")
    w.write("a.yaml", [schedule("other"), schedule("invoices", "invoice")])
    expect(c, "the option confirms a copy", w.apply("a.yaml", KEEP), 0, "1 to create", "permits this")


def test_renamed_source(c: checks.Checks, w: World) -> None:
    w.clear()
    w.write("a.yaml", [schedule("invoice")])
    w.apply("a.yaml")
    w.write("a.yaml", [schedule("bills", "invoice")], source="store")
    for options in (), ("--prune",):
        expect(c, "a new source cannot repeat the job and times of another", w.apply("a.yaml", *options), 2,
               "invoice (shop:a.yaml), like bills", KEEP)
    expect(c, "unless the option confirms that", w.apply("a.yaml", KEEP, "--dry-run"), 0, "permits this")
    w.cli("schedule", "pause", "invoice")
    expect(c, "or the old schedule is paused", w.apply("a.yaml"), 0, "1 to create")
    w.write("a.yaml", [schedule("monthly", "invoice", "@monthly"), schedule("yearly")], source="third")
    expect(c, "it may have the same job or the same times", w.apply("a.yaml"), 0, "2 to create")


def test_shared_source(c: checks.Checks, w: World) -> None:
    w.clear()
    w.write("red/a.yaml", [schedule("a")])
    w.write("blue/b.yaml", [schedule("b")])
    w.write("green/a.yaml", [schedule("g")])
    w.apply("red")
    for path in "blue", "green/a.yaml":
        expect(c, f"{path} cannot join the source", w.apply(path), 2, "  a (shop:a.yaml)", 'own "source"', KEEP)
        expect(c, "nor prune it", w.apply(path, "--prune"), 2, "--prune-whole-source")
    c.equal("nothing has changed", list(w.versions()), ["a"])
    expect(c, "a new file of the source needs no option", w.apply("blue/b.yaml"), 0, "1 to create")


def test_many(c: checks.Checks, w: World) -> None:
    """Each schedule runs after one with a later name, so the order of the writes matters across requests."""
    w.clear()
    names = [f"customer-{i:04}" for i in range(MANY)]
    chained = [{"name": name, "after": names[i + 1], "job": {"task": name}} if i % 3 < 2 else schedule(name)
               for i, name in enumerate(names)]
    w.write("d/a.yaml", [schedule("kept"), *chained])
    expect(c, "all are created", w.apply("d"), 0, f"{MANY + 1} to create")
    before = w.versions()
    expect(c, "a repetition finds no difference", w.apply("d", "--prune"), 0, f"{MANY + 1} unchanged")
    c.check("and writes nothing", len(before) == MANY + 1 and w.versions() == before)
    w.write("d/a.yaml", [schedule("kept")])
    expect(c, "all are pruned", w.apply("d", "--prune"), 0, f"{MANY} to delete")
    c.equal("one remains", list(w.versions()), ["kept"])


def test_pages(c: checks.Checks, w: World) -> None:
    w.clear()
    first = w.call("PlanSchedules", deployment={}, definitions=[{"spec": spec("a")}], more=True)

    def finish() -> Any:
        return w.call("PlanSchedules", page_token=first.next_page_token, definitions=[{"spec": spec("b")}])

    w.use(w.cli("token", "create", "other", "--role", "viewer").strip())
    c.equal("another token cannot continue a plan", code_of(finish), "ABORTED")
    w.use(w.cluster.token)
    c.equal("its own token can", [step.name for step in finish().steps], ["a", "b"])
    c.equal("a repeated request must start again", code_of(finish), "ABORTED")
    plan = w.call("PlanSchedules", deployment={},
                  definitions=[{"spec": s} for s in (spec("a"), spec("a"), {"name": "b"}, spec(""), spec("c"))])
    c.equal("each invalid definition has its error, and no step has a write",
            ([s.HasField("error") for s in plan.steps], any(s.HasField("write") for s in plan.steps),
             len(plan.refusals)),
            ([False, True, True, True, False], False, 1))


def test_share_of_a_token(c: checks.Checks, w: World) -> None:
    w.clear()
    w.use(w.cli("token", "create", "greedy", "--role", "viewer", "--queue", "red").strip())
    codes = [code_of(lambda: w.call("PlanSchedules", deployment={}, more=True)) for _ in range(PLANS_MAX)]
    c.equal("a token can keep half of the plans", codes, sorted(["OK", "RESOURCE_EXHAUSTED"] * (PLANS_MAX // 2)))
    w.use(w.cluster.token)
    c.equal("another token can still plan",
            code_of(lambda: w.call("PlanSchedules", deployment={}, definitions=[{"spec": spec("a")}])), "OK")


def test_stored_dependencies(c: checks.Checks, w: World) -> None:
    """A plan without an owner reads only the schedules that are connected with its definitions."""
    def dependent(name: str, upstream: str) -> dict[str, object]:
        return spec(name, cron=[], after=[upstream])

    def refusals(definition: dict[str, object]) -> str:
        return "".join(r.message for r in
                       w.call("PlanSchedules", deployment={}, definitions=[{"spec": definition}]).refusals)

    w.clear()
    specs = [spec("root"), dependent("middle", "root"), dependent("end", "middle"), spec("other"),
             *(dependent(f"leaf-{i}", "root") for i in range(GROUP_MAX - 3))]
    for definition in specs:
        w.client.schedule("CreateSchedule", spec=definition, response="ScheduleResponse")
    c.check("a cycle through stored schedules is rejected", "cycle" in refusals(dependent("root", "end")))
    for name, upstream in ("new", "end"), ("root", "other"):
        c.check(f"{name} would make the group too large", f"at most {GROUP_MAX}" in refusals(dependent(name, upstream)))
    c.equal("a change within the group is accepted", refusals(dependent("end", "root")), "")
    w.call("WriteSchedules", writes=[{"name": definition["name"], "action": "PLAN_ACTION_DELETE", "stage": stage}
                                     for stage, definition in enumerate(reversed(specs))])


def test_repeated_writes(c: checks.Checks, w: World) -> None:
    def outcomes(*writes: dict[str, object]) -> list[str]:
        return ["conflict" if r.conflict else "error" if r.HasField("error") else "skipped" if r.skipped else "ok"
                for r in w.call("WriteSchedules", writes=writes).results]

    def put(action: str, name: str, **fields: object) -> dict[str, object]:
        return {"name": name, "action": f"PLAN_ACTION_{action}", "version": versions.get(name, 0),
                "spec": spec(name, **fields)}

    w.clear()
    versions: dict[str, int] = {}
    outcomes(*(put("CREATE", name) for name in "abc"))
    versions = w.versions()
    writes = put("UPDATE", "a", description="new"), put("DELETE", "b"), put("CREATE", "d")
    for attempt in "first", "second":
        c.equal(f"the {attempt} request succeeds", outcomes(*writes), ["ok"] * 3)
    c.equal("the update is stored once", w.versions()["a"], versions["a"] + 1)
    c.equal("other definitions conflict, and a later deletion is skipped",
            outcomes(put("UPDATE", "a"), put("CREATE", "d", description="x"), {**put("DELETE", "c"), "stage": 1}),
            ["conflict", "conflict", "skipped"])


def test_scope(c: checks.Checks, w: World) -> None:
    w.clear()
    for name, queue in ("mine", "red"), ("theirs", "blue"):
        w.client.schedule("CreateSchedule", spec=spec(name, queue, source="shop:a.yaml"), response="ScheduleResponse")
    w.use(w.cli("token", "create", "red", "--role", "submitter", "--queue", "red").strip())
    plan = w.call("PlanSchedules",
                  deployment={"kind": "OWNER_KIND_FILE", "paths": [{"source": "shop"}], "prune": True})
    c.check("a plan omits other scopes", "mine" in str(plan) and "theirs" not in str(plan), plan)
    results = w.call("WriteSchedules", writes=[
        {"name": "theirs", "action": "PLAN_ACTION_DELETE"},
        {"name": "theirs", "action": "PLAN_ACTION_RECORD_SOURCE", "source": "red:"},
        {"name": "theirs", "action": "PLAN_ACTION_CREATE", "spec": spec("theirs", "blue")},
        {"name": "new", "action": "PLAN_ACTION_CREATE", "spec": spec("new", "red")}]).results
    c.equal("each write is checked", [r.HasField("error") for r in results], [True, True, True, False])
    w.use(w.cluster.token)
    c.equal("the other schedule remains", list(w.versions()), ["mine", "new", "theirs"])


if __name__ == "__main__":
    checks.run(*checks.bind(World(), test_rename, test_renamed_source, test_shared_source, test_many, test_pages,
                            test_share_of_a_token, test_stored_dependencies, test_repeated_writes, test_scope))
