"""Checks that every guarantee in docs/reference/guarantees.md links to a test that exists.

A link has the test function's name as its text, and its file as its target.
"""

import re
from collections.abc import Iterator

from pages import REPOSITORY

PAGE = "docs/reference/guarantees.md"
TABLE = re.compile(r"^\| Guarantee \| Test \|\n\|[-|]+\n((?:\|.*\n)+)", re.MULTILINE)
LINK = re.compile(r"\[`(\w+)`\]\(\.\./\.\./([^)]+)\)")


def has_test(path: str, name: str) -> bool:
    file = REPOSITORY / path
    test = rf"#\[(?:tokio::)?test\b.*\n(?:\s*#\[.*\n)*\s*(?:async )?fn {name}\("
    return file.is_file() and re.search(test, file.read_text()) is not None


def untested() -> Iterator[str]:
    tables = TABLE.findall((REPOSITORY / PAGE).read_text())
    if not tables:
        yield f"{PAGE} has no table of guarantees"
    for row in "".join(tables).splitlines():
        links = LINK.findall(row)
        if not links:
            yield f"{PAGE}: this guarantee links to no test: {row}"
        for name, path in links:
            if not has_test(path, name):
                yield f"{PAGE}: {path} has no test called {name}"
