"""The rules of a shared stream, in orders of events that a real node does not show on demand."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from typing import Any, cast
from unittest import mock

import pytest
from grpc import StatusCode
from grpc.aio import AioRpcError

from rejoin._allowance import Allowance
from rejoin._batch import parts_of
from rejoin._errors import call_error
from rejoin._pipeline import AGE_S_MAX, PUT, Stream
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
    def __init__(self, limits: PipelineReady = LIMITS) -> None:
        self.received: asyncio.Queue[PipelineCallsRequest] = asyncio.Queue()
        self.replies: asyncio.Queue[PipelineCallsResponse | None] = asyncio.Queue()
        self.write, self.read = self.received.put, self.replies.get
        self.is_half_closed = asyncio.Event()
        self.allowance = Allowance()
        self.allowance.proven_bytes = 16_000
        self.stream = Stream(cast(Any, self), limits, 0, self.allowance)
        self.running = asyncio.create_task(self.stream.run())

    async def done_writing(self) -> None:
        self.is_half_closed.set()

    def put(self, timeout: float = 60) -> asyncio.Task[kv_pb2.PutResponse | None]:
        return asyncio.create_task(self.stream.call(PUT, kv_pb2.PutRequest(), timeout))


class BodyLimit:
    """A node behind a proxy that cuts off a request body."""

    def __init__(self, limit_bytes: int) -> None:
        self.trials = 0
        self._limit_bytes = limit_bytes

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[Any]:
        self.trials += 1
        self._body_bytes = 0
        self._responses = [PipelineCallsResponse(ready=LIMITS)]
        yield self

    async def write(self, message: PipelineCallsRequest) -> None:
        self._body_bytes += message.ByteSize()

    async def done_writing(self) -> None:
        pass

    async def read(self) -> PipelineCallsResponse | None:
        if self._responses:
            return self._responses.pop()
        if self._body_bytes > self._limit_bytes:
            raise call_error(StatusCode.INTERNAL, "the stream was reset")
        return None


def test_a_batch_shares_messages_and_leaves_out_what_never_starts() -> None:
    async def run() -> None:
        node = ScriptedNode()
        requests = [kv_pb2.PutRequest(value=bytes(size)) for size in (2000, 1, 1, 1, 1, 1, 1)]

        async def collect() -> dict[int, object]:
            return {
                index: outcome async for index, outcome in node.stream.call_all(PUT, requests, time.monotonic() + 60)
            }

        outcomes = asyncio.create_task(collect())
        assert [call.id for call in (await node.received.get()).calls] == [1, 2, 3]
        node.replies.put_nowait(PipelineCallsResponse(replies=[PipelineReply(id=3), PipelineReply(id=1)]))
        assert [call.id for call in (await node.received.get()).calls] == [4, 5]
        node.replies.put_nowait(PipelineCallsResponse(closing=PipelineClosing(last_id=4)))
        node.replies.put_nowait(None)
        kinds = {index: type(outcome) for index, outcome in (await outcomes).items()}
        assert kinds == {1: kv_pb2.PutResponse, 2: AioRpcError, 3: kv_pb2.PutResponse, 4: AioRpcError}

    with mock.patch("rejoin._pipeline.AGE_S_MAX", 3600):
        asyncio.run(run())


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


def test_a_stream_whose_node_is_silent_is_half_closed_and_still_awaits_its_calls() -> None:
    async def run() -> None:
        node = ScriptedNode()
        sent = node.put()
        await node.is_half_closed.wait()
        assert await node.put() is None
        node.replies.put_nowait(PipelineCallsResponse(replies=[PipelineReply(id=1)]))
        assert await sent == kv_pb2.PutResponse()
        assert await node.running

    asyncio.run(asyncio.wait_for(run(), 30))


def test_an_old_stream_takes_no_call_after_the_event_loop_was_blocked() -> None:
    async def run() -> None:
        node = ScriptedNode()
        await asyncio.sleep(0)
        time.sleep(AGE_S_MAX)
        assert await node.stream.call(PUT, kv_pb2.PutRequest(), 1) is None

    asyncio.run(asyncio.wait_for(run(), 30))


@pytest.mark.parametrize(("limit_bytes", "proven_bytes", "trials"), [(102_400, 64_000, 2), (2**20, 1_008_000, 3)])
def test_a_stream_carries_no_more_than_a_trial_has(limit_bytes: int, proven_bytes: int, trials: int) -> None:
    async def run() -> None:
        node = ScriptedNode(
            PipelineReady(calls_max=3, call_bytes_max=10**6, window_bytes_max=10**6, stream_bytes_max=10**6)
        )
        assert await node.stream.call(PUT, kv_pb2.PutRequest(value=bytes(16_000)), 1) is None
        proxy = BodyLimit(limit_bytes)
        for _ in range(5):
            await node.allowance.grow(proxy.opened, 30)
            node.allowance.on_used_up(10**6)
        assert (node.allowance.proven_bytes, proxy.trials) == (proven_bytes, trials)

    asyncio.run(asyncio.wait_for(run(), 30))


def test_a_part_of_a_batch_stays_below_the_default_body_size_of_nginx_unless_it_is_one_item() -> None:
    requests = [kv_pb2.PutRequest(value=bytes(size)) for size in [2**20, 600_000, 600_000, *[1] * 258]]
    assert [len(part) for part in parts_of(requests)] == [1, 1, 256, 3]
