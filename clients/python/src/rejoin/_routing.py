"""The order in which members are tried for a request, by the ring and the client's zone.

Invariant: the order affects only speed and which zone counts as local, because any member accepts any request.
"""

from __future__ import annotations

import hashlib
import random
from typing import NamedTuple

from rejoin.v1 import cluster_pb2

# Members of the client's zone that come before other zones, unless more own the key. Each delays a failover.
NEAR_NODES = 3
# As many as a request has attempts, so that its cost does not grow with the cluster.
OTHER_NODES = 16


class Route(NamedTuple):
    """What places a request on the ring."""

    bucket: str
    key: bytes
    is_per_zone: bool = False


class Routing:
    """One download of the ring, as seen from a zone."""

    def __init__(self, ring: cluster_pb2.RingResponse, zone: str) -> None:
        self._partitions = ring.partitions
        self._near = [member.node for member in ring.members if zone and member.zone == zone]
        self._near_set = set(self._near)
        self._far = [member.node for member in ring.members if member.node not in self._near_set]

    def order(self, route: Route | None) -> list[str]:
        """The key's owners in the zone by rank, others of the zone, the other owners, and further members."""
        owners: list[str] = []
        if route is not None and self._partitions:
            start = partition_of(route.bucket, route.key, len(self._partitions))
            partition = self._partitions[start]
            owners = list((route.is_per_zone and partition.zone_nodes) or partition.nodes)
        else:
            start = random.getrandbits(30)
        near = [name for name in owners if name in self._near_set]
        for name in _spread(self._near, start, NEAR_NODES):
            if len(near) < NEAR_NODES and name not in near:
                near.append(name)
        others = _spread(self._far, start, OTHER_NODES) + _spread(self._near, start, OTHER_NODES)
        return list(dict.fromkeys(near + owners + others))


def partition_of(bucket: str, key: bytes, partitions: int) -> int:
    digest = hashlib.md5(bucket.encode() + b"\0" + key, usedforsecurity=False).digest()
    return int.from_bytes(digest[:8]) * partitions >> 64


def _spread(names: list[str], start: int, count: int) -> list[str]:
    """Up to `count` names from all over the list, because neighbours in it tend to fail together."""
    count = min(count, len(names))
    return [names[(start + step * len(names) // count) % len(names)] for step in range(count)]
