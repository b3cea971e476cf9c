"""The CPU of a request that uses a rule, a feed, a data type or a scan, beside the plain request that it competes with.

Invariant: a figure counts only if every request succeeded.
"""

import contextlib
import http.client
import json
import subprocess
import time
import urllib.parse
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator
from statistics import median
from typing import Any

from local_cluster import PORT, Cluster, wait_until
from pages import Blocks, Row, ratio, table
from plan import CLIENTS, Plan
from programs import Programs
from table_merging import CART, CART_RULES, push

SET_REQUESTS = 10
FILL_MEMBERS = 2_000
# By the name of the script: what the table calls it, and its source.
SCRIPTS = {
    "rules": ("the module's rules", CART_RULES),
    "function": ("a script's function", CART),
    "upgrading": ("rules and `upgrade`", f"{CART_RULES}export const upgrade = ({{ note, ...cart }}) => cart;\n"),
}

# A request and its microseconds of CPU, and the same for the plain one.
Pair = tuple[str, float, str, float]


def cpu_us(result: dict[str, Any]) -> float:
    if result["errors"]:
        raise SystemExit(f"requests failed: {result['errors']}")
    return float(result.get("servers", result)["cpu_us_per_operation"])


def put_us(programs: Programs, plan: Plan, *, has_feed: bool) -> float:
    """Each run has a new cluster, so that none pays for the data of another."""
    options = f"--workload put --keys {plan.feed_keys} --clients {CLIENTS} --duration {plan.seconds * 3000:.0f}ms"
    with Cluster(3, binary=programs.rejoin) as cluster:
        bench = cluster.command(f"bench --keep --bucket fed {options} {'--changes 1d' if has_feed else ''}")
        follow = cluster.command("export fed --follow --until-caught-up --cursor-file")
        follow.append(cluster.data(0).with_name("cursor"))
        with subprocess.Popen(bench, stdout=subprocess.PIPE) as process:
            if has_feed:
                # A consumer reads the feed once, while the bucket is being filled.
                wait_until(lambda: subprocess.run(follow, capture_output=True, check=False).returncode == 0)
            report = process.communicate()[0]
        if process.returncode != 0:
            raise SystemExit("the puts failed")
        return cpu_us(json.loads(report.splitlines()[-1]))


def puts_without_conflicts(cluster: Cluster, plan: Plan) -> Iterator[Pair]:
    options = f"--workload put --keys {plan.keys} --clients {CLIENTS} --duration {plan.seconds * 1000:.0f}ms"
    for name, (_, source) in SCRIPTS.items():
        push(cluster, name, source)
    for ack in ("durable", "buffered"):
        for name, (description, _) in SCRIPTS.items():
            plain = cpu_us(cluster.bench(f"{options} --ack {ack}"))
            ruled = cpu_us(cluster.bench(f"{options} --ack {ack} --resolver {name}"))
            yield f"{ack} put with {description}", ruled, "put without", plain


def increments_and_scans(cluster: Cluster, plan: Plan) -> Iterator[Pair]:
    options = f"--keys {plan.keys} --clients {CLIENTS} --coordination client --duration {plan.seconds * 1000:.0f}ms"
    spread, one_key, put = map(cpu_us, cluster.bench(f"--keep --workload increment {options}")["comparison"])
    yield f"increment, {plan.keys:,} keys", spread, "put of 100 bytes", put
    yield "increment, one key", one_key, "put of 100 bytes", put
    result = cluster.bench(f"--keep --bucket scanned --workload scan {options}")
    if result["items_per_scan"] != 20:
        raise SystemExit(f"scans returned {result['items_per_scan']} items")
    scan, get = map(cpu_us, result["comparison"])
    yield "scan of a collection's newest 20", scan, "get of 100 bytes", get


def large_set(cluster: Cluster, connection: http.client.HTTPConnection, members: int) -> Iterator[Pair]:
    key = f"sets/keys/{members}"
    ids = [str(uuid.uuid4()) for _ in range(members + SET_REQUESTS)]

    def send(method: str, path: str, body: bytes | None = None) -> bytes:
        connection.request(method, f"/v1/buckets/{path}", body, {"Prefer": "return=minimal"})
        response = connection.getresponse()
        content = response.read()
        if response.status >= 300:
            raise SystemExit(f"{method} {path}: {response.status} {content.decode()}")
        return content

    def add(first: int, count: int) -> None:
        send("PATCH", key, json.dumps({"add": ids[first : first + count]}).encode())

    def cost(request: Callable[[int], object]) -> float:
        before = cluster.cpu_seconds()
        for number in range(SET_REQUESTS):
            request(number)
        time.sleep(0.05)  # The third replica may still be at work.
        return float(cluster.cpu_seconds() - before) * 1e6 / SET_REQUESTS

    for first in range(0, members, FILL_MEMBERS):
        add(first, min(FILL_MEMBERS, members - first))
    state = send("GET", f"{key}?raw=true&r=3")
    put = cost(lambda number: send("PUT", f"plain/keys/{members}-{number}", state))
    yield f"add to a set of {members:,}", cost(lambda number: add(members + number, 1)), "put of its state", put
    query = f"{key}?query=" + urllib.parse.quote(json.dumps({"contains": ids[:1]}))
    get = cost(lambda _: send("GET", key))
    yield f"query for one member of {members:,}", cost(lambda _: send("GET", query)), "get of the set", get
    if json.loads(send("GET", key)) != sorted(ids):
        raise SystemExit("the set lacks some of its members")


def one_round(programs: Programs, plan: Plan) -> Iterator[Pair]:
    without, with_feed = (put_us(programs, plan, has_feed=has_feed) for has_feed in (False, True))
    yield f"put with a feed, {plan.feed_keys:,} keys", with_feed, "put without", without
    with Cluster(3, binary=programs.rejoin) as cluster:
        yield from puts_without_conflicts(cluster, plan)
    # Background rounds would be charged to whichever load they happen to meet.
    with Cluster(3, binary=programs.rejoin, anti_entropy_interval="0s", reap_interval="0s") as cluster:
        cluster.run("bucket create sets --type set")
        cluster.run("bucket create plain")
        yield from increments_and_scans(cluster, plan)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT, timeout=30)) as connection:
            for members in plan.set_members:
                yield from large_set(cluster, connection, members)


def measure(programs: Programs, plan: Plan) -> Blocks:
    costs: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
    for _ in range(plan.feature_rounds):
        for request, cost, plain, plain_cost in one_round(programs, plan):
            costs[request, plain].append((cost, plain_cost))
    rows: list[Row] = []
    for (request, plain), rounds in costs.items():
        own, baseline = zip(*rounds, strict=True)
        rows.append([request, median(own), plain, median(baseline), ratio(own, baseline)])
    return {"features": table(["Request", "CPU, µs", "Compared with", "CPU, µs", "Ratio"], rows)}
