"""Lets the concurrent calls to one node share a stream. `pipeline.proto` has the rules.

Invariant: only a batch waits for a stream, and a call is handed back for a unary attempt only if it can never start.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

import grpc
from google.protobuf.message import Message
from grpc import StatusCode
from grpc.aio import AioRpcError

from rejoin._allowance import RPC_ERRORS, Allowance, Rpc
from rejoin._connection import REPLY_BYTES_MAX
from rejoin._errors import CODES, call_error
from rejoin.v1 import kv_pb2, pipeline_pb2
from rejoin.v1.pipeline_pb2 import PipelineCallsRequest, PipelineCallsResponse, PipelineReady, PipelineReply

# These four are set by `pipeline.proto`.
READY_TIMEOUT_S = 2.0
REOPEN_AFTER_S = 30.0
CALL_OVERHEAD_BYTES = 64
TIMEOUT_HANDSHAKES_MIN = 10
# How long a stream takes calls. A proxy keeps a stream at its node even if that is frozen, and ends it at an idle
# timeout or some time after a reload. A unary call is routed and timed afresh.
AGE_S_MAX = 2.0
# gRPC completes a cancellation on its own thread, and logs an error if the event loop has closed by then.
CANCEL_S = 0.02
# A batch with fewer items would not earn back the opening of a stream.
BATCH_ITEMS_MIN = 16

Outcome = bytes | AioRpcError | None
"""An encoded reply or an error. None: the call never starts."""
T = TypeVar("T")
Reply = TypeVar("Reply", bound=Message)


@dataclass(frozen=True)
class Method(Generic[Reply]):
    """A method of `Kv` that a stream can carry."""

    name: str
    number: pipeline_pb2.PipelineMethod.ValueType
    reply: type[Reply]


GET = Method("Get", pipeline_pb2.PIPELINE_METHOD_GET, kv_pb2.GetResponse)
PUT = Method("Put", pipeline_pb2.PIPELINE_METHOD_PUT, kv_pb2.PutResponse)
APPLY = Method("Apply", pipeline_pb2.PIPELINE_METHOD_APPLY, kv_pb2.ApplyResponse)
DELETE = Method("Delete", pipeline_pb2.PIPELINE_METHOD_DELETE, kv_pb2.DeleteResponse)
SCAN = Method("Scan", pipeline_pb2.PIPELINE_METHOD_SCAN, kv_pb2.ScanResponse)


class Pipeline:
    """Opens the streams to one node. One of them at most takes new calls."""

    def __init__(self, open_rpc: Callable[[], Rpc]) -> None:
        self._open_rpc = open_rpc
        self._stream: Stream | None = None
        self._allowance = Allowance()
        self._is_opening = False
        self._paused_until = 0.0
        self._tasks: set[asyncio.Task[None]] = set()

    def stream(self, *, may_open: bool) -> Stream | None:
        """The stream that takes calls. If there is none, one may be opened for later calls."""
        if self._stream is not None and self._stream.takes_calls:
            return self._stream
        if may_open and not self._is_opening and time.monotonic() >= self._paused_until:
            self._is_opening = True
            self._spawn(self._run())
        return None

    async def call_all(
        self, method: Method[Reply], requests: Sequence[Message], deadline: float
    ) -> AsyncGenerator[tuple[int, Reply | AioRpcError], None]:
        """Carries a part of a batch over a stream of its own. The requests that it does not yield never start.

        gRPC takes far more CPU for a message than this client for an item, and here many items share one.
        """
        if len(requests) < BATCH_ITEMS_MIN:
            return
        # Only once a shared stream has shown that the way to the node carries streams.
        if self._stream is None or time.monotonic() < self._paused_until:
            self.stream(may_open=True)
            return
        opened: asyncio.Future[Stream | None] = asyncio.get_running_loop().create_future()
        self._spawn(self._run_own(opened)).add_done_callback(lambda _: opened.cancel())
        try:
            stream = await asyncio.wait_for(opened, deadline - time.monotonic())
        except TimeoutError:
            return
        if stream:
            async with contextlib.aclosing(stream.call_all(method, requests, deadline)) as outcomes:
                async for outcome in outcomes:
                    yield outcome

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _run_own(self, opened: asyncio.Future[Stream | None]) -> None:
        # The part would be one request body in any case, so it needs no trial.
        async with self._opened() as rpc:
            stream = await _handshake(rpc, None)
            if opened.cancelled():
                return
            opened.set_result(stream)
            if stream is None or not await stream.run():
                self._pause()

    async def _run(self) -> None:
        allowance = self._allowance
        await allowance.grow(self._opened, READY_TIMEOUT_S)
        if allowance.proven_bytes == 0:
            self._is_opening = False
            self._pause()
            return
        async with self._opened() as rpc:
            self._stream = stream = await _handshake(rpc, allowance)
            self._is_opening = False
            if stream is None or not await stream.run():
                self._pause()

    def _pause(self) -> None:
        self._paused_until = time.monotonic() + REOPEN_AFTER_S
        # The cause may be a proxy whose limit has been lowered.
        self._allowance = Allowance()

    @contextlib.asynccontextmanager
    async def _opened(self) -> AsyncIterator[Rpc]:
        rpc = self._open_rpc()
        try:
            yield rpc
        finally:
            if rpc.cancel() or rpc.cancelled():
                await asyncio.sleep(CANCEL_S)


@dataclass(slots=True)
class _Call:
    size_bytes: int
    on_outcome: Callable[[Outcome], None]
    response: bytearray = field(default_factory=bytearray)


class Stream:
    """One stream, from its `ready` to its end."""

    def __init__(self, rpc: Rpc, limits: PipelineReady, handshake_s: float, allowance: Allowance | None) -> None:
        self.takes_calls = True
        self._rpc = rpc
        self._limits = limits
        self._allowance = allowance
        self._timeout_s_min = TIMEOUT_HANDSHAKES_MIN * handshake_s
        self._ready_at = time.monotonic()
        self._loop = asyncio.get_running_loop()
        self._last_id = self._window_bytes = self._stream_bytes = 0
        self._calls: dict[int, _Call] = {}
        self._unsent: dict[int, pipeline_pb2.PipelineCall] = {}
        self._cancelled: list[int] = []
        # What the callers await.
        self._waiting: set[asyncio.Future[Any]] = set()
        self._has_output = asyncio.Event()
        self._is_drained = asyncio.Event()

    async def call(self, method: Method[Reply], request: Message, timeout: float) -> Reply | None:
        """The reply, or None if the call never starts. Fails as the unary call would."""
        answered: asyncio.Future[Outcome] = self._loop.create_future()

        def on_outcome(outcome: Outcome) -> None:
            if not answered.done():
                answered.set_result(outcome)

        if not (number := self._start(method, request, time.monotonic() + timeout, on_outcome)):
            return None
        timer = self._loop.call_later(timeout, self._abandon, number, StatusCode.DEADLINE_EXCEEDED, "no answer in time")
        try:
            outcome = await self._await(answered)
        finally:
            timer.cancel()
            self._abandon(number, StatusCode.CANCELLED, "the call was cancelled")
        if isinstance(outcome, AioRpcError):
            raise outcome
        return None if outcome is None else method.reply.FromString(outcome)

    async def call_all(
        self, method: Method[Reply], requests: Sequence[Message], deadline: float
    ) -> AsyncGenerator[tuple[int, Reply | AioRpcError], None]:
        """Yields the outcome of each request that it starts, with its index. The stream must have no other caller."""
        outcomes: list[tuple[int, Outcome]] = []
        progress: asyncio.Future[None] = self._loop.create_future()

        def on_outcome(index: int, outcome: Outcome) -> None:
            outcomes.append((index, outcome))
            if not progress.done():
                progress.set_result(None)

        timer = self._loop.call_later(deadline - time.monotonic(), self._end, StatusCode.DEADLINE_EXCEEDED)
        unsent = collections.deque(enumerate(requests))
        try:
            while outcomes or self._calls or (unsent and self.takes_calls):
                # A message costs more than a call, so the next calls go together.
                has_room = len(self._calls) <= self._limits.calls_max // 2
                while has_room and unsent:
                    index, request = unsent[0]
                    has_room = bool(self._start(method, request, deadline, functools.partial(on_outcome, index)))
                    if has_room or not self._calls:
                        unsent.popleft()
                if self._calls and not outcomes:
                    progress = self._loop.create_future()
                    await self._await(progress)
                ready, outcomes = outcomes, []
                for index, outcome in ready:
                    if outcome is not None:
                        yield index, method.reply.FromString(outcome) if isinstance(outcome, bytes) else outcome
        finally:
            timer.cancel()
            self._end(StatusCode.CANCELLED)

    def _start(
        self, method: Method[Reply], request: Message, deadline: float, on_outcome: Callable[[Outcome], None]
    ) -> int:
        """The id of the new call, or 0 if the stream does not take it."""
        encoded = request.SerializeToString()
        size_bytes = len(encoded) + CALL_OVERHEAD_BYTES
        now = time.monotonic()
        # The timer is late if the event loop has been blocked.
        if now >= self._ready_at + AGE_S_MAX:
            self._drain()
        if deadline - now < self._timeout_s_min or not self._reserve(size_bytes):
            return 0
        number = self._last_id = self._last_id + 1
        self._calls[number] = _Call(size_bytes, on_outcome)
        deadline_ms = int(min(1000 * (deadline - self._ready_at), 2**63))
        self._unsent[number] = pipeline_pb2.PipelineCall(
            id=number, method=method.number, request=encoded, deadline_ms=max(1, deadline_ms)
        )
        self._has_output.set()
        return number

    async def _await(self, waiting: asyncio.Future[T]) -> T:
        self._waiting.add(waiting)
        try:
            return await waiting
        finally:
            self._waiting.discard(waiting)

    def _end(self, code: StatusCode) -> None:
        self._drain()
        for number in list(self._calls):
            self._abandon(number, code, "no answer in time")

    async def run(self) -> bool:
        """Carries calls until the stream ends or is drained. Returns whether no call was lost."""
        aging = self._loop.call_later(AGE_S_MAX, self._drain)
        sending = asyncio.create_task(self._send())
        endings = (asyncio.create_task(self._receive()), asyncio.create_task(self._is_drained.wait()))
        try:
            await asyncio.wait(endings, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            for waiting in self._waiting:
                waiting.cancel()
            raise
        finally:
            self.takes_calls = False
            aging.cancel()
            for task in (sending, *endings):
                task.cancel()
        is_whole = len(self._calls) == len(self._unsent)
        for number in list(self._calls):
            # The stream's own status says nothing about the calls that it carried.
            self._abandon(number, StatusCode.UNAVAILABLE, "the stream ended before the call was answered")
        return is_whole

    def _reserve(self, size_bytes: int) -> bool:
        limits = self._limits
        room_bytes = min(limits.call_bytes_max, limits.window_bytes_max - self._window_bytes)
        if not self.takes_calls or len(self._calls) >= limits.calls_max or size_bytes > room_bytes:
            return False
        proven_bytes = self._allowance.proven_bytes if self._allowance else limits.stream_bytes_max
        if self._stream_bytes + size_bytes > min(limits.stream_bytes_max, proven_bytes):
            if self._allowance:
                self._allowance.on_used_up(limits.stream_bytes_max)
            self._drain()
            return False
        self._window_bytes += size_bytes
        self._stream_bytes += size_bytes
        return True

    async def _send(self) -> None:
        # The receiving side notices that the stream has ended.
        with contextlib.suppress(grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError):
            while self.takes_calls or self._has_output.is_set():
                await self._has_output.wait()
                self._has_output.clear()
                if self._unsent or self._cancelled:
                    message = PipelineCallsRequest(calls=self._unsent.values(), cancel=self._cancelled)
                    self._unsent.clear()
                    self._cancelled.clear()
                    await self._rpc.write(message)
            await self._rpc.done_writing()

    async def _receive(self) -> None:
        with contextlib.suppress(grpc.RpcError, grpc.aio.BaseError):
            while isinstance(message := await self._rpc.read(), PipelineCallsResponse):
                for reply in message.replies:
                    self._on_reply(reply)
                if message.HasField("closing"):
                    for number in [number for number in self._calls if number > message.closing.last_id]:
                        self._finish(number, None)
                    self._drain()

    def _on_reply(self, reply: PipelineReply) -> None:
        call = self._calls.get(reply.id)
        if call is None:
            return
        call.response += reply.response
        if reply.HasField("error"):
            code = CODES.get(reply.error.code, StatusCode.UNKNOWN)
            self._finish(reply.id, call_error(code, reply.error.message, reply.error.details))
        elif len(call.response) > REPLY_BYTES_MAX:
            self._abandon(reply.id, StatusCode.RESOURCE_EXHAUSTED, f"the reply has over {REPLY_BYTES_MAX} bytes")
        elif not reply.more:
            self._finish(reply.id, bytes(call.response))

    def _abandon(self, number: int, code: StatusCode, message: str) -> None:
        if number in self._unsent:
            self._finish(number, None)
        elif number in self._calls:
            self._cancelled.append(number)
            self._has_output.set()
            self._finish(number, call_error(code, message))

    def _finish(self, number: int, outcome: Outcome) -> None:
        call = self._calls.pop(number)
        self._unsent.pop(number, None)
        self._window_bytes -= call.size_bytes
        call.on_outcome(outcome)
        if not self.takes_calls:
            self._drain()

    def _drain(self) -> None:
        self.takes_calls = False
        self._has_output.set()
        if not self._calls:
            self._is_drained.set()


async def _handshake(rpc: Rpc, allowance: Allowance | None) -> Stream | None:
    start = time.monotonic()
    with contextlib.suppress(*RPC_ERRORS):
        async with asyncio.timeout(READY_TIMEOUT_S):
            await rpc.write(PipelineCallsRequest())
            first = await rpc.read()
        if isinstance(first, PipelineCallsResponse) and first.HasField("ready") and not first.HasField("closing"):
            return Stream(rpc, first.ready, time.monotonic() - start, allowance)
    return None
