"""Writes and checks the archive `members`, which releases have from 0.5.0 on: a change of the members in progress.

On sled, n4 leaves, and the change waits for n3, which is down. On redb, n4 joins, and the transfers are paused.

Invariant: anti-entropy is off, and one bucket has a single replica, so only the change can move the records.
"""

import json
import re
import tempfile
from pathlib import Path

import full_stop
from archives import hints, pack, readdress, save_addresses, unpack
from nodes import Cluster, Node, require, require_equal, until

ARCHIVE = "members.tar.xz"
NODES = 4
# The members once the change is over.
MEMBERS = {"sled": ["n1", "n2", "n3"], "redb": ["n1", "n2", "n3", "n4"]}
# The bucket, its replicas and its other options. A bucket's row keeps `write_tokens` beside its replicas.
BUCKETS = (("single", 1, ""), ("triple", 3, "--write-tokens true"))
# Enough for several keys in each partition.
KEYS = 40


def put(node: Node, bucket: str, prefix: str, w: int) -> None:
    for number in range(KEYS):
        node.http(f"{bucket}/keys/{prefix}-{number}?w={w}", put=f"{prefix} {number}".encode())


def moving(node: Node) -> int:
    return int(node.ask("cluster members")["partitions_moving"])


def commit(node: Node, change: str) -> None:
    until(f"`{change}` is committed", lambda: node.lines(f"{change} --commit {node.ask(change)['plan']}"))


def configure(cluster: Cluster, engine: str) -> None:
    cluster.configure(engine, partitions=16)
    (cluster.folder / "join-token").write_text("only-for-the-nodes-of-this-archive")
    (cluster.folder / "join-token").chmod(0o600)
    for node in cluster.nodes:
        config = node.config.read_text()
        if engine == "redb":
            config = re.sub(r'\n\[\[members]]\nnode = "n4"\n.*\n', "", config)
            if node.name == "n4":
                config = f'{config.partition("[[members]]")[0]}seeds = ["{cluster.nodes[0].peer}"]\n'
        node.config.write_text(f'anti_entropy_interval = "0"\njoin_token_file = "join-token"\n{config}')


def fill(cluster: Cluster, binary: Path, engine: str) -> None:
    first, _, third, fourth = cluster.nodes
    configure(cluster, engine)
    cluster.start(binary, NODES if engine == "sled" else NODES - 1)
    first.lines("cluster policy --auto-join false")
    for bucket, n, options in BUCKETS:
        first.lines(f"bucket create {bucket} --n {n} --r 1 --w {n} {options}")
    cluster.settle()
    for bucket, n, _ in BUCKETS:
        put(first, bucket, "before", n)

    if engine == "sled":
        third.stop()
        commit(first, "cluster leave n4")
    else:
        first.lines("cluster policy --paused true")
        fourth.start(binary)
        commit(first, "cluster join n4")
    cluster.settle()
    put(first, "triple", "during", 2)
    first.lines("delete triple before-0 --w 2")
    require(moving(first), "the change is over already")
    for node in cluster.nodes:
        node.stop()


def write(archive: Path, binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as name:
        for engine in MEMBERS:
            with Cluster(Path(name, engine), NODES, binary) as cluster:
                fill(cluster, binary, engine)
            save_addresses(cluster)
        pack(Path(name), archive)


def require_records(cluster: Cluster, members: list[str]) -> None:
    """Asks the primaries for their own records, because a get would repair them."""
    nodes = {node.name: node for node in cluster.nodes if node.name in members}
    for bucket, n, _ in BUCKETS:
        prefixes = ["before", "during"] if bucket == "triple" else ["before"]
        wanted = {f"{prefix}-{number}": [f"{prefix} {number}"] for prefix in prefixes for number in range(KEYS)}
        if bucket == "triple":
            wanted["before-0"] = []
        for key, values in wanted.items():
            primaries = nodes["n1"].ask(f"cluster preference {bucket} {key}")["nodes"][:n]
            require(set(primaries) <= set(members), f"{bucket}/{key} belongs to {primaries}")
            for name in primaries:
                siblings = nodes[name].ask(f"cluster record {bucket} {key}")["siblings"]
                found = [each["value"]["value"] for each in siblings if not each["tombstone"]]
                require_equal(f"{bucket}/{key} at {name}", found, values)


def check_folder(folder: Path, binary: Path) -> None:
    with readdress(folder, binary) as cluster:
        first, members = cluster.nodes[0], MEMBERS[folder.name]
        # The change waits for the last node to start.
        full_stop.start_all_but_last(cluster, binary, NODES)
        require(moving(first), f"the change on {folder.name} is no longer in progress")
        cluster.nodes[-1].start(binary)
        if folder.name == "redb":
            require(first.ask("cluster members")["policy"]["paused"], "the transfers are no longer paused")
            first.lines("cluster policy --paused false")
        until("the change is over", lambda: not any(moving(node) for node in cluster.nodes if node.name in members))
        found = [each["node"] for each in first.ask("cluster members")["nodes"] if each["role"] == "member"]
        require_equal("the members", found, members)
        if folder.name == "sled":
            leaver = cluster.nodes[-1].process
            until("n4 has handed over its data, and exits", lambda: leaver and leaver.poll() == 0)
        until("the hints are delivered", lambda: not any(hints(node) for node in cluster.nodes if node.name in members))
        require_records(cluster, members)
        require(json.loads(first.http("triple"))["bucket"]["uses_write_tokens"], "triple has lost its write tokens")
        full_stop.use_features(first, "late")


def check(archive: Path, binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as name:
        unpack(archive, Path(name))
        for engine in MEMBERS:
            check_folder(Path(name, engine), binary)
