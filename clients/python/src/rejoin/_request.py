"""The attempts of one request: one node after another, and a late read at the next node too.

The caller's task makes the attempts until one is late. Then a new task takes the lead: it makes the further attempts,
while the earlier tasks only await their own. The first result ends them all.

`_write_request` extends this to the writes of keys.

Invariant: a request ends by its deadline. Any other write is in flight at one node at a time, and is repeated only if
its error allows.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from grpc.aio import AioRpcError

from rejoin._errors import (
    NO_SUCH_BUCKET,
    Effect,
    Failure,
    RefusedError,
    RejoinError,
    UnavailableError,
    is_answer,
    may_try_another_node,
)
from rejoin._link import Link
from rejoin._node import CONNECT_S, COPIES_HEADER, LANE_HEADER, MovedError, Node, lone_attempt
from rejoin._probe import CONNECTION_WAITS
from rejoin._routing import Route
from rejoin._waiting_time import WAIT_S_MIN, WaitingTime

if TYPE_CHECKING:
    from rejoin._cluster import Cluster

ATTEMPTS_MAX = 16
# The first pause between two attempts; it doubles up to the maximum, and jitter shortens it.
BACKOFF_S = 0.01
BACKOFF_S_MAX = 0.5
# A timer that is this far behind shows that the event loop was blocked.
BLOCKED_S = 0.005

T = TypeVar("T")
Send = Callable[[Node, float], Awaitable[T]]
"""Makes one attempt at a node, with a timeout in seconds."""


def backoff(attempt: int) -> float:
    """The pause in seconds after an attempt, counted from 0."""
    return min(BACKOFF_S * (1 << min(attempt, 16)), BACKOFF_S_MAX) * random.uniform(0.5, 1)


class GivenUpError(Exception):
    """A task makes no further attempt. Those of other tasks may still succeed."""


class Request(Generic[T]):
    """Removes each node that it asks from `nodes`. Unless it has only one round, it then begins again."""

    def __init__(
        self,
        cluster: Cluster,
        effect: Effect,
        send: Send[T],
        waiting: WaitingTime,
        timeout: float,
        nodes: list[Node],
        route: Route | None = None,
        has_one_round: bool = False,
    ) -> None:
        self.errors: list[RejoinError] = []
        self._cluster = cluster
        self._effect = effect
        self._send = send
        self._waiting = waiting
        # After an overload, the waiting time can exceed the timeout.
        self._wait_s = min(waiting.seconds, timeout / 2)
        # What the size of the latest attempt adds to that.
        self._extra_s = 0.0
        self._deadline = time.monotonic() + timeout
        self._route = route
        self._has_one_round = has_one_round
        self._is_first_round = True
        self._untried = nodes
        self._has_one_address = len(nodes) == 1 and not has_one_round
        # That of the latest attempt.
        self._lane: int | None = None
        # The nodes that have an attempt in flight.
        self._asked: list[Node] = []
        self._attempts = 0
        # The latest node that had no room for the request.
        self._full: Node | None = None
        self._late_at: list[Node] = []
        # The timer of the latest attempt.
        self._timer: asyncio.TimerHandle | None = None
        self._repeats: list[asyncio.Task[T]] = []
        self._winner: asyncio.Task[T] | None = None
        self._scope: asyncio.Timeout | None = None

    async def run(self) -> T:
        """Tries nodes until one succeeds, an error forbids another attempt, or attempts or time are used up."""
        try:
            async with asyncio.timeout(None) as self._scope:
                try:
                    return await self._lead(0)
                except GivenUpError:
                    while pending := [task for task in self._repeats if not task.done()]:
                        await asyncio.wait(pending)
                    # The callback of a task that has only just ended is still to come.
                    for task in self._repeats:
                        self._on_repeat_ended(task)
        except TimeoutError:
            if self._winner is None:
                raise
        finally:
            self._scope = None
            self._stop_timer()
            for task in self._repeats:
                task.cancel()
            for node in self._late_at:
                node.on_new_link.discard(self._on_new_link)
        if self._winner is None:
            raise self._error()
        return self._winner.result()

    async def _lead(self, turn: int) -> T:
        while self._attempts < ATTEMPTS_MAX and time.monotonic() < self._deadline:
            if self._cluster.is_closed:
                raise RuntimeError("the client is closed")
            self._attempts += 1
            try:
                node = await self._take_node()
                return await self._attempt(node, turn)
            except MovedError:
                self._attempts -= 1
                if turn < len(self._repeats):
                    break
                self._untried[:] = dict.fromkeys([node, *self._alternatives()])
            except RejoinError as error:
                if not await self._go_on(error, turn):
                    break
            self._untried.sort(key=is_doubted)
        raise GivenUpError

    async def _go_on(self, error: RejoinError, turn: int) -> bool:
        """Whether the task whose attempt has failed makes another. Raises an error that ends the request."""
        self.errors.append(error)
        if not may_try_another_node(error):
            raise error
        return turn == len(self._repeats) and await self._prepare_retry(error)

    async def _prepare_retry(self, error: RejoinError) -> bool:
        """Makes the pause, if any. Returns whether there is a node to try."""
        if not self._untried and self._is_refused():
            raise self._error()
        if self._has_one_round:
            return bool(self._untried)
        if not self._untried:
            self._is_first_round = False
            nodes = self._cluster.candidates(self._route)
            self._untried = [node for node in nodes if node not in self._asked] or nodes
        if error._is_node_overloaded and not self._cluster.retries.try_spend():
            pause = backoff(ATTEMPTS_MAX)
            if time.monotonic() + pause >= self._deadline:
                return False
        elif self._is_first_round and not error._is_node_overloaded and error.reason != NO_SUCH_BUCKET:
            return True
        else:
            pause = backoff(self._attempts - 1)
        await asyncio.sleep(min(pause, self._deadline - time.monotonic()))
        return True

    async def _take_node(self) -> Node:
        if not self._untried[0].liveness.is_responsive() and self._needs_probe(self._untried[0]):
            return await self._take_responsive()
        return self._untried.pop(0)

    def _needs_probe(self, node: Node) -> bool:
        """Whether a node that has not answered lately must do so before it gets the request."""
        return self._effect in (Effect.WRITE, Effect.UPLOAD)

    async def _take_responsive(self) -> Node:
        """Removes the first node that answers a probe from the list, or one whose probe fails and raises its error."""
        count = 1
        while (left := self._deadline - time.monotonic()) > 0:
            nodes = self._untried[:count]
            for node in nodes:
                if node.liveness.is_responsive():
                    self._untried.remove(node)
                    return node
                if node.link.slots.locked():
                    self._full = node
            probes = {node.probe(): node for node in nodes}
            wait = min(left, self._cluster.probe_time.seconds)
            ended, _ = await asyncio.wait(probes, timeout=wait, return_when=asyncio.FIRST_COMPLETED)
            for probe in ended:
                # Closing the client cancels those who wait for a probe too.
                if outcome := probe.result():
                    self._untried.remove(probes[probe])
                    if isinstance(outcome, RejoinError):
                        raise UnavailableError(outcome.message, outcome.reason)
                    return probes[probe]
            last = nodes[-1]
            if count >= len(self._untried) and is_doubted(last) and (self._is_refused() or self._has_better()):
                break
            # A probe that must first connect takes longer to be late.
            if is_doubted(last) or last.link.connection.is_ready():
                count += 1
        connection = self._untried[0].link.connection
        self._untried.clear()
        # The time has gone on waiting for room, or the probe was stuck behind the client's own requests.
        if left <= 0 and self._full is not None:
            raise self._full.no_room()
        raise connection.silent()

    def _has_better(self) -> bool:
        """Whether a node that has answered deserves another attempt before the untried ones, which are all silent."""
        return any(map(is_answer, self.errors)) and len(self._untried) < len(self._cluster.candidates(self._route))

    async def _attempt(self, node: Node, turn: int) -> T:
        node.check_usable()
        link = node.link
        if self._effect is Effect.FEED:
            # A feed waits on purpose, so it neither holds a request slot nor is ever late.
            async with node.following(self._has_alternative):
                return await self._exchange(node, link, None)
        if link.slots.locked():
            self._full = node
            # What is sent just before its deadline only times out.
            await node.wait_for_slot((self._deadline - time.monotonic()) / 2, self._has_alternative)
        else:
            await link.slots.acquire()
        self._asked.append(node)
        try:
            if not link.connection.is_ready():
                await self._connect(node, link, turn)
                if turn < len(self._repeats):
                    raise GivenUpError
            if link is not node.link:
                raise MovedError
            sent_at = time.monotonic()
            self._set_timer(self._late_after(turn), self._on_due, node, link)
            return await self._exchange(node, link, sent_at)
        finally:
            if turn == len(self._repeats):
                self._stop_timer()
            self._asked.remove(node)
            link.slots.release()

    async def _connect(self, node: Node, link: Link, turn: int) -> None:
        self._set_timer(CONNECTION_WAITS * self._cluster.probe_time.seconds * (1 << turn), self._on_late, node, link)
        try:
            await node.connect(link.connection, min(self._deadline - time.monotonic(), CONNECT_S))
        except UnavailableError as error:
            if link is node.link:
                node.on_error(error)
            raise

    async def _exchange(self, node: Node, link: Link, sent_at: float | None) -> T:
        if (left := self._deadline - time.monotonic()) <= 0:
            raise UnavailableError(f"the time was up before {node.address} was asked", "DEADLINE")
        copies = max(len(self._asked) - 1, 0)
        if copies:
            # A copy that wins shows that a node was silent, not how long answers take.
            sent_at = None
        # The node then holds back a large reply.
        headers = [(COPIES_HEADER, str(copies))] if copies and self._effect is not Effect.WRITE else []
        if self._has_one_address:
            self._lane = self._cluster.lanes.choose(self._attempts == 1, self._lane)
        if (lane := self._lane) is not None:
            headers.append((LANE_HEADER, str(lane)))
        try:
            outer = lone_attempt.set(tuple(headers) if headers or self._attempts > 1 else None)
            try:
                reply = await self._send(node, left)
            except AioRpcError as error:
                raise Failure.of_call(error).error(self._effect) from error
            finally:
                lone_attempt.reset(outer)
        except RejoinError as error:
            # The silence of a connection that was replaced says nothing about the node.
            if link is node.link or is_answer(error):
                node.on_error(error)
            if error._is_node_overloaded:
                self._cluster.retries.on_overloaded()
            elif sent_at is not None and is_answer(error):
                self._waiting.on_answer(time.monotonic() - sent_at, self._late_after(0))
            raise
        now = time.monotonic()
        node.liveness.on_answer(now)
        if lane is not None:
            self._cluster.lanes.on_success(lane, is_copy=copies > 0)
        if sent_at is not None:
            self._waiting.on_answer(now - sent_at, self._late_after(0))
        return reply

    def _late_after(self, turn: int) -> float:
        return self._wait_s * (1 << turn) + self._extra_s

    def _set_timer(self, seconds: float, callback: Callable[..., None], *arguments: object) -> None:
        self._stop_timer()
        self._timer = asyncio.get_running_loop().call_later(seconds, callback, *arguments)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_due(self, node: Node, link: Link) -> None:
        # If the event loop was blocked, the answer may only be unread, and so may those of all other requests.
        if self._timer is not None and asyncio.get_running_loop().time() > self._timer.when() + BLOCKED_S:
            self._set_timer(WAIT_S_MIN, self._on_late, node, link)
        else:
            self._on_late(node, link)

    def _on_late(self, node: Node, link: Link) -> None:
        if link is node.link:
            node.on_late()
        if not self._may_repeat(node) or self._attempts >= ATTEMPTS_MAX:
            return
        if not self._untried and self._has_one_round:
            return
        if not self._has_one_round:
            self._late_at.append(node)
            node.on_new_link.add(self._on_new_link)
        self._repeat_if_paid()

    def _may_repeat(self, node: Node) -> bool:
        """Whether another attempt may begin while that at this node is in flight."""
        return self._effect is Effect.READ

    def _repeat_if_paid(self) -> None:
        if (not self._untried and self._is_refused()) or self._cluster.retries.try_repeat():
            self._repeat()
        else:
            self._set_timer((self._deadline - time.monotonic()) / 2, self._repeat)

    def _on_new_link(self, node: Node) -> None:
        """A late attempt is lost with its connection, so the request need not sit out its doubled waiting time."""
        may_repeat = self._timer is not None and self._attempts < ATTEMPTS_MAX and self._may_repeat(node)
        if may_repeat and self._cluster.retries.try_repeat():
            self._untried[:] = dict.fromkeys([node, *self._untried])
            self._repeat()

    def _repeat(self) -> None:
        async def lead(turn: int) -> T:
            if not self._untried:
                if self._is_refused():
                    raise self._error()
                self._is_first_round = False
                self._untried = self._cluster.candidates(self._route)
            self._untried.sort(key=is_doubted)
            return await self._lead(turn)

        self._stop_timer()
        self._repeats.append(asyncio.create_task(lead(len(self._repeats) + 1)))
        self._repeats[-1].add_done_callback(self._on_repeat_ended)

    def _on_repeat_ended(self, task: asyncio.Task[T]) -> None:
        if task.cancelled() or isinstance(task.exception(), GivenUpError):
            return
        if self._winner is None and self._scope is not None:
            self._winner = task
            self._scope.reschedule(0)

    def _alternatives(self) -> list[Node]:
        return self._untried if self._untried or self._has_one_round else self._cluster.candidates(self._route)

    def _has_alternative(self) -> bool:
        return not all(map(is_doubted, self._alternatives()))

    def _is_refused(self) -> bool:
        """A bucket does not exist if a node has said so, and every other has too, has failed or is late."""
        return any(isinstance(error, RefusedError) for error in self.errors)

    def _error(self) -> RejoinError:
        error: RejoinError = UnavailableError("the time was up before a node was asked", "DEADLINE")
        for failed in self.errors:
            # The word of a node that answered says more than the silence of another.
            if is_answer(failed) or not is_answer(error):
                error = failed
            if isinstance(error, RefusedError) or error.reason == "NO_WHOLE_REPLICA":
                break
        return error


def is_doubted(node: Node) -> bool:
    return node.liveness.is_doubted
