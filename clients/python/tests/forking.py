"""Uses a client as a pre-forking server does: the parent connects, and its workers go on with that client.

A program of its own, so that the children leave through the interpreter's ordinary exit.
"""

import asyncio
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import rejoin
from rejoin import aio

NODES = os.environ["REJOIN_NODES"]
TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])
WORKERS = ["first", "second"]


async def read_with_new_client(key: str) -> bytes | None:
    async with await aio.connect(NODES, tls=TLS, timeout=10) as client:
        return (await client.bucket("forked").get(key)).value


def read_concurrently(bucket: rejoin.Bucket) -> None:
    with ThreadPoolExecutor(8) as pool:
        assert not any(read.values for read in pool.map(bucket.get, ["missing"] * 40))


def work(bucket: rejoin.Bucket, inherited: rejoin.Watch, name: str) -> None:
    read_concurrently(bucket)
    with bucket.watch(name) as watch:
        bucket.update(name, lambda _: "updated")
        next(watch)
    assert asyncio.run(read_with_new_client(name)) == b"updated"
    assert [type(read) for read in bucket.batch_get([name, ""])] == [rejoin.Read, rejoin.RefusedError]
    with pytest.raises(rejoin.RefusedError, match="CONDITION_FAILED"):
        bucket.put(name, "again", condition="if-absent")
    with pytest.raises(RuntimeError, match="parent"):
        next(inherited)


def main() -> None:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        client.create_bucket("forked")
        bucket = client.bucket("forked")
        with bucket.watch("parent") as watch:
            for name in WORKERS:
                read_concurrently(bucket)  # Leaves a shared stream open.
                child = os.fork()
                if child == 0:
                    signal.alarm(120)
                    work(bucket, watch, name)
                    sys.exit()
                assert os.waitpid(child, 0)[1] == 0, f"the {name} child failed"
            bucket.put("parent", "alive")
            next(watch)
        assert list(bucket.keys("first")) == [b"first"]


if __name__ == "__main__":
    main()
