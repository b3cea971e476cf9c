"""The data of the archive `storage`, which releases have from 0.3.0 on: compressed values, saved trees and feeds.

Invariant: each class first shows that the stopped folders hold what it is named after.
"""

import dataclasses
import json
import re
from typing import Any

from archives import hints
from histories import LWW_MAP
from nodes import Cluster, Node, require, until
from shifted_clock import require_shifted
from summaries import Summary, read_summary
from typed_data import Data, Held, Scenario, typed_buckets

# An envelope of version 2, sled's tag of an inline value, and the start of a zstd frame.
COMPRESSED_ITEM = re.compile(rb"\xd7\x02.{8,9}\x28\xb5\x2f\xfd", re.DOTALL)


def lines_of(word: str, count: int) -> str:
    return "".join(f"{word} line {number} of a text that repeats itself\n" for number in range(count))


class CompressedValues(Data):
    """`large` is longer than what either engine stores in one piece, even compressed. The last node missed `hinted`."""

    SHORT = "a value that is too short to be compressed"
    VALUES = (("small", lines_of("small", 20)), ("large", lines_of("large", 20_000)), ("short", SHORT))
    HINTED = lines_of("hinted", 20)

    def records(self) -> list[str]:
        # The text of `large` would be in the answers of every node.
        return ["texts small", "texts short", "texts hinted"]

    def create(self, node: Node) -> None:
        node.lines("bucket create texts --n 4 --r 4 --w 4")

    def write(self, cluster: Cluster, held: Held) -> None:
        def is_compressing(node: Node) -> bool:
            return (node.folder / node.name / "marker").read_text().startswith("rejoin-storage-format 3\n")

        until("all nodes compress", lambda: all(map(is_compressing, cluster.nodes)))
        for key, value in self.VALUES:
            cluster.nodes[0].lines(f"put texts {key} -", stdin=value)

    def before_cut(self, cluster: Cluster) -> None:
        # Not in the cut, because a node that has started without the others does not compress yet.
        first, *_, last = cluster.nodes
        last.stop()
        first.lines("put texts hinted - --w 3", stdin=self.HINTED)
        until("a hint is kept", lambda: hints(first))

    def check_stopped(self, cluster: Cluster) -> None:
        for node in cluster.nodes:
            files = (node.folder / node.name).rglob("*")
            stored = b"".join(file.read_bytes() for file in files if file.is_file() and "plugins" not in file.parts)
            require(self.SHORT.encode() in stored, f"{node.name} does not have the short value as it is")
            require(COMPRESSED_ITEM.search(stored), f"{node.name} has no compressed item")
            for word in ("small", "large", "hinted"):
                require(lines_of(word, 3).encode() not in stored, f"{node.name} has `{word}` uncompressed")

    def check_reopened(self, node: Node, held: Held) -> None:
        self.require_record(node, "hinted", self.HINTED)

    def check_alone(self, node: Node) -> None:
        for key, value in self.VALUES:
            self.require_record(node, key, value)

    def check(self, node: Node, held: Held) -> None:
        for key, value in self.VALUES:
            require(node.http(f"texts/keys/{key}") == value.encode(), f"texts/{key} has changed")

    def require_record(self, node: Node, key: str, value: str) -> None:
        found = [each["value"]["value"] for each in node.ask(f"cluster record texts {key}")["siblings"]]
        require(found == [value], f"{node.name} has texts/{key} as {str(found)[:200]}")


class SavedTrees(Data):
    """A later release may ignore a summary. If it takes the trees, they must be those that it would have built."""

    def create(self, node: Node) -> None:
        node.lines("bucket create clocks")

    def build_trees(self, cluster: Cluster) -> None:
        for node in cluster.nodes:
            node.lines("cluster repair --now")

    def before_cut(self, cluster: Cluster) -> None:
        self.build_trees(cluster)

    def check_stopped(self, cluster: Cluster) -> None:
        for node in cluster.nodes:
            require(self.summary(node).trees, f"{node.name} has saved no trees")

    def check_copy(self, cluster: Cluster) -> None:
        saved = [self.summary(node) for node in cluster.nodes]
        for node, before in zip(cluster.nodes, saved, strict=True):
            # A node that is alone builds no trees, so it can save only those that it has taken.
            node.start(node.command)
            node.wait_until_up()
            node.stop()
            after = self.summary(node)
            if before.settings == after.settings:
                require(before.trees == after.trees, f"{node.name} has not taken its saved trees")
            else:
                print(f"{node.name} hashes the settings of its trees differently, so it ignores the saved ones")

        # The delivered hints change the saved trees, which then have to match the records.
        updated = self.trees_after_repair(cluster)
        for node in cluster.nodes:
            (node.folder / node.name / "summary").unlink()
        for node, left, right in zip(cluster.nodes, updated, self.trees_after_repair(cluster), strict=True):
            require(
                right.trees and left == right,
                f"the saved trees of {node.name} differ from those built from its records",
            )

    def check_reopened(self, node: Node, held: Held) -> None:
        require_shifted(node, "clocks")

    def summary(self, node: Node) -> Summary:
        return read_summary(node.folder / node.name)

    def trees_after_repair(self, cluster: Cluster) -> list[Summary]:
        cluster.start(cluster.nodes[0].command)
        until("the hints are delivered", lambda: not any(map(hints, cluster.nodes)))
        self.build_trees(cluster)
        for node in cluster.nodes:
            node.stop()
        return [self.summary(node) for node in cluster.nodes]


@dataclasses.dataclass
class Consumer:
    """Keeps a copy of a bucket, as docs/changes.md describes. Its fields are what a client saves."""

    options: str
    cursor: str = ""
    # The values of each key.
    copy: dict[str, Any] = dataclasses.field(default_factory=dict)
    # A partition is listed each time that its delivery begins.
    begun: list[int] = dataclasses.field(default_factory=list)

    def read_page(self, node: Node, bucket: str) -> bool:
        """Returns whether it has caught up."""
        cursor = f"&cursor={self.cursor}" if self.cursor else ""
        page = json.loads(node.http(f"{bucket}/changes?{self.options}{cursor}"))
        self.begun += page.get("resets", [])
        for change in page.get("changes", []):
            if change.get("deleted"):
                self.copy.pop(change["key"], None)
            else:
                values = [each["value"] for each in change["values"]] if "values" in change else [change["value"]]
                self.copy[change["key"]] = sorted(map(str, values))
        self.cursor = page["cursor"]
        return bool(page.get("caught_up"))

    def catch_up(self, node: Node, bucket: str) -> None:
        until(f"the feed of {bucket} has caught up", lambda: any(self.read_page(node, bucket) for _ in range(100)))
        again = {partition for partition in self.begun if self.begun.count(partition) > 1}
        require(not again, f"the feed of {bucket} has reset the partitions {sorted(again)}")


@dataclasses.dataclass
class Feed(Data):
    """Cursors that have caught up, one of them in a file and two for slices, and one within its first read.

    After they were saved, keys were added, changed and deleted, also in both zones while the other was down.
    """

    name: str
    flags: str
    # The command that gives a new key a number, and adds a greater one to it.
    command: str
    changed_view: list[str]
    split_view: list[str]

    KEYS = 40

    def records(self) -> list[str]:
        return [f"{self.name} {key}" for key in ("key-0", "key-1", "split")]

    def create(self, node: Node) -> None:
        node.lines(f"bucket create {self.name} --changes 365d {self.flags}")

    def store(self, node: Node, key: str, number: int, quorum: str = "--w 3") -> None:
        node.lines(f"{self.command.format(bucket=self.name, key=key, number=number)} {quorum}")

    def export(self, node: Node) -> list[Any]:
        return node.lines(f"export {self.name} --follow --until-caught-up --cursor-file {self.name}.cursor")

    def write(self, cluster: Cluster, held: Held) -> None:
        node = cluster.nodes[0]
        for number in range(self.KEYS):
            self.store(node, f"key-{number}", number + 1)
        consumers = {name: Consumer(name) for name in ("page_size=100", "slice=0&slices=2", "slice=1&slices=2")}
        for consumer in consumers.values():
            consumer.catch_up(node, self.name)
        consumers["begun"] = Consumer("page_size=2")
        consumers["begun"].read_page(node, self.name)
        held[self.name] = {name: dataclasses.asdict(consumer) for name, consumer in consumers.items()}
        self.export(node)

    def write_more(self, node: Node, held: Held) -> None:
        node.lines(f"delete {self.name} key-0 --w 3")
        self.store(node, "key-1", 100)
        self.store(node, "added", 200)

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        number = {"left": 300, "right": 400}[side]
        until(f"{self.name} takes a write", lambda: self.store(node, "split", number, "--w 1") is None)

    def check_reopened(self, node: Node, held: Held) -> None:
        self.store(node, "later", 500)
        changed = {"key-1": self.changed_view, "added": ["200"], "split": self.split_view, "later": ["500"]}
        wanted = {f"key-{number}": [str(number + 1)] for number in range(1, self.KEYS)} | changed

        consumers = {name: Consumer(**fields) for name, fields in held[self.name].items()}
        require(0 < len(consumers["begun"].copy) < self.KEYS, f"no cursor of {self.name} is within its first read")
        require("key-0" in consumers["page_size=100"].copy, f"the cursor of {self.name} was saved after the changes")
        for consumer in consumers.values():
            consumer.catch_up(node, self.name)
        slices = consumers.pop("slice=0&slices=2").copy | consumers.pop("slice=1&slices=2").copy
        for name, copy in [("slices", slices), *((name, each.copy) for name, each in consumers.items())]:
            wrong = {key: copy.get(key) for key in copy | wanted if copy.get(key) != wanted.get(key)}
            require(not wrong, f"the copy of {self.name} ({name}) has {wrong}")

        lines = self.export(node)
        require(not any("reset" in line for line in lines), f"the cursor file of {self.name} is reset")
        missed = {"key-0", *changed} - {line.get("key") for line in lines}
        require(not missed, f"the export of {self.name} misses {missed}")


PUT = "put {bucket} {key} {number}"
INCREMENT = 'apply {bucket} {key} {{"increment":{number}}} --request-id {number}'
STORAGE = Scenario(
    "storage",
    4,
    [
        SavedTrees(),
        CompressedValues(),
        *typed_buckets([LWW_MAP], 3),
        # A cursor has a hash of the bucket's policy, so there is a feed for each kind of policy.
        Feed("siblings", "", PUT, ["100", "2"], ["300", "400"]),
        Feed("latest", "--last-write-wins", PUT, ["100"], ["400"]),
        Feed("resolved", "--resolver max --resolver-limit wall=2s", PUT, ["100"], ["400"]),
        Feed("counted", "--type counter --resolver-limit wall=2s", INCREMENT, ["102"], ["700"]),
    ],
    keeps_its_time=True,
    restored=("sled",),
)
