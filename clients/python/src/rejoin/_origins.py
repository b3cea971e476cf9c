"""Finds the stored item behind each item that a type shows, though the type may respell, sort or filter them.

Invariant: where two stored items could be meant and the choice matters, neither is chosen.
"""

import contextlib
import itertools
import re
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from datetime import datetime

from rejoin._exact_json import Json

# A value inside an item, with the path to it.
_Leaf = tuple[tuple[str | int, ...], Hashable]


def is_in_place(stored: Sequence[Json], seen: Sequence[Json]) -> bool:
    """A quick proof that each item is shown at its stored index. It covers most lists."""
    if len(stored) != len(seen):
        return False
    if stored == seen:
        return True
    if {*map(type, stored), *map(type, seen)} == {dict}:
        for name in seen[0]:
            column = [item.get(name) for item in seen]
            is_id = {*map(type, column)} <= {int, str} and len(set(column)) == len(column)
            if is_id and column == [item.get(name) for item in stored]:
                return True
    return all(_meaning(one) == _meaning(other) for one, other in zip(stored, seen, strict=True))


def find_origins(stored: Sequence[Json], seen: Sequence[Json], id_field: str | None) -> dict[int, int]:
    """The index in `stored` for each index in `seen` whose origin is certain. `stored` is an exact tree."""
    old, new = ([frozenset(_leaves(item, ())) for item in side] for side in (stored, seen))
    old_counts, new_counts = (Counter(itertools.chain.from_iterable(side)) for side in (old, new))
    # A value that has become more frequent, or has gone although no item has, is the work of the type.
    kept = {
        leaf
        for leaf, count in new_counts.items()
        if count == old_counts[leaf] or (count < old_counts[leaf] and len(seen) < len(stored))
    }
    # Without a declared id, a field serves as one if it tells all items apart.
    unique = Counter(path for path, value in kept if old_counts[path, value] == 1)
    id_paths = {(id_field,)} if id_field else {path for path, count in unique.items() if count == len(seen)}
    ids = {leaf for leaf in kept if leaf[0] in id_paths}
    groups: defaultdict[frozenset[_Leaf], tuple[list[int], list[int]]] = defaultdict(lambda: ([], []))
    for side, items in enumerate((old, new)):
        for index, leaves in enumerate(items):
            groups[leaves & ids or leaves & kept][side].append(index)
    has_moved = any(olds != news for olds, news in groups.values())
    origins: dict[int, int] = {}
    for olds, news in groups.values():
        if len(olds) == len(news):
            is_certain = len({new[index] for index in news}) == 1 or (not has_moved and _keeps_order(old, new, olds))
        else:
            # The type has dropped repetitions.
            is_certain = len(olds) > len(news) and len({old[index] for index in olds}) == 1
        if is_certain:
            origins.update(zip(news, olds, strict=False))
    return origins


def _keeps_order(old: Sequence[frozenset[_Leaf]], new: Sequence[frozenset[_Leaf]], indexes: Sequence[int]) -> bool:
    """Rounding never makes the smaller of two numbers the larger one. If that has happened, the type has sorted."""
    columns: defaultdict[Hashable, list[tuple[float, float]]] = defaultdict(list)
    for index in indexes:
        shown = dict(new[index])
        for path, before in old[index]:
            if isinstance(before, int | float) and isinstance(after := shown.get(path), int | float):
                columns[path].append((before, after))
    return all(one[1] <= other[1] for pairs in columns.values() for one, other in itertools.pairwise(sorted(pairs)))


def _leaves(value: Json, path: tuple[str | int, ...]) -> Iterator[_Leaf]:
    if isinstance(value, dict):
        for name, item in value.items():
            yield from _leaves(item, (*path, name))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _leaves(item, (*path, index))
    else:
        yield path, _meaning(value)


def spelling_free(name: str) -> Hashable:
    """What remains of a field's name, whatever its case and separators, or the spelling of its number or time."""
    meaning: Hashable = _meaning(name)
    return re.sub(r"[-_\s]", "", name).casefold() if isinstance(meaning, str) else meaning


def _meaning(value: Json) -> Json:
    """What remains of a value if its numbers and times are spelled otherwise."""
    if isinstance(value, bytes):
        return float(value)
    if isinstance(value, list):
        return list(map(_meaning, value))
    if isinstance(value, dict):
        return {name: _meaning(item) for name, item in value.items()}
    if isinstance(value, str) and value[:1].isdigit():
        for parse in (int, float, lambda text: datetime.fromisoformat(text).timestamp()):
            with contextlib.suppress(ValueError, OverflowError):
                return parse(value)
    return value
