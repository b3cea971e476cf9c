"""Gives a number that the application has moved the digits that a `float` has lost.

Invariant: a new number takes digits only from one that the same save removes or overwrites.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from decimal import Decimal

from rejoin._errors import RefusedError
from rejoin._exact_json import Json

# A float holds every integer up to this one.
_EXACT_MAX = 2**53


def with_moved_digits(tree: Json, dropped: Sequence[Json]) -> Json:
    """`dropped` are the stored parts that `tree` lacks. Both are exact, so each `float` in `tree` is a new one."""
    literals: defaultdict[float, dict[Decimal, bytes]] = defaultdict(dict)
    for literal in _literals(list(dropped)):
        literals[float(literal)][Decimal(literal.decode())] = literal
    rounded = {number: found for number, found in literals.items() if found.keys() != {Decimal(repr(number))}}

    def restored(part: Json) -> Json:
        if isinstance(part, dict):
            return {name: restored(item) for name, item in part.items()}
        if isinstance(part, list):
            return list(map(restored, part))
        if type(part) is not float or part not in rounded:
            return part
        literal, *others = rounded[part].values()
        if others:
            problem = f"a float cannot tell {literal.decode()} from {others[0].decode()}, and one of them was moved"
            raise RefusedError(f"{problem}; move one at a time, or put the document as bytes", "UNCLEAR_EDIT")
        return literal

    return restored(tree) if rounded else tree


def _literals(part: Json) -> Iterator[bytes]:
    if isinstance(part, bytes):
        yield part
    elif isinstance(part, int) and abs(part) > _EXACT_MAX:
        yield b"%d" % part
    elif isinstance(part, dict | list):
        for item in part.values() if isinstance(part, dict) else part:
            yield from _literals(item)
