"""Builds or installs the programs that benches/figures runs, unless the environment names them."""

import functools
import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from pages import ROOT

PREVIOUS = "0.4.0"
PREVIOUS_COMMIT = "5071c5f3"
BUILD = "--release --features jemalloc"
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"))
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", CACHE / "rejoin/target")).absolute()


class Programs:
    def __init__(self) -> None:
        self.etcd = named("ETCD") or output(ROOT / ".ci/install", "etcd", "conda=etcd=3.4.16")
        self.mongod = named("MONGOD") or output(ROOT / ".ci/install", "mongod", "conda=mongodb=8.3.7")
        self.load = output(ROOT / "benches/go_load/build")
        self.rejoin = named("REJOIN") or build(ROOT, TARGET)

    @functools.cached_property
    def previous(self) -> str:
        return named("REJOIN_PREVIOUS") or build_previous()

    def other_stores(self) -> str:
        clients = json.loads(output(self.load, '{"mode": "versions"}'))
        return (
            f"etcd {version(self.etcd)} with the Go client {clients['etcd']}, "
            f"and MongoDB {version(self.mongod)} with the Go driver {clients['MongoDB']}"
        )


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


def version(program: str) -> str:
    return str(re.findall(r"\d+\.\d+\.\d+", output(program, "--version"))[0])


def named(variable: str) -> str | None:
    if not (name := os.environ.get(variable)):
        return None
    if not (path := shutil.which(name)):
        raise SystemExit(f"{variable} names {name}, which is not a program")
    return os.path.abspath(path)


def build(sources: Path, target: Path) -> str:
    command = ["cargo", "build", "--locked", "--bin=rejoin", f"--target-dir={target}", *BUILD.split()]
    subprocess.run(command, cwd=sources, check=True)
    return str(target / "release/rejoin")


def build_previous() -> str:
    """With the release's own lock file, since a newer dependency can be the cause of a regression."""
    binary = TARGET / "released" / PREVIOUS_COMMIT / "rejoin-optimised"
    if not binary.exists():
        binary.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=binary.parent) as folder:
            archive = subprocess.check_output(["git", "archive", PREVIOUS_COMMIT], cwd=ROOT)
            subprocess.run(["tar", "--extract", "--directory", folder], input=archive, check=True)
            os.rename(build(Path(folder), Path(folder, "target")), binary)
    return str(binary)
