"""The plugin's time for one keystroke in a growing text, as tests/documents/bench.js measures it."""

import re

from pages import ROOT, Blocks, Row, table
from plan import Plan
from programs import Programs, output

TYPES = ("yjs", "automerge", "loro")
# The type, the keystrokes so far, and the plugin's milliseconds.
LINE = re.compile(r"^\| (\w+) \| (\d+) \| \S+ \| \S+ \| ([\d.]+) \|", re.MULTILINE)


def measure(programs: Programs, plan: Plan) -> Blocks:
    variables = [f"REJOIN={programs.rejoin}", "REJOIN_NATIVE=none", "REJOIN_SEED=1"]
    printed = output("env", *variables, ROOT / "tests/documents/run", "bench", str(plan.keystrokes))
    times = {(name, int(size)): float(ms) for name, size, ms in LINE.findall(printed)}
    sizes = sorted({plan.keystrokes, *(size for _, size in times)})
    if len(times) != len(TYPES) * len(sizes):
        raise SystemExit(f"a keystroke was not merged:\n{printed}")
    rows: list[Row] = [[size, *(times[name, size] for name in TYPES)] for size in sizes]
    return {"documents": table(["Keystrokes so far", *(f"`{name}`, ms" for name in TYPES)], rows)}
