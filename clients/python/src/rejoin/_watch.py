"""The changes of a bucket at all nodes, as one stream.

Follows every member of the ring, and resumes a broken stream from its last position. Reports keys, not values.

Invariant: each change of a replica on a followed node is reported at least once, or replaced by `Resync`.
"""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from typing import Self

from grpc.aio import AioRpcError

from rejoin import _fork
from rejoin._cluster import REFRESH_S_MIN, Cluster
from rejoin._connection import Connection
from rejoin._coverage import WRONG_NODE, Coverage
from rejoin._errors import (
    WRONG_CLUSTER,
    Effect,
    Failure,
    RefusedError,
    RejoinError,
    UnavailableError,
    may_try_another_node,
)
from rejoin._node import TICK_S, Node
from rejoin._request import backoff, is_doubted
from rejoin._values import Change, Resync
from rejoin.v1 import kv_pb2

# Events that wait for the watcher. Beyond that the nodes wait, and later send a resync.
EVENTS_MAX = 256
# Dots that are remembered, to drop the reports of a write's other replicas.
DOTS_MAX = 64 * 1024


class Watch:
    """An asynchronous iterator of `Change` and `Resync`. Close it, or use it in `async with`.

    Raises `RefusedError` if the bucket is removed, the caller loses its grant, or the members' addresses lead to too
    few of them (`WRONG_NODE`). A node that fails does not end it.
    """

    def __init__(self, cluster: Cluster, bucket: str, prefix: bytes) -> None:
        cluster.follow_fork()
        self._generation = _fork.generation()
        self._prefix = prefix
        self._cluster = cluster
        self._bucket = bucket
        self._events: asyncio.Queue[Change | Resync | RejoinError | None] = asyncio.Queue(EVENTS_MAX)
        self._dots: OrderedDict[str, None] = OrderedDict()
        # How the first attempt at each member ended: with an error, or with None if the member is followed.
        loop = asyncio.get_running_loop()
        self._openings: dict[Node, asyncio.Future[RejoinError | None]] = {
            node: loop.create_future() for node in cluster.members.values()
        }
        self._coverage = Coverage(cluster, bucket)
        self._has_begun = False
        self._task = cluster.spawn(self._follow_members)
        self._task.add_done_callback(lambda _: self._wake())

    async def close(self) -> None:
        """Ends the watch, and with it any loop over it."""
        if self._generation == _fork.generation():
            self._task.cancel()
            await asyncio.wait([self._task])

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change | Resync:
        if self._generation != _fork.generation():
            raise RuntimeError("this watch belongs to the parent process; start another one after the fork")
        event = None if self._task.done() else await self._events.get()
        if event is None:
            if not self._task.cancelled():
                self._task.result()  # Only `close` should end the task: do not hide another cause.
            raise StopAsyncIteration
        if isinstance(event, RejoinError):
            await self.close()
            raise event
        return event

    def _wake(self) -> None:
        if self._events.empty():
            self._events.put_nowait(None)

    async def _begin(self) -> None:
        """Waits until each member is followed, has failed once or is doubted; raises an error if none is followed."""
        try:
            deadline = time.monotonic() + self._cluster.timeout
            while (awaited := self._awaited_openings()) and (left := deadline - time.monotonic()) > 0:
                await asyncio.wait(awaited, timeout=min(left, TICK_S), return_when=asyncio.FIRST_COMPLETED)
            errors = [opening.result() for opening in self._openings.values() if opening.done()]
            for error in errors:
                if error is not None and error.reason == WRONG_NODE:
                    raise error
            if None not in errors:
                refusals = [error for error in errors if isinstance(error, RefusedError)]
                raise next(filter(None, refusals or errors), UnavailableError("no node could be followed", "DEADLINE"))
        except BaseException:
            await self.close()
            raise
        self._has_begun = True

    def _awaited_openings(self) -> list[asyncio.Future[RejoinError | None]]:
        is_following = any(opening.done() and opening.result() is None for opening in self._openings.values())
        pending = ((node, opening) for node, opening in self._openings.items() if not opening.done())
        return [opening for node, opening in pending if not (is_following and is_doubted(node))]

    async def _follow_members(self) -> None:
        followers: dict[Node, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while True:
                members = set(self._cluster.members.values())
                for node in followers.keys() - members:
                    followers.pop(node).cancel()
                for node in members - followers.keys():
                    followers[node] = tasks.create_task(self._follow(node))
                await asyncio.sleep(REFRESH_S_MIN)

    async def _follow(self, node: Node) -> None:
        request = kv_pb2.WatchRequest(bucket=self._bucket, prefix=self._prefix)
        failures = 0
        while True:
            position = request.position
            error = await self._listen(node, request)
            if error.reason == WRONG_CLUSTER:
                node.on_error(error)
            self._coverage.forget(node)
            self._on_opening(node, error)
            if not may_try_another_node(error):
                await self._events.put(error)
                return
            failures = failures + 1 if request.position == position else 0
            await asyncio.sleep(backoff(failures))

    async def _listen(self, node: Node, request: kv_pb2.WatchRequest) -> RejoinError:
        """Forwards the events of one stream and advances the request's position. Returns why the stream ended."""
        try:
            async with node.watching(self._cluster.timeout) as connection:
                await self._coverage.check(node, connection)
                return await self._forward(node, connection, request)
        except RejoinError as error:
            return error

    async def _forward(self, node: Node, connection: Connection, request: kv_pb2.WatchRequest) -> RejoinError:
        stream = connection.kv.Watch(request, metadata=node.metadata)
        try:
            async for reply in stream:
                self._on_opening(node, None)
                # What this node stored between the start of the watch and its first event was not reported.
                if (self._has_begun and not request.position) or reply.HasField("resync"):
                    await self._events.put(Resync())
                if reply.HasField("changed") and self._is_news(reply.changed):
                    await self._report(reply.changed)
                request.position = reply.position
        except AioRpcError as error:
            return Failure.of_call(error).error(Effect.READ)
        finally:
            stream.cancel()
        return UnavailableError(f"{node.address} ended the watch")

    async def _report(self, changed: kv_pb2.Changed) -> None:
        try:
            await self._events.put(Change(changed.key, changed.is_live, tuple(changed.dots)))
        except asyncio.CancelledError:
            # The stream resumes before this change, which must then count as news.
            for dot in changed.dots:
                self._dots.pop(dot, None)
            raise

    def _on_opening(self, node: Node, error: RejoinError | None) -> None:
        opening = self._openings.get(node)
        if opening is not None and not opening.done():
            opening.set_result(error)

    def _is_news(self, changed: kv_pb2.Changed) -> bool:
        """Whether the change has a dot that was not reported, or more dots than it names. Remembers them."""
        is_complete = 0 < len(changed.dots) == changed.standing
        is_known = all(dot in self._dots for dot in changed.dots)
        self._dots.update(dict.fromkeys(changed.dots))
        while len(self._dots) > DOTS_MAX:
            self._dots.popitem(last=False)
        return not (is_complete and is_known)
