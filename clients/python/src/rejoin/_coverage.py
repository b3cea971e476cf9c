"""Checks who answers at the addresses that a watch follows.

A node reports only its own replicas. If several members' addresses lead to one node, as behind a load balancer, the
others are never heard. That is harmless while fewer than N are affected, because every key has a replica elsewhere.

Invariant: an address that does not answer counts as a member that is down, and never ends a watch.
"""

from __future__ import annotations

from grpc.aio import AioRpcError

from rejoin._cluster import Cluster
from rejoin._connection import Connection
from rejoin._errors import Effect, Failure, RefusedError, UnavailableError
from rejoin._node import Node
from rejoin.v1 import cluster_pb2

WRONG_NODE = "WRONG_NODE"


class Coverage:
    """The name of the node that answers on each followed connection."""

    def __init__(self, cluster: Cluster, bucket: str) -> None:
        self._cluster = cluster
        self._bucket = bucket
        self._answered: dict[Node, str] = {}

    async def check(self, node: Node, connection: Connection) -> None:
        """Asks who answers. Refuses with `WRONG_NODE` if the watch would miss some keys of the bucket."""
        timeout = self._cluster.timeout
        try:
            ring = await connection.cluster.Ring(cluster_pb2.RingRequest(), timeout=timeout, metadata=node.metadata)
            if ring.node not in self._cluster.members:
                raise UnavailableError(f"{node.address} leads to {ring.node}, which is not a member")
            unreached = self._record(node, ring.node)
            if unreached == 0:
                return
            request = cluster_pb2.PreferenceListRequest(bucket=self._bucket, key=b"any")
            replicas = await connection.cluster.PreferenceList(request, timeout=timeout, metadata=node.metadata)
        except AioRpcError as error:
            raise Failure.of_call(error).error(Effect.READ) from error
        if unreached >= replicas.n:
            raise RefusedError(
                f"the addresses of {unreached} members lead to other nodes, so a watch would miss changes; "
                "give each node its own `advertise_client`, or pass `addresses`",
                WRONG_NODE,
            )

    def forget(self, node: Node) -> None:
        """Records that a stream has ended. Another node may answer there next time."""
        self._answered.pop(node, None)

    def _record(self, node: Node, name: str) -> int:
        """Returns the number of members that no address can lead to."""
        addressed = self._cluster.addressed_members()
        self._answered[node] = name
        self._answered = {known: name for known, name in self._answered.items() if known in addressed}
        return len(addressed) - len({self._answered.get(member, member) for member in addressed})
