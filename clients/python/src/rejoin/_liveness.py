"""Tells a frozen node from one that responds, before a request is committed to it.

A write that a frozen node has received cannot go to another, so a node that has been quiet is probed first.

Invariant: a node has one probe in flight at most, and a slow node is passed over only for one that has responded.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Sequence

from grpc import StatusCode
from grpc.aio import AioRpcError

# For so long after an answer, a node gets writes without a probe.
SIGN_OF_LIFE_S = 0.5
# How long a probe may take before the next node is probed too. Three frozen nodes then cost less than a second.
PROBE_WAIT_S = 0.2
PROBE_TIMEOUT_S = 10.0


class Liveness:
    """When one node last responded, and what it has left unanswered since."""

    def __init__(self, check_health: Callable[[float], Awaitable[object]]) -> None:
        self._check_health = check_health
        self._probe: asyncio.Task[None] | None = None
        self._responded_at = -math.inf
        # The first request and the first probe since then.
        self._asked_at = self._probed_at = math.inf

    def on_request(self) -> None:
        self._asked_at = min(self._asked_at, time.monotonic())

    def on_response(self) -> None:
        self._responded_at = time.monotonic()
        self._asked_at = self._probed_at = math.inf

    def is_overdue(self) -> bool:
        return time.monotonic() > min(self._asked_at, self._probed_at) + PROBE_WAIT_S

    async def close(self) -> None:
        if self._probe is not None:
            self._probe.cancel()
            await asyncio.wait([self._probe])

    @staticmethod
    async def first_responsive(nodes: Sequence[Liveness], timeout: float) -> int | None:
        """The index of the first node that has responded lately, or of the first that responds to a probe in time."""
        start = now = time.monotonic()
        while now < start + timeout:
            probes = []
            wait = min(PROBE_WAIT_S, start + timeout - now)
            for index, node in enumerate(nodes):
                if node._responded_at > start - SIGN_OF_LIFE_S:
                    return index
                probes.append(node._start_probe())
                if (left := node._probed_at + PROBE_WAIT_S - now) > 0:
                    wait = min(wait, left)
                    break
            ended, _ = await asyncio.wait(probes, timeout=wait, return_when=asyncio.FIRST_COMPLETED)
            for probe in ended:
                probe.result()  # Closing the client cancels those who wait for it too.
            now = time.monotonic()
        return None

    def _start_probe(self) -> asyncio.Task[None]:
        self._probed_at = min(self._probed_at, time.monotonic())
        if self._probe is None or self._probe.done():
            self._probe = asyncio.create_task(self._run_probe())
        return self._probe

    async def _run_probe(self) -> None:
        try:
            await self._check_health(PROBE_TIMEOUT_S)
        except AioRpcError as error:
            # A prompt failure is a response too: the request will fail as quickly, and report the cause.
            is_late = time.monotonic() > self._probed_at + PROBE_WAIT_S
            if is_late and error.code() in (StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED):
                await asyncio.sleep(PROBE_WAIT_S)
                return
        self.on_response()
