"""The change feed of a bucket, a page at a time."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime

from rejoin._cluster import Cluster
from rejoin._errors import Effect
from rejoin._node import Node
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
    """Get the key again at this time: a sibling behind its merged value expires."""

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
        return await node.kv.Changes(request, timeout=timeout, metadata=node.metadata)

    while True:
        page = await cluster.call(Effect.READ, send, timeout)
        changes = tuple(map(FeedChange._of, page.changes))
        yield ChangePage(tuple(page.resets), changes, tuple(page.resets_done), page.cursor, page.caught_up)
        request.cursor = page.cursor
        request.wait_ms = WAIT_MS if page.caught_up else 0
