"""One node: its connections, and whether it is avoided for a while.

Invariant: a request passes only over an established connection, and never over one that carries watches or feeds.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections.abc import AsyncIterator

from google.protobuf.message import Message
from grpc.aio import AioRpcError

from rejoin._connection import Connection, Security
from rejoin._errors import WRONG_CLUSTER, Failure, RefusedError, UnavailableError
from rejoin._liveness import SIGN_OF_LIFE_S, Liveness
from rejoin._origin import ORIGIN_HEADER, Origin
from rejoin._pipeline import Method, Pipeline, Reply
from rejoin.v1 import kv_pb2

# Far below a request's deadline, so that other nodes can be tried. The connection attempt itself goes on.
CONNECT_S = 1.0
# How long a node is tried last after its first failure; twice as long after each further one, up to the maximum.
AVOID_S = 1.0
AVOID_S_MAX = 16.0
# Requests or watches on one connection; a node takes 64 streams.
REQUESTS_MAX = 48


class Node:
    """The node at `host:port`. Its stubs are those of the connection for requests."""

    def __init__(self, address: str, security: Security, origin: Origin, pipelining: bool) -> None:
        self.address = address
        self._authorization = () if security.token is None else (("authorization", f"Bearer {security.token}"),)
        self._origin = origin
        self._security = security
        self._exposes_token = security.exposes_token(address)
        self._connection = Connection(address, security)
        self.kv = self._connection.kv
        self.buckets = self._connection.buckets
        self.plugins = self._connection.plugins
        self.cluster = self._connection.cluster
        self.liveness = Liveness(self._connection.check_health)
        stub = self._connection.pipeline
        self._pipeline = Pipeline(lambda: stub.Calls(metadata=self.metadata)) if stub and pipelining else None
        self._calls_in_progress = 0
        self._slots = asyncio.Semaphore(REQUESTS_MAX)
        # The connections of watches, each with their number.
        self._watching: dict[Connection, int] = {}
        # Likewise those of feeds. They stay open, because a feed has no request in flight between two pages.
        self._following: dict[Connection, int] = {}
        self.is_closed = False
        self._avoid_s = AVOID_S
        self._avoided_until = 0.0
        self._answered_at = -math.inf

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        """What a call that starts now must carry."""
        return self.metadata_for(self._origin.pinned)

    def metadata_for(self, origin: str) -> tuple[tuple[str, str], ...]:
        return (*self._authorization, (ORIGIN_HEADER, origin)) if origin else self._authorization

    def is_avoided(self) -> bool:
        return time.monotonic() < self._avoided_until

    def forget_failures(self) -> None:
        self._avoid_s, self._avoided_until = AVOID_S, 0.0

    def on_answer(self) -> None:
        self._answered_at = time.monotonic()
        self.forget_failures()
        self.liveness.on_response()

    def on_silence(self) -> None:
        self._avoided_until = time.monotonic() + self._avoid_s * random.uniform(0.5, 1)
        self._avoid_s = min(2 * self._avoid_s, AVOID_S_MAX)

    @contextlib.asynccontextmanager
    async def connected(self, timeout: float) -> AsyncIterator[None]:
        """Holds a request slot on an established connection, or raises an error after which nothing was sent."""
        self.liveness.on_request()
        try:
            async with asyncio.timeout(timeout) if self._slots.locked() else contextlib.nullcontext():
                await self._slots.acquire()
        except TimeoutError:
            raise UnavailableError(f"{REQUESTS_MAX} requests are in flight at {self.address}", "OVERLOADED") from None
        try:
            await self._connect(self._connection, min(timeout, CONNECT_S))
            yield
        finally:
            self._slots.release()

    async def check_origin(self, timeout: float) -> float:
        """Asks a node that has not answered lately, and fails if it is of another cluster. Returns the time left."""
        start = time.monotonic()
        if self._origin.pinned and start > self._answered_at + SIGN_OF_LIFE_S:
            try:
                await self._connection.check_health(timeout / 2, self.metadata)
            except AioRpcError as error:
                # Any other failure may be that of a proxy that does not pass health checks on.
                if Failure.of_call(error).reason == WRONG_CLUSTER:
                    raise
        return timeout - (time.monotonic() - start)

    async def call(self, method: Method[Reply], request: Message, timeout: float) -> Reply:
        """Makes one call while `connected`: over the shared stream if that takes it, or else as a unary call."""
        self._calls_in_progress += 1
        try:
            if self._pipeline and (stream := self._pipeline.stream(may_open=self._calls_in_progress > 1)):
                deadline = time.monotonic() + timeout
                if (shared := await stream.call(method, request, timeout)) is not None:
                    return shared
                # The stream may have ended with its connection.
                await self._connect(self._connection, min(deadline - time.monotonic(), CONNECT_S))
                if (timeout := deadline - time.monotonic()) <= 0:
                    raise UnavailableError(f"the time was up before {self.address} was asked", "DEADLINE")
            reply: Reply = await getattr(self.kv, method.name)(request, timeout=timeout, metadata=self.metadata)
            return reply
        finally:
            self._calls_in_progress -= 1

    @contextlib.asynccontextmanager
    async def watching(self, timeout: float) -> AsyncIterator[Connection]:
        """Holds room for one watch on an established connection, which closes with its last watch."""
        connection = self._reserve(self._watching)
        try:
            await self._connect(connection, timeout)
            yield connection
        finally:
            self._watching[connection] -= 1
            if self._watching[connection] == 0:
                del self._watching[connection]
                await connection.close()

    async def changes(self, request: kv_pb2.ChangesRequest, timeout: float) -> kv_pb2.ChangesResponse:
        """Asks for one page of a feed. It needs no request slot."""
        if self.is_closed:
            raise UnavailableError(f"the connections to {self.address} are closed", "UNREACHABLE")
        deadline = time.monotonic() + timeout
        connection = self._reserve(self._following)
        try:
            await self._connect(connection, min(timeout, CONNECT_S))
            return await connection.kv.Changes(request, timeout=deadline - time.monotonic(), metadata=self.metadata)
        finally:
            self._following[connection] -= 1

    async def close(self) -> None:
        self.is_closed = True
        await self.liveness.close()
        if self._pipeline:
            await self._pipeline.close()
        for connection in (self._connection, *self._following):
            await connection.close()

    def _reserve(self, streams: dict[Connection, int]) -> Connection:
        """Counts one more stream on the first of these connections that is not full, or on a new one."""
        available = (connection for connection, count in streams.items() if count < REQUESTS_MAX)
        connection = next(available, None) or Connection(self.address, self._security)
        streams[connection] = streams.get(connection, 0) + 1
        return connection

    async def _connect(self, connection: Connection, timeout: float) -> None:
        if self._exposes_token:
            raise RefusedError(
                f"the token would travel to {self.address} in plain text; pass `tls`, or `plain_text='private-network'`"
            )
        if not await connection.connect(timeout):
            self.on_silence()
            raise UnavailableError(
                f"no connection to {self.address}; check the address, and the certificates if it uses TLS",
                "UNREACHABLE",
            )
