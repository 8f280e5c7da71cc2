"""A property test for test_python_libraries.py: a value arrives equal on every path, or its submit fails.

Each seed generates an annotation from scalars, containers, unions, dataclasses and pydantic models, and a value. Some
values contain a part of another type. A value that has its declared type and needs no guess between the members of a
union must be accepted. The module is both the worker and the client, so a handler knows the value that it must receive.
All cases run inside eager(), and the first ones also on the cluster. SEEDS sets the number of cases.
"""
import dataclasses
import enum
import json
import os
import random
import sys
from collections import Counter
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal, NamedTuple, NewType, Optional, TypedDict, Union
from uuid import UUID, uuid4

import pydantic

from chronos_tasks import App, JobRequest, Retry, RetryAfter, Step, Task, context, testing

SEEDS = int(os.environ.get("SEEDS", "100"))
CLUSTER_SEEDS = 12
WAIT_S = 120
Color = enum.Enum("Color", {"RED": 1, "GREEN": "1.5", "BLUE": "blue"})
Light = enum.Enum("Light", {"RED": "red", "BLUE": "blue"}, type=str)
UserId = NewType("UserId", int)
Kind = tuple[Any, Callable[[], Any]]  # An annotation, and a function that makes a value for it.


class Generator:
    def __init__(self, seed: int, is_strict: bool) -> None:
        self.random = random.Random(seed)
        self.is_strict = is_strict
        self.has_mistakes = is_strict and seed % 2 == 1
        self.is_certain = True  # The submit must accept the value.

    def scalar(self) -> Kind:
        pick, number = self.random.choice, self.random.randrange
        zones = [None, timezone.utc, timezone(timedelta(minutes=-210))]
        return pick([
            (int, lambda: pick([0, -1, 2 ** 53 + 1, 10 ** 30])), (UserId, lambda: number(9)),
            (float, lambda: pick([0.1, -1.5e-300, 1e20])), (bool, lambda: pick([True, False])),
            (str, lambda: pick(["", "1", "null", "2026-05-01", "a\0\"\\é\u2028😀"])),
            (Decimal, lambda: Decimal(pick(["9.50", "100.00", "-1E+40", "0.1234567890123456789012345"]))),
            (date, lambda: date.fromordinal(number(700_000, 800_000))), (time, lambda: time(1, 2, 3, number(10 ** 6))),
            (datetime, lambda: datetime(2026, 3, 8, 2, 30, 0, pick([0, 1, 250_000]), pick(zones))),
            (UUID, lambda: UUID(int=self.random.getrandbits(128))), (Color, lambda: pick(list(Color))),
            (Light, lambda: pick(list(Light))), (Literal[1, 2], lambda: pick([1, 2])),
            (Literal[Light.BLUE], lambda: Light.BLUE)])

    def kind(self, depth: int) -> Kind:
        hint, make = self.scalar() if depth == 0 else self.random.choice(
            [self.container, self.container, self.union, self.record, self.dataclass, self.model])(depth - 1)
        if self.has_mistakes and self.random.random() < 0.1:
            self.is_certain = False
            other_hint, other = self.kind(self.random.randrange(2))
            return self.random.choice([(hint, other), (Any, other), (other_hint, lambda: tuple([other()]))])
        return hint, make

    def container(self, depth: int) -> Kind:
        (hint, make), (key_hint, key) = self.kind(self.random.randint(0, depth)), self.scalar()

        def some(function: Callable[[], Any]) -> list[Any]:
            return [function() for _ in range(self.random.randrange(3))]

        return self.random.choice([
            (list[hint], lambda: some(make)), (tuple[hint, ...], lambda: tuple(some(make))),  # type: ignore
            (tuple[key_hint, hint], lambda: (key(), make())), (set[key_hint], lambda: set(some(key))),  # type: ignore
            (dict[key_hint, hint], lambda: {name: make() for name in some(key)}),  # type: ignore
            (Optional[hint], lambda: self.random.choice([make(), None]))])

    def union(self, depth: int) -> Kind:
        self.is_certain = False
        members = [self.scalar(), self.kind(depth)]
        self.random.shuffle(members)
        return Union[members[0][0], members[1][0]], lambda: self.random.choice(members)[1]()

    def fields(self, depth: int) -> dict[str, Kind]:
        return {name: self.kind(self.random.randint(0, depth)) for name in "abc"[:self.random.randint(1, 3)]}

    def record(self, depth: int) -> Kind:
        fields = self.fields(depth)
        hints = {name: hint for name, (hint, _) in fields.items()}
        kind = self.random.choice([lambda: TypedDict("Row", hints), lambda: NamedTuple("Pair", hints.items())])()
        return kind, lambda: kind(**{name: make() for name, (_, make) in fields.items()})

    def dataclass(self, depth: int) -> Kind:
        fields = self.fields(depth)
        late = {name for name in fields if self.random.random() < 0.3 and self.is_strict}  # These have init=False.
        kind = dataclasses.make_dataclass("Record", [
            *((name, fields[name][0], dataclasses.field(init=name not in late, default=None)) for name in fields),
            ("key", UUID, dataclasses.field(default_factory=uuid4))], frozen=self.random.random() < 0.5)

        def create() -> Any:
            record = kind(key=UUID(int=self.random.getrandbits(128)))
            for name, (_, make) in fields.items():
                object.__setattr__(record, name, make())
            return record

        return kind, create

    def model(self, depth: int) -> Kind:
        """Pydantic converts the fields by its own rules, so only its scalars are certain to be accepted."""
        fields = self.fields(depth) if self.random.random() < 0.5 else {"a": self.scalar()}
        self.is_certain = self.is_certain and len(fields) == 1 and fields["a"][0] in (Decimal, datetime, UUID, str)
        try:
            kind = pydantic.create_model("Model", note=(str, "none"), **{
                name: (hint, pydantic.Field(alias=name.upper())) for name, (hint, _) in fields.items()})
            value = kind(**{name.upper(): make() for name, (_, make) in fields.items()})
        except Exception:  # Pydantic does not support the type, or rejects the value.
            return self.scalar()
        return kind, lambda: value


app = App(namespaced=False)
lenient = App(namespaced=False, strict=False, convert=True)


class Case(NamedTuple):
    value: Any
    is_certain: bool
    echo: Task
    listing: Task


def same(received: Any, expected: Any) -> Any:
    assert received == expected, f"{expected!r} arrived as {received!r}"
    return received


def define(owner: App, seed: int) -> Case:
    generator = Generator(seed, is_strict=owner is app)
    hint, make = generator.kind(seed % 4)
    expected = make()

    def echo(value: Any) -> Any:
        same(value, expected)
        if context().failures == 0:
            raise RetryAfter(0.001)
        return value

    def listing() -> Any:
        return [expected]

    echo.__annotations__ = {"value": hint, "return": hint}
    listing.__annotations__ = {"return": list[hint]}  # type: ignore
    return Case(expected, generator.is_certain,
                owner.task(f"echo{seed}", retry=Retry(1), retry_on=())(echo), owner.task(f"list{seed}")(listing))


CASES = [define(app, seed) for seed in range(SEEDS if __name__ == "__main__" else CLUSTER_SEEDS)]


@app.task
def read_batch(seed: int) -> None:
    same(list(app.client.batch().results()), [CASES[seed].value, 7, CASES[seed].value])


@app.task
def read_inputs(seed: int, is_list: bool) -> None:
    same(list(context().inputs.values()), [[CASES[seed].value] if is_list else CASES[seed].value])


@app.task
def seven() -> int:
    return 7


def is_accepted(case: Case) -> bool:
    try:
        case.echo.request(case.value)
    except TypeError:
        if case.is_certain:
            raise
        return False
    return True


def check_paths(seed: int, case: Case) -> None:
    request = case.echo.request(case.value)
    stored = JobRequest(json.loads(json.dumps(request.spec)))  # An outbox stores a request in this way.
    job = app.client.submit(request)
    batch = app.client.submit_batch([request, seven.request(), stored], read_batch.request(seed))
    dependent = read_inputs.options(after=[job.id]).submit(seed, False)
    same(job.result(WAIT_S), case.value)
    same(app.client.job(job.id).result(WAIT_S), case.value)
    batch.callback.result(WAIT_S)
    dependent.result(WAIT_S)


def check_items(seed: int, case: Case) -> None:
    app.client.schedule("items", "@manual", [
        Step("list", case.listing.request()), Step("each", case.echo.for_item(), for_each="list"),
        Step("read", read_inputs.request(seed, True), after=["each"])])
    run = app.client.trigger("items").wait(WAIT_S)
    assert run.state == "completed", run
    app.client.schedule("one", "@manual", [Step("echo", case.echo.request(case.value))])
    read_inputs.options(after_run=[app.client.trigger("one").id]).submit(seed, False).result(WAIT_S)


def main() -> None:
    counts: Counter[str] = Counter(rejected=0)
    for seed, case in enumerate(CASES):
        print(f"seed {seed}", file=sys.stderr)
        if not is_accepted(case):
            counts["rejected"] += 1
            continue
        with testing.eager(app, propagate=True):
            check_paths(seed, case)
        counts["eager"] += 1
        # An object without a converted type supplies the arguments by name.
        is_item = case.echo._types.converts("value") or not isinstance(case.value, dict)
        if seed < CLUSTER_SEEDS:
            check_paths(seed, case)
            counts["cluster"] += 1
        if seed < CLUSTER_SEEDS and is_item:
            check_items(seed, case)
            counts["items"] += 1
        if is_item:
            item = case.echo.request(case.value).spec["task"]["input"]["value"]
            same(testing.run(app, case.echo.for_item(), item=item, failures=1), case.value)
        if (other := define(lenient, seed)).is_certain and is_accepted(other):
            with testing.eager(lenient, propagate=True):
                same(other.echo.submit(other.value).result(), other.value)
            counts["without_strict"] += 1
    print(*(f"{name} {count}" for name, count in counts.items()), sep="\n")


if __name__ == "__main__":
    main()
