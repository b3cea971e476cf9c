"""Formats figures, and writes them between the comments `figures: NAME` and `/figures` of the manual.

Invariant: writing one table changes no other.
"""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from statistics import median

from local_cluster import number

ROOT = Path(__file__).resolve().parent.parent
PAGES = [ROOT / "README.md", ROOT / "docs/performance.md"]
BLOCK = re.compile(r"<!-- figures: (\S+) -->\n(.*?)<!-- /figures -->", re.DOTALL)
# A smaller ratio to the previous release is within the noise.
REGRESSION = 1.1
WORSE = "(worse)"

Row = Sequence[str | float]
# Markdown, by the name of its place.
Blocks = dict[str, str]


def table(head: Row, rows: Iterable[Row]) -> str:
    def line(row: Row) -> str:
        return f"| {' | '.join(cell if isinstance(cell, str) else number(cell) for cell in row)} |"

    return "\n".join([line(head), "|---" * len(head) + "|", *map(line, rows)])


def ratio(rounds: Iterable[float], baseline: Iterable[float]) -> str:
    """The median of the rounds' own ratios, which a drift in the machine's speed hardly affects."""
    return f"{median(own / other for own, other in zip(rounds, baseline, strict=True)):.2f}"


def change(today: Iterable[float], previous: Iterable[float]) -> str:
    figure = ratio(today, previous)
    return f"**{figure} {WORSE}**" if float(figure) > REGRESSION else figure


def read() -> Blocks:
    return {name: text.strip() for page in PAGES for name, text in BLOCK.findall(page.read_text())}


def write(blocks: Blocks) -> None:
    old = read()
    if missing := blocks.keys() - old.keys():
        raise SystemExit(f"no page has a place for {', '.join(missing)}")
    new = old | blocks
    for page in PAGES:
        page.write_text(BLOCK.sub(lambda match: block(match[1], new[match[1]]), page.read_text()))


def block(name: str, text: str) -> str:
    return f"<!-- figures: {name} -->\n\n{text}\n\n<!-- /figures -->"
