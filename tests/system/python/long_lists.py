"""A long list of records is converted, or rejected, as its items are. test_python_libraries.py runs this program."""
import dataclasses
import json
import os
from collections.abc import Callable
from datetime import date
from typing import Any, Literal, Optional

import pydantic

from chronos_tasks import App
from tests.system.lib import checks
from tests.system.lib.checks import Checks
from tests.system.python.generated_values import Generator

SEEDS = int(os.environ.get("SEEDS", "300"))
COUNT = 12
IS_CURRENT = pydantic.VERSION >= "2"


@dataclasses.dataclass
class Plain:
    number: int
    day: Optional[date] = None
    anything: Any = None


@dataclasses.dataclass
class Special(Plain):
    pass


@dataclasses.dataclass
class Growing:
    number: int

    def __post_init__(self) -> None:
        self.number *= 2


class Inner(pydantic.BaseModel):
    kind: Literal["inner"] = "inner"
    size: int = 0


class Model(pydantic.BaseModel):
    number: int
    note: str = "none"
    secret: Optional[pydantic.SecretStr] = None
    parts: list[Inner] = []
    anything: Any = None
    _session: int = pydantic.PrivateAttr(0)


class Open(pydantic.BaseModel, extra="allow"):
    number: int


class Partial(pydantic.BaseModel):
    number: int = pydantic.Field(alias="N")
    hidden: int = pydantic.Field(0, exclude=True)


def task_of(hint: Any, strict: bool = True) -> Any:
    def echo(items: Any) -> Any:
        return items

    echo.__annotations__ = {"items": list[hint], "return": list[hint]}
    return App(namespaced=False, strict=strict, convert=True).task("echo")(echo)


def attempt(call: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return call(*arguments)
    except (TypeError, ValueError) as error:
        return error


def sent(task: Any, items: list[Any]) -> Any:
    return attempt(lambda: json.loads(json.dumps(task.request(items).spec["task"]["input"]["items"])))


def test_generated(c: Checks) -> None:
    outcomes, wrong = set(), []
    for seed in range(SEEDS):
        strict = seed % 5 > 0
        hint, make = Generator(seed, is_strict=strict).kind(seed % 4)
        task, items = task_of(hint, strict), [make() for _ in range(COUNT)]
        singles, whole = [sent(task, [item]) for item in items], sent(task, items)
        outcomes.add(is_rejected := any(isinstance(single, Exception) for single in singles))
        if is_rejected:
            is_right = isinstance(whole, TypeError)
        else:
            is_right = whole == [single for single, in singles] and repr(task.parse_result(whole)) == repr(
                [task.parse_result(single)[0] for single in singles])
        if not is_right:
            wrong.append(seed)
    c.equal("a list has the outcome of its items", (wrong, outcomes), ([], {False, True}))


def test_changes(c: Checks) -> None:
    private = Model(number=1)
    private._session = 1
    cases: list[tuple[Any, Any, str]] = [
        (Plain(1), Special(1), "items[7] would arrive as Plain"), (Growing(0), Growing(1), "items[7].number would"),
        (Plain(1), Plain(1, anything=(1,)), "items[7].anything would arrive as list"),
        (Plain(1), Plain("1"), "expected int"),  # type: ignore[arg-type]
        (Plain(1), Plain(1, "2026-01-01"), "items[7].day would arrive as date"),  # type: ignore[arg-type]
        (Model(number=1), Model(number=1, secret=pydantic.SecretStr("key")), "items[7].secret would"),
        (Model(number=1), Model(number=1, anything=date.min), "items[7].anything would arrive as str"),
        (Partial(N=1, hidden=0), Partial(N=1, hidden=1), "items[7].hidden would arrive as another value"),
        *((Open(number=1, **{name: [1]}), Open(number=1, **{name: (1,)}), f"items[7].{name} would arrive as list")
          for name in ("extra", "_extra")),
        *[(Model(number=1), private, "items[7] would arrive without its private")] * IS_CURRENT]
    for good, bad, message in cases:
        task, items = task_of(type(good)), [good] * COUNT
        c.equal(f"a list of {good!r} arrives", task.parse_result(sent(task, items)), items)
        items[7] = bad
        c.check(f"one lossy item is rejected: {message}", message in str(sent(task, items)), sent(task, items))


def test_fields(c: Checks) -> None:
    items = [Model(number=0), Model(number=1, note="none"), Model(number=2, parts=[Inner(), Inner(size=0)])] * 4
    c.equal("each model omits its own unset fields", sent(task_of(Model), items),
            [{"number": 0}, {"number": 1, "note": "none"}, {"number": 2, "parts": [{}, {"size": 0}]}] * 4)
    for kind in Plain, Model:
        for rows in [{"number": 1, "newer": 1}] * COUNT, [*[{"number": 1}] * COUNT, {"number": 1, "newer": 1}]:
            c.check(f"an unknown field of a received {kind.__name__} is rejected",
                    "unknown field newer" in str(attempt(task_of(kind).parse_result, rows)))


checks.run(test_generated, test_changes, test_fields)
