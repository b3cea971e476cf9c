"""The scripts of release 0.5.0's manual and console still get their grades, and do what that manual says.

usage: manual_rules.py BINARY [CHECK...]     pushes them to one node of this binary; without names, all of them

The sources are in that release's folder of tests/golden.

Invariant: what is expected follows from that release's manual, and is not recorded from any binary.
"""

import argparse
import dataclasses
import json
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from archives import source_of
from nodes import GOLDEN, CheckError, Cluster, Node, execute, latest_release, require, require_equal, until

CALLERS = ("admin", "anna", "ben")
# The callers who are not admins may use these.
SHARED_BUCKETS = ("documents", "owned", "posts")
# The upgrade steps that the changelog gives for these scripts.
WHOLE_VALUES = "--edits=false"
OVERRIDE = "--allow-unlawful"


def push(node: Node, name: str, *roles: str) -> Any:
    report = node.push(name, source_of(latest_release(), name))
    require_equal("the plugin", (report["name"], report["version"], *sorted(report["roles"])), (name, "1.0.0", *roles))
    return report


def create(node: Node, bucket: str, option: str, plugin: str, more: str = "") -> None:
    role = "validator" if option == "validator" else "resolver"
    node.lines(f"bucket create {bucket} --n 1 --r 1 --w 1 --{option} {plugin} --{role}-limit wall=2s {more}")


def after_puts(node: Node, bucket: str, key: str, *values: str) -> list[str]:
    """What a get shows after puts that do not know of each other."""
    for value in values:
        node.lines(f"put {bucket} {key}", value)
    return node.texts(bucket, key)


def after_saves(node: Node, bucket: str, key: str, old: object, *edits: object) -> list[Any]:
    """What a get shows after saves that all started from `old`."""
    node.lines(f"put {bucket} {key}", json.dumps(old))
    (node.folder / "old.json").write_text(node.run(f"get {bucket} {key}").stdout)
    for new in edits:
        node.lines(f"put {bucket} {key} --from old.json", json.dumps(new))
    return [json.loads(text) for text in node.texts(bucket, key)]


def count_stored(node: Node, bucket: str, key: str) -> int:
    return len(node.ask(f"cluster record {bucket} {key}")["siblings"])


def as_caller(node: Node, name: str) -> Node:
    return dataclasses.replace(node, variables={"REJOIN_TOKEN": (node.folder / f"{name}.token").read_text()})


def bind_resolver(node: Node, name: str, more: str = "") -> None:
    """Pushes a script that keeps the laws, and creates a bucket of its name."""
    require_equal(f"the grade of {name}", push(node, name, "resolver")["grade"], 2)
    create(node, name, "resolver", name, more)


def require_merged(node: Node, bucket: str, key: str, values: list[object], wanted: object) -> None:
    shown = after_puts(node, bucket, key, *map(json.dumps, values))
    require_equal(f"{bucket}/{key}", [json.loads(text) for text in shown], [wanted])
    require_equal(f"the stored siblings of {bucket}/{key}", count_stored(node, bucket, key), 1)


def check_basket(node: Node) -> None:
    """README.md."""
    push(node, "basket", "resolver")
    create(node, "baskets", "resolver", "basket", "--edits")
    shown = after_saves(
        node, "baskets", "anna", {"eggs": 6, "milk": 1}, {"eggs": 12}, {"eggs": 10, "milk": 1, "jam": 1}
    )
    require_equal("baskets/anna", shown, [{"eggs": 12, "jam": 1}])


def check_list(node: Node) -> None:
    """docs/rules.md and docs/edits.md."""
    push(node, "list", "resolver")
    create(node, "lists", "resolver", "list", "--edits")
    old = {"items": [{"sku": "milk", "qty": 1}, {"sku": "eggs", "qty": 6}], "tags": ["a"]}
    anna = {"items": [{"sku": "eggs", "qty": 12}], "tags": []}
    ben = {
        "items": [{"sku": "milk", "qty": 1}, {"sku": "eggs", "qty": 10}, {"sku": "jam", "qty": 1}],
        "tags": ["a", "b"],
    }
    wanted = {"items": [{"sku": "eggs", "qty": 12}, {"sku": "jam", "qty": 1}], "tags": ["b"]}
    require_equal("lists/family", after_saves(node, "lists", "family", old, anna, ben), [wanted])


def check_range(node: Node) -> None:
    """docs/scripts.md."""
    bind_resolver(node, "range")
    require_merged(node, "range", "1", [{"low": -2, "high": 9}, {"low": 4, "high": 15}], {"low": -2, "high": 15})
    siblings = ['{"low": 1, "high": 2}', '{"low": 9, "high": 3}']
    require_equal("range/2", after_puts(node, "range", "2", *siblings), siblings)


def check_limit(node: Node) -> None:
    """docs/scripts.md."""
    push(node, "limit", "validator")
    (node.folder / "limit.json").write_text('{"limit": 500}')
    create(node, "small-orders", "validator", "limit", "--validator-params limit.json")
    node.lines("put small-orders 1", '{"total": 500}')
    node.require_refused("put small-orders 2", '{"total": 501}', "the order is too large")
    create(node, "forgotten", "validator", "limit")
    node.require_refused("put forgotten 1", '{"total": 1}', "missing-param")


def check_tags(node: Node) -> None:
    """docs/scripts.md: it lacks a sort, so its results are never stored."""
    report = push(node, "tags", "resolver")
    require(report["grade"] == 0 and "not commutative" in report["finding"], f"the law check gives: {report}")
    create(node, "tags", "resolver", "tags", OVERRIDE)
    after_puts(node, "tags", "1", '{"tags": ["rust"]}', '{"tags": ["dynamo"]}')
    require_equal("the stored siblings of tags/1", count_stored(node, "tags", "1"), 2)


def check_order(node: Node) -> None:
    """docs/scripts.md and docs/rules.md."""
    bind_resolver(node, "order", WHOLE_VALUES)
    values = ('{"status": "paid", "tags": ["gift"], "note": "ring twice"}', '{"status": "placed", "tags": ["express"]}')
    merged = after_puts(node, "order", "1", *values)
    require_equal("order/1", merged, ['{"note":"ring twice","status":"paid","tags":["express","gift"]}'])

    # The second time is the later instant, although it is the lesser string.
    earlier = {"sku": "b", "count": 1, "changedAt": "2027-01-01T12:00:00+02:00"}
    later = {"sku": "b", "count": 2, "changedAt": "2027-01-01T11:00:00Z"}
    other = {"sku": "a", "count": 3, "changedAt": "2027-01-01T09:00:00Z"}
    sides: list[object] = [
        {"readBy": {"ann": 3, "bo": 1}, "items": [earlier, other], "note": None},
        {"readBy": {"ann": 2, "cy": 5}, "items": [later], "note": "kept"},
    ]
    wanted = {"readBy": {"ann": 3, "bo": 1, "cy": 5}, "items": [other, later], "note": "kept"}
    require_merged(node, "order", "2", sides, wanted)

    for key, siblings in (
        ("differing", ['{"note": "a"}', '{"note": "b"}']),
        ("unlisted", ['{"status": "lost"}', '{"status": "paid"}']),
    ):
        require_equal(f"order/{key}", after_puts(node, "order", key, *siblings), siblings)


def check_bids(node: Node) -> None:
    """docs/scripts.md. The push runs its case."""
    bind_resolver(node, "bids")
    highest = {"by": "ann", "cents": 900}
    require_merged(node, "bids", "lot", [highest, {"by": "bo", "cents": 500}], highest)


def check_top_ten(node: Node) -> None:
    """docs/scripts.md."""
    require_equal("the grade of top-ten", push(node, "top-ten", "resolver")["grade"], 2)
    create(node, "scores", "type", "top-ten")
    for player, score in (("ann", 1200), ("Zoe", 1200), ("bo", 1350), ("bo", 900)):
        node.lines("apply scores chess", json.dumps({"player": player, "score": score}))
    # docs/javascript.md: without a locale, `localeCompare` compares code units.
    ranking = '[{"player":"bo","score":1350},{"player":"Zoe","score":1200},{"player":"ann","score":1200}]'
    require_equal("scores/chess", node.texts("scores", "chess"), [ranking])


def check_labels(node: Node) -> None:
    """docs/scripts.md: siblings pass through `upgrade`, and a lone value does not."""
    bind_resolver(node, "labels", WHOLE_VALUES)
    old = '{"label": "urgent"}'
    require_equal("labels/1", after_puts(node, "labels", "1", old), [old])
    require_merged(node, "labels", "1", [{"labels": ["bug"]}], {"labels": ["bug", "urgent"]})


def check_player(node: Node) -> None:
    """docs/rules.md."""
    bind_resolver(node, "player", WHOLE_VALUES)
    sides: list[object] = [
        {"version": "1.9.0", "best": [7, 3], "badges": ["b"]},
        {"version": "1.10.0", "best": [12, 5], "badges": ["a"]},
    ]
    require_merged(node, "player", "ann", sides, {"version": "1.10.0", "best": [12, 7, 5], "badges": ["a", "b"]})


def check_orders(node: Node) -> None:
    """docs/validators.md."""
    push(node, "orders", "validator")
    create(node, "orders", "validator", "orders")
    shipped = '{"status": "shipped"}'
    node.lines("put orders 17", shipped)
    reason = "a shipped order cannot go back to paid (orders.js:8)"
    node.require_refused("put orders 17 --replace", '{"status": "paid"}', reason)
    node.require_refused("put orders 17", shipped, "WRITE_CONFLICT")
    node.require_refused("put orders 17 --replace --ttl 1m", shipped, "orders are never deleted")
    node.require_refused("delete orders", "17", "orders are never deleted")
    require_equal("orders/17", node.texts("orders", "17"), [shipped])
    node.require_refused("put orders 18 --ttl 1m", shipped, "orders are never deleted")
    node.lines("delete orders 17 --force")


def check_owned(node: Node) -> None:
    """docs/validators.md."""
    push(node, "owned", "validator")
    create(node, "owned", "validator", "owned")
    anna, ben = (as_caller(node, name) for name in ("anna", "ben"))
    anna.lines("put owned plan", '{"owner": "anna"}')
    ben.require_refused("put owned plan --replace", '{"owner": "ben"}', "only the owner may write")
    ben.require_refused("delete owned", "plan", "only the owner may write")
    anna.lines("delete owned plan")


def check_posts(node: Node) -> None:
    """docs/validators.md: one script in both roles."""
    push(node, "posts", "resolver", "validator")
    create(node, "posts", "resolver", "posts", "--edits")
    node.lines("bucket set posts --validator-limit wall=2s")
    anna, ben = (as_caller(node, name) for name in ("anna", "ben"))
    anna.lines("put posts 1", '{"owner":"anna","likes":["cleo"]}')
    ben.lines("put posts 1 --replace", '{"owner":"anna","likes":["cleo","ben"]}')
    ben.require_refused("put posts 1 --replace", '{"owner":"anna","likes":["ben"]}', "your own like")
    ben.require_refused("delete posts", "1", "only the owner may create or delete a post")


def check_own_notes(node: Node) -> None:
    """docs/reference/validators.md. The push runs its cases, which have binary values."""
    push(node, "own-notes", "validator")
    create(node, "documents", "validator", "own-notes")
    anna, ben = (as_caller(node, name) for name in ("anna", "ben"))
    anna.lines("put documents anna/plan", "{}")
    ben.require_refused("put documents anna/plan --replace", "{}", "only the owner may edit")
    ben.require_refused("delete documents", "anna/plan", "only the owner may edit")
    anna.lines("delete documents anna/plan")


def check_merge_template(node: Node) -> None:
    """The console's template for an empty bucket."""
    bind_resolver(node, "merge-template", WHOLE_VALUES)
    require_merged(node, "merge-template", "1", [{"tags": ["c", "a"]}, {"tags": ["b", "a"]}], {"tags": ["a", "b", "c"]})


def check_validate_template(node: Node) -> None:
    """The console's template of a validator."""
    push(node, "validate-template", "validator")
    create(node, "limited", "validator", "validate-template")
    node.lines("put limited key", json.dumps("x" * 9_998))
    node.require_refused("put limited key --replace", json.dumps("x" * 9_999), "the value is too large")
    node.lines("delete limited key")


CHECKS: dict[str, Callable[[Node], None]] = {
    "basket": check_basket,
    "list": check_list,
    "range": check_range,
    "limit": check_limit,
    "tags": check_tags,
    "order": check_order,
    "bids": check_bids,
    "top-ten": check_top_ten,
    "labels": check_labels,
    "player": check_player,
    "orders": check_orders,
    "owned": check_owned,
    "posts": check_posts,
    "own-notes": check_own_notes,
    "merge-template": check_merge_template,
    "validate-template": check_validate_template,
}


def start_with_callers(cluster: Cluster, binary: Path) -> Node:
    """Returns the node as `admin` sees it."""
    node = cluster.nodes[0]
    grants = ", ".join(f'{{ bucket = "{bucket}", may = ["read", "write"] }}' for bucket in SHARED_BUCKETS)
    access = ""
    for name in CALLERS:
        token = json.loads(execute(binary, "--json", "token", "new", name).stdout)
        (cluster.folder / f"{name}.token").write_text(token["token"])
        rights = "admin = true" if name == "admin" else f"grants = [{grants}]"
        access += f'[callers.{name}]\n{rights}\ntokens = [{{ sha256 = "{token["sha256"]}" }}]\n'
    (cluster.folder / "access.toml").write_text(access)
    (cluster.folder / "access.toml").chmod(0o600)
    cluster.configure("redb")
    node.config.write_text(f'{node.config.read_text()}\n[access]\nfile = "access.toml"\n')
    node.start(binary)
    admin = as_caller(node, "admin")
    admin.wait_until_up()
    until("the node knows its buckets", lambda: admin.run("bucket list").returncode == 0)
    return admin


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("checks", nargs="*")
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()
    found = {file.name for file in (GOLDEN / latest_release() / "scripts").iterdir()}
    require_equal("the list of sources", found, {f"{name}.js.txt" for name in CHECKS})
    require(set(arguments.checks) <= set(CHECKS), f"the checks are {', '.join(CHECKS)}")

    with tempfile.TemporaryDirectory(prefix="rejoin-scripts-") as folder, Cluster(Path(folder), 1, binary) as cluster:
        node = start_with_callers(cluster, binary)
        for name in arguments.checks or CHECKS:
            CHECKS[name](node)
            print(f"{name}.js of {latest_release()} does what its manual says", flush=True)


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
