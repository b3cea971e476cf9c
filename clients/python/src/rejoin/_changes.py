"""The change feed of a bucket, a page at a time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime

from rejoin._cluster import Cluster
from rejoin._errors import Effect, UnavailableError
from rejoin._node import Node
from rejoin._routing import Route
from rejoin._values import Read
from rejoin.v1 import kv_pb2

# The node cuts it to what the deadline allows.
WAIT_MS = 30_000


@dataclass(frozen=True)
class FeedChange:
    """The present state of one key."""

    key: bytes
    partition: int
    deleted: bool
    read: Read
    """What a get would return."""
    error: str
    """Why the key's view or merge could not be made."""
    stale_at: datetime | None
    """Get the key again at this time: a sibling expires, which may change what a get returns."""

    @classmethod
    def _of(cls, change: kv_pb2.FeedChange) -> FeedChange:
        stale_at = datetime.fromtimestamp(change.stale_at_ms / 1000, UTC) if change.stale_at_ms else None
        return cls(change.key, change.partition, change.deleted, Read._of(change), change.error, stale_at)


@dataclass(frozen=True)
class ChangePage:
    """Apply its fields in their order."""

    resets: tuple[int, ...]
    """Mark your keys of these partitions as stale."""
    changes: tuple[FeedChange, ...]
    resets_done: tuple[int, ...]
    """Drop the keys of these partitions that are still stale."""
    cursor: bytes
    """Save it, to resume after this page."""
    caught_up: bool
    """Whether nothing is left that was stored when this page began."""


async def pages(cluster: Cluster, request: kv_pb2.ChangesRequest, timeout: float | None) -> AsyncIterator[ChangePage]:
    async def send(node: Node, timeout: float) -> kv_pb2.ChangesResponse:
        try:
            # The node waits for as long as the call allows, and a feed that has to move needs time for that.
            return await node.changes(request, timeout / 2)
        except asyncio.CancelledError:
            # gRPC cancels the calls of a closed connection, and a wait may outlast that of a former member.
            task = asyncio.current_task()
            if node.is_closed and not cluster.is_closed and task and not task.cancelling():
                raise UnavailableError(f"{node.address} is no longer a member", "UNREACHABLE") from None
            raise

    is_collection = request.HasField("collection")
    route = Route(request.bucket, request.collection) if is_collection else None
    waiting_timeout = timeout
    if is_collection and timeout is None:
        # Each renewal costs a read, so the wait is the longest. An attempt gets half of the time.
        waiting_timeout = 2 * WAIT_MS / 1000 + cluster.timeout

    while True:
        page_timeout = waiting_timeout if request.wait_ms else timeout
        page = await cluster.call(Effect.FEED, send, (request.bucket, "Changes"), page_timeout, route)
        changes = tuple(map(FeedChange._of, page.changes))
        yield ChangePage(tuple(page.resets), changes, tuple(page.resets_done), page.cursor, page.caught_up)
        request.cursor = page.cursor
        request.wait_ms = WAIT_MS if page.caught_up else 0
