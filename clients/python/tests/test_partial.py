"""Reads of a bucket with one replica, in a cluster of its own that has lost a node."""

import asyncio
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import aclosing, closing
from pathlib import Path

import pytest

import rejoin
from rejoin import aio

CLUSTER = Path(__file__).parents[2] / "conformance/cluster.py"
KEYS = [b"%02d" % number for number in range(30)]


@pytest.fixture(scope="module")
def nodes() -> Iterator[str]:
    # The cluster runs until its input is closed.
    command = [str(CLUSTER), "sh", "-c", "echo $REJOIN_NODES $REJOIN_PIDS; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as cluster:
        assert cluster.stdout is not None
        urls, pids = cluster.stdout.readline().split()
        with rejoin.connect(urls, timeout=10) as client:
            client.create_bucket("single", n=1, r=1, w=1)
            bucket = client.bucket("single")
            for key in KEYS:
                bucket.put(key, "v")
            listing = bucket.keys(allow_partial=True)
            assert sorted(listing) == KEYS and not listing.is_partial
            assert not bucket.get("missing", allow_partial=True).is_unconfirmed
            os.kill(int(pids.split(",")[-1]), signal.SIGKILL)
            deadline = time.monotonic() + 120
            while not all(isinstance(read, rejoin.Read) for read in bucket.batch_get(KEYS, allow_partial=True)):
                assert time.monotonic() < deadline
        yield urls


def test_a_get_without_its_owner_fails_unless_it_may_be_partial(nodes: str) -> None:
    with rejoin.connect(nodes, timeout=10) as client:
        bucket = client.bucket("single")
        reads = [bucket.get(key, allow_partial=True) for key in KEYS]
        for read in [*reads, *bucket.batch_get(KEYS, allow_partial=True)]:
            assert isinstance(read, rejoin.Read) and read.is_unconfirmed == (read.value is None)
        hidden = KEYS[[read.value for read in reads].index(None)]
        count = client.counter("single").get_detailed(hidden, allow_partial=True)
        assert (count.view, count.is_unconfirmed) == (0, True)
        with pytest.raises(rejoin.UnavailableError) as raised:
            client.counter("single").get(hidden)
        assert raised.value.reason == "NO_WHOLE_REPLICA"


@pytest.mark.parametrize("method", ["scan", "keys"])
def test_a_listing_fails_unless_it_may_be_partial(nodes: str, method: str) -> None:
    with rejoin.connect(nodes, timeout=10) as client:
        begin = getattr(client.bucket("single"), method)
        with pytest.raises(rejoin.UnavailableError) as raised:
            list(begin())
        assert raised.value.reason == "NO_WHOLE_REPLICA"
        with closing(begin(allow_partial=True, page_size=4)) as listing:
            assert 0 < len(list(listing)) < len(KEYS) and listing.is_partial


def test_an_empty_listing_can_be_partial(nodes: str) -> None:
    async def check() -> None:
        async with await aio.connect(nodes, timeout=10) as client:
            bucket = client.bucket("single")
            for listing in (bucket.scan("missing", allow_partial=True), bucket.keys("missing", allow_partial=True)):
                async with aclosing(listing):
                    assert [item async for item in listing] == [] and listing.is_partial

    asyncio.run(check())
