"""The attempts of one write, or of the writes that share a stream. Those with a token are repeated like reads.

When an attempt fails and no other can still decide a write, the rest are cancelled, and the caller's task leads again.

Invariant: each `Write` alone decides whether it is sent, and what its caller is told.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from rejoin._errors import TOKEN_UNUSABLE, Effect, RefusedError, RejoinError, UnavailableError, may_try_another_node
from rejoin._link import Link
from rejoin._node import Node
from rejoin._request import ATTEMPTS_MAX, GivenUpError, Request, Send, is_doubted
from rejoin._routing import Route
from rejoin._waiting_time import WaitingTime
from rejoin._write import Write

if TYPE_CHECKING:
    from rejoin._cluster import Cluster

# 2 ms for each kB, so that the copies of a large write do not starve each other on a slow link.
LATE_S_PER_BYTE = 2e-6


class _StartOverError(Exception):
    """An attempt has failed, and none is in flight that matters."""

    def __init__(self, error: RejoinError) -> None:
        self.error = error


class WriteRequest(Request[None]):
    """`send` sends the writes that may be sent, and tells each how its attempt has ended."""

    def __init__(
        self,
        cluster: Cluster,
        send: Send[None],
        waiting: WaitingTime,
        timeout: float,
        nodes: list[Node],
        route: Route | None,
        writes: Sequence[Write[Any, Any]],
    ) -> None:
        super().__init__(cluster, Effect.WRITE, send, waiting, timeout, nodes, route)
        self._writes = writes
        self._is_starting_over = False
        # When the latest attempt was sent, or else when it began.
        self._latest_at = 0.0

    async def run(self) -> None:
        while True:
            try:
                return await super().run()
            except _StartOverError as ending:
                error = ending.error
            if self._repeats:
                await asyncio.wait(self._repeats)
            self._repeats, self._winner, self._is_starting_over = [], None, False
            if not self._open():
                return
            if self._attempts >= ATTEMPTS_MAX:
                raise self._error()
            if node := next((write.unusable_at for write in self._open() if write.unusable_at), None):
                self._cluster.on_stale_ring()
                self._untried[:] = dict.fromkeys([node, *self._untried])
            elif await self._prepare_retry(error):
                self._untried.sort(key=is_doubted)
            else:
                raise self._error()

    async def _go_on(self, error: RejoinError, turn: int) -> bool:
        # The other errors would be wrong for a write that ends without a result, and has stored nothing.
        if may_try_another_node(error) and error.reason != TOKEN_UNUSABLE:
            self.errors.append(error)
        if self._is_starting_over:
            return False
        if not any(write.in_flight for write in self._open()):
            self._is_starting_over = True
            self._stop_timer()
            raise _StartOverError(error)
        if turn == len(self._repeats):
            self._set_timer(self._latest_at + self._late_after(turn) - time.monotonic(), self._repeat_if_paid)
        return False

    async def _take_node(self) -> Node:
        self._latest_at = time.monotonic()
        if self._asked:
            if all(node in self._asked and is_doubted(node) for node in self._untried):
                self._is_first_round = False
                self._untried = self._cluster.candidates(self._route)
            self._untried.sort(key=self._asked.__contains__)
        return await super()._take_node()

    def _needs_probe(self, node: Node) -> bool:
        writes = [write for write in self._writes if write.may_be_sent]
        if not all(write.token_at(node) for write in writes):
            return True
        return not any(write.unknown for write in writes) and len(self._cluster.candidates(self._route)) > 1

    async def _attempt(self, node: Node, turn: int) -> None:
        try:
            node.check_usable()
        except RefusedError as error:
            for write in self._writes:
                write.refuse(error)
            raise
        self._extra_s = LATE_S_PER_BYTE * sum([write.size_bytes for write in self._writes if write.result is None])
        await super()._attempt(node, turn)
        if self._open():
            raise UnavailableError("a part of the batch was sent to another node")

    async def _exchange(self, node: Node, link: Link, sent_at: float | None) -> None:
        # It would be cancelled at once, and so have an unknown outcome.
        if self._is_starting_over:
            raise GivenUpError
        if any(write.may_be_sent for write in self._writes):
            self._latest_at = time.monotonic()
            await super()._exchange(node, link, sent_at)

    def _may_repeat(self, node: Node) -> bool:
        # A repeat that finds nothing to send ends a batch whose node has answered every item, and then gone silent.
        return not (writes := self._open()) or any(write.token_at(node) for write in writes)

    def _is_refused(self) -> bool:
        return super()._is_refused() and all(write.is_settled for write in self._open())

    def _open(self) -> list[Write[Any, Any]]:
        return [write for write in self._writes if write.result is None]
