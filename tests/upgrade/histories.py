"""What is done to a key of each shipped type before and after an upgrade, and the views that must result.

Invariant: the expected views follow from docs/data-types.md, and are not recorded from any binary.
"""

import dataclasses
import functools
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from nodes import ROOT, execute, require


@dataclasses.dataclass(frozen=True)
class History:
    """Operations, each with the view after it. `left` and `right` are concurrent, and `later` follows the upgrade."""

    type: str
    first: Any
    first_view: Any
    left: Any
    right: Any
    merged_view: Any
    later: Any
    later_view: Any

    def encode(self, operation: Any, view: bytes) -> bytes:
        return json.dumps(operation).encode()

    def decode(self, view: bytes) -> Any:
        return json.loads(view)


class DocumentHistory(History):
    """An operation is a position, a length to remove and a text to insert. The library itself makes the update."""

    def encode(self, operation: Any, view: bytes) -> bytes:
        return bytes.fromhex(run_library(self.type, view.hex(), *map(str, operation)))

    def decode(self, view: bytes) -> Any:
        return run_library(self.type, view.hex())


TYPES = [
    History("counter", {"increment": 1}, 1, {"increment": 20}, {"increment": -300}, -279, {"increment": 4000}, 3721),
    History("max", {"offer": 5}, 5, {"offer": 7.5}, {"offer": 6}, 7.5, {"offer": 8}, 8),
    History("min", {"offer": "text"}, "text", {"offer": 3}, {"offer": -2}, -2, {"offer": -2.5}, -2.5),
    History(
        "set",
        first={"add": ["a", "b", 1]},
        first_view=[1, "a", "b"],
        left={"remove": ["a", "b"]},
        right={"add": ["a", "c"]},
        merged_view=[1, "a", "c"],
        later={"remove": ["a"], "add": ["b"]},
        later_view=[1, "b", "c"],
    ),
    History(
        "cart",
        first={"add": {"milk": 2, "tea": 1}},
        first_view={"items": {"milk": 2, "tea": 1}},
        left={"remove": ["milk"], "set": {"tea": 3}},
        right={"add": {"milk": 1}, "set": {"tea": 5}},
        merged_view={"items": {"milk": 1, "tea": 5}},
        later={"add": {"milk": 3}, "remove": ["tea"]},
        later_view={"items": {"milk": 4}},
    ),
    History(
        "map",
        first={"set": {"name": "Ann", "old": True}, "increment": {"visits": 1}, "add": {"tags": ["a", "b"]}},
        first_view={"name": "Ann", "old": True, "visits": 1, "tags": ["a", "b"]},
        left={"remove": ["old"], "increment": {"visits": 2}, "update": {"home": {"set": {"city": "Oslo"}}}},
        right={"discard": {"tags": ["a"]}, "increment": {"visits": 4}, "update": {"home": {"set": {"floor": 3}}}},
        merged_view={"name": "Ann", "visits": 7, "tags": ["b"], "home": {"city": "Oslo", "floor": 3}},
        later={"set": {"name": "Anna"}, "increment": {"visits": 8}, "update": {"home": {"remove": ["floor"]}}},
        later_view={"name": "Anna", "visits": 15, "tags": ["b"], "home": {"city": "Oslo"}},
    ),
]
# `right` is written after `left`. In a `map`, "processing" would win.
LWW_MAP = History(
    "lww-map",
    first={"set": {"status": "placed", "old": True}, "increment": {"visits": 1}, "add": {"tags": ["a"]}},
    first_view={"status": "placed", "old": True, "visits": 1, "tags": ["a"]},
    left={"set": {"status": "processing"}, "remove": ["old"], "update": {"home": {"set": {"city": "Trondheim"}}}},
    right={"set": {"status": "shipped"}, "increment": {"visits": 2}, "update": {"home": {"set": {"city": "Oslo"}}}},
    merged_view={"status": "shipped", "visits": 3, "tags": ["a"], "home": {"city": "Oslo"}},
    later={"set": {"status": "done"}, "increment": {"visits": 4}, "discard": {"tags": ["a"]}},
    later_view={"status": "done", "visits": 7, "home": {"city": "Oslo"}},
)
# The script of docs/scripts.md.
TOP_TEN = History(
    "top-ten",
    first={"player": "ann", "score": 7},
    first_view=[{"player": "ann", "score": 7}],
    left={"player": "bo", "score": 12},
    right={"player": "ann", "score": 9},
    merged_view=[{"player": "bo", "score": 12}, {"player": "ann", "score": 9}],
    later={"player": "ann", "score": 20},
    later_view=[{"player": "ann", "score": 20}, {"player": "bo", "score": 12}],
)
DOCUMENTS = [
    DocumentHistory(name, (0, 0, "a b c"), "a b c", (0, 1, "ü"), (5, 0, " 🙂"), "ü b c 🙂", (2, 1, "B"), "ü B c 🙂")
    for name in ("yjs", "automerge", "loro")
]


@functools.cache
def run_library(*words: str) -> str:
    done = execute(Path("node"), str(install_libraries()), *words)
    require(done.returncode == 0, f"the client of {words[0]} fails: {done.stderr[-1000:]}")
    return done.stdout


@functools.cache
def install_libraries() -> Path:
    """Returns the script. It runs in the target folder, since tests/documents may be installing at the same time."""
    if not shutil.which("npm"):
        print("the clients of Yjs, Automerge and Loro need npm", file=sys.stderr)
        sys.exit(77)
    cache = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"))
    folder = Path(os.environ.get("CARGO_TARGET_DIR", cache / "rejoin/target")) / "clients/documents"
    folder.mkdir(parents=True, exist_ok=True)
    for name in ("package.json", "package-lock.json", "clients.js"):
        shutil.copy(ROOT / "tests/documents" / name, folder)
    subprocess.run(["npm", "ci", "--silent", "--prefer-offline", "--no-audit", "--no-fund"], cwd=folder, check=True)
    return Path(shutil.copy(ROOT / "tests/upgrade/documents.mjs", folder))
