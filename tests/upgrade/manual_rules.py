"""The scripts of release 0.4.0's manual and console still get their grades, and do what that manual says.

usage: manual_rules.py BINARY [CHECK...]     pushes them to one node of this binary; without names, all of them

They use the module of merge rules, `upgrade`, `cases` and validators of outcomes. manual_scripts.py has those of 0.3.0.

Invariant: what is expected follows from that release's manual, and is not recorded from any binary.
"""

import json
from collections.abc import Callable
from typing import Any

import manual_scripts
from manual_scripts import after_puts, as_caller, count_stored, create, require_refused, texts
from nodes import Node, require
from typed_data import require_equal

COMMIT = "5071c5f"


def push(node: Node, name: str, role: str) -> Any:
    return manual_scripts.push(node, name, [role], commit=COMMIT)


def bind_resolver(node: Node, name: str) -> None:
    """Pushes a script that keeps the laws, and creates a bucket of its name."""
    require_equal(f"the grade of {name}", push(node, name, "resolver")["grade"], 2)
    create(node, name, "resolver", name)


def require_merged(node: Node, bucket: str, key: str, values: list[object], wanted: object) -> None:
    shown = after_puts(node, bucket, key, *map(json.dumps, values))
    require_equal(f"{bucket}/{key}", [json.loads(text) for text in shown], [wanted])
    require_equal(f"the stored siblings of {bucket}/{key}", count_stored(node, bucket, key), 1)


def check_basket(node: Node) -> None:
    """README.md."""
    bind_resolver(node, "basket")
    values = ('{"items": {"milk": 1, "bread": 2}}', '{"items": {"milk": 1, "eggs": 12}}')
    merged = after_puts(node, "basket", "anna", *values)
    require_equal("basket/anna", merged, ['{"items":{"bread":2,"eggs":12,"milk":1}}'])


def check_tags(node: Node) -> None:
    """README.md: it lacks a sort, so its results are never stored."""
    report = push(node, "tags", "resolver")
    require(report["grade"] == 0 and "not commutative" in report["finding"], f"the law check gives: {report}")
    create(node, "tags", "resolver", "tags")
    after_puts(node, "tags", "1", '{"tags": ["rust"]}', '{"tags": ["dynamo"]}')
    require_equal("the stored siblings of tags/1", count_stored(node, "tags", "1"), 2)


def check_order(node: Node) -> None:
    """docs/scripts.md and docs/rules.md."""
    bind_resolver(node, "order")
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
    require_equal("scores/chess", texts(node, "scores", "chess"), [ranking])


def check_labels(node: Node) -> None:
    """docs/scripts.md: siblings pass through `upgrade`, and a lone value does not."""
    bind_resolver(node, "labels")
    old = '{"label": "urgent"}'
    require_equal("labels/1", after_puts(node, "labels", "1", old), [old])
    require_merged(node, "labels", "1", [{"labels": ["bug"]}], {"labels": ["bug", "urgent"]})


def check_player(node: Node) -> None:
    """docs/rules.md."""
    bind_resolver(node, "player")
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
    require_refused(node, "put orders 17 --replace", '{"status": "paid"}', reason)
    require_refused(node, "put orders 17", shipped, "WRITE_CONFLICT")
    require_refused(node, "put orders 17 --replace --ttl 1m", shipped, "orders are never deleted")
    require_refused(node, "delete orders", "17", "orders are never deleted")
    require_equal("orders/17", texts(node, "orders", "17"), [shipped])
    # 0.4.0 accepts this put, although its guarantees say that such an order cannot vanish.
    require_refused(node, "put orders 18 --ttl 1m", shipped, "orders are never deleted")
    node.lines("delete orders 17 --force")


def check_own_notes(node: Node) -> None:
    """docs/validators.md. The push runs its cases, which have binary values."""
    push(node, "own-notes", "validator")
    create(node, "documents", "validator", "own-notes")
    anna, ben = (as_caller(node, name) for name in ("anna", "ben"))
    anna.lines("put documents anna/plan", "{}")
    require_refused(ben, "put documents anna/plan --replace", "{}", "only the owner may edit")
    require_refused(ben, "delete documents", "anna/plan", "only the owner may edit")
    anna.lines("delete documents anna/plan")


def check_merge_template(node: Node) -> None:
    """The console's template for an empty bucket."""
    bind_resolver(node, "merge-template")
    require_merged(node, "merge-template", "1", [{"tags": ["c", "a"]}, {"tags": ["b", "a"]}], {"tags": ["a", "b", "c"]})


def check_validate_template(node: Node) -> None:
    """The console's template of a validator."""
    push(node, "validate-template", "validator")
    create(node, "limited", "validator", "validate-template")
    node.lines("put limited key", json.dumps("x" * 9_998))
    require_refused(node, "put limited key --replace", json.dumps("x" * 9_999), "the value is too large")
    node.lines("delete limited key")


CHECKS: dict[str, Callable[[Node], None]] = {
    "basket": check_basket,
    "tags": check_tags,
    "order": check_order,
    "bids": check_bids,
    "top-ten": check_top_ten,
    "labels": check_labels,
    "player": check_player,
    "orders": check_orders,
    "own-notes": check_own_notes,
    "merge-template": check_merge_template,
    "validate-template": check_validate_template,
}

if __name__ == "__main__":
    manual_scripts.main(__doc__, COMMIT, CHECKS)
