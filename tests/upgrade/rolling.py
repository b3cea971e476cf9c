"""Upgrades a cluster of the latest release node by node, as docs/upgrading.md says, under the load of load.py.

usage: PYTHONPATH=SOURCES_OF_THE_PYTHON_CLIENT rolling.py OLD_BINARY NEW_BINARY ENGINE

Each upgraded node has to compile its plugins again. While both releases are in the cluster, it is also backed up, gets
a new script and changes its weights. After the last node, the cluster upgrades the validator's script by itself.

Invariant: no request fails, and every acknowledged write is stored exactly once.
"""

import argparse
import json
import shutil
import sys
import tempfile
from pathlib import Path

import rejoin
from edit_data import Request
from load import KEYS, Load, create_buckets
from nodes import COMPILE_SECONDS_MAX, CheckError, Cluster, Node, fetch, require, require_equal, until
from storage_data import Consumer

TAGS = """export const examples = [["a"], ["b", "c"]];
export const merge = (a, b) => [...new Set([...a, ...b])].sort();
"""


def start_upgraded(node: Node, new: Path) -> None:
    """Returns when the node passes `/readyz`."""
    # Two releases may have the same compiler, and could then use each other's native code.
    shutil.rmtree(node.folder / node.name / "plugins/native")
    node.command = new
    node.start(new, {"REJOIN_NATIVE_CACHE": "/dev/null", "REJOIN_UPGRADE_PLUGINS": "true"})
    until(f"{node.name} is ready", lambda: fetch(f"http://{node.metrics}/readyz"), COMPILE_SECONDS_MAX)


def write_validated(node: Node, stage: str) -> None:
    """As a caller behind a load balancer, who has no other node to turn to."""
    for number in range(KEYS):
        node.http(f"orders/keys/{stage}-{node.name}-{number}", put=b'{"total":1}')
    node.require_refused("put orders negative", '{"total":-1}', "the total is negative")


def retry_saves(cluster: Cluster, saves: list[Request]) -> None:
    """Retries the saves of all earlier stages, whose coordinators may have run the other release, and adds some."""
    for number, save in enumerate(saves):
        node = cluster.nodes[number % len(cluster.nodes)]
        require(save.send(node).headers["Idempotent-Replayed"], f"{node.name} has stored the save of {save.key} again")
    node = cluster.nodes[0]
    for number in range(len(saves), len(saves) + KEYS):
        key = f"retried-{number}"
        context = node.request("PATCH", f"lists/keys/{key}", b'{"to":{"a":1}}').headers["Rejoin-Context"]
        saves.append(Request("PATCH", "lists", key, '{"from":{"a":1},"to":{"b":2}}', {"rejoin_context": context}))
        saves[-1].send(node)


def check_mixed(cluster: Cluster) -> None:
    """The first node is the only one that is upgraded."""
    first = cluster.nodes[0]
    first.lines("backup create --out mixed.backup")
    # This passes only if both releases get the same bytes and fuel from any new version of a built-in plugin.
    first.lines("plugin upgrade --all --dry-run")

    first.push("tags", TAGS)
    first.lines("bucket create tags --resolver tags --resolver-limit wall=2s")
    cluster.settle()
    for node in cluster.nodes:
        node.lines(f'put tags k ["{node.name}"] --w 3')
    for node in cluster.nodes:
        require_equal(f"the script's merge at {node.name}", node.texts("tags", "k"), ['["n1","n2","n3"]'])

    resize = "cluster resize n1 --weight 2"
    first.lines(f"{resize} --commit {first.ask(resize)['plan']}")
    until("the change is over", lambda: first.ask("cluster members")["partitions_moving"] == 0)


def cluster_versions(cluster: Cluster) -> set[int]:
    return {node.ask("cluster members")["cluster_version"] for node in cluster.nodes}


def validator(node: Node) -> object:
    return json.loads(node.http("orders"))["bucket"]["properties"]["validator"]


def upgrade(cluster: Cluster, client: rejoin.Client, new: Path) -> str:
    first, _, last = cluster.nodes
    [version_before] = cluster_versions(cluster)
    script_before = validator(first)
    consumer = Consumer("page_size=100")
    consumer.catch_up(first, "notes")
    saves: list[Request] = []
    with Load(client) as load:
        load.wait_for_rounds()
        for node in cluster.nodes:
            require_equal("the cluster version before the last upgrade", cluster_versions(cluster), {version_before})
            require_equal("the validator before the last upgrade", validator(first), script_before)
            retry_saves(cluster, saves)
            node.stop()
            load.wait_for_rounds()
            start_upgraded(node, new)
            write_validated(node, "ready")
            until(f"{node.name} is repaired", lambda node=node: node.lines("cluster repair --now"))
            cluster.settle()
            require(any((node.folder / node.name / "plugins/native").iterdir()), f"{node.name} has compiled nothing")
            load.wait_for_rounds()
            if node is first:
                check_mixed(cluster)
            # In a mixed cluster, each release continues the other's cursor.
            for source in (first, last):
                consumer.catch_up(source, "notes")

        [version] = {node["protocol"][-1] for node in first.ask("cluster members")["nodes"]}
        until(f"the cluster version is {version}", lambda: cluster_versions(cluster) == {version})
        retry_saves(cluster, saves)
        until("the script is upgraded", lambda: validator(last) != script_before, COMPILE_SECONDS_MAX)
        write_validated(last, "upgraded")
        first.lines("plugin upgrade --all")
        load.wait_for_rounds()

    load.check(last)
    consumer.catch_up(last, "notes")
    require(consumer.copy == load.notes(), "the feed's copy differs from what was acknowledged")
    for node in cluster.nodes:
        node.stop()
    return f"from protocol {version_before} to {version}; no request failed in these rounds: {load.rounds}"


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("engine", choices=["redb", "sled"])
    arguments = parser.parse_args()
    old, new = arguments.old.resolve(), arguments.new.resolve()
    with tempfile.TemporaryDirectory(prefix="rejoin-upgrade-") as folder, Cluster(Path(folder), 3, old) as cluster:
        cluster.configure(arguments.engine)
        cluster.start(old)
        create_buckets(cluster)
        described = json.loads(cluster.nodes[0].http("orders"))
        require(described["bucket"]["uses_write_tokens"], "the client would send no write tokens")
        with rejoin.connect([node.client for node in cluster.nodes], timeout=30) as client:
            print(f"{arguments.engine}: {upgrade(cluster, client, new)}")


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
