"""Writers that put values, increment counters and save documents over HTTP, each with a connection of its own.

Invariant: a write whose reply is not the expected value ends the benchmark.
"""

import http.client
import json
import time
import uuid
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from local_cluster import Cluster

WRITERS = 3
FIRST_SAVES = 50
ROUND_SECONDS = 1.5
# With values of this many digits, 50 fields are 1 KiB.
FIRST_VALUE = 10_000_000
TIMEOUT_SECONDS = 30


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


class Key:
    def __init__(self, cluster: Cluster, bucket: str, number: int) -> None:
        address = cluster.urls[number % len(cluster.urls)].removeprefix("http://")
        self.connection = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)
        self.path = f"/v1/buckets/{bucket}/keys/{number}"

    def apply(self, operation: object, expected: object, context: str = "") -> str:
        """Returns the context of the new value."""
        # The clients' kind of id, which does not make the write guarded.
        headers = {"Idempotency-Key": f"auto:{uuid.uuid4().hex}"} | ({"Rejoin-Context": context} if context else {})
        self.connection.request("PATCH", self.path, encode(operation), headers)
        response = self.connection.getresponse()
        body = response.read()
        if response.status != http.client.OK or json.loads(body) != expected:
            raise SystemExit(f"{self.path} gave a wrong answer: {response.status} {body[:300]!r}")
        return response.headers["Rejoin-Context"]


class Lease:
    """Replaces a value of 100 bytes, each time on the condition that nobody else has."""

    def __init__(self, key: Key) -> None:
        self.key = key
        self.condition = {"If-None-Match": "*"}

    def write(self) -> None:
        self.key.connection.request("PUT", self.key.path, uuid.uuid4().hex.ljust(100), self.condition)
        response = self.key.connection.getresponse()
        body = response.read()
        if response.status != http.client.OK:
            raise SystemExit(f"{self.key.path} gave a wrong answer: {response.status} {body[:300]!r}")
        self.condition = {"If-Match": response.headers["ETag"]}


class Counter:
    def __init__(self, key: Key) -> None:
        self.key = key
        self.count = 0

    def write(self) -> None:
        self.count += 1
        self.key.apply({"increment": 1}, self.count)


class Document:
    def __init__(self, key: Key, fields: int) -> None:
        self.key = key
        self.names = [f"field-{number:03}" for number in range(fields)]
        self.value = dict.fromkeys(self.names, FIRST_VALUE)
        self.copies = [(self.value, key.apply({"to": self.value}, self.value))] * WRITERS
        self.saves = 0
        for first in range(FIRST_SAVES):
            self.save(self.names[first::FIRST_SAVES])

    def write(self) -> None:
        self.save([self.names[self.saves % len(self.names)]])

    def save(self, names: list[str]) -> None:
        self.saves += 1
        writer = self.saves % WRITERS
        old, context = self.copies[writer]
        changes = dict.fromkeys(names, FIRST_VALUE + self.saves)
        self.value = self.value | changes
        self.copies[writer] = self.value, self.key.apply({"from": old, "to": old | changes}, self.value, context)


def create_documents(cluster: Cluster, fields: int, keys: int, options: str = "") -> list[Document]:
    bucket = f"fields-{fields}"
    cluster.run(f"bucket create {bucket} --edits {options}")
    with ThreadPoolExecutor(keys) as pool:
        return list(pool.map(lambda number: Document(Key(cluster, bucket, number), fields), range(keys)))


def write_round(cluster: Cluster, targets: Sequence[Counter | Document | Lease]) -> tuple[float, float]:
    """The servers' CPU time for a write, and its mean latency, in microseconds."""

    def write(target: Counter | Document | Lease) -> int:
        target.key.connection.close()  # The node may have closed it as idle.
        writes = 0
        while time.monotonic() < end:
            target.write()
            writes += 1
        return writes

    end = time.monotonic() + ROUND_SECONDS
    before: float = cluster.cpu_seconds()
    with ThreadPoolExecutor(len(targets)) as pool:
        writes = sum(pool.map(write, targets))
    taken: float = cluster.cpu_seconds() - before
    return taken / writes * 1e6, len(targets) * ROUND_SECONDS / writes * 1e6
