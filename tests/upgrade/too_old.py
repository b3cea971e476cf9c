"""A node of the release before the latest can neither run beside today's nodes nor join them.

usage: too_old.py OLD_BINARY NEW_BINARY

Invariant: both sides log the advice to stop all nodes, and following it loses nothing.
"""

import re
import shutil
import sys
import tempfile
from pathlib import Path

import full_stop
from nodes import CheckError, Cluster, Node, require, require_equal, until

ADVICE = re.compile(r"stop all (the )?nodes")


def wait_for_advice(node: Node) -> None:
    until(f"{node.name} advises a full stop", lambda: ADVICE.search(node.log.read_text(errors="replace")))


def require_apart(node: Node, other: Node) -> None:
    connected = [peer["node"] for peer in node.ask("cluster status")["peers"] if peer["is_connected"]]
    require(other.name not in connected, f"{node.name} is connected to {other.name}")


def check_rolling(cluster: Cluster, old: Path, new: Path) -> None:
    """An operator begins a rolling upgrade, and then follows the advice."""
    first, second, _ = cluster.nodes
    cluster.configure("sled")
    cluster.start(old)
    first.lines("bucket create notes")
    cluster.settle()
    first.lines("put notes before kept --w 3")
    first.stop()
    first.start(new)
    first.wait_until_up()
    for node, other in ((first, second), (second, first)):
        wait_for_advice(node)
        require_apart(node, other)
    second.lines("put notes meanwhile kept")

    for node in cluster.nodes:
        node.stop()
        node.command = new
    full_stop.start(cluster, new, len(cluster.nodes))
    for key in ("before", "meanwhile"):
        require_equal(f"notes/{key}", first.texts("notes", key, "--r 3"), ["kept"])


def check_joining(cluster: Cluster, old: Path) -> None:
    """The old release starts on an empty folder: under a member's name, and as a new node."""
    first, _, last = cluster.nodes
    member = last.config.read_text()
    joiner = member.partition("[[members]]")[0].replace('node = "n3"', 'node = "n4"') + f'seeds = ["{first.peer}"]\n'
    for config in (member, joiner):
        last.kill()
        shutil.rmtree(last.folder / last.name)
        last.log.unlink()
        last.config.write_text(config)
        last.start(old)
        wait_for_advice(last)
        require_apart(first, last)
    require_equal("the nodes", [node["node"] for node in first.ask("cluster members")["nodes"]], ["n1", "n2", "n3"])


def main(old: Path, new: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-too-old-") as folder, Cluster(Path(folder), 3, old) as cluster:
        check_rolling(cluster, old, new)
        check_joining(cluster, old)
    print("the release before the latest is refused, with the advice to stop all nodes")


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
    except CheckError as error:
        sys.exit(str(error))
