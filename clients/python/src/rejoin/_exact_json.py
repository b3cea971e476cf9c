"""Reads, writes and compares JSON with the standard library's native code, and keeps the spelling of numbers.

In an *exact* tree, a number that Python might spell otherwise is the `bytes` of its literal.

Invariant: writing an exact tree gives every number the digits that it was read with.
"""

import functools
import itertools
import json
import marshal
import operator
import os
import re
from collections.abc import Sequence
from typing import Any

Json = Any
Path = tuple[str | int, ...]

# The only integer whose spelling `int` forgets. A match inside a string only costs time.
_NEGATIVE_ZERO = re.compile(rb"-0[\s,\]}]")
# Later versions also record which objects are shared or interned, so equal trees could differ.
_MARSHAL_VERSION = 2


def at(tree: Json, path: Path) -> Json:
    try:
        return functools.reduce(operator.getitem, path, tree)
    except (LookupError, TypeError):
        return None


def read_exact(document: bytes) -> Json:
    parse_int = _exact_int if _NEGATIVE_ZERO.search(document) else None
    return json.loads(document, parse_float=str.encode, parse_int=parse_int)


def write_exact(tree: Json) -> bytes:
    # The encoder cannot write a literal, so it writes a random string in the place of each.
    gap = os.urandom(9).hex()
    literals: list[bytes] = []

    def set_aside(literal: bytes) -> str:
        literals.append(literal)
        return gap

    text = json.dumps(
        tree, default=set_aside, separators=(",", ":"), ensure_ascii=False, allow_nan=False, check_circular=False
    )
    # A lone surrogate becomes the escape that it was read from.
    written = text.encode(errors="backslashreplace")
    return written.replace(b"%", b"%%").replace(f'"{gap}"'.encode(), b"%b") % tuple(literals) if literals else written


def plain(value: object) -> Json:
    """A copy that has only the types of JSON. Raises `TypeError` for what JSON cannot hold."""
    tree = json.loads(json.dumps(value))
    if tree != value:
        _check_names(value)
    return tree


def fingerprint(value: object) -> bytes | None:
    """Equal only for equal trees, and unlike `==` it tells `True` from `1`. None if there are other types inside."""
    try:
        return marshal.dumps(value, _MARSHAL_VERSION)  # type: ignore[arg-type]
    except ValueError:
        return None


def differing(left: Sequence[object], right: Sequence[object]) -> list[int]:
    """The indexes, up to the shorter length, at which the two may differ. At all others they are the same JSON."""
    changed = unequal(left, right)
    rests = [list(side[: min(len(left), len(right))]) for side in (left, right)]
    for index in changed:
        rests[0][index] = rests[1][index] = None
    if _is_same(*rests):
        return changed
    return [index for index, pair in enumerate(zip(left, right, strict=False)) if not _is_same(*pair)]


def unequal(left: Sequence[object], right: Sequence[object]) -> list[int]:
    """As `differing`, by `==` alone."""
    return list(itertools.compress(itertools.count(), map(operator.ne, left, right)))


def _is_same(left: object, right: object) -> bool:
    return (mark := fingerprint(left)) is not None and mark == fingerprint(right)


def _exact_int(literal: str) -> int | bytes:
    return literal.encode() if literal == "-0" else int(literal)


def _check_names(value: object) -> None:
    if isinstance(value, dict):
        for name, item in value.items():
            if not isinstance(name, str):
                raise TypeError(f"the names of a document's fields must be strings, not {name!r}")
            _check_names(item)
    elif isinstance(value, list | tuple):
        for item in value:
            _check_names(item)
