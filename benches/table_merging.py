"""What it costs one node to merge a put, and to check a script that is pushed.

Invariant: a figure counts only if the merge or the verdict was right.
"""

import json
from pathlib import Path
from statistics import median

from local_cluster import PORT, Cluster
from machine import cpu_with_children
from pages import ROOT, Blocks, Row, change, ratio, table
from plan import Plan
from programs import PREVIOUS, Programs

ONE_COPY = "--n 1 --r 1 --w 1 --ack buffered"
CART = """export const examples = [{ items: { milk: 1 } }, { items: { eggs: 12, tea: 2 } }];
export function merge(a, b) {
  const items = { ...a.items };
  for (const name in b.items) items[name] = Math.max(b.items[name], items[name] ?? b.items[name]);
  return { items };
}
"""
CART_RULES = """import { record, each, max } from "rejoin";
export const merge = record({ items: each(max) });
"""
ORDER_RULES = """import { record, steps, union, each, max, byId, newest } from "rejoin";
export const merge = record({
  status: steps("placed", "paid", "shipped"), tags: union, readBy: each(max), items: byId("sku", newest("changedAt")),
});
"""
SPREAD = """export const examples = [{ at: 1, name: "Ann" }, { at: 2, city: "Oslo" }];
export function merge(a, b) {
  const [older, newer] = [a, b].sort((x, y) => x.at - y.at || JSON.stringify(x).localeCompare(JSON.stringify(y)));
  return { ...older, ...newer };
}
"""
TOP_TEN = (ROOT / "tests/golden/d10366e/scripts/top-ten.js.txt").read_text()
# The name, the source, and whether it keeps the laws.
PUSHES = {
    "A node's first script": ("cart-rules", CART_RULES, True),
    "With a counterexample": ("spread", SPREAD, False),
    "The module's rules": ("order", ORDER_RULES, True),
    "A function": ("carts", CART, True),
    "The type `top-ten.js`": ("top-ten", TOP_TEN, True),
}
# Each bucket but the first is named after its resolver.
BUCKETS = {
    "siblings": "Kept as siblings",
    "shopping-cart": "Merged in Rust",
    "carts": "By a script's function",
    "cart-rules": "By the module's rules",
}


def push(cluster: Cluster, name: str, source: str, is_lawful: bool = True) -> float:
    """Seconds of CPU, with those of the child process that compiles."""
    process = Path(f"/proc/{cluster.processes[0].pid}")
    before = cpu_with_children(process)
    reply = json.loads(cluster.http("POST", f"/v1/plugins?script={name}.js", source.encode()))
    if ('"finding": "not ' in json.dumps(reply)) == is_lawful:
        raise SystemExit(f"{name} got the wrong verdict: {reply}")
    return cpu_with_children(process) - before


def cart(key: int, first: int) -> bytes:
    """About 1 KB, and different for each key, so that no merge is remembered."""
    items = {f"article-{key:05}-{number:03}": number % 9 + 1 for number in range(first, first + 46)}
    return json.dumps({"items": items}, separators=(",", ":")).encode()


def conflicting_put_ms(cluster: Cluster, bucket: str, keys: range) -> float:
    for key in keys:
        cluster.http("PUT", f"/v1/buckets/{bucket}/keys/{key}", cart(key, 0))
    before: float = cluster.cpu_seconds()
    for key in keys:
        cluster.http("PUT", f"/v1/buckets/{bucket}/keys/{key}", cart(key, 10))
    taken: float = cluster.cpu_seconds() - before
    first = f"/v1/buckets/{bucket}/keys/{keys[0]}"
    if bucket != "siblings" and len(json.loads(cluster.http("GET", first))["items"]) != 56:
        raise SystemExit(f"{bucket} did not merge")
    return taken / len(keys) * 1e3


def measure(programs: Programs, plan: Plan) -> Blocks:
    with Cluster(1, binary=programs.rejoin) as today, Cluster(1, PORT + 10, binary=programs.previous) as previous:
        pushes = [push(today, *script) for script in PUSHES.values()]
        push(previous, "carts", CART)
        push(previous, "cart-rules", CART_RULES)
        costs: dict[tuple[Cluster, str], list[float]] = {
            (cluster, bucket): [] for bucket in BUCKETS for cluster in (today, previous)
        }
        for cluster, bucket in costs:
            resolver = "" if bucket == "siblings" else f"--resolver {bucket} --edits=false"
            cluster.run(f"bucket create {bucket} {ONE_COPY} {resolver}")
        for first in range(0, plan.rounds * plan.merges, plan.merges):
            for (cluster, bucket), rounds in costs.items():
                rounds.append(conflicting_put_ms(cluster, bucket, range(first, first + plan.merges)))
    rows: list[Row] = []
    for bucket, name in BUCKETS.items():
        own = costs[today, bucket]
        over_rust = ratio(own, costs[today, "shopping-cart"])
        rows.append([name, median(own), over_rust, change(own, costs[previous, bucket])])
    return {
        "merging": table(["A put beside a sibling of 1 KB", "CPU, ms", "Over Rust", f"Over {PREVIOUS}"], rows),
        "pushes": table(["One push", *PUSHES], [["CPU, s", *pushes]]),
    }
