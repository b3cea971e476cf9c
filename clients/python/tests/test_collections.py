"""Feeds of collections, against the cluster that `cluster.py --tls` has started."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import CancelledError, ThreadPoolExecutor
from datetime import timedelta
from unittest import mock
from uuid import uuid4

import pytest

import rejoin
from rejoin import aio
from rejoin._node import Node
from rejoin.v1 import kv_pb2

NODES = os.environ["REJOIN_NODES"]
TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])
# Below a feed's wait, so that a test cannot pass because a wait has ended.
PROMPT_S = 20


@pytest.fixture
def client() -> Iterator[rejoin.Client]:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        yield client


@pytest.fixture
def posts(client: rejoin.Client) -> rejoin.Bucket:
    name = uuid4().hex
    client.create_bucket(name, collection_separator="/", changes=timedelta(hours=1), w=3)
    return client.bucket(name)


def catch_up(feed: Iterator[rejoin.ChangePage]) -> tuple[set[bytes], bytes]:
    keys: set[bytes] = set()
    for page in feed:
        keys.update(change.key for change in page.changes)
        if page.caught_up:
            break
    return keys, page.cursor


async def start_waiting(feed: AsyncIterator[rejoin.ChangePage]) -> asyncio.Task[set[bytes]]:
    async def next_keys() -> set[bytes]:
        while not (changes := (await anext(feed)).changes):
            pass
        return {change.key for change in changes}

    while not (await anext(feed)).caught_up:
        pass
    return asyncio.create_task(next_keys())


def in_flight(bucket: aio.Bucket) -> list[int]:
    return [count for node in bucket._cluster._nodes.values() for count in list(node.link.following.values())]


def test_a_feed_has_only_its_collection(posts: rejoin.Bucket) -> None:
    for key in ("ann", "ann/1", "anna/1", "bob/1"):
        posts.put(key, "v")
    keys, cursor = catch_up(posts.changes(collection="ann"))
    assert keys == {b"ann", b"ann/1"}
    for key in ("bob/1", "ann/1"):
        posts.delete(key)
    assert catch_up(posts.changes(cursor, collection=b"ann"))[0] == {b"ann/1"}
    with pytest.raises(rejoin.RefusedError, match="BAD_CURSOR"):
        next(posts.changes(cursor, collection="bob"))
    for name in ("", "ann/"):
        with pytest.raises(rejoin.RefusedError, match="BAD_COLLECTION"):
            next(posts.changes(collection=name))


def test_a_collection_waits_longest_unless_it_has_a_timeout(client: rejoin.Client) -> None:
    page = kv_pb2.ChangesResponse(collection=b"ann", caught_up=True)
    with mock.patch.object(Node, "changes", return_value=page) as changes:
        for collection, timeout in [("ann", None), ("ann", 10), (None, None)]:
            feed = client.bucket("any").changes(collection=collection, timeout=timeout)
            next(feed)
            next(feed)
    assert [call.args[1] > 30 for call in changes.call_args_list] == [False, True, False, False, False, False]


def test_150_waiting_collections_hold_up_neither_a_put_nor_each_other(posts: rejoin.Bucket) -> None:
    async def check() -> None:
        url = NODES.split(",")[0]
        one_node = dict.fromkeys(("n1", "n2", "n3"), url)
        async with asyncio.timeout(120), await aio.connect(url, tls=TLS, timeout=10, addresses=one_node) as client:
            bucket = client.bucket(posts.name)
            followers = [await start_waiting(bucket.changes(collection=str(user))) for user in range(150)]
            while sum(in_flight(bucket)) < 150:
                await asyncio.sleep(0.01)
            assert in_flight(bucket) == [48, 48, 48, 6]
            await bucket.put("149/a", "v")
            assert await asyncio.wait_for(followers.pop(), PROMPT_S) == {b"149/a"}
            assert all([follower.cancel() for follower in followers])
            await asyncio.wait(followers)
            assert in_flight(bucket) == [0, 0, 0, 0]

    asyncio.run(check())


def test_a_feed_outlives_the_connection_to_a_former_member(posts: rejoin.Bucket) -> None:
    async def check() -> None:
        async with asyncio.timeout(PROMPT_S), await aio.connect(NODES, tls=TLS) as client:
            bucket = client.bucket(posts.name)
            follower = await start_waiting(bucket.changes(collection="ann"))
            while not (
                busy := [node for node in bucket._cluster.members.values() if any(node.link.following.values())]
            ):
                await asyncio.sleep(0.01)
            await busy[0].close()
            await asyncio.to_thread(posts.put, "ann/1", "v")
            assert await follower == {b"ann/1"}

    asyncio.run(check())


def test_another_thread_ends_a_feed_by_closing_it_or_its_client(client: rejoin.Client, posts: rejoin.Bucket) -> None:
    feeds = [posts.changes(collection=name) for name in ("ann", "bob")]
    for feed in feeds:
        catch_up(feed)
    with ThreadPoolExecutor() as pool:
        first, second = (pool.submit(next, feed, None) for feed in feeds)
        while sum(in_flight(posts._inner)) < 2:
            assert not first.done() and not second.done()
            time.sleep(0.01)
        feeds[0].close()
        assert first.result(PROMPT_S) is None
        client.close()
        with pytest.raises(CancelledError):
            second.result(PROMPT_S)
