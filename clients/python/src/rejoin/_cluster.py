"""The client's view of the cluster, and the order in which a request tries its nodes (Dynamo 6.4).

Downloads the ring at the start, every ten seconds, and when a reply shows that it is stale.

Invariant: the client moves to another cluster only if no node of its own answers, and all seeds lead to the same one.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import logging
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeVar

from rejoin import _fork
from rejoin._connection import Security
from rejoin._errors import WRONG_CLUSTER, Effect, RejoinError, UnavailableError, is_answer
from rejoin._lanes import Lanes
from rejoin._liveness import Liveness
from rejoin._node import Node
from rejoin._origin import Origin
from rejoin._request import Request, Send, is_doubted
from rejoin._retry_budget import RetryBudget
from rejoin._routing import Route, Routing
from rejoin._tokens import Tokens
from rejoin._waiting_time import Kind, WaitingTime, WaitingTimes
from rejoin._write import Write
from rejoin._write_request import WriteRequest
from rejoin.v1 import cluster_pb2

# The interval between two downloads of the ring, and the shortest one when the ring seems stale.
REFRESH_S = 10.0
REFRESH_S_MIN = 0.5
# The longest deadline of a get or a put: so long may requests to a former member go on.
DRAIN_S = 10.0

T = TypeVar("T")
_RING = ("", "Ring")

_log = logging.getLogger("rejoin")


class Cluster:
    """The nodes of one client."""

    def __init__(
        self,
        seeds: Sequence[str],
        addresses: Mapping[str, str],
        security: Security,
        pipelining: bool,
        timeout: float,
        zone: str,
        write_tokens: bool = True,
    ) -> None:
        self.timeout = timeout
        self.members: dict[str, Node] = {}
        self.is_closed = False
        self.on_adoption: Callable[[], None] = lambda: None
        self.retries = RetryBudget()
        self.lanes = Lanes()
        self.probe_time = WaitingTime()
        self._waiting_times = WaitingTimes()
        self._origin = Origin()
        # The addresses that have led to another cluster. Each is reported once.
        self._foreign: set[str] = set()
        self._addresses = addresses
        self._dial = functools.partial(Node, security, self._origin, pipelining, self.probe_time, self.on_error)
        self._seeds = seeds
        self._nodes = {address: self._dial(address) for address in seeds}
        self._ring = cluster_pb2.RingResponse()
        self._zone = zone
        self._routing = Routing(self._ring, zone)
        self._wants_tokens = write_tokens
        self.tokens = Tokens(self._ring, self._routing, {})
        self._stale = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._generation = _fork.generation()
        _fork.protect(self)

    async def start(self) -> None:
        self._take(*await self.call(Effect.READ, functools.partial(_download, ""), _RING))
        # A client that only reads sends its first probe during a fault, so the ring stands in for an earlier one.
        self.probe_time.on_answer(self._waiting_times[_RING].seconds / 2, self.probe_time.seconds)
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

    def on_stale_ring(self) -> None:
        self._stale.set()

    def on_error(self, node: Node, error: RejoinError) -> None:
        """Hears of the failures at all nodes. A broken call, or a node of another cluster, hints at a new ring."""
        if error.reason in ("", WRONG_CLUSTER):
            self._stale.set()
        if error.reason == WRONG_CLUSTER and node.address not in self._foreign:
            self._foreign.add(node.address)
            advice = "check the nodes' `advertise_client`, or pass `addresses`"
            _log.warning("%s leads to a node of another cluster, and is avoided; %s", node.address, advice)

    def addressed_members(self) -> list[Node]:
        """The connection of each member whose address is known. Members that share an address share a connection."""
        members = self._ring.members
        return [self.members[member.node] for member in members if member.address or member.node in self._addresses]

    def candidates(self, route: Route | None) -> list[Node]:
        """The nodes in the order in which they are tried: members, seeds, and last those that are doubted."""
        nodes = [self.members[name] for name in self._routing.order(route) if name in self.members]
        nodes += [self._nodes[address] for address in self._seeds]
        return sorted(dict.fromkeys(nodes), key=is_doubted)

    async def call(
        self, effect: Effect, send: Send[T], kind: Kind, timeout: float | None = None, route: Route | None = None
    ) -> T:
        """Makes one request, with all its attempts."""
        nodes = self._begin(route)
        timeout = self.timeout if timeout is None else timeout
        return await Request(self, effect, send, self._waiting_times[kind], timeout, nodes, route).run()

    async def write(
        self,
        writes: Sequence[Write[Any, Any]],
        send: Send[None],
        kind: Kind,
        timeout: float | None = None,
        route: Route | None = None,
    ) -> None:
        """Makes all attempts of writes that travel together. After an error, ask each for its `outcome`."""
        nodes = self._begin(route)
        timeout = self.timeout if timeout is None else timeout
        await WriteRequest(self, send, self._waiting_times[kind], timeout, nodes, route, writes).run()

    def _begin(self, route: Route | None) -> list[Node]:
        """Counts a new request, and returns its candidates."""
        self.follow_fork()
        if self.is_closed:
            raise RuntimeError("the client is closed")
        self.retries.on_request()
        nodes = self.candidates(route)
        # Requests start the probes, so an idle client sends none.
        for node in itertools.takewhile(is_doubted, reversed(nodes)):
            node.probe_if_due()
        return nodes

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
        untried = self.candidates(None)
        while untried:
            request = self._ring_request(untried, self._origin.pinned)
            with contextlib.suppress(RejoinError):
                return self._take(*await request.run())
            if not request.errors:
                return
            errors += request.errors
        if any(map(is_answer, errors)) or all(error.reason != WRONG_CLUSTER for error in errors):
            raise errors[-1]
        await self._adopt()

    async def _adopt(self) -> None:
        """Moves to the cluster that all seeds belong to, if any: ours was wiped, or restored into a new one."""
        first, *others = (self._nodes[address] for address in self._seeds)
        _, ring = await self._ring_request([first], "").run()
        for node in others:
            _, other = await self._ring_request([node], ring.origin).run()
            # Every node accepts the empty origin, so there the answers must agree.
            if other.origin and not ring.origin:
                raise UnavailableError(f"{first.address} and {node.address} lead to different clusters")
        _log.warning(
            "no node of the cluster answers, and all given addresses lead to another one; "
            "this client now uses that cluster"
        )
        self._origin.pinned = ring.origin
        for node in self._nodes.values():
            node.liveness = Liveness()
        self.on_adoption()
        self._take(first, ring)

    def _ring_request(self, nodes: list[Node], origin: str) -> Request[tuple[Node, cluster_pb2.RingResponse]]:
        send = functools.partial(_download, origin)
        return Request(self, Effect.READ, send, self._waiting_times[_RING], self.timeout, nodes, has_one_round=True)

    def _take(self, asked: Node, ring: cluster_pb2.RingResponse) -> None:
        # A reply without an origin does not unpin the client.
        self._origin.pinned = ring.origin or self._origin.pinned
        self._ring = ring
        self._routing = Routing(self._ring, self._zone)
        # The node that answered stands in for members whose address it does not know.
        self.members = {
            member.node: self._node(self._addresses.get(member.node) or member.address or asked.address)
            for member in self._ring.members
        }
        if self._wants_tokens:
            self.tokens = Tokens(ring, self._routing, {name: node.address for name, node in self.members.items()})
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
