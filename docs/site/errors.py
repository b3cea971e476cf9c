"""Holds docs/errors.md to the places where the server builds its errors.

The tables of reasons are generated from src/server/src/reason.rs by the test `error_reference`. This checks the rest: every
reason is sent somewhere, and every numbered code has a row. Where the gRPC code or the outcome stands next to a reason in the
source, the reason's row must name it too. Codes that are chosen elsewhere, and the meanings, are not checked.
"""

import re

from pages import REPOSITORY

PAGE = "docs/errors.md"
STATUS = REPOSITORY / "src/server/src/status.rs"
REASONS = REPOSITORY / "src/server/src/reason.rs"
SERVER = sorted((REPOSITORY / "src/server/src").rglob("*.rs"))
# Error types of other crates that name their own reasons.
NAMING = [
    REPOSITORY / "src/security/src/caller.rs",
    REPOSITORY / "src/sandbox/src/upload_error.rs",
    REPOSITORY / "src/core/src/reconcile/failure.rs",
]

USE = re.compile(
    r"""(?: Code::(?P<code>\w+),\s* | \b(?P<constructor>\w+)\(\s* )?
        \bReason::(?P<variant>[A-Z][a-z]\w*)
        (?: ,\s*(?:Some\()?Outcome::(?P<outcome>\w+) )?""",
    re.VERBOSE,
)
CONSTRUCTOR = re.compile(r"fn (\w+)\(reason: Reason[^{]*\{\s*new\(\s*Code::(\w+),\s*reason,\s*Some\(Outcome::(\w+)\)")


def without_tests(path):
    is_test = "tests" in (path.stem, path.parent.name)
    return "" if is_test else re.split(r"#\[cfg\(test\)\]\nmod \w+ \{", path.read_text())[0]


def separated(name, separator):
    return re.sub(r"(?<=.)([A-Z])", separator + r"\1", name or "")


def in_code():
    """For each reason, the codes and outcomes that are written next to it."""
    constructors = {name: (code, outcome) for name, code, outcome in CONSTRUCTOR.findall(STATUS.read_text())}
    names = dict(re.findall(r'^ +(\w+) = "(\w+)", \[', REASONS.read_text(), re.MULTILINE))
    reasons = {
        name: set() for path in NAMING for name in re.findall(r'"([A-Z][A-Z_]{2,}|[PR]\d{3})"', without_tests(path))
    }
    for path in SERVER:
        for found in USE.finditer(without_tests(path)):
            code, outcome = constructors.get(found["constructor"], (found["code"], found["outcome"]))
            words = (separated(code, "_").upper(), separated(outcome, "-").lower())
            reasons.setdefault(names[found["variant"]], set()).update(filter(None, words))
    return reasons


def on_page():
    """For each row, the words of its second and third cells."""
    rows = re.findall(r"^\| `([A-Z][A-Z\d_]+)` \|([^|]*\|[^|]*)\|", (REPOSITORY / PAGE).read_text(), re.MULTILINE)
    return {reason: set(re.findall(r"[\w-]+", cells)) for reason, cells in rows}


def differences():
    code, page = in_code(), on_page()
    for reason in sorted(code.keys() | page.keys()):
        if reason not in page:
            yield f"{PAGE} has no row for {reason}"
        elif reason not in code:
            yield f"{PAGE} has a row for {reason}, which the server never sends"
        elif lacking := code[reason] - page[reason]:
            yield f"{PAGE}: the row of {reason} does not name {', '.join(sorted(lacking))}"
