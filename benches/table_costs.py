"""The servers' CPU for a get or a put, and their rate, beside the previous release, etcd and MongoDB.

Invariant: a figure counts only if every operation succeeded.
"""

import contextlib
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from statistics import median
from typing import NamedTuple

import etcd_load
import stores
from local_cluster import PORT, Cluster, cpu_seconds, number
from networks import NODES, loopback
from pages import Blocks, Row, change, ratio, table
from plan import CLIENTS, Plan
from programs import PREVIOUS, Programs
from stores import Store

COLUMNS = ("Rejoin", PREVIOUS, "etcd", "MongoDB")
GET = f"get, {CLIENTS} clients"
PUT = f"durable put, {CLIENTS} clients"
LONE_PUT = "durable put, 1 client"
INSERT = "durable put of a new key, shared Go client"
COLD_GET = f"{GET}, ten times the keys"
# These come last, because their keys would push the others out of the caches.
LARGE = (INSERT, COLD_GET)
LIBRARY = f"--calls library --clients 1 --depth {CLIENTS}"


class Cost(NamedTuple):
    cpu_us: float
    per_second: float


Case = Callable[[], Cost]


def bench(cluster: Cluster, keys: int, seconds: float, options: str) -> Cost:
    result = cluster.bench(f"--keys {keys} --duration {seconds * 1000:.0f}ms --workload {options}")
    if result["errors"]:
        raise SystemExit(f"{options}: operations failed: {result['errors']}")
    return Cost(result["servers"]["cpu_us_per_operation"], result["per_second"])


def metered(store: Store, load: Iterator[int]) -> Cost:
    """`load` yields the operations of its warm-up, and then those to measure."""
    marks = [(operations, cpu_seconds(store.processes), time.monotonic()) for operations in load]
    (_, cpu_before, begun), (operations, cpu_after, ended) = marks
    if any(process.poll() is not None for process in store.processes):
        raise SystemExit(f"a node of {store.name} has ended")
    return Cost((cpu_after - cpu_before) * 1e6 / operations, operations / (ended - begun))


def start_cases(stack: contextlib.ExitStack, programs: Programs, plan: Plan) -> dict[str, list[Case]]:
    """Each row has the cases of its first columns."""
    etcd = stores.start(stack, programs, "etcd", loopback(PORT + 20))
    mongodb = stores.start(stack, programs, "MongoDB", loopback(PORT + 30))
    clusters = []
    releases = []
    for port, binary in ((PORT, programs.rejoin), (PORT + 10, programs.previous)):
        network = loopback(port)
        clusters.append(stack.enter_context(Cluster(NODES, port, binary=binary)))
        releases.append(Store("Rejoin", network, list(clusters[-1].processes.values())))
    all_stores = [*releases, etcd, mongodb]
    for store in all_stores:
        # `rejoin bench` fills a bucket of its own.
        list(store.load(programs, "fill", keys=0 if store in releases else plan.keys))

    def ours(options: str, keys: int = plan.keys) -> list[Case]:
        return [partial(bench, cluster, keys, plan.seconds, options) for cluster in clusters]

    def go(store: Store, mode: str, clients: int = CLIENTS, keys: int = plan.keys) -> Case:
        return lambda: metered(store, store.load(programs, mode, clients=clients, keys=keys, seconds=plan.seconds))

    def unary(mode: str, clients: int, keys: int = plan.keys) -> list[Case]:
        ports = [host.port for host in etcd.network.hosts]
        load = partial(etcd_load.closed_loop, ports, clients, keys, plan.seconds, is_put=mode == "put")
        peers = [lambda: metered(etcd, load()), go(mongodb, mode, clients, keys)]
        return ours(f"{mode} --clients {clients}", keys) + peers

    return {
        GET: unary("get", CLIENTS),
        PUT: unary("put", CLIENTS),
        LONE_PUT: unary("put", 1, plan.keys // 10),  # The one client also fills the bucket.
        f"buffered put, {CLIENTS} clients": ours(f"put --ack buffered --clients {CLIENTS}"),
        "get, shared client": [*ours(f"get {LIBRARY}"), go(etcd, "get")],
        "durable put, shared client": [*ours(f"put {LIBRARY}"), go(etcd, "put")],
        INSERT: [go(store, "insert") for store in all_stores],
        COLD_GET: ours(f"get --clients {CLIENTS}", 10 * plan.keys),
    }


def cell(rounds: list[Cost]) -> str:
    if not rounds:
        return ""
    return f"{number(median(cost.cpu_us for cost in rounds))} ({number(median(cost.per_second for cost in rounds))})"


def measure(programs: Programs, plan: Plan) -> Blocks:
    costs: dict[tuple[str, str], list[Cost]] = defaultdict(list)
    with contextlib.ExitStack() as stack:
        cases = start_cases(stack, programs, plan)
        order = [row for row in cases if row not in LARGE] * plan.rounds
        for row in order + [row for row in LARGE for _ in range(plan.rounds)]:
            for column, case in zip(COLUMNS, cases[row], strict=False):
                costs[row, column].append(case())
            print(row, *(cell(costs[row, column][-1:]) for column in COLUMNS), sep="; ", file=sys.stderr)
    rows: list[Row] = []
    for row in cases:
        own, previous, *peers = ([cost.cpu_us for cost in costs[row, column]] for column in COLUMNS)
        ratios = [change(own, previous), *(ratio(own, peer) if peer else "" for peer in peers)]
        rows.append([row, *(cell(costs[row, column]) for column in COLUMNS), *ratios])
    corner = "CPU, µs (operations a second)"
    current = [column for column in COLUMNS if column != PREVIOUS]
    headlines = [[row, *(cell(costs[row, column]) for column in current)] for row in (GET, PUT, LONE_PUT)]
    return {
        "costs": table([corner, *COLUMNS, *(f"CPU over {column}" for column in COLUMNS[1:])], rows),
        "costs-headline": table([corner, *current], headlines),
    }
