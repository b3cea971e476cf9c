"""Prints the client's CPU time per get, without and with pipelining. `check --bench` runs it."""

import asyncio
import os
import statistics
import time

from rejoin import aio

CALLERS = 64
CALLS = 30
ROUNDS = 7


async def cpu_us_per_get(client: aio.Client) -> float:
    async def read(key: str) -> None:
        bucket = client.bucket("bench")
        for _ in range(CALLS):
            await bucket.get(key)

    start = time.process_time()
    await asyncio.gather(*(read(str(caller)) for caller in range(CALLERS)))
    return (time.process_time() - start) * 1e6 / (CALLERS * CALLS)


async def main() -> None:
    nodes = os.environ["REJOIN_NODES"]
    async with await aio.connect(nodes, pipelining=False) as unary, await aio.connect(nodes) as shared:
        await unary.create_bucket("bench")
        for caller in range(CALLERS):
            await unary.bucket("bench").put(str(caller), bytes(1024))
        rounds = [[await cpu_us_per_get(client) for client in (unary, shared)] for _ in range(ROUNDS)]
    for name, costs in zip(("unary", "pipelined"), zip(*rounds, strict=True), strict=True):
        print(f"{name}: {statistics.median(costs):.0f} us per get ({min(costs):.0f} to {max(costs):.0f})")


if __name__ == "__main__":
    asyncio.run(main())
