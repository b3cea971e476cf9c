"""The data of the archive `scripts`, which releases have from 0.3.0 on: a packed script of each kind.

Invariant: nothing is pushed after the upgrade, and every script has siblings to work on, so the stored plugins run.
"""

import dataclasses
import json

from archives import source_of
from histories import TOP_TEN
from nodes import Cluster, Node, require_equal
from typed_data import Data, Held, Scenario, TypedBucket

# The release whose manual has the scripts.
MANUAL = "d10366e"
NEEDS_A_TAG = """export function validate(next) {
  if (!next.tags?.length) throw Object.assign(new Error("add a tag"), { code: "untagged" });
}
"""
QUORUMS = "--n 2 --r 2 --w 2"
TAGGED = ('{"tags": ["rust"]}', '{"tags": ["dynamo"]}')


def put_while_paused(cluster: Cluster, bucket: str, values: list[bytes]) -> None:
    """Leaves the values as siblings of the key `unmerged`, in a bucket that merges on put."""
    node = cluster.nodes[0]
    node.lines(f"plugin pause {bucket}")
    cluster.settle()
    for value in values:
        node.http(f"{bucket}/keys/unmerged?w=2", put=value)
    node.lines(f"plugin resume {bucket}")
    cluster.settle()


def require_unmerged(node: Node, bucket: str) -> None:
    siblings = node.ask(f"cluster record {bucket} unmerged")["siblings"]
    require_equal(f"the number of siblings of {bucket}/unmerged at {node.name}", len(siblings), 2)


@dataclasses.dataclass
class Resolver(Data):
    """The script and its bucket have one name. The key `merged` has a merge log."""

    name: str
    validates: bool

    def records(self) -> list[str]:
        return [f"{self.name} {key}" for key in ("merged", "unmerged", "split")]

    def create(self, node: Node) -> None:
        node.push(self.name, source_of(MANUAL, "tags") + (NEEDS_A_TAG if self.validates else ""))
        validator = f" --validator {self.name} --validator-limit wall=2s"
        limits = "--resolver-limit wall=2s" + (validator if self.validates else "")
        node.lines(f"bucket create {self.name} {QUORUMS} --resolver {self.name} {limits}")

    def write(self, cluster: Cluster, held: Held) -> None:
        for value in TAGGED:
            cluster.nodes[0].lines(f"put {self.name} merged", value)
        put_while_paused(cluster, self.name, [value.encode() for value in TAGGED])

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        node.lines(f'put {self.name} split {{"tags":["{side}"]}} --w 1')

    def check_alone(self, node: Node) -> None:
        require_unmerged(node, self.name)

    def check_reopened(self, node: Node, held: Held) -> None:
        require_equal(f"{self.name}/split", node.texts(self.name, "split"), ['{"tags":["left","right"]}'])

    def check(self, node: Node, held: Held) -> None:
        for key in ("merged", "unmerged"):
            require_equal(f"{self.name}/{key}", node.texts(self.name, key), ['{"tags":["dynamo","rust"]}'])
            merged = node.ask(f'put {self.name} {key} {{"tags":["wasm"]}}')["merged"]["value"]
            require_equal(f"the merge on put of {self.name}/{key}", merged, '{"tags":["dynamo","rust","wasm"]}')
        if self.validates:
            node.require_refused(f"put {self.name} new", '{"tags":[]}', "untagged", f"add a tag ({self.name}.js:6)")


class PlainValidator(Data):
    def records(self) -> list[str]:
        return ["limited unmerged"]

    def create(self, node: Node) -> None:
        node.push("limit", source_of(MANUAL, "validate-template"))
        node.lines(f"bucket create limited {QUORUMS} --validator limit --validator-limit wall=2s")

    def write_more(self, node: Node, held: Held) -> None:
        for value in "12":
            node.lines(f"put limited unmerged {value}")

    def check_alone(self, node: Node) -> None:
        require_unmerged(node, "limited")

    def check(self, node: Node, held: Held) -> None:
        node.require_refused("put limited unmerged", json.dumps("x" * 10_000), "the value is too large")
        node.lines("put limited unmerged 3")
        require_equal("limited/unmerged", node.texts("limited", "unmerged"), ["1", "2", "3"])
        # It is not shown deletes.
        node.lines("delete limited unmerged")


class WriteValidator(Data):
    """It is asked once for each sibling, and only the second one forbids `paid`."""

    def records(self) -> list[str]:
        return ["orders unmerged"]

    def create(self, node: Node) -> None:
        node.push("orders", source_of(MANUAL, "orders"))
        node.lines(f"bucket create orders {QUORUMS} --validator orders --validator-limit wall=2s")

    def write_more(self, node: Node, held: Held) -> None:
        for status in ("placed", "shipped"):
            node.lines(f'put orders unmerged {{"status":"{status}"}}')

    def check_alone(self, node: Node) -> None:
        require_unmerged(node, "orders")

    def check(self, node: Node, held: Held) -> None:
        line = "put orders unmerged --replace"
        node.require_refused(line, '{"status":"paid"}', "a shipped order cannot go back to paid (orders.js:7)")
        node.require_refused("delete orders", "unmerged", "orders are never deleted")
        node.lines(line, '{"status":"shipped"}')
        require_equal("orders/unmerged", node.texts("orders", "unmerged"), ['{"status":"shipped"}'])


class DataType(TypedBucket):
    def records(self) -> list[str]:
        return [*super().records(), f"{self.name} unmerged"]

    def create(self, node: Node) -> None:
        node.push(self.history.type, source_of(MANUAL, self.history.type))
        super().create(node)

    def write(self, cluster: Cluster, held: Held) -> None:
        super().write(cluster, held)
        put_while_paused(cluster, self.name, [b'{"ann":5,"bo":1}', b'{"ann":2,"cy":3}'])

    def check_alone(self, node: Node) -> None:
        require_unmerged(node, self.name)

    def check(self, node: Node, held: Held) -> None:
        super().check(node, held)
        ranking = [{"player": player, "score": score} for player, score in (("ann", 5), ("cy", 3), ("bo", 1))]
        self.require_view(node, "unmerged", ranking)


SCRIPTS = Scenario(
    "scripts",
    # Few nodes, because each compiles every script.
    2,
    [
        Resolver("tags", validates=False),
        Resolver("labels", validates=True),
        PlainValidator(),
        WriteValidator(),
        DataType("scores", TOP_TEN, "--n 2", 2),
    ],
    restored=("redb",),
)
