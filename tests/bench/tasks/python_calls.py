"""The worker and the client of python_client.py. The client prints each figure as a line of JSON."""
import asyncio
import dataclasses
import json
import resource
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

import pydantic

from chronos_tasks import App

RECORDS = 1000
SINGLE_CALLS = 100
app = App("calls")


@dataclasses.dataclass
class Record:
    id: int
    name: str
    price: float


class Model(pydantic.BaseModel):
    id: int
    name: str
    price: float


if hasattr(pydantic, "TypeAdapter"):
    _adapter = getattr(pydantic, "TypeAdapter")(list[Model])
    dump_models, load_models = _adapter.dump_python, _adapter.validate_python
else:
    dump_models, load_models = lambda items: [item.dict() for item in items], lambda rows: [Model(**r) for r in rows]


def dump_records(items: list[Record]) -> list[dict[str, Any]]:
    return [vars(item) for item in items]


def load_records(rows: list[dict[str, Any]]) -> list[Record]:
    return [Record(**row) for row in rows]


@app.task(queue="unserved")
def unserved(number: int) -> None:
    """No worker takes these jobs, so only their submits are timed."""


@app.task
def records(items: list[Record]) -> list[Record]:
    return items


@app.task
def models(items: list[Model]) -> list[Model]:
    return items


@app.task(convert=False)
def records_by_hand(rows: Any) -> Any:
    return dump_records(load_records(rows))


@app.task(convert=False)
def models_by_hand(rows: Any) -> Any:
    return dump_models(load_models(rows))


async def compare(name: str, figure: Callable[[], Awaitable[object]], baseline_name: str,
                  baseline: Callable[[], Awaitable[object]], repeats: int) -> None:
    async def timed(call: Callable[[], Awaitable[object]]) -> float:
        start = time.perf_counter()
        for _ in range(repeats):
            await call()
        return (time.perf_counter() - start) / repeats

    pairs = [(await timed(figure), await timed(baseline)) for _ in range(int(sys.argv[1]) + 1)]
    print(json.dumps([name, baseline_name, pairs[1:]]))  # The first round opens the connections.


async def compare_submits(count: int) -> None:
    await compare(f"{count} concurrent submit_async()",
                  lambda: asyncio.gather(*(unserved.submit_async(i) for i in range(count))), "submit_many()",
                  lambda: app.async_client.submit_many(unserved.request(i) for i in range(count)), 5000 // count)


async def compare_conversions(name: str, items: list[Any], task: Any, by_hand: Any, dump: Any, load: Any) -> None:
    async def converted() -> None:
        assert task.submit(items).result()[-1] == items[-1]

    async def manual() -> None:
        assert load(by_hand.submit(dump(items)).result())[-1] == items[-1]

    await compare(f"a call with {RECORDS} {name}", converted, "by hand", manual, 3)


async def main() -> None:
    async def blocking() -> None:
        unserved.submit(0)

    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))  # An old SDK has a connection for each call.
    rows = [{"id": i, "name": f"customer {i}", "price": i + 0.5} for i in range(RECORDS)]
    await compare_conversions("dataclasses", load_records(rows), records, records_by_hand, dump_records, load_records)
    await compare_conversions(f"models of pydantic {pydantic.VERSION}", load_models(rows), models, models_by_hand,
                              dump_models, load_models)
    await compare("one submit_async()", lambda: unserved.submit_async(0), "submit()", blocking, SINGLE_CALLS)
    for count in 500, 5000:
        await compare_submits(count)


if __name__ == "__main__":
    asyncio.run(main())
