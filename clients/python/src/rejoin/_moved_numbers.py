"""Gives a number that the application has moved or copied the digits that a `float` has lost.

Invariant: a new number takes digits only from the very `float` that it is a copy of, or from a number that the same
save removes or overwrites.
"""

import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal

from rejoin._errors import RefusedError
from rejoin._exact_json import Json, fingerprint

# A float holds every integer up to this one.
_EXACT_MAX = 2**53
# Searching a document for more numbers than this costs as much as walking it.
_SEARCHES_MAX = 64


def with_copied_digits(tree: Json, seen: Json, edited: Json, added: Sequence[Json]) -> Json:
    """`tree` is exact, and was made from `edited`. `added` are its new parts.

    Reading a document makes a `float` for each number, so one that is in two places of `edited` was copied.
    """
    numbers = set(_floats(list(added)))
    if not numbers or not _may_hold(seen, numbers):
        return tree
    literals: dict[int, bytes | int] = {}
    copies = []
    waiting = [(tree, edited)]
    while waiting:
        part, own = waiting.pop()
        for step in _shared_steps(part, own):
            if not isinstance(number := own[step], float):
                if isinstance(part[step], dict | list):
                    waiting.append((part[step], number))
            elif number not in numbers:
                continue
            elif isinstance(part[step], float):
                copies.append((part, step, id(number)))
            elif isinstance(part[step], bytes | int) and number in map(float, _literals(part[step])):
                literals[id(number)] = part[step]
    # Only new parts hold floats, and those share nothing with the stored tree.
    for part, step, identity in copies:
        part[step] = literals.get(identity, part[step])
    return tree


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


def _may_hold(tree: Json, numbers: set[float]) -> bool:
    if len(numbers) > _SEARCHES_MAX or (marshalled := fingerprint(tree)) is None:
        return True
    return any(struct.pack("<d", number) in marshalled for number in numbers)


def _shared_steps(part: Json, own: Json) -> Iterable[str | int]:
    if isinstance(part, dict) and isinstance(own, dict):
        return part.keys() & own.keys()
    is_list = isinstance(part, list) and isinstance(own, list | tuple)
    return range(len(part)) if is_list and len(part) == len(own) else ()


def _floats(part: Json) -> Iterator[float]:
    if isinstance(part, float):
        yield part
    elif isinstance(part, dict | list):
        for item in part.values() if isinstance(part, dict) else part:
            yield from _floats(item)


def _literals(part: Json) -> Iterator[bytes]:
    if isinstance(part, bytes):
        yield part
    elif isinstance(part, int) and abs(part) > _EXACT_MAX:
        yield b"%d" % part
    elif isinstance(part, dict | list):
        for item in part.values() if isinstance(part, dict) else part:
            yield from _literals(item)
