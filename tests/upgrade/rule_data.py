"""The data of the archive `rules`, which releases have from 0.4.0 on.

It has packed scripts with merge rules, the buckets of catalog 5, a cursor of a collection, and backups with indexes.

Invariant: nothing is pushed after the upgrade, and every script has work to do, so the stored plugins run.
"""

import dataclasses
import json

from archives import source_of
from nodes import Cluster, Node, require, require_equal, until
from script_data import QUORUMS, put_while_paused, require_unmerged
from storage_data import Consumer
from typed_data import LASTING, Data, Held, Scenario

# The release whose manual has the scripts.
MANUAL = "5071c5f"


@dataclasses.dataclass
class Rule(Data):
    """A resolver of the manual, in a bucket of its name. The keys `unmerged` and `split` have both values."""

    name: str
    left: object
    right: object
    merged: object

    def records(self) -> list[str]:
        return [f"{self.name} {key}" for key in ("unmerged", "split")]

    def create(self, node: Node) -> None:
        node.push(self.name, source_of(MANUAL, self.name))
        node.lines(f"bucket create {self.name} {QUORUMS} --resolver {self.name} --edits=false --resolver-limit wall=2s")

    def write(self, cluster: Cluster, held: Held) -> None:
        put_while_paused(cluster, self.name, [json.dumps(value).encode() for value in (self.left, self.right)])

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        node.lines(f"put {self.name} split --w 1", json.dumps(self.left if side == "left" else self.right))

    def check_alone(self, node: Node) -> None:
        require_unmerged(node, self.name)

    def check_reopened(self, node: Node, held: Held) -> None:
        self.require_merged(node, "split")

    def check(self, node: Node, held: Held) -> None:
        self.require_merged(node, "unmerged")

    def require_merged(self, node: Node, key: str) -> None:
        require_equal(f"{self.name}/{key}", [json.loads(text) for text in node.texts(self.name, key)], [self.merged])


class OutcomeValidator(Data):
    """No other level refuses a sibling, or takes an earlier expiry for a delete."""

    SHIPPED = '{"status":"shipped"}'

    def records(self) -> list[str]:
        return ["orders 17"]

    def create(self, node: Node) -> None:
        node.push("orders", source_of(MANUAL, "orders"))
        node.lines(f"bucket create orders {QUORUMS} --validator orders --validator-limit wall=2s")

    def write_more(self, node: Node, held: Held) -> None:
        node.lines("put orders 17", self.SHIPPED)

    def check(self, node: Node, held: Held) -> None:
        line = "put orders 17 --replace"
        node.require_refused(line, '{"status":"paid"}', "a shipped order cannot go back to paid (orders.js:8)")
        node.require_refused(f"{line} --ttl 1m", self.SHIPPED, "orders are never deleted")
        node.require_refused("put orders 17", self.SHIPPED, "WRITE_CONFLICT")
        node.lines(line, self.SHIPPED)


class KeptExpiry(Data):
    """A put of a state renews the time to live in one bucket, and keeps the expiry in the other."""

    BUCKETS = (("kept", True), ("renewed", False))

    def records(self) -> list[str]:
        return [f"{bucket} key" for bucket, _ in self.BUCKETS]

    def create(self, node: Node) -> None:
        for bucket, keeps in self.BUCKETS:
            flags = f"--type counter --resolver-limit wall=2s --ttl {LASTING} --keep-expiry {json.dumps(keeps)}"
            node.lines(f"bucket create {bucket} {QUORUMS} {flags}")

    def write(self, cluster: Cluster, held: Held) -> None:
        for bucket, _ in self.BUCKETS:
            cluster.nodes[0].lines(f'apply {bucket} key {{"increment":5}}')
            held[bucket] = self.expiry(cluster.nodes[0], bucket)

    def check_reopened(self, node: Node, held: Held) -> None:
        for bucket, keeps in self.BUCKETS:
            node.lines(f'apply {bucket} other {{"increment":1}}')
            node.http(f"{bucket}/keys/key", put=node.http(f"{bucket}/keys/other?raw=true"))
            require_equal(f"whether {bucket}/key has kept its expiry", self.expiry(node, bucket) == held[bucket], keeps)

    def check(self, node: Node, held: Held) -> None:
        found = {each["bucket"]: each["keep_expiry"] for each in node.lines("bucket list")}
        for bucket, keeps in self.BUCKETS:
            require_equal(f"keep_expiry of {bucket}", found[bucket], keeps)

    def expiry(self, node: Node, bucket: str) -> int:
        return int(node.ask(f"get {bucket} key")["values"][0]["expires_at_ms"])


class CollectionFeed(Data):
    """A cursor of one collection. The feed also gives the backups their format 3."""

    def records(self) -> list[str]:
        return [f"inboxes {key}" for key in ("ann/1", "ann/2", "ben/1", "ann/split")]

    def create(self, node: Node) -> None:
        node.lines(f"bucket create inboxes {QUORUMS} --collection-separator / --changes 365d")

    def write(self, cluster: Cluster, held: Held) -> None:
        node = cluster.nodes[0]
        for key in ("ann/1", "ann/2", "ben/1"):
            node.lines(f"put inboxes {key} first")
        consumer = Consumer("collection=ann")
        consumer.catch_up(node, "inboxes")
        held["inboxes"] = dataclasses.asdict(consumer)

    def write_more(self, node: Node, held: Held) -> None:
        node.lines("delete inboxes ann/1")
        for key in ("ann/3", "ben/2"):
            node.lines(f"put inboxes {key} second")

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        until("inboxes takes a write", lambda: node.lines(f"put inboxes ann/split {side} --w 1"))

    def check_stopped(self, cluster: Cluster) -> None:
        heads = [file.read_bytes()[:9] for file in (cluster.folder / "backup").glob("*.backup")]
        require_equal("the formats of the backups", heads, [b"REJOINBK\x03"] * 2)

    def check_reopened(self, node: Node, held: Held) -> None:
        consumer = Consumer(**held["inboxes"])
        require_equal("the saved copy of the collection", sorted(consumer.copy), ["ann/1", "ann/2"])
        consumer.catch_up(node, "inboxes")
        wanted = {"ann/2": ["first"], "ann/3": ["second"], "ann/split": ["left", "right"]}
        require_equal("the copy of the collection", consumer.copy, wanted)

    def check(self, node: Node, held: Held) -> None:
        keys = {item["key"] for item in node.lines("scan inboxes")} - {"ann/split"}
        require(keys == {"ann/2", "ann/3", "ben/1", "ben/2"}, f"inboxes has {sorted(keys)}")


RULES = Scenario(
    "rules",
    # Few nodes, because each compiles every script.
    2,
    [
        Rule(
            "order",
            {"status": "paid", "tags": ["gift"], "readBy": {"ann": 3}, "items": [{"sku": "a", "changedAt": 1}]},
            {"status": "placed", "tags": ["fast"], "readBy": {"ann": 2}, "items": [{"sku": "a", "changedAt": 2}]},
            {"status": "paid", "tags": ["fast", "gift"], "readBy": {"ann": 3}, "items": [{"sku": "a", "changedAt": 2}]},
        ),
        Rule("labels", {"label": "urgent"}, {"labels": ["bug"]}, {"labels": ["bug", "urgent"]}),
        OutcomeValidator(),
        KeptExpiry(),
        CollectionFeed(),
    ],
    keeps_its_time=True,
    restored=("sled",),
)
