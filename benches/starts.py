"""Measures the start of a node: until it serves, and until its hash trees and its counts of keys are ready."""

import time

from footprint import io_bytes
from local_cluster import Cluster, print_row

# A node reuses its counts for a second.
COUNTS_SECONDS = 1.05
STALLED_SECONDS_MAX = 120


def counted_keys(cluster: Cluster, bucket: str, node: int = 0) -> int:
    return int(cluster.run(f"bucket describe {bucket}", node)["usage"]["keys"])


def measure_start(cluster: Cluster, node: int, name: str, bucket: str, keys_min: int) -> None:
    """The trees are ready once all have been compared, and the counts once they rest at `keys_min` or above."""
    begun = time.monotonic()
    print_row(f"{name}: until it serves, s", cluster.start(node))
    process = cluster.processes[node].pid
    print_row(f"{name}: read until it serves, MB", io_bytes(process, "rchar") / 1e6)
    cluster.wait_until_connected()
    cluster.run("cluster repair --now", node)
    last, changed_at, read = -1, begun, 0
    while (keys := counted_keys(cluster, bucket, node)) != last or keys < keys_min:
        if keys != last:
            last, changed_at, read = keys, time.monotonic(), io_bytes(process, "rchar")
        elif time.monotonic() > changed_at + STALLED_SECONDS_MAX:
            raise SystemExit(f"node {node} counts {keys} keys, but at least {keys_min} were stored")
        time.sleep(COUNTS_SECONDS)
    print_row(f"{name}: until trees and counts are ready, s", changed_at - begun)
    print_row(f"{name}: read until they are ready, MB", read / 1e6)
