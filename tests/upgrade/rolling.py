"""Upgrades a cluster node by node while the old release's command line writes to it.

usage: rolling.py OLD_BINARY NEW_BINARY ENGINE

The nodes keep their configuration files. While both releases are in the cluster, the pause and a change of the members
are checked too. A release with data types also applies operations; for an earlier one, types and a downgrade must be
refused. A release with feeds gives a consumer its cursor before the upgrade.

Invariant: every acknowledged write is read back, at once from another node, and at the end from all replicas.
"""

import argparse
import dataclasses
import itertools
import json
import shutil
import sys
import tempfile
import threading
from pathlib import Path

from nodes import ROOT, UNKNOWN_OUTCOME, CheckError, Cluster, Node, execute, require, takes_durations, until
from storage_data import Consumer
from typed_load import TypedLoad

# Each stage of the upgrade lasts until this many more keys are acknowledged.
WRITES_PER_STAGE = 15
# From this version of the peer protocol on, a node confirms changes of the members.
CONFIRMS_SINCE = 5
# The protocol of the first release with data types and zones.
TYPES_SINCE = 7
# The protocol of the first release with compression, feeds, scripts and `plugin upgrade`.
FEEDS_SINCE = 8
CREATE_TYPED = "bucket create likes --type counter --collection-separator / --resolver-limit wall=2s"
TAGS = """export const examples = [["a"], ["b", "c"]];
export const merge = (a, b) => [...new Set([...a, ...b])].sort();
"""
FORWARDS = "export function validate(next, { previous }) { if (next < previous) throw 'backwards'; }"


class Writer(threading.Thread):
    """Writes through each node in turn. A request may fail while its node restarts, but must never read too little."""

    def __init__(self, nodes: list[Node], typed: TypedLoad | None = None) -> None:
        super().__init__(daemon=True)
        self.nodes = nodes
        self.typed = typed
        self.keys: list[str] = []
        self.highest = 0
        self.faults: list[str] = []
        self.is_done = threading.Event()

    def run(self) -> None:
        for number in itertools.count(1):
            if self.is_done.is_set():
                return
            writer, reader = (self.nodes[index % len(self.nodes)] for index in (number, number + 1))
            key = f"key-{number}"
            if self.typed:
                self.typed.write(writer, reader)
            # A blind put, so that nodes of both releases merge what the others stored.
            if writer.run(f"put scores highest {number}").returncode == 0:
                self.highest = number
            if writer.run(f"put notes {key} {key}").returncode == 0:
                self.keys.append(key)
                read = reader.run(f"get notes {key}").stdout
                if read and texts(read) != [key]:
                    self.faults.append(f"{key} was acknowledged by {writer.name}, and {reader.name} read {read}")

    def wait_for_writes(self) -> None:
        wanted = len(self.keys) + WRITES_PER_STAGE
        until(f"{wanted} keys are acknowledged", lambda: len(self.keys) >= wanted)


def texts(printed: str) -> list[str]:
    return [value["value"] for value in json.loads(printed or "{}").get("values", [])]


def check_pause(cluster: Cluster, at: Node, *, is_paused: bool) -> None:
    # The releases contradict each other in this reply, so each node is asked by its own command line.
    dataclasses.replace(at, command=at.binary or at.command).lines(f"cluster policy --paused {str(is_paused).lower()}")
    cluster.settle()
    require_pause(cluster, is_paused=is_paused)


def require_pause(cluster: Cluster, *, is_paused: bool) -> None:
    found = [node.ask("cluster members")["policy"]["paused"] for node in cluster.nodes]
    require(set(found) == {is_paused}, f"paused should be {is_paused} on all nodes, and is {found}")


def check_backup(cluster: Cluster, new: Path) -> None:
    """Today's command backs up a cluster of both releases."""
    server = f"http://{cluster.nodes[0].client}"
    done = execute(new, "--server", server, "backup", "create", "--out", "mixed.backup", cwd=cluster.folder)
    require(done.returncode == 0, f"the backup of a mixed cluster fails: {done.stderr}")


def check_ignored_zones(at: Node) -> None:
    """A release ignores `write_zones`, so today's commands must not report success."""
    for line, stdin in [
        ("put unzoned a 1", ""),
        ("delete unzoned a", ""),
        ("import unzoned -", '{"key": "b", "value": "1"}\n'),
    ]:
        done = at.run(f"{line} --write-zones 2", stdin=stdin)
        require(done.returncode == UNKNOWN_OUTCOME and "write_zones" in done.stderr, f"`{line}` gives: {done.stderr}")


def check_new_type(cluster: Cluster, new: Path) -> None:
    """A bucket with today's counter, created at the only upgraded node, works at the nodes of both releases."""
    dataclasses.replace(cluster.nodes[0], command=new).lines(CREATE_TYPED)
    cluster.settle()
    for count, node in enumerate(cluster.nodes, 1):
        node.lines('apply likes anna/1 {"increment":1} --w 3')
        read = node.run("get likes anna/1")
        require(texts(read.stdout) == [str(count)], f"{count} increments read {read.stdout}{read.stderr}")


def check_script(cluster: Cluster, new: Path) -> None:
    """Nodes of the old release run a script that the upgraded node has packed."""
    first = dataclasses.replace(cluster.nodes[0], command=new)
    (cluster.folder / "tags.js").write_text(TAGS)
    first.lines("plugin push tags.js")
    first.lines("bucket create tags --resolver tags --resolver-limit wall=2s")
    cluster.settle()
    for node in cluster.nodes:
        node.lines(f'put tags k ["{node.name}"] --w 3')
    require_tags(cluster)


def check_early_features(cluster: Cluster, new: Path) -> None:
    """What a release before 0.3.0 cannot enforce has to wait."""
    for line in ("plugin push forwards.js", "bucket set notes --changes 1d"):
        early = dataclasses.replace(cluster.nodes[0], command=new).run(line)
        require("upgrade them first" in early.stderr, f"`{line}` in a mixed cluster gives: {early.stderr}")
    early = dataclasses.replace(cluster.nodes[-1], command=new).run("plugin upgrade --all")
    require("upgrade the nodes first" in early.stderr, f"a node of the old release gives: {early.stderr}")


def require_tags(cluster: Cluster) -> None:
    for node in cluster.nodes:
        read = texts(node.run("get tags k").stdout)
        require(read == ['["n1","n2","n3"]'], f"{node.name} shows the script's merge as {read}")


def check_new_features(cluster: Cluster, new: Path, keys: list[str]) -> None:
    """A feed begins with what the old release stored, and a validator sees it as the previous value."""
    first = dataclasses.replace(cluster.nodes[0], command=new)
    first.lines("bucket set notes --changes 1d")
    first.lines("plugin push forwards.js")
    first.lines("plugin activate scores forwards")
    cluster.settle()
    followed = {line.get("key") for line in first.lines("export notes --follow --until-caught-up --cursor-file cursor")}
    require(followed >= set(keys), f"the feed lacks {set(keys) - followed}")
    require("backwards" in first.run("put scores highest 0").stderr, "the validator did not see the previous value")


def check_plugin_upgrade(cluster: Cluster, new: Path, version_before: int, *, is_dry_run: bool) -> None:
    """A dry run in a mixed cluster passes only if both releases get the same bytes and fuel from the new versions."""
    node = dataclasses.replace(cluster.nodes[0], command=new)

    def outdated() -> set[str]:
        return {bucket["bucket"] for bucket in node.lines("bucket list") if bucket["upgrades"]}

    before = outdated()
    # A later release may still have today's versions.
    require(before or version_before >= FEEDS_SINCE, "no bucket has an earlier version of its type")
    upgraded = node.lines("plugin upgrade --all" + (" --dry-run" if is_dry_run else ""))
    require({line["bucket"] for line in upgraded} == before, f"of {before}, it upgraded {upgraded}")
    cluster.settle()
    require(outdated() == (before if is_dry_run else set()), f"these buckets have earlier versions: {outdated()}")


def check_change(cluster: Cluster) -> None:
    """Changes the members at the only upgraded node."""
    node = cluster.nodes[0]
    line = "cluster resize n1 --weight 2"
    can_confirm = node.ask("cluster members")["cluster_version"] >= CONFIRMS_SINCE
    done = node.run(f"{line} --commit {node.ask(line)['plan']}")
    if can_confirm:
        require(done.returncode == 0, f"the change is refused: {done.stderr}")
        until("the change is over", lambda: node.ask("cluster members")["partitions_moving"] == 0)
    else:
        require("upgrade them first" in done.stderr and "force" not in done.stderr, f"the change says: {done.stderr}")


def check_downgrade(cluster: Cluster, old: Path, new: Path) -> None:
    """Once a bucket has a type and collections, the old release neither opens a member's folder nor takes its place."""
    first, _, last = cluster.nodes
    dataclasses.replace(first, command=new).lines(CREATE_TYPED)
    cluster.settle()
    dataclasses.replace(first, command=new).lines('apply likes anna/1 {"increment":7} --w 3')
    last.stop()
    last.start(old)
    until("the old release ends", lambda: last.process and last.process.poll() is not None)
    require("is of format 3" in last.log.read_text(errors="replace"), "the old release ended for another reason")

    folder = cluster.folder / last.name
    kept = folder.rename(folder.with_name("kept"))
    last.start(old)
    until("the old release is refused", lambda: f"node {last.name} speaks" in first.log.read_text(errors="replace"))
    last.kill()
    shutil.rmtree(folder)
    kept.rename(folder)
    last.start(new)
    last.wait_until_up()
    cluster.settle()
    read = dataclasses.replace(last, command=new).run("get likes anna/1 --r 3")
    require(texts(read.stdout) == ["7"], f"after the attempts, the key reads {read.stdout}{read.stderr}")


def is_compressed(cluster: Cluster, node: Node) -> bool:
    return (cluster.folder / node.name / "marker").read_text().startswith("rejoin-storage-format 3\n")


def check_compressed_folder(cluster: Cluster, old: Path) -> None:
    """The old release would take compressed values for damaged ones, so it must not start on them."""
    first = cluster.nodes[0]
    until("the upgraded cluster compresses", lambda: is_compressed(cluster, first))
    first.stop()
    first.start(old)
    until("the old release ends", lambda: first.process and first.process.poll() is not None)
    require("format 3, this release" in first.log.read_text(errors="replace"), "it ended for another reason")


def upgrade(cluster: Cluster, old: Path, new: Path, engine: str) -> None:
    first, _, last = cluster.nodes
    cluster.configure(old, engine)
    cluster.start(old)
    shutil.copy(ROOT / "plugins/bin/max.wasm", cluster.folder)
    first.lines("plugin push max.wasm")
    cluster.settle()
    wall = "wall=2s" if takes_durations(old) else "wall_ms=2000"
    first.lines(f"bucket create scores --resolver max --merge-on-put true --resolver-limit {wall}")
    # Strict quorums overlap, so a read that misses an acknowledged write is a fault.
    first.lines("bucket create notes --pr 2 --pw 2")
    first.lines("bucket create unzoned")
    cluster.settle()
    version_before = first.ask("cluster members")["cluster_version"]
    typed = TypedLoad(first) if version_before >= TYPES_SINCE else None
    cluster.settle()
    (cluster.folder / "forwards.js").write_text(FORWARDS)
    has_feeds = version_before >= FEEDS_SINCE
    consumer = Consumer("page_size=10")
    if has_feeds:
        first.lines("bucket set notes --changes 1d")
        cluster.settle()
        consumer.catch_up(first, "notes")

    writer = Writer(cluster.nodes, typed)
    writer.start()
    try:
        writer.wait_for_writes()
        for node in cluster.nodes:
            node.stop()
            writer.wait_for_writes()
            # The last node's folder stays one that the old release would open, but for its catalog.
            node.start(new, {"REJOIN_COMPRESSION": "none"} if node is last else None)
            node.wait_until_up()
            cluster.settle()
            writer.wait_for_writes()
            if has_feeds:
                # In a mixed cluster, each release continues the other's cursor.
                consumer.catch_up(first, "notes")
                consumer.catch_up(last, "notes")
            if node is first:
                check_backup(cluster, new)
                require(has_feeds or not is_compressed(cluster, first), "a node compresses beside the old release")
                if typed:
                    check_new_type(cluster, new)
                    check_script(cluster, new)
                    if not has_feeds:
                        check_early_features(cluster, new)
                    check_plugin_upgrade(cluster, new, version_before, is_dry_run=True)
                else:
                    check_ignored_zones(dataclasses.replace(last, command=new))
                    early = dataclasses.replace(first, command=new).run(CREATE_TYPED)
                    require("upgrade them first" in early.stderr, f"a type in a mixed cluster gives: {early.stderr}")
                for at, is_paused in ((first, True), (last, False), (last, True), (first, False)):
                    check_pause(cluster, at, is_paused=is_paused)
                check_change(cluster)
                check_pause(cluster, last, is_paused=True)
        if typed:
            check_plugin_upgrade(cluster, new, version_before, is_dry_run=False)
            writer.wait_for_writes()
    finally:
        writer.is_done.set()
        writer.join()

    require(not writer.faults, "\n".join(writer.faults))
    require_pause(cluster, is_paused=True)
    members = first.ask("cluster members")
    spoken = {node["protocol"][-1] for node in members["nodes"]}
    require(spoken == {members["cluster_version"]}, f"the cluster does not use the latest protocol: {members}")
    lost = [key for key in writer.keys if texts(last.run(f"get notes {key} --r 3").stdout) != [key]]
    require(not lost, f"acknowledged, and lost: {lost}")
    highest = texts(last.run("get scores highest --r 3").stdout)
    require(len(highest) == 1 and int(highest[0]) >= writer.highest, f"{writer.highest} was merged into {highest}")
    if has_feeds:
        consumer.catch_up(last, "notes")
        missed = [key for key in writer.keys if consumer.copy.get(key) != [key]]
        require(not missed, f"acknowledged, and not in the feed: {missed}")
    if typed:
        typed.check(last)
        require_tags(cluster)
        check_new_features(cluster, new, writer.keys)
    else:
        check_downgrade(cluster, old, new)
    if has_feeds:
        first.stop()
    else:
        check_compressed_folder(cluster, old)
    for node in cluster.nodes[1:]:
        node.stop()
    print(
        f"{engine}: from protocol {version_before} to {members['cluster_version']}, {len(writer.keys)} keys, none lost"
    )


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("engine", choices=["redb", "sled"])
    arguments = parser.parse_args()
    old, new = arguments.old.resolve(), arguments.new.resolve()
    with tempfile.TemporaryDirectory(prefix="rejoin-upgrade-") as folder, Cluster(Path(folder), 3, old) as cluster:
        upgrade(cluster, old, new, arguments.engine)


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
