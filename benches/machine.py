"""What this machine is, and how much CPU other processes take from a benchmark."""

import contextlib
import os
import platform
import re
import time
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
PF_KTHREAD = 0x200000


class Neighbours:
    """Counts from its creation. Create and read it while this process has no children, which would count as others."""

    def __init__(self) -> None:
        self.begun = time.monotonic()
        self.others = others_seconds()
        self.stolen = stolen_seconds()

    def seconds(self) -> float:
        return time.monotonic() - self.begun

    def cores(self) -> float:
        return (others_seconds() - self.others) / self.seconds()

    def __str__(self) -> str:
        stolen = (stolen_seconds() - self.stolen) / self.seconds()
        return f"in {self.seconds():.0f} s, other processes took {self.cores():.2f} cores, and the host {stolen:.2f}"


def describe() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    cores = len(os.sched_getaffinity(0))
    return f"Linux, {cores} cores ({model[1] if model else platform.machine()}), {memory:.0f} GiB"


def stat(process: Path) -> list[str]:
    """The fields that follow the name, beginning with the state."""
    return (process / "stat").read_text().rsplit(") ", 1)[1].split()


def cpu_with_children(process: Path) -> float:
    return sum(map(int, stat(process)[11:15])) / TICKS_PER_SECOND


def others_seconds() -> float:
    """A process that has ended counts with its parent. Kernel threads are left out, because they do our own I/O."""
    total = 0.0
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if int(process.name) != os.getpid() and not int(stat(process)[6]) & PF_KTHREAD:
                total += cpu_with_children(process)
    return total


def stolen_seconds() -> float:
    return int(Path("/proc/stat").read_text().split()[8]) / TICKS_PER_SECOND
