"""Every kind of write sends the options that all writes share."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any
from unittest import mock

import pytest

import rejoin
from rejoin import _pipeline, aio
from rejoin._descriptions import Description
from rejoin._options import WriteOptions
from rejoin.v1 import kv_pb2

OPTIONS = WriteOptions(w=3, pw=2, ack="durable", quorum="local", write_zones=1, require_first_primary=True)
WRITES: dict[str, Callable[..., Any]] = {
    "put": lambda bucket, **options: bucket.put("k", "v", **options),
    "delete": lambda bucket, **options: bucket.delete("k", **options),
    "apply": lambda bucket, **options: bucket.apply("k", "{}", **options),
    "update": lambda bucket, **options: bucket.update("k", lambda _: "v", **options),
    "blocking update": lambda bucket, **options: asyncio.to_thread(rejoin.Bucket(bucket).update, "k", str, **options),
    "handle": lambda bucket, **options: aio.Counter(bucket).increment("k", **options),
    "batch_put": lambda bucket, **options: bucket.batch_put([rejoin.Item("k", "v")], **options),
    "batch_apply": lambda bucket, **options: bucket.batch_apply([rejoin.Operation("k", "{}")], **options),
}


def recording_bucket(sent: list[Any]) -> aio.Bucket:
    async def call(method: _pipeline.Method[Any], request: object, _: float) -> object:
        sent.append(request)
        return method.reply()

    async def batch(requests: Iterator[object], **_: object) -> AsyncIterator[object]:
        sent.extend(requests)
        yield kv_pb2.BatchPutResponse(error=kv_pb2.ItemError(code=3, outcome="not-stored"))

    node = mock.Mock(call=call, pipeline=None, kv=mock.Mock(BatchPut=batch, BatchApply=batch))
    cluster = mock.Mock(timeout=10, call=lambda _, send, *__: send(node, 10))
    cluster.write = cluster.call
    cluster.tokens.issue.return_value = b""
    descriptions = mock.Mock(
        get=mock.AsyncMock(return_value=Description()), is_typed=mock.AsyncMock(return_value=False)
    )
    return aio.Bucket(cluster, descriptions, "notes", None)


@pytest.mark.parametrize("write", WRITES)
def test_a_write_sends_every_shared_option(write: str) -> None:
    sent: list[Any] = []
    asyncio.run(WRITES[write](recording_bucket(sent), **OPTIONS))
    found = {name: getattr(sent[-1], name) for name in WriteOptions.__optional_keys__ - {"timeout"}}
    assert found == {**OPTIONS, "ack": kv_pb2.ACK_DURABLE, "quorum": kv_pb2.QUORUM_LOCAL}


@pytest.mark.parametrize("write", WRITES)
def test_a_misspelt_option_sends_nothing(write: str) -> None:
    sent: list[Any] = []
    with pytest.raises(TypeError, match="write_zone"):
        asyncio.run(WRITES[write](recording_bucket(sent), write_zone=None))
    assert not sent


def test_an_item_overrides_the_options_of_its_batch() -> None:
    sent: list[Any] = []
    items = [rejoin.Item("a", "v", write_zones=0), rejoin.Item("b", "v")]
    asyncio.run(recording_bucket(sent).batch_put(items, write_zones=2))
    assert [request.write_zones for request in sent] == [0, 2]
