"""Makes write tokens from one download of the ring.

Invariant: no two tokens are equal, and the client's wall clock is never read.
"""

from __future__ import annotations

import os
import struct
import time
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING

from rejoin._routing import Route, Routing, partition_of
from rejoin.v1 import cluster_pb2, kv_pb2

if TYPE_CHECKING:
    from rejoin._descriptions import Description

DECIDERS = 3
# A time, a random number, and the process of each decider.
_LAYOUT = struct.Struct(">Q8sQQQ")

AnyWrite = kv_pb2.PutRequest | kv_pb2.DeleteRequest | kv_pb2.ApplyRequest


class Tokens:
    """`addresses` has that of each member."""

    def __init__(self, ring: cluster_pb2.RingResponse, routing: Routing, addresses: Mapping[str, str]) -> None:
        self.are_supported = ring.token_time_ms > 0 and len(ring.partitions) > 0
        self._partitions = ring.partitions
        self._routing = routing
        self._time_ms = ring.token_time_ms
        self._downloaded_at = time.monotonic()
        self._processes = {member.node: member.process for member in ring.members}
        self._zones = {member.node: member.zone for member in ring.members}
        # Empty for an address that leads to several zones.
        self._zones_by_address: dict[str, str] = {}
        for name, address in addresses.items():
            if self._zones_by_address.setdefault(address, self._zones[name]) != self._zones[name]:
                self._zones_by_address[address] = ""

    def issue(self, request: AnyWrite, bucket: Description, address: str) -> bytes:
        """A new token for a write that goes to this address first. Empty if the write cannot have one."""
        if not (bucket.uses_write_tokens and self.are_supported) or (request.w or bucket.w) == 1:
            return b""
        deciders = self._primaries(request, bucket, address)[:DECIDERS]
        if len(deciders) < DECIDERS:
            return b""
        now_ms = self._time_ms + int(1000 * (time.monotonic() - self._downloaded_at))
        # Not `random`, which the application may have seeded.
        return _LAYOUT.pack(now_ms, os.urandom(8), *[self._processes.get(name, 0) for name in deciders])

    def _primaries(self, request: AnyWrite, bucket: Description, address: str) -> list[str]:
        """Those that count towards the write's quorum, by rank."""
        key = bucket.placed_as(request.key)
        owners = self._partitions[partition_of(request.bucket, key, len(self._partitions))]
        if not bucket.is_per_zone:
            return owners.nodes[: bucket.n or DECIDERS]
        ranked = [(name, self._zones.get(name, "")) for name in owners.zone_nodes]
        if (request.quorum or bucket.quorum) == kv_pb2.QUORUM_LOCAL and not request.require_first_primary:
            local = self._zones_by_address.get(address) or self._first_zone(Route(request.bucket, key, True))
            ranked = [(name, zone) for name, zone in ranked if zone == local]
        primaries = []
        counts: Counter[str] = Counter()
        for name, zone in ranked:
            counts[zone] += 1
            if counts[zone] <= bucket.replicas_per_zone:
                primaries.append(name)
        return primaries

    def _first_zone(self, route: Route) -> str:
        return self._zones.get(self._routing.order(route)[0], "")
