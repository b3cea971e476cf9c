"""Packs the files of a stopped cluster, opens them again, and compares two releases' answers about them."""

import json
import re
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nodes import GOLDEN, Cluster, Node

ENGINES = ("redb", "sled")
# Fields that describe a process, a moment or a text for people, and not what is stored.
VOLATILE = {"finding", "is_ready", "usage"}
# Logs, inputs of commands, and the native code that a node compiles again.
LEFT_OUT = re.compile(r".*/(n\d\.log|n\d/plugins/native|plugin\.wasm|operation|schema\.json|[\w-]+\.js)")


def source_of(commit: str, name: str) -> str:
    """A script of a release's manual. Its file ends in `.txt`, so that no formatter or linter changes it."""
    return (GOLDEN / commit / "scripts" / f"{name}.js.txt").read_text()


def pack(folder: Path, archive: Path) -> None:
    def wanted(file: tarfile.TarInfo) -> tarfile.TarInfo | None:
        file.uid, file.gid, file.uname, file.gname = 0, 0, "", ""
        return None if LEFT_OUT.fullmatch(file.name) else file

    # The window of this preset reaches from one node's copy of a plugin to the next.
    with tarfile.open(archive, "w:xz", preset=9) as tar:
        tar.add(folder, ".", filter=wanted)


def unpack(archive: Path, folder: Path) -> None:
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file", archive, "--directory", folder], check=True)


def addresses(cluster: Cluster) -> list[str]:
    return [address for node in cluster.nodes for address in (node.client, node.peer, node.metrics)]


def save_addresses(cluster: Cluster) -> None:
    (cluster.folder / "addresses.json").write_text(json.dumps(addresses(cluster)))


def with_todays_settings(config: str) -> str:
    """Takes the changelog's upgrade steps for the settings that earlier releases' files have."""
    config = re.sub(r"^converge_quiet = .*\n", "", config, flags=re.MULTILINE)
    return re.sub(r"^(\w+)_ms = (\d+)$", r'\1 = "\2ms"', config, flags=re.MULTILINE)


def readdress(folder: Path, binary: Path) -> Cluster:
    """The cluster in an unpacked folder. Its configuration files get new addresses, and the upgrade steps."""
    cluster = Cluster(folder, len(list(folder.glob("n?.toml"))), binary)
    moved = dict(zip(json.loads((folder / "addresses.json").read_text()), addresses(cluster), strict=True))
    # The catalog has the old addresses, and no node is still at one from which the others could learn the new ones.
    routes = "".join(f'{node.name} = "{node.peer}"\n' for node in cluster.nodes)
    for node in cluster.nodes:
        config = re.sub(r"127[\d.]+:\d+", lambda found: moved[found[0]], node.config.read_text())
        node.config.write_text(f"{with_todays_settings(config)}\n[routes]\n{routes}")
    return cluster


def hints(node: Node) -> int:
    return sum(home["count"] for home in node.ask("cluster hints")["homes"])


def stable(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: stable(inner) for name, inner in value.items() if name not in VOLATILE}
    return [stable(inner) for inner in value] if isinstance(value, list) else value


def as_listed_today(plugin: dict[str, Any]) -> dict[str, Any]:
    """The bare name of a shipped plugin means the version inside the binary, and no earlier one."""
    records = Path(__file__).parents[2] / "plugins/bin"
    was_shipped, is_shipped = (plugin["digest"] in (records / name).read_text() for name in ("VERSIONS", "SHA256SUMS"))
    if "references" not in plugin or is_shipped or not was_shipped:
        return plugin
    return {**plugin, "references": [name for name in plugin["references"] if "@" in name]}


def with_todays_upgrades(bucket: dict[str, Any]) -> dict[str, Any]:
    """A bucket is offered an upgrade for each role in which it has an earlier version of a shipped plugin."""
    if "upgrades" not in bucket:
        return bucket
    records = Path(__file__).parents[2] / "plugins/bin"
    ever, today = (set((records / name).read_text().split()) for name in ("VERSIONS", "SHA256SUMS"))
    earlier = [word for word in ever - today if len(word) == 64]
    roles = [role for role in ("resolver", "validator") if any(digest in str(bucket[role]) for digest in earlier)]
    return {**bucket, "upgrades": [{"is_validator": role == "validator"} for role in roles]}


def differences(expected: Any, found: Any, path: str) -> Iterator[str]:
    if path.endswith("bucket list"):
        expected = [with_todays_upgrades(bucket) for bucket in expected]
    if path.endswith("validator_level"):
        # Each of the five levels of 0.5.0 has become one of two.
        expected = {"bytes": "views", "writes": "stored", "outcomes": "stored"}.get(expected, expected)
    if path.endswith("write_tokens"):
        # Tokens have become the default, and no earlier release has recorded that they were off.
        expected = True
    if path.endswith("plugin list"):
        # The releases list plugins in different orders.
        expected, found = (sorted(plugins, key=lambda plugin: plugin["digest"]) for plugins in (expected, found))
        expected = [as_listed_today(plugin) for plugin in expected]
    if isinstance(expected, dict) and isinstance(found, dict):
        for name, inner in expected.items():
            yield from differences(inner, found.get(name, "missing"), f"{path} / {name}")
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for index, pair in enumerate(zip(expected, found, strict=True)):
            yield from differences(pair[0], pair[1], f"{path} / {index}")
    elif expected != found:
        yield f"{path}: was {str(expected)[:200]}, is {str(found)[:200]}"
