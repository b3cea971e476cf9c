"""What a release stored opens whole: data folders, configuration files, backups and the contexts of clients.

usage: golden.py BINARY [ARCHIVE...]     checks the binary against these archives, or all in tests/golden
       golden.py --write COMMIT BINARY   makes the archives of a release with its binary; never replaces one

An archive holds the files of a stopped cluster, and the release's own answers about them. A later release must give
the same answers; it may add fields. This file has the archives of plain buckets. typed_archive.py and
changing_members.py have the others.

Invariant: each node is first read alone, so that repair hides nothing.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import changing_members
import full_stop
import typed_archive
from archives import ENGINES, differences, hints, pack, readdress, save_addresses, stable, unpack
from edit_data import EDITS
from nodes import GOLDEN, ROOT, CheckError, Cluster, Node, execute, require, until
from rule_data import RULES
from script_data import SCRIPTS
from storage_data import STORAGE
from typed_data import SCENARIOS
from validator_data import VALIDATORS

# The fourth node has left.
MEMBERS = 3
# Longer than what either engine stores in one piece.
LARGE = "0123456789abcdef" * 12_800
CART = '{"items":{"milk":1}}'
KEYS = {
    "notes": ["plain", "siblings", "deleted", "large", "expired", "held", "schlüssel", "hinted"],
    "latest": ["word"],
    "merged": ["score"],
    "viewed": ["score"],
    "paused": ["score"],
    "carts": ["anna"],
    "reused": ["before", "after"],
    "tuned": ["lasting"],
}


def fill(cluster: Cluster, commit: str) -> dict[str, str]:
    """Stores one of each kind of record. Returns the contexts that a client holds."""
    first, second, third, fourth = cluster.nodes
    wall = "wall=2s"

    def edit(line: str) -> None:
        first.lines(line)
        cluster.settle()

    def push(name: str) -> None:
        words = ["git", "show", f"{commit}:plugins/bin/{name}.wasm"]
        (cluster.folder / "plugin.wasm").write_bytes(subprocess.check_output(words, cwd=ROOT))
        edit("plugin push plugin.wasm")

    def put(line: str, node: Node = first, stdin: str = "") -> str:
        return str(node.ask(f"put {line} --w 3", stdin=stdin)["context"])

    first.lines(f"cluster leave n4 --commit {first.ask('cluster leave n4')['plan']}")
    until("n4 has left", lambda: {"node": "n4", "role": "past"} in roles(first))
    fourth.kill()
    edit("cluster policy --paused true --auto-join false")
    for name in ("max", "last-writer", "cart-validator"):
        push(name)
    push("pn-counter")
    edit("plugin remove pn-counter")

    resolver = f"--resolver max --resolver-limit {wall}"
    for line in (
        "notes",
        "latest --last-write-wins",
        f"merged {resolver} --merge-on-put true --retain-merges 8 --retain 30d",
        f"viewed --resolver last-writer --resolver-limit {wall} --merge-on-put false",
        f"paused {resolver} --merge-on-put false",
        f"carts --validator cart-validator --validator-limit {wall}",
        "reused",
        "removed",
        "tuned --r 1 --w 3 --pr 1 --pw 2 --ack buffered --dw 1 --value-bytes-max 5000 --value-bytes-warn 4000"
        " --ancestors 2",
    ):
        edit(f"bucket create {line}")
    edit("plugin activate viewed max --merge-on-put false")
    edit("plugin shadow viewed last-writer --percent 10")
    edit("plugin pause paused")
    put("reused before old")
    put("removed key old")
    edit("bucket remove reused --force")
    edit("bucket remove removed --force")
    edit("bucket create reused")
    put("reused after new")

    (cluster.folder / "backup").mkdir()
    first.lines("backup create --out backup --incremental")
    put("notes plain milk --content-type text/plain --meta colour=red")
    put("notes siblings left")
    put("notes siblings right", second)
    first.lines(f"delete notes deleted --w 3 --context {put('notes deleted soon')}")
    put("notes large -", stdin=LARGE)
    put("notes expired soon --ttl 1ms")
    put("notes schlüssel wert")
    put("notes held seen")
    contexts = {"get": first.ask("get notes held --r 3")["context"], "put": put("notes held written", second)}
    put("notes held unseen", third)
    for value in ("3", "20", "7"):
        for bucket in ("merged", "viewed", "paused"):
            put(f"{bucket} score {value}")
    put("latest word first")
    put("latest word last")
    put(f"carts anna {CART}")
    draft = put("tuned lasting draft")
    put(f"tuned lasting final --context {draft} --ttl 3650d")
    first.lines("backup create --out backup --incremental")

    third.kill()
    until("two nodes take a write", lambda: first.lines("put notes hinted missed --replace"))
    until("a hint is kept", lambda: hints(first) + hints(second))
    first.stop()
    second.kill()
    return contexts


def roles(node: Node) -> list[dict[str, str]]:
    return [{"node": each["node"], "role": each["role"]} for each in node.ask("cluster members")["nodes"]]


def read_alone(node: Node) -> dict[str, Any]:
    lines = ["bucket list", "plugin list", "plugin history viewed", "plugin history paused"]
    lines += [f"cluster record {bucket} {key}" for bucket, keys in KEYS.items() for key in keys]
    answers = {line: stable(node.lines(line)) for line in lines}
    members = [each["node"] for each in roles(node) if each["role"] == "member"]
    return answers | {"members": members, "policy": node.ask("cluster members")["policy"], "hints": hints(node)}


def require_values(node: Node, *, is_restored: bool) -> None:
    """What `fill` wrote, as clients read it. `tuned/lasting` is missing because it expires some day."""
    expected = {
        ("notes", "plain"): ["milk"],
        ("notes", "siblings"): ["left", "right"],
        ("notes", "deleted"): [],
        ("notes", "large"): [LARGE],
        ("notes", "expired"): [],
        ("notes", "held"): ["seen", "unseen", "written"],
        ("notes", "schlüssel"): ["wert"],
        ("notes", "hinted"): [] if is_restored else ["missed"],
        ("latest", "word"): ["last"],
        ("merged", "score"): ["20"],
        ("viewed", "score"): ["20"],
        ("carts", "anna"): [CART],
        ("reused", "before"): [],
        ("reused", "after"): ["new"],
    }
    if not is_restored:
        expected["paused", "score"] = ["20", "3", "7"]
    for (bucket, key), wanted in expected.items():
        found = node.texts(bucket, key, "--r 3")
        require(found == wanted, f"{bucket}/{key} is {str(found)[:200]}, not {str(wanted)[:200]}")


def reopen(archive: Path, folder: Path, binary: Path) -> Cluster:
    unpack(archive, folder)
    return readdress(folder, binary)


def read_each_alone(cluster: Cluster, binary: Path) -> dict[str, Any]:
    answers = {}
    for node in cluster.nodes[:MEMBERS]:
        node.start(binary)
        node.wait_until_up()
        answers[node.name] = read_alone(node)
        node.stop()
    return answers


def check(archive: Path, binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as name:
        folder = Path(name)
        with reopen(archive, folder, binary) as cluster:
            expected = json.loads((folder / "answers.json").read_text())
            changed = list(differences(expected, read_each_alone(cluster, binary), archive.name))
            require(not changed, "\n".join(changed))

            full_stop.start(cluster, binary, MEMBERS)
            first, _, third, _ = cluster.nodes
            until("the hint is delivered", lambda: third.ask("cluster record notes hinted")["siblings"])
            require_values(third, is_restored=False)
            contexts = json.loads((folder / "contexts.json").read_text())
            for kind, wanted in (
                ("get", ["after-get", "unseen", "written"]),
                ("put", ["after-get", "after-put", "unseen"]),
            ):
                third.lines(f"put notes held after-{kind} --w 3 --context {contexts[kind]}")
                found = first.texts("notes", "held", "--r 3")
                require(found == wanted, f"the context of a {kind} replaces what it saw")
            require(first.ask("put merged score 15 --w 3")["merged"]["value"] == "20", "a put is merged")
            require("not-json" in first.run("put carts anna nonsense").stderr, "the validator refuses")
            first.lines("token check access.toml")

        with Cluster(folder / "restored", MEMBERS, binary) as cluster:
            cluster.configure(archive.name.partition(".")[0])
            cluster.start(binary)
            cluster.nodes[0].lines("backup verify ../backup")
            cluster.nodes[0].lines("backup restore ../backup")
            cluster.settle()
            require_values(cluster.nodes[1], is_restored=True)


def write(archive: Path, binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as name:
        folder, copy, packed = Path(name) / "written", Path(name) / "copy", Path(name) / archive.name
        with Cluster(folder, MEMBERS + 1, binary) as cluster:
            cluster.configure(archive.name.partition(".")[0])
            cluster.start(binary)
            contexts = fill(cluster, archive.parent.name)
        token = json.loads(execute(binary, "--json", "token", "new", "operator").stdout)
        (folder / "access.toml").write_text(
            f'[callers.operator]\nadmin = true\ntokens = [{{ sha256 = "{token["sha256"]}" }}]\n'
        )
        (folder / "access.toml").chmod(0o600)
        (folder / "contexts.json").write_text(json.dumps(contexts))
        save_addresses(cluster)
        shutil.rmtree(folder / cluster.nodes[MEMBERS].name)
        pack(folder, packed)
        # The answers come from a copy, so that the archive has the folders as the stop or the kill left them.
        copy.mkdir()
        with reopen(packed, copy, binary) as cluster:
            (folder / "answers.json").write_text(json.dumps(read_each_alone(cluster, binary), indent=1))
        pack(folder, packed)
        shutil.copy(packed, archive)


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--write", metavar="COMMIT")
    parser.add_argument("binary", type=Path)
    parser.add_argument("archives", type=Path, nargs="*")
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()

    scenarios = (*SCENARIOS, STORAGE, SCRIPTS, RULES, EDITS, VALIDATORS)
    typed = {f"{scenario.name}.tar.xz": scenario for scenario in scenarios}
    if arguments.write:
        folder = GOLDEN / arguments.write
        folder.mkdir(exist_ok=True)
        for name in (*(f"{engine}.tar.xz" for engine in ENGINES), changing_members.ARCHIVE, *typed):
            if (folder / name).exists():
                continue
            if name in typed:
                typed_archive.write(folder / name, typed[name], binary)
            elif name == changing_members.ARCHIVE:
                changing_members.write(folder / name, binary)
            else:
                write(folder / name, binary)
            print(f"wrote {folder / name}", flush=True)
        return
    archives = arguments.archives or sorted(GOLDEN.glob("*/*.tar.xz"))
    require(archives, f"{GOLDEN} has no archives")
    for archive in archives:
        if archive.name in typed:
            typed_archive.check(archive, typed[archive.name], binary)
        elif archive.name == changing_members.ARCHIVE:
            changing_members.check(archive, binary)
        else:
            check(archive, binary)
        print(f"{archive.parent.name}/{archive.name} opens whole", flush=True)


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
