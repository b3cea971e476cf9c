"""Reads and writes through the Python client, with write tokens, while the nodes of a cluster restart.

Invariant: no call is made again after an error, so each failure that an application would see is reported.
"""

import itertools
import json
import threading
from collections.abc import Callable

import rejoin
from nodes import CheckError, Cluster, Node, require, require_equal, until

# Each stage of an upgrade lasts until every kind of request has had this many more rounds.
ROUNDS_PER_STAGE = 15
# Leaves the cores to the nodes, which have a script to compile.
PAUSE_SECONDS = 0.05
# Several for each partition, so that every node is the first primary of some.
KEYS = 24
LIMIT = """export const validates = "stored";
export function validate(next, { action }) {
  if (action !== "delete" && next.total < 0) throw new Error("the total is negative");
}
"""
VALIDATED = "--validator limit --validator-limit wall=2s"
BUCKETS = (
    f"orders {VALIDATED}",
    f"lists --edits {VALIDATED}",
    # Strict quorums overlap, so a read that misses an acknowledged write is a fault.
    "notes --pr 2 --pw 2 --changes 1d",
    "visits --type counter --resolver-limit wall=2s",
    "votes --type counter --exact --resolver-limit wall=2s",
)


def create_buckets(cluster: Cluster) -> None:
    cluster.nodes[0].push("limit", LIMIT)
    for bucket in BUCKETS:
        cluster.nodes[0].lines(f"bucket create {bucket} --write-tokens true")
    cluster.settle()


class Load:
    """One thread for each kind of request. `rounds` counts what was acknowledged."""

    def __init__(self, client: rejoin.Client) -> None:
        self.client = client
        kinds = {"orders": self.order, "lists": self.save, "notes": self.note, "counters": self.count}
        self.rounds = dict.fromkeys(kinds, 0)
        self.faults: list[str] = []
        self.is_done = threading.Event()
        self.threads = [threading.Thread(target=self.repeat, args=kind, daemon=True) for kind in kinds.items()]

    def __enter__(self) -> "Load":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_done.set()
        for thread in self.threads:
            thread.join()

    def repeat(self, kind: str, send: Callable[[int], None]) -> None:
        for number in itertools.count():
            if self.is_done.wait(PAUSE_SECONDS):
                return
            try:
                send(number)
            except Exception as error:  # The main thread reports it.
                self.faults.append(f"round {number} of {kind}: {error!r}")
                return
            self.rounds[kind] += 1

    def order(self, number: int) -> None:
        self.client.bucket("orders").put(f"order-{number}", json.dumps({"total": number}), condition="if-absent")

    def save(self, number: int) -> None:
        """Adds a field to one of the documents, and then retries that as an application would."""
        lists, key = self.client.bucket("lists"), f"list-{number % KEYS}"
        read = lists.get(key)
        old = json.loads(read.value or "null")
        operation = {"from": old, "to": (old or {}) | {f"item-{number}": number}}
        lists.apply(key, operation, context=read.context, request_id=f"save-{number}")
        retry = lists.apply(key, operation, context=read.context, request_id=f"save-{number}")
        require(retry.is_replayed, "the retry of a save was stored again")

    def note(self, number: int) -> None:
        """A blind put, which would leave a sibling if it were stored twice."""
        notes, key = self.client.bucket("notes"), f"note-{number}"
        notes.put(key, key)
        require_equal(key, [value.data for value in notes.get(key).values], [key.encode()])

    def count(self, number: int) -> None:
        for bucket in ("visits", "votes"):
            self.client.counter(bucket).increment(f"key-{number % KEYS}")

    def require_no_faults(self) -> None:
        if self.faults:
            raise CheckError("\n".join(["requests have failed:", *self.faults]))

    def wait_for_rounds(self) -> None:
        wanted = {kind: rounds + ROUNDS_PER_STAGE for kind, rounds in self.rounds.items()}
        until("the load goes on", lambda: self.faults or all(self.rounds[kind] >= wanted[kind] for kind in wanted))
        self.require_no_faults()

    def notes(self) -> dict[str, list[str]]:
        return {f"note-{number}": [f"note-{number}"] for number in range(self.rounds["notes"])}

    def check(self, node: Node) -> None:
        """After the load has ended: the buckets hold exactly what was acknowledged."""
        self.require_no_faults()
        orders = {f"order-{number}": [{"total": number}] for number in range(self.rounds["orders"])}
        saves = [range(index, self.rounds["lists"], KEYS) for index in range(KEYS)]
        lists = {f"list-{each.start}": [{f"item-{number}": number for number in each}] for each in saves if each}
        increments = [range(index, self.rounds["counters"], KEYS) for index in range(KEYS)]
        counts = {f"key-{each.start}": [len(each)] for each in increments if each}
        for bucket, prefix, wanted, decode in (
            ("orders", "order-", orders, json.loads),
            ("lists", "list-", lists, json.loads),
            ("notes", "note-", self.notes(), str),
            ("visits", "key-", counts, json.loads),
            ("votes", "key-", counts, json.loads),
        ):
            scanned = node.lines(f"scan {bucket} --prefix {prefix} --values --r 3")
            found = {item["key"]: [decode(each["value"]) for each in item["values"]] for item in scanned}
            wrong = {key: found.get(key) for key in found | wanted if found.get(key) != wanted.get(key)}
            require(not wrong, f"lost or doubled in {bucket}: {wrong}")
