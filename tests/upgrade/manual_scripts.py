"""The scripts of release 0.3.0's manual and console still get their grades, and do what that manual says.

usage: manual_scripts.py BINARY [CHECK...]     pushes them to one node of this binary; without names, all of them

The sources are in tests/golden/d10366e/scripts. They end in `.txt`, so that no formatter or linter changes them.

Invariant: what is expected follows from that release's manual, and is not recorded from any binary.
"""

import argparse
import dataclasses
import json
import sys
import tempfile
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nodes import COMPILE_SECONDS_MAX, ROOT, CheckError, Cluster, Node, execute, require, until
from typed_data import require_equal

COMMIT = "d10366e"
CALLERS = ("admin", "anna", "ben")


def sources(commit: str) -> Path:
    return ROOT / "tests/golden" / commit / "scripts"


def source_of(name: str, commit: str = COMMIT) -> str:
    return (sources(commit) / f"{name}.js.txt").read_text()


def texts(node: Node, bucket: str, key: str) -> list[str]:
    return sorted(each["value"] for each in node.ask(f"get {bucket} {key}")["values"])


def require_refused(node: Node, line: str, argument: str, *reasons: str) -> None:
    done = node.run(line, argument)
    is_refused = done.returncode != 0 and all(reason in done.stderr for reason in reasons)
    require(is_refused, f"`{line} {argument[:100]}` should fail with {reasons}, and gives: {done.stdout}{done.stderr}")


def push(node: Node, name: str, roles: list[str], more: str = "", commit: str = COMMIT) -> Any:
    (node.folder / f"{name}.js").write_text(source_of(name, commit) + more)
    report = node.ask(f"plugin push {name}.js")
    require_equal("the plugin", (report["name"], report["version"], sorted(report["roles"])), (name, "1.0.0", roles))
    return report


def create(node: Node, bucket: str, option: str, plugin: str) -> None:
    role = "validator" if option == "validator" else "resolver"
    node.lines(f"bucket create {bucket} --n 1 --r 1 --w 1 --{option} {plugin} --{role}-limit wall=2s")


def after_puts(node: Node, bucket: str, key: str, *values: str) -> list[str]:
    """What a get shows after puts that do not know of each other."""
    for value in values:
        node.lines(f"put {bucket} {key}", value)
    return texts(node, bucket, key)


def count_stored(node: Node, bucket: str, key: str) -> int:
    return len(node.ask(f"cluster record {bucket} {key}")["siblings"])


def check_tags(node: Node) -> None:
    """README.md, which pushes over HTTP, and docs/scripts.md."""
    headers = {"Authorization": f"Bearer {node.variables['REJOIN_TOKEN']}"}
    url = f"http://{node.client}/v1/plugins?script=tags.js"
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    direct.open(urllib.request.Request(url, source_of("tags").encode(), headers), timeout=COMPILE_SECONDS_MAX).close()
    grades = [plugin["grade"] for plugin in node.lines("plugin list") if plugin["name"] == "tags"]
    require_equal("the grades of tags", grades, [2])

    create(node, "posts", "resolver", "tags")
    merged = after_puts(node, "posts", "1", '{"tags": ["rust"]}', '{"tags": ["dynamo"]}')
    require_equal("posts/1", merged, ['{"tags":["dynamo","rust"]}'])
    require_equal("the stored siblings of posts/1", count_stored(node, "posts", "1"), 1)

    for key, unfit in (
        ("unknown-field", '{"tags": ["b"], "title": "Hello"}'),
        ("repeated-field", '{"tags": ["b"], "tags": ["c"]}'),
        ("other-type", '{"tags": "b"}'),
        ("not-json", "b"),
    ):
        siblings = sorted(['{"tags": ["a"]}', unfit])
        require_equal(f"posts/{key}", after_puts(node, "posts", key, *siblings), siblings)

    for tag in "ab":
        node.lines(f'put posts typed {{"tags":["{tag}"]}} --content-type text/json --meta by=anna --meta tag={tag}')
    value = node.ask("get posts typed")["values"][0]
    require_equal(
        "what the siblings agree on", (value["content_type"], value["metadata"]), ("text/json", {"by": "anna"})
    )


def check_unsorted(node: Node) -> None:
    """docs/scripts.md: it breaks a law, so its results are shown but never stored."""
    report = push(node, "unsorted", ["resolver"])
    require_equal("the grade of unsorted", report["grade"], 0)
    finding = report["finding"]
    require("not commutative" in finding and "unsorted.js:2" in finding, f"the law check finds: {finding}")
    create(node, "unsorted", "resolver", "unsorted")
    shown = after_puts(node, "unsorted", "1", '{"tags": ["rust"]}', '{"tags": ["dynamo"]}')
    require_equal("the tags shown", [sorted(json.loads(text)["tags"]) for text in shown], [["dynamo", "rust"]])
    require_equal("the stored siblings of unsorted/1", count_stored(node, "unsorted", "1"), 2)


def check_orders(node: Node) -> None:
    """docs/scripts.md."""
    push(node, "orders", ["validator"])
    create(node, "orders", "validator", "orders")
    node.lines("put orders 17", '{"status": "shipped"}')
    require_refused(node, "put orders 17", '{"status": "paid"}', "a shipped order cannot go back to paid (orders.js:7)")
    require_refused(node, "put orders 18", '{"status": "lost"}', "the status must be one of placed,paid,shipped")
    require_refused(node, "delete orders", "17", "orders are never deleted")
    for status in ("placed", "paid", "shipped"):
        node.lines("put orders 18 --replace", json.dumps({"status": status}))
    for key in ("17", "18"):
        require_equal(f"orders/{key}", texts(node, "orders", key), ['{"status": "shipped"}'])


def check_top_ten(node: Node) -> None:
    """docs/scripts.md and docs/data-types.md."""
    require_equal("the grade of top-ten", push(node, "top-ten", ["resolver"])["grade"], 2)
    create(node, "scores", "type", "top-ten")

    def play(key: str, player: str, score: int) -> None:
        node.lines(f"apply scores {key}", json.dumps({"player": player, "score": score}))

    play("chess", "ann", 1200)
    play("chess", "bo", 1350)
    play("chess", "bo", 900)
    ranking = '[{"player":"bo","score":1350},{"player":"ann","score":1200}]'
    require_equal("scores/chess", texts(node, "scores", "chess"), [ranking])
    require_refused(
        node, "apply scores chess", '{"player": "cy", "score": 1, "level": 2}', "OPERATION_REFUSED", "level"
    )

    # Equal scores are ordered by code units, and the names of inherited properties are ordinary keys.
    players = ["Zoe", "__proto__", "constructor", *"defghijkl"]
    for player in reversed(players):
        play("go", player, 5)
    best = [each["player"] for each in json.loads(texts(node, "scores", "go")[0])]
    require_equal("the ten best", best, players[:10])


def check_owner(node: Node) -> None:
    """docs/validators.md."""
    push(node, "owner", ["validator"])
    create(node, "documents", "validator", "owner")
    anna, ben = (as_caller(node, name) for name in ("anna", "ben"))
    reason = "only the owner may edit"
    require_refused(ben, "put documents plan", '{"owner": "anna"}', reason)
    anna.lines("put documents plan", '{"owner": "anna"}')
    require_refused(ben, "put documents plan --replace", '{"owner": "ben"}', reason)
    require_refused(ben, "delete documents", "plan", reason)
    anna.lines("put documents plan --replace", '{"owner": "anna", "text": "new"}')
    node.lines("put documents plan --replace", '{"owner": "ben"}')
    require_refused(anna, "delete documents", "plan", reason)
    ben.lines("delete documents plan")


def check_shape(node: Node) -> None:
    """docs/scripts.md shows only the declaration, so it gets a validator that refuses nothing by itself."""
    push(node, "shape", ["validator"], "export function validate(next) {}\n")
    create(node, "shaped", "validator", "shape")
    plain = {"id": 1, "status": "open", "tags": ["a"], "votes": {"anna": 1.5}}
    for fitting in ({}, {"id": 2**63}, {"note": "text"}, {"note": None}, {"status": "closed", "tags": [], "votes": {}}):
        node.lines("put shaped key --replace", json.dumps(plain | fitting))
    for field, unfit in (
        ("id", 1.5),
        ("note", 1),
        ("status", "new"),
        ("tags", [1]),
        ("votes", {"a": "b"}),
        ("more", 1),
    ):
        require_refused(node, "put shaped key", json.dumps(plain | {field: unfit}), "unfit-value", field)
    require_refused(node, "put shaped key", '{"id": 1, "status": "open", "tags": []}', "unfit-value", "votes")


def check_merge_template(node: Node) -> None:
    """The console's template for an empty bucket."""
    require_equal("the grade of the template", push(node, "merge-template", ["resolver"])["grade"], 2)
    create(node, "lists", "resolver", "merge-template")
    merged = after_puts(node, "lists", "1", '{"tags": ["c", "a"]}', '{"tags": ["b", "a"]}')
    require_equal("lists/1", merged, ['{"tags":["a","b","c"]}'])
    require_equal("the stored siblings of lists/1", count_stored(node, "lists", "1"), 1)
    siblings = ['{"tags": ["a"]}', '{"title": "Hello"}']
    require_equal("values of another shape", after_puts(node, "lists", "2", *siblings), siblings)


def check_validate_template(node: Node) -> None:
    """The console's template for a bucket with a type, where a validator sees the view."""
    push(node, "validate-template", ["validator"])
    validator = "--validator validate-template --validator-limit wall=2s"
    node.lines(f"bucket create members --n 1 --r 1 --w 1 --type set --resolver-limit wall=2s {validator}")
    # The view has 10,000 characters, which is the most that it accepts. The state is longer.
    members = [f"{number:098}" for number in range(99)]
    node.lines("apply members key", json.dumps({"add": members}))
    require_refused(node, "apply members key", '{"add": [1]}', "the value is too large")
    require_equal("members/key", json.loads(texts(node, "members", "key")[0]), members)


CHECKS: dict[str, Callable[[Node], None]] = {
    "tags": check_tags,
    "unsorted": check_unsorted,
    "orders": check_orders,
    "top-ten": check_top_ten,
    "owner": check_owner,
    "shape": check_shape,
    "merge-template": check_merge_template,
    "validate-template": check_validate_template,
}


def as_caller(node: Node, name: str) -> Node:
    return dataclasses.replace(node, variables={"REJOIN_TOKEN": (node.folder / f"{name}.token").read_text()})


def start_with_callers(cluster: Cluster, binary: Path) -> Node:
    """Returns the node as `admin` sees it."""
    node = cluster.nodes[0]
    access = ""
    for name in CALLERS:
        token = json.loads(execute(binary, "--json", "token", "new", name).stdout)
        (cluster.folder / f"{name}.token").write_text(token["token"])
        rights = "admin = true" if name == "admin" else 'grants = [{ bucket = "documents", may = ["read", "write"] }]'
        access += f'[callers.{name}]\n{rights}\ntokens = [{{ sha256 = "{token["sha256"]}" }}]\n'
    (cluster.folder / "access.toml").write_text(access)
    (cluster.folder / "access.toml").chmod(0o600)
    cluster.configure(binary, "redb")
    node.config.write_text(f'{node.config.read_text()}\n[access]\nfile = "access.toml"\n')
    node.start(binary)
    admin = as_caller(node, "admin")
    admin.wait_until_up()
    until("the node knows its buckets", lambda: admin.run("bucket list").returncode == 0)
    return admin


def run(binary: Path, commit: str, checks: dict[str, Callable[[Node], None]], names: list[str]) -> None:
    found = {file.name for file in sources(commit).iterdir()}
    require_equal("the list of sources", found, {f"{name}.js.txt" for name in checks})
    require(set(names) <= set(checks), f"the checks are {', '.join(checks)}")

    with tempfile.TemporaryDirectory(prefix="rejoin-scripts-") as folder, Cluster(Path(folder), 1, binary) as cluster:
        node = start_with_callers(cluster, binary)
        for name in names or checks:
            checks[name](node)
            print(f"{name}.js of {commit} does what its manual says", flush=True)


def main(usage: str | None, commit: str, checks: dict[str, Callable[[Node], None]]) -> None:
    parser = argparse.ArgumentParser(usage=usage)
    parser.add_argument("binary", type=Path)
    parser.add_argument("checks", nargs="*")
    arguments = parser.parse_args()
    try:
        run(arguments.binary.resolve(), commit, checks, arguments.checks)
    except CheckError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(__doc__, COMMIT, CHECKS)
