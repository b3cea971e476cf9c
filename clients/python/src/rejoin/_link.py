"""The connections to one address. They are replaced together, because what drops one tends to drop all.

Invariant: a request never passes over a connection that carries watches or feeds.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from rejoin._connection import Connection, Headers, Security
from rejoin._pipeline import Pipeline

# Requests or watches on one connection; a node takes 64 streams.
REQUESTS_MAX = 48


class Link:
    """Connects when it is first used."""

    def __init__(self, address: str, security: Security, metadata: Callable[[], Headers], pipelining: bool) -> None:
        self._security = security
        self.connection = Connection(address, security)
        stub = self.connection.pipeline
        self.pipeline = Pipeline(lambda: stub.Calls(metadata=metadata())) if stub and pipelining else None
        self.slots = asyncio.Semaphore(REQUESTS_MAX)
        # The connections of watches, each with their number.
        self.watching: dict[Connection, int] = {}
        # Likewise those of feeds. They stay open, because a feed has no request in flight between two pages.
        self.following: dict[Connection, int] = {}

    def reserve(self, streams: dict[Connection, int]) -> Connection:
        """Counts one more stream on the first of these connections that is not full, or on a new one."""
        available = (connection for connection, count in streams.items() if count < REQUESTS_MAX)
        connection = next(available, None) or Connection(self.connection.address, self._security)
        streams[connection] = streams.get(connection, 0) + 1
        return connection

    async def drain(self) -> None:
        """Waits until the requests in flight have ended, which they do by their deadlines."""
        for _ in range(REQUESTS_MAX):
            await self.slots.acquire()

    async def close(self) -> None:
        if self.pipeline:
            await self.pipeline.close()
        for connection in (self.connection, *self.following):
            await connection.close()
