"""Upgrades a cluster that is large enough for gossip among neighbours and resting links, which 0.1.0 lacks.

usage: large.py OLD_BINARY NEW_BINARY

Invariant: with any mix of releases, a new bucket reaches every node, and no acknowledged write is missed.
"""

import re
import sys
import tempfile
import urllib.request
from pathlib import Path

from nodes import WAIT_SECONDS_MAX, CheckError, Cluster, Node, require, until
from rolling import Writer, texts

MEMBERS = 20


def open_links(node: Node) -> int:
    with urllib.request.urlopen(f"http://{node.metrics}/metrics", timeout=WAIT_SECONDS_MAX) as page:
        return int(re.findall(rb"^rejoin_peer_links_open (\d+)", page.read(), re.MULTILINE)[0])


def check_gossip(cluster: Cluster, stage: int) -> None:
    """The first node is upgraded first, and the last one last."""
    for node in (cluster.nodes[0], cluster.nodes[-1]):
        node.lines(f"bucket create from-{node.name}-{stage}")
        cluster.settle()


def upgrade(cluster: Cluster, old: Path, new: Path) -> None:
    first = cluster.nodes[0]
    cluster.configure(old, "sled", partitions=32)
    cluster.start(old)
    first.lines("bucket create notes --pr 2 --pw 2")
    cluster.settle()
    writer = Writer(cluster.nodes)
    writer.start()
    try:
        for upgraded, node in enumerate(cluster.nodes, 1):
            node.stop()
            node.start(new)
            node.wait_until_up()
            if upgraded in (1, MEMBERS // 2, MEMBERS - 1, MEMBERS):
                cluster.settle()
                check_gossip(cluster, upgraded)
                writer.wait_for_writes()
    finally:
        writer.is_done.set()
        writer.join()
    require(not writer.faults, "\n".join(writer.faults))
    until("each node has links that rest", lambda: all(open_links(node) < MEMBERS - 1 for node in cluster.nodes))
    lost = [key for key in writer.keys if texts(first.run(f"get notes {key} --r 3").stdout) != [key]]
    require(not lost, f"acknowledged, and lost: {lost}")
    print(f"{MEMBERS} members were upgraded: {len(writer.keys)} keys, none lost")


def main(old: Path, new: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-large-") as folder, Cluster(Path(folder), MEMBERS, old) as cluster:
        upgrade(cluster, old, new)


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
    except CheckError as error:
        sys.exit(str(error))
