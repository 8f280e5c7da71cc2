"""Checks the conversion of arguments and results. test_python_libraries.py runs it with each interpreter."""
from __future__ import annotations

import dataclasses
import enum
import sys
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Optional, TypedDict, Union
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

from chronos_tasks import App, Final, JobRequest, RetryAfter, Snooze, testing
from chronos_tasks._handler import context as _handler
from tests.system.lib import checks

if TYPE_CHECKING:
    from fractions import Fraction

try:
    import pydantic
except ImportError:
    pydantic = None

app = App(namespaced=False, strict=False, convert=True)
NOON = datetime(2026, 5, 1, 12, 0, 0, 250000, timezone.utc)
received = []


class Size(enum.Enum):
    NONE = 0
    LARGE = 2


@app.task
def everything(order: Order, days: list[date], price: Decimal | None = None, **ids: UUID) -> Order:
    received[:] = order, days, price, ids
    return order


@dataclasses.dataclass
class Order:
    at: datetime
    counts: dict[Size, int]
    pair: tuple[int, Decimal]
    tags: set[str]
    previous: Optional[Order] = None


@app.task
async def either(when: datetime | date, text: datetime | str) -> list[str]:
    return [type(when).__name__, type(text).__name__]


@app.task
def plain(when: str, pair: list[int], counts: dict[str, int], number: int, other, unknown: Fraction):
    received[:] = when, pair, counts, number, other, unknown


@app.task(convert=False)
def by_hand(when: datetime) -> int:
    return int(when[:4])


@app.task
def reassigning(order: Order, user: UUID):
    order = dataclasses.asdict(order)
    return {"at": order["at"], "user": user}


def error_of(function, *args):
    try:
        function(*args)
    except Exception as error:
        return error
    return None


def test_conversion(c):
    order = Order(NOON, {Size.NONE: 1}, (1, Decimal("0.10")), {"b", "a"}, Order(NOON, {}, (2, Decimal(1)), set()))
    request = everything.request(order, [NOON.date()], Decimal("1.10"), user=UUID(int=1))
    c.equal("a result returns as its type", testing.run(app, request), order)
    c.equal("arguments arrive as their types", received, [order, [NOON.date()], Decimal("1.10"), {"user": UUID(int=1)}])
    value = request.spec["task"]["input"]
    c.equal("the input is plain JSON", [value["order"]["at"], value["order"]["tags"], value["days"], value["price"]],
            ["2026-05-01T12:00:00.250000+00:00", ["a", "b"], ["2026-05-01"], "1.10"])
    c.equal("a union keeps a JSON value that it allows",
            testing.run(app, either.request(NOON.date(), NOON.isoformat())), ["date", "str"])
    c.equal("a timestamp of another language is accepted",
            testing.run(app, either.request("2026-05-01T12:00:00.25Z", "")), ["datetime", "str"])
    for name, wrong in (("price", "much"), ("price", True), ("days", "2026-05-01"), ("order", {}), ("user", 7)):
        error = error_of(testing.run, app, JobRequest.task("everything", {**value, name: wrong}))
        c.check(f"{name}={wrong!r} is a final failure", isinstance(error, Final) and name in str(error), repr(error))


def test_plain_json(c):
    testing.run(app, plain.request("2026-05-01", (1, 2), {1: 2}, 7, {"a": 1}, "1/2"))
    c.equal("other annotations leave JSON unchanged and unchecked", received,
            ["2026-05-01", [1, 2], {"1": 2}, 7, {"a": 1}, "1/2"])
    for hint, value in ((int, "5"), (int, 1.5), (bool, "false"), (str, 5), (float, "1"), ("int | None", "5")):
        error = error_of(deliver, hint, value)
        c.check(f"the submit rejects {value!r} for {hint}", "the argument value" in str(error), repr(error))
    c.equal("scalars that fit are accepted", [deliver(float, 1), deliver(int, 2.0), deliver(str, None)], [1, 2, None])
    wrong = {**plain.request("", [], {}, 0, 0, 0).spec["task"]["input"], "number": "5"}
    error = error_of(testing.run, app, JobRequest.task("plain", wrong))
    c.check("a scalar that does not fit is a final failure", isinstance(error, Final) and "number" in str(error), error)
    error = error_of(deliver, str, "\ud800")
    c.check("the error for a lone surrogate names the argument", "value contains a lone surrogate" in str(error), error)
    c.equal("convert=False passes JSON", testing.run(app, by_hand.request(NOON.isoformat())), 2026)
    c.equal("a handler's code does not affect the conversion, and a result needs no annotation",
            testing.run(app, reassigning.request(Order(NOON, {}, (1, Decimal(1)), set()), UUID(int=1))),
            {"at": NOON.isoformat(), "user": str(UUID(int=1))})
    c.check("an argument without an annotation is not converted",
            "the argument other" in str(error_of(plain.request, "", (), {}, 0, NOON, 0)))


@dataclasses.dataclass
class Charge:
    amount: Decimal


@dataclasses.dataclass
class Refund(Charge):
    pass


@dataclasses.dataclass
class Fee(Charge):
    kind: Literal["fee"] = "fee"


@dataclasses.dataclass
class Tip(Charge):
    kind: Literal["tip"] = "tip"


class Visit(TypedDict):
    at: datetime


class Stay(NamedTuple):
    day: date
    nights: int


def deliver(hint, value, **options):
    """Returns the argument that a handler with this annotation receives."""
    def receive(value):
        received[:] = [value]

    receive.__annotations__ = {"value": hint}
    other = App("other", **{"strict": False, "convert": True, **options})
    testing.run(other, other.task(receive).request(value))
    return received[0]


def is_retried(hint, value, **options):
    """Returns True if a worker with this annotation fails only the attempt of a job with this JSON value."""
    def receive(value):
        pass

    receive.__annotations__ = {"value": hint}
    other = App("other", **{"strict": False, "convert": True, **options})
    error = error_of(testing.run, other, JobRequest.task(other.task(receive).name, {"value": value}))
    return "final" not in _handler.raised(error)


def test_other_versions(c):
    newer = [(Charge, {"amount": "1", "currency": "USD"}), (list[Size], [3]), (Optional[Fee], {"kind": "toll"}),
             ("Fee | Tip", {"amount": "1", "kind": "toll"})]
    invalid = [(Charge, {}), (date, "soon"), (int, "1"), ("Charge | date", 7)]
    if pydantic:
        model = pydantic.create_model("Box", size=(Size, ...))
        newer.append((model, {"size": 3}))
        invalid.append((model, {}))
    for hint, value in newer:
        c.check(f"{value!r} may come from a newer program, so it is retried", is_retried(hint, value))
    for hint, value in invalid:
        c.equal(f"{value!r} for {hint} is retried only in strict mode",
                [is_retried(hint, value, strict=strict) for strict in (False, True)], [False, True])


def test_round_trip(c):
    one = Decimal(1)
    for hint, value in (("Fee | Tip", Tip(one)), ("Fee | Charge", Charge(one)), ("dict[int, str]", {1: "a"}),
                        ("set[int]", {1, 10, 2}), ("tuple[int, int]", (1, 2)), ("Visit", {"at": NOON}),
                        ("Stay", Stay(NOON.date(), 2)), ("Decimal", Decimal("NaN")), ("date | datetime", NOON)):
        c.equal(f"{hint} arrives unchanged", repr(deliver(hint, value)), repr(value))
    c.equal("a caller can pass the JSON form", deliver("list[Charge]", [{"amount": "1"}, Charge(1)]), [Charge(one)] * 2)
    for hint, value in (("Charge | Refund", Refund(one)), ("Charge", Refund(one)), ("Charge", Fee(one)), ("date", NOON),
                        ("datetime", NOON.date()), ("str | Decimal", one), ("Decimal", "much"),
                        (tuple[Any], (NOON,)), (timedelta, timedelta(1))):
        error = error_of(deliver, hint, value)
        c.check(f"the submit rejects {value!r} for {hint}",
                isinstance(error, TypeError) and "the argument value" in str(error), repr(error))
    text = str(error_of(deliver, Any, NOON))
    c.check("the advice omits an option that is on", "pass plain JSON" in text and "convert=True" not in text, text)


@dataclasses.dataclass
class Payment:
    key: UUID = dataclasses.field(default_factory=uuid4)
    trace: UUID = dataclasses.field(init=False, default_factory=uuid4)


def test_snapshots(c):
    other, row = App(namespaced=False, strict=False, convert=True), {"ids": [1]}

    @other.task
    def pay(payment: Payment, rows=None) -> UUID:
        return payment.key

    requests = [JobRequest.task("pay", {"rows": row}), pay.request({}, row),
                App(namespaced=False).task(pay.function).request(None, row)]
    row["ids"].append(2)
    c.equal("a request is a snapshot", [r.spec["task"]["input"]["rows"] for r in requests], [{"ids": [1]}] * 3)
    # Otherwise, a repeated submit with an idempotency key would conflict with the first.
    for value, sent in (({}, {}), (Payment(UUID(int=1)), {"key": str(UUID(int=1))})):
        c.equal("a request gets no generated value", pay.request(value).spec["task"]["input"]["payment"], sent)
    payment = Payment()
    c.equal("strict mode sends the fields with init=False", deliver(Payment, payment, strict=True), payment)
    for hint, value in ((list[int], (1,)), (dict, {1: 2}), (Any, {"a": {1}}), (Decimal, "1"),
                        (Charge, {"amount": "1"}), (time, time(9, tzinfo=ZoneInfo("Asia/Tokyo")))):
        c.check(f"strict mode rejects {value!r} for {hint}",
                isinstance(error_of(lambda: deliver(hint, value, strict=True)), TypeError))

    class LastValues(dict):
        def items(self):
            return [(key, values[-1]) for key, values in super().items()]

    text = str(error_of(lambda: deliver(list, [{"form": LastValues(a=[1, 2])}], strict=True)))
    c.check("the error has the path and the reason", "[0][...] would arrive as dict, not LastValues" in text, text)


def test_without_the_option(c):
    lenient = App("lenient", strict=False)

    @lenient.task()
    def echo(size: Size, user: UUID, when: datetime) -> Order:
        return [size, user, when]

    @lenient.task()
    def now() -> datetime:
        return NOON

    @lenient.task(convert=True)
    def year(when: datetime) -> int:
        return when.year

    values = [2, str(UUID(int=1)), "not a time"]
    c.equal("annotations have no effect", testing.run(lenient, echo.request(*values)), values)
    for value in (NOON, {UUID(int=1): 1}):
        error = error_of(echo.submit, 2, "", value)
        c.check(f"the error for the argument {value} names the option",
                isinstance(error, TypeError) and "conversion is off" in str(error), repr(error))
    error = error_of(testing.run, lenient, now.request())
    c.check("so does the error for a result", isinstance(error, Final) and "conversion is off" in str(error), error)
    c.equal("a single task can have the option", testing.run(lenient, year.request(NOON)), 2026)


def test_pydantic(c):
    if not pydantic:
        raise checks.Skip(f"{sys.executable} has no pydantic")
    global Customer

    class Customer(pydantic.BaseModel):
        since: datetime
        balance: Decimal = pydantic.Field(alias="Balance")

    @app.task
    def first(customers: list[Customer]) -> Customer:
        return customers[0]

    customer = Customer(since=NOON, Balance=Decimal("12345678901234567890.10"))
    c.equal(f"a model of pydantic {pydantic.VERSION} makes the round trip",
            testing.run(app, first.request([customer])), customer)
    c.check("an invalid model is a final failure",
            isinstance(error_of(testing.run, app, JobRequest.task("first", {"customers": [{}]})), Final))

    strict = App(namespaced=False)
    newer = {"customers": [{"since": NOON.isoformat(), "Balance": "1", "currency": "USD"}]}
    error = error_of(testing.run, strict, JobRequest.task(strict.task(first.function).name, newer))
    c.check("in strict mode, a model does not drop a new field", "unknown field currency" in str(error), error)

    class Patch(pydantic.BaseModel):
        name: str = ""
        tags: list = pydantic.Field(default_factory=list)
        key: UUID = pydantic.Field(default_factory=lambda: UUID(int=0))

    class Private(pydantic.BaseModel):
        password: pydantic.SecretStr = pydantic.SecretStr("")
        count: int = pydantic.Field(0, exclude=True)

    def given(model):
        return model.model_fields_set if hasattr(model, "model_fields_set") else model.__fields_set__

    c.equal("fields with constant defaults stay unset", given(deliver(list[Patch], [Patch(name="")])[0]),
            {"name", "key"})

    class Renaming(pydantic.BaseModel):
        kind: Literal["rename"] = "rename"
        name: str = ""

    class Removal(pydantic.BaseModel):
        kind: Literal["remove"] = "remove"

    def produce():
        return Removal(), Renaming()

    produce.__annotations__ = {"return": tuple[Removal, Union[Removal, Renaming]]}
    strict = App(namespaced=False)
    c.check("in a strict app, they also do in a result, even if it needs an unset discriminator",
            "name" not in given(testing.run(strict, strict.task(produce).request())[1]))
    changed = Patch()
    changed.tags.append(1)
    c.equal("a default that was changed in place arrives", deliver(Patch, changed).tags, [1])
    for name, value in (("password", "hunter2"), ("count", 5)):
        error = str(error_of(deliver, Private, Private(**{name: value})))
        c.check(f"a {name} that the model does not serialize is rejected", f"value.{name} would arrive" in error
                and "hunter2" not in error, error)

    def secret():
        return Private(password="hunter2")

    secret.__annotations__["return"] = Private
    error = error_of(testing.run, app, app.task(secret).request())
    c.check("so is such a result", isinstance(error, Final) and "result.password would arrive" in str(error), error)


def test_middleware(c):
    other = App(namespaced=False)

    @other.task
    async def fail():
        raise KeyError

    @other.around_task
    async def suppress(context):
        try:
            yield
        except KeyError:
            received[:] = [context.task]

    c.check("async middleware sees an exception, and cannot suppress it",
            isinstance(error_of(testing.run, other, fail.request()), KeyError) and received == ["fail"])
    c.check("middleware must yield", isinstance(error_of(other.around_task, lambda context: None), TypeError))
    if sys.version_info >= (3, 11):
        endings = [_handler.raised(ExceptionGroup("", members))  # noqa: F821
                   for members in ([Snooze(1), Snooze(2)], [Snooze(9), RetryAfter(3)], [Snooze(1), KeyError()])]
        c.equal("a group of exceptions has the outcome of its most serious member",
                [(ending["outcome"][16:], ending.get("retry_after_ms")) for ending in endings],
                [("SNOOZED", 2000), ("FAILED", 3000), ("FAILED", None)])


checks.run(test_conversion, test_plain_json, test_other_versions, test_round_trip, test_snapshots,
           test_without_the_option, test_pydantic, test_middleware)
