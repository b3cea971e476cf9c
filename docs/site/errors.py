"""Holds docs/errors.md to the code.

A reason is a string of capitals in the server's sources, outside of tests. The page must have a row for each, and no other row.
Where the gRPC code or the outcome stands next to the reason in the source, the row must name it too. Codes that are chosen
elsewhere, and the meanings, are not checked.
"""

import re

from pages import REPOSITORY

PAGE = "docs/errors.md"
STATUS = REPOSITORY / "src/server/src/status.rs"
SOURCES = [
    *sorted((REPOSITORY / "src/server/src").rglob("*.rs")),
    REPOSITORY / "src/security/src/caller.rs",
    REPOSITORY / "src/sandbox/src/upload_error.rs",
    REPOSITORY / "src/core/src/reconcile/answer.rs",
]
# Strings of capitals that are not reasons: an outcome in the audit log, HTTP methods, and names of variables and signals.
OTHER = re.compile(r"ABANDONED|GET|HEAD|PUT|POST|DELETE|OPTIONS|(REJOIN|CARGO|RUST|OTEL|NOTIFY)_\w*|OUT_DIR|SIG[A-Z]+")

REASON = re.compile(
    r"""(?: Code::(?P<code>\w+),\s* | \b(?P<constructor>\w+)\(\s* )?
        "(?P<reason>[A-Z][A-Z_]{2,}|[PR]\d{3})"
        (?: ,\s*(?:Some\()?"(?P<outcome>not-stored|unknown)" )?""",
    re.VERBOSE,
)
CONSTRUCTOR = re.compile(r'fn (\w+)\(reason: &str[^{]*\{\s*new\(Code::(\w+), reason, Some\("([\w-]+)"\)')


def without_tests(path):
    is_test = "tests" in (path.stem, path.parent.name)
    return "" if is_test else re.split(r"#\[cfg\(test\)\]\nmod \w+ \{", path.read_text())[0]


def in_code():
    """For each reason, the codes and outcomes that are written next to it."""
    constructors = {name: (code, outcome) for name, code, outcome in CONSTRUCTOR.findall(STATUS.read_text())}
    reasons = {}
    for path in SOURCES:
        for found in REASON.finditer(without_tests(path)):
            if not OTHER.fullmatch(found["reason"]):
                code, outcome = constructors.get(found["constructor"], (found["code"], found["outcome"]))
                code = code and re.sub(r"(?<=.)([A-Z])", r"_\1", code).upper()
                reasons.setdefault(found["reason"], set()).update(filter(None, (code, outcome)))
    return reasons


def on_page():
    """For each row, the words of its second and third cells."""
    rows = re.findall(r"^\| `([A-Z][A-Z\d_]+)` \|([^|]*\|[^|]*)\|", (REPOSITORY / PAGE).read_text(), re.MULTILINE)
    return {reason: set(re.findall(r"[\w-]+", cells)) for reason, cells in rows}


def differences():
    code, page = in_code(), on_page()
    for reason in sorted(code.keys() | page.keys()):
        if reason not in page:
            yield f"{PAGE} has no row for {reason}; if that is not a reason, add it to OTHER in docs/site/errors.py"
        elif reason not in code:
            yield f"{PAGE} has a row for {reason}, which the server never sends"
        elif lacking := code[reason] - page[reason]:
            yield f"{PAGE}: the row of {reason} does not name {', '.join(sorted(lacking))}"
