"""Starts today's binary on the folders of a cluster whose nodes were all stopped.

Invariant: today's features are first used while one member has not started, so its stored row names its old release.
"""

import json
from pathlib import Path

from nodes import Cluster, Node, require, require_equal


def start(cluster: Cluster, binary: Path, members: int) -> None:
    start_all_but_last(cluster, binary, members)
    cluster.start(binary, members)
    use_features(cluster.nodes[members - 1], "late")


def start_all_but_last(cluster: Cluster, binary: Path, members: int) -> None:
    first = cluster.nodes[0]
    cluster.start(binary, members - 1)
    # Of two members only one runs.
    quorums = f"--n {min(members, 3)} --r 1 --w 1"
    first.lines(f"bucket create upgraded-plain {quorums}")
    first.lines(f"bucket create upgraded-edits {quorums} --edits")
    cluster.settle()
    # One of two members is no majority, so it takes only the clients' own kind of request id.
    use_features(first, "early", "put" if members > 2 else "auto:put")


def use_features(node: Node, key: str, request_id: str = "put") -> None:
    """Nothing here is tried again, because it has to work at once."""
    path = f"upgraded-plain/keys/{key}"
    replies = [node.request("PUT", path, b"once", idempotency_key=request_id) for _ in range(2)]
    require(replies[1].headers["Idempotent-Replayed"], f"{node.name} ignores a request id after the upgrade")
    require_equal(path, node.texts("upgraded-plain", key), ["once"])

    path, old = f"upgraded-edits/keys/{key}", {"milk": 1}
    context = node.request("PATCH", path, json.dumps({"to": old}).encode()).headers["Rejoin-Context"]
    for new in ({}, {"milk": 1, "jam": 1}):
        saved = node.request("PATCH", path, json.dumps({"from": old, "to": new}).encode(), rejoin_context=context)
    require_equal(f"{path} after two concurrent saves", json.loads(saved.body), {"jam": 1})
