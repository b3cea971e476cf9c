"""Writes and checks the archives with typed buckets and zones, which releases have from 0.2.0 on.

Each is a `Scenario` of one of the files *_data.py.

An archive has a folder for each engine, so that it holds each plugin once. Its two zones were last written while
the other was down: they have concurrent states, and hints for each other.

Invariant: anti-entropy is off, and no key is read before its replicas agree, so only the stored hints can join them.
"""

import json
import shutil
import tempfile
import time
from pathlib import Path
from typing import Any

import full_stop
import shifted_clock
from archives import ENGINES, differences, hints, pack, readdress, save_addresses, stable, unpack
from nodes import Cluster, require, until
from typed_data import Held, Scenario

ZONES = 2


def fill(cluster: Cluster, scenario: Scenario, binary: Path) -> Held:
    first = cluster.nodes[0]
    held: Held = {}
    for data in scenario.data:
        data.create(first)
    cluster.settle()
    for data in scenario.data:
        data.write(cluster, held)
    first.lines("backup create --out backup/ --incremental")
    for data in scenario.data:
        data.write_more(first, held)
    first.lines("backup create --out backup/ --incremental")
    for data in scenario.data:
        data.before_cut(cluster)

    for node in cluster.nodes:
        node.stop()
    for index, side in enumerate(("left", "right")):
        zone = cluster.nodes[index::ZONES]
        for node in zone:
            node.start(binary)
        cluster.settle()
        for data in scenario.data:
            data.write_in_cut(zone[0], side, held)
        until("hints are kept", lambda: sum(map(hints, cluster.running())) >= len(split_keys(scenario)))
        # No write has waited for these hints, so a crash could lose the last ones.
        for node in zone:
            node.stop()
    held["stopped_at_seconds"] = int(time.time()) + 1
    return held


def keys(scenario: Scenario) -> list[str]:
    return [key for data in scenario.data for key in data.records()]


def split_keys(scenario: Scenario) -> list[str]:
    return [key for key in keys(scenario) if key.endswith("split")]


def read_each_alone(cluster: Cluster, scenario: Scenario, binary: Path) -> dict[str, Any]:
    lines = ["bucket list", "plugin list", *(f"cluster record {key}" for key in keys(scenario))]
    answers = {}
    for node in cluster.nodes:
        node.start(binary)
        node.wait_until_up()
        zones = {each["node"]: each["zone"] for each in node.ask("cluster members")["nodes"]}
        answers[node.name] = {line: stable(node.lines(line)) for line in lines} | {"hints": hints(node), "zones": zones}
        for data in scenario.data:
            data.check_alone(node)
        node.stop()
    return answers


def replicas_agree(cluster: Cluster, key: str) -> bool:
    records = [node.ask(f"cluster record {key}") for node in cluster.nodes]
    return len({record["object_hash"] for record in records if record["siblings"]}) == 1


def start_empty(cluster: Cluster, binary: Path, engine: str) -> None:
    cluster.configure(engine, zones=ZONES)
    for node in cluster.nodes:
        node.config.write_text(f'anti_entropy_interval = "0"\n{node.config.read_text()}')
    cluster.start(binary)


def reopen(folder: Path, scenario: Scenario, binary: Path, held: Held) -> Cluster:
    cluster = readdress(folder, binary)
    if scenario.keeps_its_time:
        variables = shifted_clock.variables_for(held["stopped_at_seconds"] + 1, folder)
        for node in cluster.nodes:
            node.variables = variables
    return cluster


def check_folder(folder: Path, scenario: Scenario, binary: Path) -> None:
    held = json.loads((folder / "held.json").read_text())
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as copy:
        shutil.copytree(folder, copy, dirs_exist_ok=True)
        with reopen(Path(copy), scenario, binary, held) as cluster:
            for data in scenario.data:
                data.check_stopped(cluster)
            for data in scenario.data:
                data.check_copy(cluster)

    with reopen(folder, scenario, binary, held) as cluster:
        expected = json.loads((folder / "answers.json").read_text())
        changed = list(differences(expected, read_each_alone(cluster, scenario, binary), folder.name))
        require(not changed, "\n".join(changed))
        full_stop.start(cluster, binary, scenario.members)
        until("the hints are delivered", lambda: not any(map(hints, cluster.nodes)))
        for key in split_keys(scenario):
            until(f"the replicas of {key} agree", lambda key=key: replicas_agree(cluster, key))
        for data in scenario.data:
            data.check_reopened(cluster.nodes[-1], held)
            data.check(cluster.nodes[-1], held)


def check_backups(folder: Path, scenario: Scenario, binary: Path) -> None:
    held = json.loads((folder / "held.json").read_text())
    with Cluster(folder / "restored", scenario.members, binary) as cluster:
        start_empty(cluster, binary, folder.name)
        cluster.nodes[0].lines("backup restore ../backup")
        cluster.settle()
        for data in scenario.data:
            data.check(cluster.nodes[-1], held)


def compile_once(folders: list[Path], binary: Path) -> None:
    """Compiling takes most of the time, so all nodes get the native code that a copy of the first has made."""
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as copy:
        shutil.copytree(folders[0], copy, dirs_exist_ok=True)
        with readdress(Path(copy), binary) as cluster:
            cluster.start(binary, 1)
            cluster.nodes[0].stop()
        for folder in folders:
            for plugins in folder.glob("n?/plugins"):
                shutil.copytree(Path(copy, "n1/plugins/native"), plugins / "native", dirs_exist_ok=True)


def check(archive: Path, scenario: Scenario, binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as name:
        unpack(archive, Path(name))
        compile_once([Path(name, engine) for engine in ENGINES], binary)
        for engine in ENGINES:
            check_folder(Path(name, engine), scenario, binary)
        for engine in scenario.restored:
            check_backups(Path(name, engine), scenario, binary)


def write_folder(folder: Path, scenario: Scenario, binary: Path) -> None:
    with Cluster(folder, scenario.members, binary) as cluster:
        start_empty(cluster, binary, folder.name)
        (folder / "held.json").write_text(json.dumps(fill(cluster, scenario, binary)))
    save_addresses(cluster)
    # The answers come from a copy, so that the archive has the folders as the stop left them.
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as copy:
        shutil.copytree(folder, copy, dirs_exist_ok=True)
        with readdress(Path(copy), binary) as cluster:
            (folder / "answers.json").write_text(json.dumps(read_each_alone(cluster, scenario, binary), indent=1))


def write(archive: Path, scenario: Scenario, binary: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="rejoin-golden-") as name:
        for engine in ENGINES:
            write_folder(Path(name) / engine, scenario, binary)
        pack(Path(name), archive)
