"""Prints the client's CPU time for documents and batches, as multiples of plain requests. `check --bench` runs it.

A document is compared with a get or an apply that uses `json`; a typed one also makes the type's own conversions.
Each save meets another writer's edit, which it must merge into its value.
"""

import asyncio
import copy
import dataclasses
import json
import os
import random
import statistics
import time
import urllib.request
from collections.abc import Awaitable, Callable
from datetime import datetime
from pathlib import Path
from typing import Any

import pydantic

import rejoin
from rejoin import aio

NODES = os.environ["REJOIN_NODES"]
RULE = Path(__file__).parents[2] / "conformance/documents.js"
ROUNDS = 15
BATCH_ITEMS = 1024

Work = Callable[[], Awaitable[object]]


@dataclasses.dataclass
class Row:
    id: int
    name: str
    count: int
    done: bool


@dataclasses.dataclass
class Rows:
    title: str
    items: list[Row]


class RowModel(pydantic.BaseModel):
    id: int
    name: str
    count: int
    done: bool


class RowsModel(pydantic.BaseModel):
    title: str
    items: list[RowModel]


class EventModel(pydantic.BaseModel):
    id: int
    count: int
    at: datetime


class EventsModel(pydantic.BaseModel):
    title: str
    items: list[EventModel]


class Series(pydantic.BaseModel):
    title: str
    items: list[float]


def rows(count: int, first_id: int) -> list[Any]:
    return [{"id": first_id + n, "name": f"item {n}", "count": n % 7, "done": n % 2 == 0} for n in range(count)]


FLOATS = [random.Random(n).uniform(0, 100) for n in range(11_000)]
DOCUMENTS: dict[str, tuple[list[Any], Any]] = {
    "text": ([f"{n} " + "A line of text, with a café. " * 16 for n in range(400)], None),
    "small objects": (rows(3700, 0), None),
    "floats": (FLOATS, None),
    "integers": ([n * 7919 % 1000 for n in range(51_000)], None),
    "prices": ([{"sku": f"s{n}", "price": n / 100} for n in range(7000)], None),
    "64-bit ids": (rows(2900, 2**62), None),
    "dataclasses": (rows(3700, 0), Rows),
    "pydantic": (rows(3700, 0), RowsModel),
    "pydantic, times": ([{"id": n, "count": 0, "at": "2026-01-01T09:00:00.000Z"} for n in range(3700)], EventsModel),
    "pydantic, floats": (FLOATS, Series),
}


async def cpu_ms(work: Work) -> float:
    start = time.process_time()
    await work()
    return 1000 * (time.process_time() - start)


async def compare(label: str, measured: Work, plain: Work, before: Work | None = None) -> None:
    rounds = []
    for _ in range(ROUNDS):
        if before:
            await before()
        rounds.append((await cpu_ms(measured), await cpu_ms(plain)))
    # A median would leave out the full garbage collections of whichever side causes them less often.
    ours, theirs = map(statistics.mean, zip(*rounds, strict=True))
    print(f"{label}: {ours / theirs:.1f} times ({ours:.1f} ms against {theirs:.1f})", flush=True)


async def measure_document(bucket: aio.Bucket, name: str, items: list[Any], model: Any) -> None:
    def read(text: Any) -> Any:
        tree = json.loads(text)
        if model is Rows:
            return Rows(tree["title"], [Row(**row) for row in tree["items"]])
        return model.model_validate(tree) if model else tree

    def write(value: Any) -> Any:
        if model is Rows:
            return {"title": value.title, "items": [vars(row) for row in value.items]}
        return value.model_dump(mode="json") if model else value

    def edit(value: Any) -> None:
        fields = value if isinstance(value, dict) else vars(value)
        index = len(items) // 2
        if isinstance(item := fields["items"][index], str | float | int):
            fields["items"][index] += "!" if isinstance(item, str) else 1
        else:
            (item if isinstance(item, dict) else vars(item))["count"] = random.randrange(1000)

    for key in (name, f"{name}, plain"):
        created = await bucket.apply(key, {"to": {"title": "", "items": items}})
    value, context = read(created.view), created.context

    async def get() -> None:
        read((await bucket.get(name)).value)

    async def interfere() -> None:
        for key in (name, f"{name}, plain"):
            other = await bucket.open(key)
            other.value["title"] = os.urandom(4).hex()
            await other.save()

    async def save() -> None:
        edit(document.value)
        await document.save()

    async def append() -> None:
        document.value.items.append(copy.copy(document.value.items[0]))
        if not isinstance(added := document.value.items[-1], float):
            added.id = random.getrandbits(48)
        await document.save()

    async def apply() -> None:
        nonlocal value, context
        start = json.dumps(write(value))
        edit(value)
        operation = f'{{"from":{start},"to":{json.dumps(write(value))}}}'
        applied = await bucket.apply(f"{name}, plain", operation, context=context)
        value, context = read(applied.view), applied.context

    document = await bucket.open(name, model)
    await compare(f"{name}, {len(created.view or b'') // 1000} kB, open", lambda: bucket.open(name, model), get)
    await compare(f"{name}, save", save, apply, before=interfere)
    if model:
        await compare(f"{name}, append", append, apply, before=interfere)


async def measure_batches(bucket: aio.Bucket) -> None:
    keys = [f"key-{n}" for n in range(BATCH_ITEMS)]
    value = "v" * 1000

    async def over_http(method: str, lines: list[dict[str, str]]) -> None:
        url = f"{NODES.split(',')[0]}/v1/buckets/{bucket.name}/batch/{method}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(url, "\n".join(map(json.dumps, lines)).encode()) as reply:
            assert not any("error" in json.loads(line) for line in reply)

    async def check(results: Awaitable[list[Any]]) -> None:
        assert not any(isinstance(result, Exception) for result in await results)

    def new_keys() -> list[str]:
        prefix = os.urandom(4).hex()
        return [prefix + key for key in keys]

    await check(bucket.batch_put(rejoin.Item(key, value) for key in keys))
    await compare(
        f"batch_get of {BATCH_ITEMS} values of 1 kB, against HTTP",
        lambda: check(bucket.batch_get(keys)),
        lambda: over_http("get", [{"key": key} for key in keys]),
    )
    await compare(
        "batch_put, likewise",
        lambda: check(bucket.batch_put(rejoin.Item(key, value) for key in new_keys())),
        lambda: over_http("put", [{"key": key, "value": value} for key in new_keys()]),
    )


async def main() -> None:
    async with await aio.connect(NODES, timeout=60) as client:
        await client.create_bucket("documents", edits=True)
        rule = await client.push_script("documents.js", RULE.read_text())
        await client.create_bucket("lists", edits=True, resolver=rule)
        await client.create_bucket("batches")
        for name, (items, model) in DOCUMENTS.items():
            has_ids = isinstance(items[0], dict) and "id" in items[0]
            await measure_document(client.bucket("lists" if has_ids else "documents"), name, items, model)
        await measure_batches(client.bucket("batches"))


if __name__ == "__main__":
    asyncio.run(main())
