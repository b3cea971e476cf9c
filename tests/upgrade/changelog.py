"""Finds the names that CHANGELOG.md gives up in the coming release."""

import functools
import re

from nodes import GOLDEN, ROOT

ADVICE = (
    "A name of the latest release may go only if users gain by it. In that case, quote it in backticks in the section "
    "of CHANGELOG.md for the coming release, with the upgrade step."
)


@functools.cache
def quoted() -> str:
    """The code spans above the heading of the latest release."""
    version = (GOLDEN / "releases.txt").read_text().split()[-1]
    text = (ROOT / "CHANGELOG.md").read_text()
    coming = text[: text.index(f"\n## {version} ")].partition("\n## ")[2]
    return "\n".join(re.findall(r"`([^`]+)`", coming))


def is_announced(word: str) -> bool:
    return bool(re.search(rf"(?<![\w-]){re.escape(word)}(?![\w-])", quoted()))
