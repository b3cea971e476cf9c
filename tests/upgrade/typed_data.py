"""The data in the archives of typed buckets: how a release writes it, and what a later one must make of it.

Each class has a method for every stage that it takes part in. typed_archive.py runs the stages.
"""

import dataclasses
import json
import time
from typing import Any

from archives import ENGINES
from histories import DOCUMENTS, TYPES, History
from nodes import Cluster, Node, require, require_equal, until

# The longest time to live, ten years.
LASTING = "3650d"
# What clients hold across the upgrade.
Held = dict[str, Any]


class Data:
    def records(self) -> list[str]:
        """`BUCKET KEY` of each record that is compared."""
        return []

    def create(self, node: Node) -> None:
        """Creates the buckets."""

    def write(self, cluster: Cluster, held: Held) -> None:
        """Before the full backup."""

    def write_more(self, node: Node, held: Held) -> None:
        """Before the incremental backup."""

    def before_cut(self, cluster: Cluster) -> None:
        """After the backups. All nodes run, unless earlier data has stopped one."""

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        """While only the zone on the side `left` or `right` runs."""

    def check_stopped(self, cluster: Cluster) -> None:
        """On the release's files, before any node has opened them."""

    def check_copy(self, cluster: Cluster) -> None:
        """On a copy of those files, which it may change. No node runs yet."""

    def check_alone(self, node: Node) -> None:
        """At each node, while no other runs."""

    def check_reopened(self, node: Node, held: Held) -> None:
        """Only on the release's own folders."""

    def check(self, node: Node, held: Held) -> None:
        """Then on those folders, and on the restored backups."""


@dataclasses.dataclass
class TypedBucket(Data):
    """The key `split` gets concurrent operations. `full` and `increment` are first in those backups."""

    name: str
    history: History
    flags: str
    copies: int

    def records(self) -> list[str]:
        return [f"{self.name} {key}" for key in ("full", "increment", "split")]

    def create(self, node: Node) -> None:
        node.lines(f"bucket create {self.name} --type {self.history.type} --resolver-limit wall=2s {self.flags}")

    def write(self, cluster: Cluster, held: Held) -> None:
        first = self.history.encode(self.history.first, b"")
        for key in ("full", "split"):
            self.apply(cluster.nodes[0], key, "first", first)
        view = self.view(cluster.nodes[0], "split")
        held[self.name] = {
            "first": first.hex(),
            "left": self.history.encode(self.history.left, view).hex(),
            "right": self.history.encode(self.history.right, view).hex(),
        }

    def write_more(self, node: Node, held: Held) -> None:
        self.apply(node, "increment", "first", bytes.fromhex(held[self.name]["first"]))

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        operation = bytes.fromhex(held[self.name][side])
        until(f"{self.name} takes an operation", lambda: self.apply(node, "split", side, operation, "--w 1"))

    def check_reopened(self, node: Node, held: Held) -> None:
        self.require_view(node, "split", self.history.merged_view)
        self.apply(node, "split", "later", self.history.encode(self.history.later, self.view(node, "split")))
        self.require_view(node, "split", self.history.later_view)

    def check(self, node: Node, held: Held) -> None:
        for key in ("full", "increment"):
            # Before any other write to the key, which would drop a receipt that is a day old.
            reply = self.apply(node, key, "first", bytes.fromhex(held[self.name]["first"]))
            require(reply["replayed"], f"{self.name}/{key} has forgotten its request id")
            self.require_view(node, key, self.history.first_view)

    def apply(self, node: Node, key: str, request_id: str, operation: bytes, quorum: str = "") -> Any:
        (node.folder / "operation").write_bytes(operation)
        quorum = quorum or f"--w {self.copies} --quorum global"
        return node.ask(f"apply {self.name} {key} --file operation --request-id {request_id} {quorum}")

    def view(self, node: Node, key: str) -> bytes:
        return node.http(f"{self.name}/keys/{key}?r={self.copies}&quorum=global")

    def require_view(self, node: Node, key: str, wanted: object) -> None:
        require_equal(f"{self.name}/{key}", self.history.decode(self.view(node, key)), wanted)


class RequestIds(Data):
    """A put's receipt, and an id that only the state of an exact key still has."""

    # More than the receipts that a key keeps.
    OPERATIONS = 40

    def records(self) -> list[str]:
        return ["receipts put", "votes many"]

    def create(self, node: Node) -> None:
        node.lines("bucket create receipts --r 3 --w 3")
        node.lines("bucket create votes --r 3 --w 3 --type counter --exact --resolver-limit wall=2s")

    def write_more(self, node: Node, held: Held) -> None:
        node.http("receipts/keys/put", put=b"once", request_id="put")
        for number in range(self.OPERATIONS):
            node.lines(f'apply votes many {{"increment":1}} --request-id vote-{number}')

    def check(self, node: Node, held: Held) -> None:
        node.http("receipts/keys/put", put=b"once", request_id="put")
        require_equal("the siblings after a retry", len(node.ask("get receipts put --siblings")["siblings"]), 1)
        for request_id, wanted in (("vote-0", self.OPERATIONS), ("new", self.OPERATIONS + 1)):
            reply = node.ask(f'apply votes many {{"increment":1}} --request-id {request_id}')
            require_equal(f"the count after {request_id}", reply["view"]["value"], str(wanted))


class UnmergedStates(Data):
    """Two states as siblings in one record, which a paused type leaves."""

    def records(self) -> list[str]:
        return ["paused both"]

    def create(self, node: Node) -> None:
        node.lines("bucket create paused --r 3 --w 3 --type set --exact --resolver-limit wall=2s")

    def write(self, cluster: Cluster, held: Held) -> None:
        node = cluster.nodes[0]
        for member in "ab":
            node.lines(f'apply paused {member} {{"add":["{member}"]}}')
        node.lines("plugin pause paused")
        cluster.settle()
        for member in "ab":
            node.http("paused/keys/both", put=node.http(f"paused/keys/{member}?raw=true"))

    def check_reopened(self, node: Node, held: Held) -> None:
        require_equal("the siblings of paused/both", len(node.ask("scan paused --prefix both --raw")["values"]), 2)
        node.lines("plugin resume paused")

    def check(self, node: Node, held: Held) -> None:
        until("the states are merged", lambda: json.loads(node.http("paused/keys/both")) == ["a", "b"])


class Expiry(Data):
    def records(self) -> list[str]:
        return [f"{bucket} {key}" for bucket in ("sessions", "rates") for key in ("expired", "lasting")]

    def create(self, node: Node) -> None:
        node.lines(f"bucket create sessions --r 3 --w 3 --ttl {LASTING}")
        node.lines("bucket create rates --r 3 --w 3 --type counter --resolver-limit wall=2s")

    def write_more(self, node: Node, held: Held) -> None:
        node.lines("put sessions expired 5 --ttl 1ms")
        node.lines("put sessions lasting 6")
        node.lines('apply rates expired {"increment":5} --ttl 1ms')
        node.lines(f'apply rates lasting {{"increment":5}} --ttl {LASTING}')
        for bucket in ("sessions", "rates"):
            held[bucket] = node.ask(f"get {bucket} lasting")["values"][0]["expires_at_ms"]

    def check(self, node: Node, held: Held) -> None:
        node.lines('apply rates lasting {"increment":1}')
        for bucket, once_expired in (("sessions", []), ("rates", [("lasting", "1", None)])):
            items = node.lines(f"scan {bucket} --values")
            found = [
                (item["key"], each["value"], each.get("expires_at_ms")) for item in items for each in item["values"]
            ]
            is_live = time.time() * 1000 < held[bucket]
            require_equal(bucket, found, [("lasting", "6", held[bucket])] if is_live else once_expired)
        require_equal("an expired count plus 1", node.ask('apply rates expired {"increment":1}')["view"]["value"], "1")


class Collections(Data):
    """Plain values in collections with a replica per zone, and scans that stopped after their first page."""

    KEYS = ("anna/1", "anna/2", "anna/3", "anna/4", "ben/1", "carla")
    SCANS = (
        ("order=asc", ["anna/4", "ben/1", "carla"]),
        ("order=asc&prefix=anna/", ["anna/4"]),
        ("order=desc&prefix=anna/", ["anna/1"]),
    )

    def records(self) -> list[str]:
        return [f"feed {key}" for key in (*self.KEYS, "a/split")]

    def create(self, node: Node) -> None:
        node.lines("bucket create feed --collection-separator / --replicas-per-zone 1 --quorum local --write-zones 2")

    def write(self, cluster: Cluster, held: Held) -> None:
        for key in self.KEYS:
            cluster.nodes[0].lines(f"put feed {key} {key}")

    def write_more(self, node: Node, held: Held) -> None:
        node.lines("delete feed anna/3")
        for query, _ in self.SCANS:
            held[query] = json.loads(node.http(f"feed/keys?{query}&values=true&page_size=2"))["next_page_token"]

    def write_in_cut(self, node: Node, side: str, held: Held) -> None:
        node.lines(f"put feed a/split {side} --write-zones 1")

    def check_reopened(self, node: Node, held: Held) -> None:
        found = sorted(each["value"] for each in node.ask("get feed a/split")["values"])
        require_equal("feed/a/split", found, ["left", "right"])

    def check(self, node: Node, held: Held) -> None:
        for query, rest in self.SCANS:
            found, token = [], held[query]
            while token:
                page = json.loads(node.http(f"feed/keys?{query}&values=true&page_token={token}"))
                found += [item["value"] for item in page["keys"]]
                token = page.get("next_page_token")
            require_equal(f"the rest of the scan {query}", found, rest)
        require_equal("the zones of a put", sorted(node.ask("put feed anna/5 new")["zones"]), ["z0", "z1"])


class Schema(Data):
    def records(self) -> list[str]:
        return ["orders old"]

    def create(self, node: Node) -> None:
        (node.folder / "schema.json").write_text('{"properties": {"count": {"maximum": 9}}}')
        validator = "--validator json-schema --validator-params schema.json --validator-limit wall=2s"
        node.lines(f"bucket create orders --n 2 --r 2 --w 2 {validator}")

    def write_more(self, node: Node, held: Held) -> None:
        node.lines('put orders old {"count":1}')

    def check(self, node: Node, held: Held) -> None:
        require_equal("orders/old", node.http("orders/keys/old"), b'{"count":1}')
        node.lines('put orders new {"count":9}')
        require("maximum" in node.run('put orders new {"count":10}').stderr, "the schema does not refuse")


@dataclasses.dataclass
class Scenario:
    """A cluster of two zones."""

    name: str
    members: int
    data: list[Data]
    # Whether the nodes' clocks are set back to when the archive was written.
    keeps_its_time: bool = False
    # The engines whose backups are restored. A restore checks every plugin again, and a backup is alike on both.
    restored: tuple[str, ...] = ENGINES


def typed_buckets(histories: list[History], copies: int) -> list[Data]:
    return [
        TypedBucket(history.type + suffix, history, f"--n {copies} {flag}", copies)
        for history in histories
        for suffix, flag in (("", ""), ("-exact", "--exact"))
    ]


# Its separator cuts the keys `split` and `increment`.
ZONED = TypedBucket("zoned", TYPES[0], "--replicas-per-zone 2 --quorum local --collection-separator t", 4)
SCENARIOS = [
    Scenario("types", 4, [*typed_buckets(TYPES, 3), ZONED, RequestIds(), UnmergedStates(), Expiry(), Collections()]),
    # Few nodes, because each compiles these large plugins.
    Scenario("libraries", 2, [*typed_buckets([*DOCUMENTS], 2), Schema()]),
]
