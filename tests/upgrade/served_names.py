"""Finds what a running cluster offers: `--json` fields, exit statuses, routes and metrics.

Invariant: a command that fails contributes no names, and says why on standard error.
"""

import json
import re
import shutil
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nodes import ROOT, WAIT_SECONDS_MAX, Cluster, Node, execute

# In this order, each prints its answer with as many fields as it can have. The label before the colon names the answer.
COMMANDS = """
plugin push: plugin push max.wasm
bucket create: bucket create notes --n 2 --r 2 --w 2
bucket create: bucket create scores --n 2 --r 2 --w 2 --resolver max --resolver-limit wall=2s --merge-on-put false
bucket create: bucket create merged --n 2 --r 2 --w 2 --resolver max --resolver-limit wall=2s --merge-on-put true
bucket create: bucket create likes --n 2 --r 2 --w 2 --type counter --collection-separator / --resolver-limit wall=2s
bucket describe: bucket describe likes
bucket set: bucket set notes --value-bytes-warn 1000
bucket describe: bucket describe scores
bucket list: bucket list
put: put notes key one --meta by=anna --content-type text/plain
put: put notes key two
put: put notes single value
put: put notes gone value
put: put scores key 1
put: put scores key 2
put: put merged key 1
put: put merged key 2
put --dry-run: put merged key 3 --dry-run
delete: delete notes gone
get: get notes key --siblings
get: get scores key --siblings
keys: keys notes
apply: apply likes anna/1 {"increment":1} --ttl 1h
get: get likes anna/1
scan: scan likes --values
export: export likes --out likes.jsonl
import: import likes likes.jsonl
bucket set: bucket set notes --changes 1d
export --follow: export notes --follow --until-caught-up
bucket set: bucket set likes --changes 1d
export --follow: export likes --follow --until-caught-up
bucket describe: bucket describe notes
explain: explain notes key
explain: explain merged key
bucket conflicts: bucket conflicts notes
inbox list: inbox list notes
inbox claim: inbox claim notes key --owner anna
plugin list: plugin list
plugin inspect: plugin inspect max
plugin stats: plugin stats
plugin test: plugin test max.wasm
plugin new: plugin new project --lang wat
plugin pause: plugin pause scores
plugin resume: plugin resume scores
plugin activate: plugin activate notes max --merge-on-put false
plugin history: plugin history notes
plugin rollback: plugin rollback notes
plugin unmerge: plugin unmerge notes --dry-run
plugin shadow: plugin shadow scores max --fuel 60000000
plugin shadow-report: plugin shadow-report scores --replay
backup create: backup create --out all.backup
backup verify: backup verify all.backup
backup restore: backup restore all.backup
cluster status: cluster status
cluster ring: cluster ring
cluster preference: cluster preference notes key
cluster record: cluster record merged key
cluster repair: cluster repair
cluster hints: cluster hints
cluster transfers: cluster transfers
cluster reap: cluster reap
cluster scrub: cluster scrub
cluster members: cluster members
cluster accept-loss: cluster accept-loss
cluster policy: cluster policy --auto-join false
cluster resize: cluster resize n1 --weight 2
bucket remove: bucket remove merged --force
cert authority: cert authority --out ca
cert node: cert node n1 --host localhost --authority ca --out n1-certificates
cert client: cert client shop --authority ca --out shop
cert revoke: cert revoke --client shop --authority ca
token new: token new shop --expires 1d
"""
# These fields are named after buckets, and appear only once the node has counted their keys.
COUNTED_BUCKETS = "json cluster status: .usage."
FAILURES = ("token check missing.toml", "get", "get notes missing", "get nowhere key", "put notes key value --w 9")


def served_names(binary: Path) -> set[str]:
    with tempfile.TemporaryDirectory(prefix="rejoin-names-") as folder, Cluster(Path(folder), 2, binary) as cluster:
        shutil.copy(ROOT / "plugins/bin/max.wasm", folder)
        cluster.configure("redb")
        cluster.start(binary)
        node = cluster.nodes[0]
        return {*answers(cluster), *metrics(node), *routes(node), *failures(cluster)}


def answers(cluster: Cluster) -> Iterator[str]:
    for row in COMMANDS.strip().splitlines():
        label, _, line = row.partition(": ")
        done = cluster.nodes[0].run(line)
        if done.returncode:
            print(f"`{line}` exits {done.returncode}: {done.stderr.strip()}", file=sys.stderr)
            continue
        for printed in done.stdout.splitlines():
            names = (f"json {label}: {field}" for field in fields(json.loads(printed), ""))
            yield from (name for name in names if not name.startswith(COUNTED_BUCKETS))
        if label in ("plugin push", "bucket create", "bucket set", "plugin activate", "plugin rollback"):
            cluster.settle()


def fields(value: Any, path: str) -> Iterator[str]:
    """The path of each field, and also its type unless it is null."""
    if path and not path.endswith("[]"):
        yield path
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields(inner, f"{path}[]")
    elif value is not None:
        kind = {str: "string", bool: "boolean"}.get(type(value), "number")
        yield f"{path} is a {kind}"


def failures(cluster: Cluster) -> Iterator[str]:
    node = cluster.nodes[0]
    for line in FAILURES:
        yield f"exit {node.run(line).returncode}: {line}"
    refusal = node.run("get nowhere key").stderr
    if refusal.startswith("{"):
        yield from (f"json an error: {field}" for field in fields(json.loads(refusal), ""))
    raw = execute(node.command, "--server", f"http://{node.client}", "get", "notes", "key", "--raw")
    yield f"exit {raw.returncode}: get --raw of siblings"
    cluster.nodes[1].kill()
    node.kill()
    yield f"exit {node.run('get notes key').returncode}: get at a node that is down"


def fetch(address: str, path: str) -> str | None:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(f"http://{address}{path}", timeout=WAIT_SECONDS_MAX) as response:
            return str(response.read().decode(errors="replace"))
    except (urllib.error.URLError, OSError, ValueError):
        return None


def metrics(node: Node) -> Iterator[str]:
    page = fetch(node.metrics, "/metrics") or ""
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", page, re.MULTILINE):
        yield f"metric {name} is a {kind}"
        labels = re.search(rf"^{name}(?:_count)?\{{(.*)\}}", page, re.MULTILINE)
        yield from (f"metric {name} by {label}" for label in re.findall(r"(\w+)=", labels[1] if labels else ""))


def routes(node: Node) -> Iterator[str]:
    for address, paths in (
        (node.metrics, ("/livez", "/metrics", "/readyz", "/startupz")),
        (node.client, ("/console/", "/v1/openapi.json")),
    ):
        yield from (f"route GET {path}" for path in paths if fetch(address, path) is not None)
    for path, methods in json.loads(fetch(node.client, "/v1/openapi.json") or "{}").get("paths", {}).items():
        shared = methods.pop("parameters", [])
        for method, operation in methods.items():
            route = f"route {method.upper()} {path}"
            yield route
            for parameter in shared + operation.get("parameters", []):
                if parameter["in"] != "path":
                    yield f"{route} with {parameter['in']} {parameter['name']}"
