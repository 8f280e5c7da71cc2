"""Tasks whose annotations name classes that are defined later, or only for type checkers. It needs Python 3.14."""

import asyncio
import functools
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from chronos_tasks import App

if TYPE_CHECKING:
    from collections.abc import Sequence

app = App("lazy")


def traced(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


@app.task
def total(prices: Sequence[int], since: date) -> int:
    return sum(prices) + since.year


@app.task
@traced
def first_day(order: Order | None) -> Day:  # noqa: F821
    return order.days[0]["day"]


@app.task
async def year_of(day: Day) -> int:  # noqa: F821
    return day.when.year


@dataclass
class Order:
    days: list[Entry]  # noqa: F821
    notes: Sequence[str]


class Entry(TypedDict):
    day: Day  # noqa: F821
    tags: Sequence[str]


class Day(NamedTuple):
    when: date
    hours: Sequence[int]


async def submit_async(day):
    return await (await year_of.submit_async(day)).result()


def main():
    day = Day(date(2030, 1, 2), [8])
    print(
        total.submit([1, 2], day.when).result(),
        first_day.submit(Order([{"day": day, "tags": []}], [])).result() == day,
        asyncio.run(submit_async(day)),
    )
