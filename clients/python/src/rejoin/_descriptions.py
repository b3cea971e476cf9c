"""What a client remembers of each bucket's description: how its keys are placed and written, and its type.

A description gets stale when its bucket moves to per-zone replicas, or is removed and created again.

Invariant: a missing or stale description never fails a request. It is only forwarded, or sent without a write token.
"""

from __future__ import annotations

import time
from dataclasses import dataclass, replace

from rejoin._cluster import Cluster
from rejoin._errors import NO_SUCH_BUCKET, Effect, RefusedError, UnavailableError
from rejoin._node import Node
from rejoin.v1 import buckets_pb2, kv_pb2

BUCKETS_MAX = 256
# How long requests may be misrouted after the placement of a bucket has changed.
LIFETIME_S = 60.0
# How long a client does without a new description after no node gave one in time, so that not every request waits.
RETRY_AFTER_S = 5.0


@dataclass(frozen=True)
class Description:
    """The default stands for a bucket that could not be described."""

    separator: bytes = b""
    is_typed: bool = False
    is_exact: bool = False
    replicas_per_zone: int = 0
    merges_edits: bool | None = None
    n: int | None = None
    w: int | None = None
    quorum: kv_pb2.Quorum.ValueType = kv_pb2.QUORUM_UNSPECIFIED
    uses_write_tokens: bool = False
    layout: str = ""

    @property
    def is_per_zone(self) -> bool:
        return self.replicas_per_zone > 0

    def placed_as(self, key: bytes) -> bytes:
        """The part of a key by which the ring places it."""
        return key.partition(self.separator)[0] if self.separator else key


class Descriptions:
    """Each method takes the deadline of the request that waits for it, and leaves that request most of the time."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._known: dict[str, tuple[Description, float]] = {}
        cluster.on_adoption = self._known.clear

    async def get(self, bucket: str, deadline: float) -> Description:
        description, until = self._known.get(bucket, (Description(), 0.0))
        return description if time.monotonic() < until else await self.fetch(bucket, deadline)

    async def fetch(self, bucket: str, deadline: float) -> Description:
        request = buckets_pb2.DescribeBucketRequest(bucket=bucket)

        async def send(node: Node, timeout: float) -> buckets_pb2.DescribeBucketResponse:
            return await node.buckets.Describe(request, timeout=timeout, metadata=node.metadata)

        try:
            reply = await self._cluster.call(Effect.READ, send, (bucket, "Describe"), (deadline - time.monotonic()) / 4)
            found = reply.bucket.properties
            description = Description(
                found.collection_separator.encode(),
                bool(found.type),
                found.exact,
                found.replicas_per_zone,
                found.edits,
                found.n,
                found.w,
                found.quorum,
                reply.bucket.uses_write_tokens,
                reply.bucket.layout,
            )
        except UnavailableError:
            old, _ = self._known.get(bucket, (Description(), 0.0))
            self._remember(bucket, old, RETRY_AFTER_S)
            return Description()
        except RefusedError as error:
            # A caller who may not describe the bucket does not ask again with every request.
            description = Description()
            if error.reason == NO_SUCH_BUCKET:
                return description
        self._remember(bucket, description, LIFETIME_S)
        return description

    def _remember(self, bucket: str, description: Description, lifetime: float) -> None:
        if len(self._known) >= BUCKETS_MAX:
            self._known.clear()
        self._known[bucket] = description, time.monotonic() + lifetime

    async def is_typed(self, bucket: str, deadline: float) -> bool:
        """Asks again before it says yes: the remembered description may be that of an earlier bucket of this name."""
        return (await self.get(bucket, deadline)).is_typed and (await self.fetch(bucket, deadline)).is_typed

    def may_merge_edits(self, bucket: str) -> bool:
        return bucket not in self._known or self._known[bucket][0].merges_edits is not False

    def forget(self, bucket: str) -> None:
        self._known.pop(bucket, None)

    def on_view(self, bucket: str) -> None:
        """Records that a get returned a view. A description without a type is then one of an earlier bucket."""
        if bucket in self._known:
            description, until = self._known[bucket]
            self._known[bucket] = replace(description, is_typed=True), until
