"""The rules of a shared stream, in orders of events that a real node does not show on demand."""

import asyncio
from typing import Any, cast

import pytest
from grpc.aio import AioRpcError

from rejoin._pipeline import PUT, Stream
from rejoin.v1 import kv_pb2
from rejoin.v1.pipeline_pb2 import (
    PipelineCallsRequest,
    PipelineCallsResponse,
    PipelineClosing,
    PipelineReady,
    PipelineReply,
)

LIMITS = PipelineReady(calls_max=3, call_bytes_max=1000, window_bytes_max=1000, stream_bytes_max=1000)


class ScriptedNode:
    def __init__(self) -> None:
        self.received: asyncio.Queue[PipelineCallsRequest] = asyncio.Queue()
        self.replies: asyncio.Queue[PipelineCallsResponse | None] = asyncio.Queue()
        self.write, self.read = self.received.put, self.replies.get
        self.stream = Stream(cast(Any, self), LIMITS, 0)
        self.running = asyncio.create_task(self.stream.run())

    async def done_writing(self) -> None:
        pass

    def put(self, timeout: float = 60) -> asyncio.Task[kv_pb2.PutResponse | None]:
        return asyncio.create_task(self.stream.call(PUT, kv_pb2.PutRequest(), timeout))


def test_only_calls_that_never_start_are_handed_back() -> None:
    async def run() -> None:
        node = ScriptedNode()
        answered, lost, declined, beyond_limit = (node.put() for _ in range(4))
        assert [call.id for call in (await node.received.get()).calls] == [1, 2, 3]
        node.replies.put_nowait(PipelineCallsResponse(closing=PipelineClosing(last_id=2)))
        node.replies.put_nowait(PipelineCallsResponse(replies=[PipelineReply(id=1), PipelineReply(id=2, more=True)]))
        node.replies.put_nowait(None)
        assert [await answered, await declined, await beyond_limit] == [kv_pb2.PutResponse(), None, None]
        with pytest.raises(AioRpcError, match="stream ended"):
            await lost
        assert not await node.running

    asyncio.run(asyncio.wait_for(run(), 30))


def test_a_cancellation_or_a_deadline_ends_only_its_own_call() -> None:
    async def run() -> None:
        node = ScriptedNode()
        cancelled, patient = node.put(), node.put()
        assert 60_000 <= (await node.received.get()).calls[0].deadline_ms < 90_000
        cancelled.cancel()
        assert list((await node.received.get()).cancel) == [1]
        with pytest.raises(AioRpcError, match="DEADLINE_EXCEEDED"):
            await node.put(0.05)
        node.replies.put_nowait(PipelineCallsResponse(replies=[PipelineReply(id=number) for number in (1, 3, 2)]))
        assert await patient == kv_pb2.PutResponse()

    asyncio.run(asyncio.wait_for(run(), 30))
