"""How many bytes a stream to one address may carry.

A proxy counts a whole stream as one request body, and cuts it off at its limit with the calls in flight. So the limit
is found with trial streams, which carry only padding.

Invariant: the allowance is never more than a trial stream has carried to the node.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable
from typing import TypeAlias

import grpc

from rejoin.v1.pipeline_pb2 import PipelineCallsRequest, PipelineCallsResponse

# One message of padding, and the first allowance: small, because every client that pipelines sends it.
PADDING_BYTES = 16_000
# Four trials reach a node's own limit.
GROWTH = 4
# A proxy logs each trial that it cuts off, and its limit rarely changes.
RETRY_AFTER_S = 300.0
# A node ignores the cancellation of a call that it does not know. This id takes ten bytes.
_PADDING = PipelineCallsRequest(cancel=[2**64 - 1] * (PADDING_BYTES // 10))

Rpc: TypeAlias = "grpc.aio.StreamStreamCall[PipelineCallsRequest, PipelineCallsResponse]"
RPC_ERRORS = (grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError, TimeoutError)


class Allowance:
    """Starts at nothing, and grows while streams use it up."""

    def __init__(self) -> None:
        self.proven_bytes = 0
        self._wanted_bytes = PADDING_BYTES
        self._retry_at = -math.inf

    def on_used_up(self, stream_bytes_max: int) -> None:
        self._wanted_bytes = min(GROWTH * self.proven_bytes, stream_bytes_max)

    async def grow(self, opened: Callable[[], contextlib.AbstractAsyncContextManager[Rpc]], timeout: float) -> None:
        """Runs a trial, if one is due."""
        if self._wanted_bytes <= self.proven_bytes or time.monotonic() < self._retry_at:
            return
        messages = math.ceil(self._wanted_bytes / PADDING_BYTES)
        async with opened() as rpc:
            if await _carries(rpc, messages, timeout):
                self.proven_bytes = messages * PADDING_BYTES
            else:
                self._retry_at = time.monotonic() + RETRY_AFTER_S


async def _carries(rpc: Rpc, messages: int, timeout: float) -> bool:
    """A node that ends the stream without `closing` or an error has read all of it."""
    with contextlib.suppress(*RPC_ERRORS):
        async with asyncio.timeout(timeout):
            for _ in range(messages):
                await rpc.write(_PADDING)
            await rpc.done_writing()
            first = await rpc.read()
            if isinstance(first, PipelineCallsResponse) and first.HasField("ready") and not first.HasField("closing"):
                return not isinstance(await rpc.read(), PipelineCallsResponse)
    return False
