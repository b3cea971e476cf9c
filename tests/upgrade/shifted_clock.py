"""Sets the wall clock of nodes back to the time of an archive.

Saved trees are used for a day, and a feed keeps its history for at most a year. With today's clock, a node would
rightly drop both, and an archive would test less as it ages.

Invariant: the machine's clock is not touched.
"""

import subprocess
import time
from pathlib import Path

from nodes import Node, require

SOURCE = Path(__file__).with_suffix(".c")


def variables_for(start_seconds: int, folder: Path) -> dict[str, str]:
    """The variables of processes whose clock shows `start_seconds` now. Builds a library in the folder."""
    library = folder / "shifted_clock.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, SOURCE], check=True)
    return {"LD_PRELOAD": str(library), "CLOCK_SHIFT_SECONDS": str(start_seconds - int(time.time()))}


def require_shifted(node: Node, bucket: str) -> None:
    """A binary that is linked statically would ignore the library."""
    shift = int(node.variables["CLOCK_SHIFT_SECONDS"])
    before = time.time()
    node.lines(f"put {bucket} clock now")
    after = time.time()
    written = node.ask(f"get {bucket} clock")["values"][0]["written_at_ms"] / 1000
    require(before - 1 <= written - shift <= after + 1, f"the clock of {node.name} is not shifted by {shift} s")
