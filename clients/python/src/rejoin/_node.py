"""One node: the calls to it, and the probes that decide whether it is doubted and which connections lead to it.

Invariant: a request passes only over an established connection, and a node has one probe in flight at most.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextvars import ContextVar
from typing import Any, TypeVar

from google.protobuf.message import Message

from rejoin._connection import Connection, Headers, Security
from rejoin._errors import RefusedError, RejoinError, UnavailableError, casts_doubt, is_answer
from rejoin._link import REQUESTS_MAX, Link
from rejoin._liveness import SIGN_OF_LIFE_S, Liveness
from rejoin._origin import ORIGIN_HEADER, Origin
from rejoin._pipeline import Method, Pipeline, Reply
from rejoin._probe import probe
from rejoin._waiting_time import WaitingTime
from rejoin._waits import Waits
from rejoin.v1 import kv_pb2

# Far below a request's deadline, so that other nodes can be tried. The connection attempt itself goes on.
CONNECT_S = 1.0
# How long a probe goes on once it has two connections. It doubles after each silence, or else a link that has become
# slower than this could never be measured.
PATIENCE_S = 1.0
PATIENCE_S_MAX = 8.0
# How long a feed stays at a doubted node.
FEED_DOUBT_S = 0.5
# How often a node is looked at while requests wait there.
TICK_S = 0.1

T = TypeVar("T")
COPIES_HEADER = "rejoin-copies"
LANE_HEADER = "rejoin-lane"
# The further metadata of an attempt that shares no stream, because a proxy keeps that at a node that may be lost.
lone_attempt: ContextVar[Headers | None] = ContextVar("lone_attempt", default=None)


class MovedError(Exception):
    """A wait was broken off, because the node is doubted or has new connections. No write was sent."""


class Node:
    """The node at `host:port`. Its stubs are those of the current connection for requests."""

    def __init__(
        self,
        security: Security,
        origin: Origin,
        pipelining: bool,
        probe_time: WaitingTime,
        report: Callable[[Node, RejoinError], None],
        address: str,
    ) -> None:
        self.address = address
        self.is_closed = False
        self.liveness = Liveness()
        # Called when the connections have been replaced.
        self.on_new_link: set[Callable[[Node], None]] = set()
        self._authorization = () if security.token is None else (("authorization", f"Bearer {security.token}"),)
        self._origin = origin
        self._dial = functools.partial(Link, address, security, lambda: self.metadata, pipelining)
        self._probe_time = probe_time
        self._report = report
        self._calls_in_progress = 0
        # Feeds, and requests that wait for a slot.
        self._waits = Waits()
        self._watches = Waits()
        self._patience_s = PATIENCE_S
        self._probing: asyncio.Task[bool | RejoinError] | None = None
        self._attending: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[Any]] = set()
        # The current link, one that a probe tries, and those on which calls are finishing.
        self._links = {self._dial()}
        self._use(*self._links)

    @property
    def metadata(self) -> Headers:
        """What a call that starts now must carry."""
        return (*self.metadata_for(self._origin.pinned), *(lone_attempt.get() or ()))

    @property
    def pipeline(self) -> Pipeline | None:
        """If the attempt that starts now may use it."""
        return self.link.pipeline if lone_attempt.get() is None else None

    def metadata_for(self, origin: str) -> Headers:
        return (*self._authorization, (ORIGIN_HEADER, origin)) if origin else self._authorization

    def on_late(self) -> None:
        self._doubt(is_late=True, is_silent=True)
        self.probe_if_due()

    def on_error(self, error: RejoinError) -> None:
        if casts_doubt(error):
            self._doubt(is_late=False, is_silent=not is_answer(error))
        else:
            self.liveness.on_answer(time.monotonic())
        self._report(self, error)

    def probe_if_due(self) -> None:
        if self.liveness.is_probe_due():
            self.probe()

    def probe(self) -> asyncio.Task[bool | RejoinError]:
        """The probe in flight, or a new one. Its result is whether the node answered, or why it cannot."""
        if self._probing is None or self._probing.done():
            self._probing = self._spawn(self._run_probe())
        return self._probing

    async def wait_for_slot(self, timeout: float, has_alternative: Callable[[], bool]) -> None:
        """Takes a slot of the current link, which has none free."""
        link = self.link

        def should_move() -> bool:
            return self.link is not link or (self.liveness.is_doubted and has_alternative())

        if should_move():
            raise MovedError
        self._attend()
        deadline = time.monotonic() + timeout
        try:
            async with self._waits.until(should_move, timeout):
                await link.slots.acquire()
        except TimeoutError:
            if time.monotonic() < deadline:
                raise MovedError from None
            raise self.no_room() from None

    def no_room(self) -> UnavailableError:
        return UnavailableError(f"{REQUESTS_MAX} requests are in flight at {self.address}", "OVERLOADED")

    def check_usable(self) -> None:
        if refusal := self.link.connection.refusal:
            raise RefusedError(refusal)
        if self.is_closed:
            raise self._closed()

    async def connect(self, connection: Connection, timeout: float) -> None:
        """Raises an error after which nothing was sent, unless the connection is established in time."""
        self.check_usable()
        # The environment may name a proxy only since the link was made.
        if connection.refusal:
            raise RefusedError(connection.refusal)
        if not await connection.connect(timeout):
            raise connection.unreachable()

    async def call(self, method: Method[Reply], request: Message, timeout: float) -> Reply:
        """Makes one call that holds a slot: over the shared stream if that takes it, or else as a unary call."""
        connection, pipeline = self.link.connection, self.pipeline
        self._calls_in_progress += 1
        try:
            if pipeline and (stream := pipeline.stream(may_open=self._calls_in_progress > 1)):
                deadline = time.monotonic() + timeout
                if (shared := await stream.call(method, request, timeout)) is not None:
                    return shared
                # The stream may have ended with its connection.
                await self.connect(connection, min(deadline - time.monotonic(), CONNECT_S))
                if (timeout := deadline - time.monotonic()) <= 0:
                    raise UnavailableError(f"the time was up before {self.address} was asked", "DEADLINE")
            reply: Reply = await getattr(connection.kv, method.name)(request, timeout=timeout, metadata=self.metadata)
            return reply
        finally:
            self._calls_in_progress -= 1

    @contextlib.asynccontextmanager
    async def watching(self, timeout: float) -> AsyncIterator[Connection]:
        """Holds room for one watch on an established connection, which closes with its last watch."""
        link = self.link
        connection = link.reserve(link.watching)
        try:
            async with self._watches.until(lambda: self.link is not link):
                try:
                    await self.connect(connection, timeout)
                except UnavailableError as error:
                    self.on_error(error)
                    raise
                yield connection
        except TimeoutError:
            raise UnavailableError(f"the connection to {self.address} was dead", "UNREACHABLE") from None
        finally:
            link.watching[connection] -= 1
            if link.watching[connection] == 0:
                del link.watching[connection]
                await connection.close()

    @contextlib.asynccontextmanager
    async def following(self, has_alternative: Callable[[], bool]) -> AsyncIterator[None]:
        """Surrounds `changes`, and raises `MovedError` when the feed should start again."""
        link = self.link
        self._attend()
        try:
            async with self._waits.until(
                lambda: self.link is not link or (self.liveness.is_doubted_for(FEED_DOUBT_S) and has_alternative())
            ):
                yield
        except TimeoutError:
            raise MovedError from None

    async def changes(self, request: kv_pb2.ChangesRequest, timeout: float) -> kv_pb2.ChangesResponse:
        """Asks for one page of a feed. It needs no request slot."""
        deadline = time.monotonic() + timeout
        link = self.link
        connection = link.reserve(link.following)
        try:
            await self.connect(connection, min(timeout, CONNECT_S))
            return await connection.kv.Changes(request, timeout=deadline - time.monotonic(), metadata=self.metadata)
        finally:
            link.following[connection] -= 1

    async def close(self) -> None:
        self.is_closed = True
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        while self._links:
            await self._links.pop().close()

    def _closed(self) -> UnavailableError:
        return UnavailableError(f"the connections to {self.address} are closed", "UNREACHABLE")

    def _doubt(self, *, is_late: bool, is_silent: bool) -> None:
        if self.liveness.doubt(is_late=is_late, is_silent=is_silent):
            self._waits.review()

    def _attend(self) -> None:
        """Looks after the node for as long as something waits there."""

        async def attend() -> None:
            probed_at = time.monotonic() - SIGN_OF_LIFE_S
            while True:
                await asyncio.sleep(TICK_S)
                if not self._waits:
                    return
                if time.monotonic() >= max(self.liveness.answered_at, probed_at) + SIGN_OF_LIFE_S:
                    probed_at = time.monotonic()
                    self.probe()
                if self.liveness.is_doubted:
                    self._waits.review()

        if self._attending is None or self._attending.done():
            self._attending = self._spawn(attend())

    async def _run_probe(self) -> bool | RejoinError:
        if self.is_closed:
            return self._closed()
        links = [self.link]

        def dial() -> Link:
            links.append(self._dial())
            self._links.add(links[-1])
            return links[-1]

        # A probe needs no token. With the origin, a node of another cluster refuses it.
        metadata = ((ORIGIN_HEADER, self._origin.pinned),) if self._origin.pinned else ()
        outcome = await probe(self.link, dial, metadata, self._probe_time, self._patience_s, self.on_late)
        self._patience_s = min(2 * self._patience_s, PATIENCE_S_MAX) if outcome is None else PATIENCE_S
        if isinstance(outcome, Link):
            self.liveness.on_probe_answered()
            if outcome is not self.link:
                self._use(outcome)
        else:
            if outcome is not None:
                self.on_error(outcome)
            self.liveness.on_probe_failed()
        for link in links:
            if link is not self.link:
                self._spawn(self._retire(link))
        return outcome if isinstance(outcome, RejoinError) else outcome is not None

    def _use(self, link: Link) -> None:
        self.link = link
        self.kv = link.connection.kv
        self.buckets = link.connection.buckets
        self.plugins = link.connection.plugins
        self.cluster = link.connection.cluster
        self._waits.review()
        self._watches.review()
        for callback in self.on_new_link:
            callback(self)

    async def _retire(self, link: Link) -> None:
        await link.drain()
        await link.close()
        self._links.discard(link)

    def _spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task
