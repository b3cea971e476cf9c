"""Writes that ask for several zones, against a node that ignores `write_zones` as those before 0.2.0 do."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest import mock

import pytest

import rejoin
from rejoin import _pipeline, aio
from rejoin._descriptions import Description
from rejoin.v1 import kv_pb2


def bucket_acknowledged_by(zones: list[str]) -> aio.Bucket:
    put, applied = kv_pb2.PutResponse(zones=zones), kv_pb2.ApplyResponse(zones=zones)

    async def answer(method: object, *_: object) -> object:
        if method is _pipeline.DELETE:
            return kv_pb2.DeleteResponse(zones=zones)
        return applied if method is _pipeline.APPLY else put

    async def only(reply: object) -> AsyncIterator[object]:
        yield reply

    node = mock.Mock(call=answer)
    node.kv.BatchPut = lambda *_, **__: only(kv_pb2.BatchPutResponse(response=put))
    node.kv.BatchApply = lambda *_, **__: only(kv_pb2.BatchApplyResponse(response=applied))
    cluster = mock.Mock(timeout=10, write=lambda _writes, send, *_: send(node, 10))
    cluster.tokens.issue.return_value = b""
    describe = mock.AsyncMock(return_value=Description())
    return aio.Bucket(cluster, mock.Mock(get=describe, fetch=describe), "notes", None)


async def outcomes(bucket: aio.Bucket, wanted: int) -> list[Any]:
    singles = await asyncio.gather(
        bucket.put("k", "v", write_zones=wanted),
        bucket.delete("k", write_zones=wanted),
        bucket.apply("k", "{}", write_zones=wanted),
        return_exceptions=True,
    )
    return [
        *singles,
        *await bucket.batch_put([rejoin.Item("k", "v", write_zones=wanted)]),
        *await bucket.batch_apply([rejoin.Operation("k", "{}", write_zones=wanted)]),
    ]


@pytest.mark.parametrize(("wanted", "zones"), [(2, []), (3, ["east", "west"])])
def test_a_write_with_fewer_zones_than_it_asked_for_has_an_unknown_outcome(wanted: int, zones: list[str]) -> None:
    results = asyncio.run(outcomes(bucket_acknowledged_by(zones), wanted))
    assert [type(result) for result in results] == [rejoin.UnknownOutcomeError] * 5
    assert [result.request_id is not None for result in results] == [False, False, True, False, True]


@pytest.mark.parametrize(("wanted", "zones"), [(0, []), (1, []), (2, ["east", "west"])])
def test_a_write_with_enough_zones_succeeds(wanted: int, zones: list[str]) -> None:
    results = asyncio.run(outcomes(bucket_acknowledged_by(zones), wanted))
    assert [result.zones for result in results] == [tuple(zones)] * 5
