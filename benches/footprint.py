"""What a store reads, writes and occupies, and whether the disk has space for a run."""

import contextlib
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path

# An idle cluster uses less than this share of a core.
IDLE_CORES = 0.15
SETTLE_SECONDS_MAX = 120


def io_bytes(process: int, field: str) -> int:
    """`rchar` includes reads from the system's cache. A process inherits the counts of children that have ended."""
    fields = dict(line.split(": ") for line in Path(f"/proc/{process}/io").read_text().splitlines())
    return int(fields[field])


def folder_bytes(folder: Path) -> int:
    total = 0
    for file in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # Compaction removes files meanwhile.
            total += file.stat().st_blocks * 512
    return total


def settle(cpu_seconds: Callable[[], float]) -> None:
    """Waits for the work that a load leaves behind, such as compaction, so that it counts towards that load."""
    for _ in range(SETTLE_SECONDS_MAX):
        before = cpu_seconds()
        time.sleep(1)
        if cpu_seconds() - before < IDLE_CORES:
            return
    print(f"the nodes are still busy after {SETTLE_SECONDS_MAX} s, which affects the next figures", file=sys.stderr)


def peak_bytes(storage: str, compressed_bytes: int) -> int:
    """A generous estimate of a node's folder, with space for compaction."""
    return compressed_bytes * (2 if storage == "rocksdb" else 3)


def require_disk(needed_bytes: int) -> None:
    total, _, free = shutil.disk_usage(".")
    needed_bytes += total // 20  # A node refuses values once less than this is free.
    if free < needed_bytes:
        raise SystemExit(f"this needs {needed_bytes / 1e9:.0f} GB in the working folder, which has {free / 1e9:.0f} GB")
