"""The client's view of the cluster, and the loop that tries one node after another (Dynamo 6.4).

Downloads the ring at the start, every ten seconds, and when a reply shows that it is stale.

Invariant: a request ends by its deadline, is in flight at one node at a time, and is repeated only if its error allows.
The client moves to another cluster only if no node of its own answers, and all seeds lead to the same other one.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import random
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TypeVar

from grpc.aio import AioRpcError

from rejoin import _fork
from rejoin._errors import (
    WRONG_CLUSTER,
    Effect,
    Failure,
    RefusedError,
    RejoinError,
    UnavailableError,
    is_answer,
    may_try_another_node,
)
from rejoin._liveness import Liveness
from rejoin._node import Node
from rejoin._origin import Origin
from rejoin._retry_budget import RetryBudget
from rejoin._routing import Route, Routing
from rejoin.v1 import cluster_pb2

ATTEMPTS_MAX = 16
# The first pause between two attempts; it doubles up to the maximum, and jitter shortens it.
BACKOFF_S = 0.01
BACKOFF_S_MAX = 0.5
# The interval between two downloads of the ring, and the shortest one when the ring seems stale.
REFRESH_S = 10.0
REFRESH_S_MIN = 0.5
# The longest deadline of a get or a put: so long may requests to a former member go on.
DRAIN_S = 10.0

T = TypeVar("T")
Send = Callable[[Node, float], Awaitable[T]]
"""Makes one attempt at a node, with a timeout in seconds."""

_log = logging.getLogger("rejoin")


def backoff(attempt: int) -> float:
    """The pause in seconds after an attempt, counted from 0."""
    return min(BACKOFF_S * (1 << min(attempt, 16)), BACKOFF_S_MAX) * random.uniform(0.5, 1)


class Cluster:
    """The nodes of one client."""

    def __init__(
        self,
        seeds: Sequence[str],
        addresses: Mapping[str, str],
        dial: Callable[[str], Node],
        origin: Origin,
        timeout: float,
        zone: str,
    ) -> None:
        self.timeout = timeout
        self.members: dict[str, Node] = {}
        self.is_closed = False
        self.on_adoption: Callable[[], None] = lambda: None
        self._origin = origin
        self._retries = RetryBudget()
        # The addresses that have led to another cluster. Each is reported once.
        self._foreign: set[str] = set()
        self._addresses = addresses
        self._dial = dial
        self._seeds = seeds
        self._nodes = {address: dial(address) for address in seeds}
        self._ring = cluster_pb2.RingResponse()
        self._zone = zone
        self._routing = Routing(self._ring, zone)
        self._stale = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._generation = _fork.generation()
        _fork.protect(self)

    async def start(self) -> None:
        self._take(*await self.call(Effect.READ, functools.partial(_download, "")))
        self.spawn(self._keep_fresh)

    async def close(self) -> None:
        self.is_closed = True
        if self._generation != _fork.generation():
            return
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.gather(*(node.close() for node in self._nodes.values()))

    def follow_fork(self) -> None:
        """In a forked child, leaves the connections and tasks to the parent, and makes new ones."""
        if self._generation == _fork.generation() or self.is_closed:
            return
        self._nodes = {address: self._dial(address) for address in self._nodes}
        self.members = {name: self._nodes[node.address] for name, node in self.members.items()}
        self._stale = asyncio.Event()
        self._tasks = set()
        self._generation = _fork.generation()
        self.spawn(self._keep_fresh)

    def spawn(self, work: Callable[[], Awaitable[None]]) -> asyncio.Task[None]:
        """Starts a task that ends when the client is closed."""

        async def run() -> None:
            await work()

        task = asyncio.create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def on_ring_hash(self, ring_hash: int) -> None:
        if ring_hash not in (0, self._ring.ring_hash):
            self._stale.set()

    def on_failure(self, node: Node, failure: Failure) -> None:
        """Avoids a node that gave no answer of its own, or belongs to another cluster."""
        if not failure.reason:
            node.on_silence()
            self._stale.set()
            return
        node.liveness.on_response()
        if failure.reason == WRONG_CLUSTER:
            self.on_foreign(node)

    def on_foreign(self, node: Node) -> None:
        node.on_silence()
        self._stale.set()
        if node.address not in self._foreign:
            self._foreign.add(node.address)
            advice = "check the nodes' `advertise_client`, or pass `addresses`"
            _log.warning("%s leads to a node of another cluster, and is avoided; %s", node.address, advice)

    def addressed_members(self) -> list[Node]:
        """The connection of each member whose address is known. Members that share an address share a connection."""
        members = self._ring.members
        return [self.members[member.node] for member in members if member.address or member.node in self._addresses]

    def candidates(self, route: Route | None) -> list[Node]:
        """The nodes in the order in which they are tried: members, seeds, and last those that failed lately."""
        nodes = [self.members[name] for name in self._routing.order(route) if name in self.members]
        nodes += [self._nodes[address] for address in self._seeds]
        return sorted(dict.fromkeys(nodes), key=Node.is_avoided)

    async def call(
        self,
        effect: Effect,
        send: Send[T],
        timeout: float | None = None,
        route: Route | None = None,
        *,
        is_feed: bool = False,
    ) -> T:
        """Tries nodes until one succeeds, an error forbids another attempt, or attempts or time are used up."""
        self.follow_fork()
        deadline = time.monotonic() + (self.timeout if timeout is None else timeout)
        error: RejoinError = UnavailableError("the time was up before a node was asked", "DEADLINE")
        untried: list[Node] = []
        self._retries.on_request()
        for attempt in range(ATTEMPTS_MAX):
            if self.is_closed:
                raise RuntimeError("the client is closed")
            # A bucket that is missing after every node was asked does not exist.
            if time.monotonic() >= deadline or (not untried and isinstance(error, RefusedError)):
                break
            untried = untried or self.candidates(route)
            try:
                # A read can be repeated, so it pays for a probe only after a sign of trouble.
                needs_probe = effect is Effect.WRITE or attempt > 0 or untried[0].liveness.is_overdue()
                node = await self._take_responsive(untried, deadline) if needs_probe else untried.pop(0)
                return await self._attempt(node, effect, send, deadline, is_feed)
            except RejoinError as failed:
                if not may_try_another_node(failed):
                    raise
                # The word of a node that answered says more than the silence of another.
                is_final = isinstance(error, RefusedError) or error.reason == "NO_WHOLE_REPLICA"
                if not is_final and (is_answer(failed) or not is_answer(error)):
                    error = failed
                is_throttled = failed._is_node_overloaded and not self._retries.try_spend()
                pause = backoff(ATTEMPTS_MAX if is_throttled else attempt)
                if is_throttled and time.monotonic() + pause >= deadline:
                    raise
            await asyncio.sleep(min(pause, deadline - time.monotonic()))
        raise error

    async def _take_responsive(self, untried: list[Node], deadline: float) -> Node:
        """Removes the first node that is not frozen from the list. If all are, empties it and raises an error."""
        if len(self._nodes) == 1:
            return untried.pop(0)
        index = await Liveness.first_responsive([node.liveness for node in untried], (deadline - time.monotonic()) / 2)
        if index is None:
            address = untried[0].address
            untried.clear()
            raise UnavailableError(f"{address} does not respond", "UNREACHABLE")
        return untried.pop(index)

    async def _attempt(self, node: Node, effect: Effect, send: Send[T], deadline: float, is_feed: bool) -> T:
        # A feed waits on purpose, so it must neither hold a request slot nor make its node seem overdue.
        async with contextlib.nullcontext() if is_feed else node.connected((deadline - time.monotonic()) / 2):
            left = deadline - time.monotonic()
            try:
                # A read gets half of the time, so that a node that hangs leaves some for the next.
                reply = await send(node, left / 2 if effect is Effect.READ else left)
            except AioRpcError as error:
                failure = Failure.of_call(error)
                self.on_failure(node, failure)
                raise failure.error(effect) from error
        node.on_answer()
        return reply

    async def _keep_fresh(self) -> None:
        while True:
            await asyncio.sleep(REFRESH_S_MIN)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REFRESH_S * random.uniform(0.9, 1.1)):
                    await self._stale.wait()
            self._stale.clear()
            try:
                await self._refresh()
            except RejoinError as error:
                _log.debug("the ring was not refreshed: %s", error)

    async def _refresh(self) -> None:
        """Asks each node once and without pauses, because requests may be waiting for an adoption."""
        errors: list[RejoinError] = []
        for node in self.candidates(None):
            try:
                return self._take(node, await self._ask_ring(node, self._origin.pinned))
            except RejoinError as error:
                errors.append(error)
        if any(map(is_answer, errors)) or all(error.reason != WRONG_CLUSTER for error in errors):
            raise errors[-1]
        await self._adopt()

    async def _adopt(self) -> None:
        """Moves to the cluster that all seeds belong to, if any: ours was wiped, or restored into a new one."""
        first, *others = (self._nodes[address] for address in self._seeds)
        ring = await self._ask_ring(first, "")
        for node in others:
            # Every node accepts the empty origin, so there the answers must agree.
            if (await self._ask_ring(node, ring.origin)).origin and not ring.origin:
                raise UnavailableError(f"{first.address} and {node.address} lead to different clusters")
        _log.warning(
            "no node of the cluster answers, and all given addresses lead to another one; "
            "this client now uses that cluster"
        )
        self._origin.pinned = ring.origin
        for node in self._nodes.values():
            node.forget_failures()
        self.on_adoption()
        self._take(first, ring)

    async def _ask_ring(self, node: Node, origin: str) -> cluster_pb2.RingResponse:
        send = functools.partial(_download, origin)
        _, ring = await self._attempt(node, Effect.READ, send, time.monotonic() + self.timeout, is_feed=False)
        return ring

    def _take(self, asked: Node, ring: cluster_pb2.RingResponse) -> None:
        # A member of an earlier release names no origin.
        self._origin.pinned = ring.origin or self._origin.pinned
        self._ring = ring
        self._routing = Routing(self._ring, self._zone)
        # The node that answered stands in for members whose address it does not know.
        self.members = {
            member.node: self._node(self._addresses.get(member.node) or member.address or asked.address)
            for member in self._ring.members
        }
        used = {node.address for node in self.members.values()}.union(self._seeds)
        for address in self._nodes.keys() - used:
            self._retire(self._nodes.pop(address))

    def _node(self, address: str) -> Node:
        if address not in self._nodes:
            self._nodes[address] = self._dial(address)
        return self._nodes[address]

    def _retire(self, node: Node) -> None:
        async def drain() -> None:
            try:
                await asyncio.sleep(DRAIN_S)
            finally:
                await node.close()

        self.spawn(drain)


async def _download(origin: str, node: Node, timeout: float) -> tuple[Node, cluster_pb2.RingResponse]:
    ring = await node.cluster.Ring(cluster_pb2.RingRequest(), timeout=timeout, metadata=node.metadata_for(origin))
    if not ring.members:
        raise UnavailableError(f"{node.address} knows no members yet")
    return node, ring
