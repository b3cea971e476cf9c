"""A clock for the fault cells that counts writes, so that it slows down with the machine.

Invariant: its writes have W = 1 and never go to the lost node, so no fault holds them up.
"""

from __future__ import annotations

import contextlib
import http.client
import threading

from adapter_process import TIMEOUT_S
from cluster import Cluster, Node

BUCKET = "witness"
PAUSE_S = 0.05


class Witness:
    """Puts one key after another over HTTP, at each node in turn. `count` is how many were acknowledged."""

    def __init__(self, cluster: Cluster) -> None:
        self.count = 0
        self._cluster = cluster
        self._avoided = ""
        self._writing = threading.Lock()
        self._is_closed = threading.Event()
        cluster.create_bucket(BUCKET)
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def avoid(self, name: str) -> None:
        """On return, this is the one node that gets no writes."""
        with self._writing:
            self._avoided = name

    def close(self) -> None:
        self._is_closed.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._is_closed.wait(PAUSE_S):
            with self._writing, contextlib.suppress(OSError):
                nodes = [node for node in self._cluster.nodes.values() if node.name != self._avoided]
                self.count += self._put(nodes[self.count % len(nodes)])

    def _put(self, node: Node) -> bool:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=TIMEOUT_S)) as connection:
            connection.request("PUT", f"/v1/buckets/{BUCKET}/keys/{self.count}?w=1", b"v")
            return connection.getresponse().status == http.HTTPStatus.OK
