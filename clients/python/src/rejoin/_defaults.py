"""Finds what a type has filled into the objects that a save adds, so that it beats no other writer's value.

A value is a default if the type reads it back when its field is left out. That is tried on an outline of the document,
which has all that the save adds and little else.

Invariant: the type reads at most `_TRIAL_BYTES_MAX` for one save.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from rejoin._exact_json import Json, read_exact, write_exact
from rejoin._layout import Layout

_TRIAL_BYTES_MAX = 128 * 1024
# An outline shortens only longer lists and strings.
_SHORT_ITEMS = 8
_SHORT_CHARACTERS = 1024
# An object with more fields is taken for a map, none of whose members is required.
_RECORD_FIELDS_MAX = 32
_ABSENT: Json = object()


@dataclass(frozen=True)
class _Place:
    path: tuple[str | int, ...] = ()
    """In the outline."""
    steps: tuple[Json, ...] = ()
    """The names and ids that lead to it in the document."""

    def within(self, position: str | int, step: Json) -> _Place:
        return _Place((*self.path, position), (*self.steps, step))

    def find(self, tree: Json) -> Json:
        try:
            for position in self.path:
                tree = tree[position]
        except (LookupError, TypeError):
            return _ABSENT
        return tree


# By the name of each field that may have a default, the objects that have it.
_Candidates = dict[str, list[_Place]]


def find_defaults(start: Json, to: Json, layout: Layout, show: Callable[[bytes], Json]) -> bytes | None:
    """The `defaults` of a save between two exact trees. `show` decodes and encodes a document, or returns None."""
    candidates: _Candidates = {}
    tree = _outline(start, to, layout, _Place(), candidates)
    if not candidates:
        return None
    outline = write_exact(tree)
    trials = _TRIAL_BYTES_MAX // len(outline)
    if trials < 2 or (whole := show(outline)) is None:
        return None
    paths: dict[bytes, None] = {}
    for name, owners in itertools.islice(candidates.items(), trials - 1):
        trial = read_exact(outline)
        for owner in owners:
            if isinstance(fields := owner.find(trial), dict):
                del fields[name]
        shown = show(write_exact(trial))
        for owner in owners:
            equal = _equal_places(whole, shown, owner.within(name, name))
            paths |= {write_exact(place.steps): None for place in equal}
    return b"[%b]" % b",".join(paths) if paths else None


def _equal_places(whole: Json, shown: Json, at: _Place) -> Iterator[_Place]:
    one, other = at.find(whole), at.find(shown)
    if one is not _ABSENT and type(one) is type(other) and one == other:
        yield at
    elif isinstance(one, dict) and isinstance(other, dict):
        for name in one:
            yield from _equal_places(whole, shown, at.within(name, name))


def _outline(start: Json, to: Json, layout: Layout, at: _Place, found: _Candidates) -> Json:
    if isinstance(to, dict) and start != to:
        return _outline_fields(start, to, layout, at, found)
    if isinstance(to, list) and layout.id_field is not None and start != to:
        return _outline_items(start if isinstance(start, list) else [], to, layout, at, found)
    return to if start is _ABSENT else _shortened(to)


def _outline_fields(start: Json, to: dict[str, Json], layout: Layout, at: _Place, found: _Candidates) -> Json:
    is_new = not isinstance(start, dict)
    outline = {}
    for name, value in to.items():
        before = _ABSENT if is_new else start.get(name, _ABSENT)
        if len(to) > _RECORD_FIELDS_MAX and (before is value or before == value):
            continue
        if before is _ABSENT or (isinstance(value, dict) and not isinstance(before, dict)):
            found.setdefault(name, []).append(at)
        outline[name] = _outline(before, value, layout.field(name), at.within(name, name), found)
    return outline


def _outline_items(start: list[Json], to: list[Json], layout: Layout, at: _Place, found: _Candidates) -> Json:
    def id_of(item: Json) -> Json:
        return item.get(layout.id_field) if isinstance(item, dict) else None

    # A save shares the items that it leaves alone with the stored list.
    known, kept = set(map(id, start)), set(map(id, to))
    old = {repr(id_of(item)): item for item in start if id(item) not in kept}
    pairs = ((old.get(repr(id_of(item)), _ABSENT), item) for item in to if id(item) not in known)
    changed = [(before, item) for before, item in pairs if before != item]
    return [
        _outline(before, item, layout.items, at.within(index, id_of(item)), found)
        for index, (before, item) in enumerate(changed)
    ] or _shortened(to)


def _shortened(value: Json) -> Json:
    """A value that the type is likely to take in place of this one. A list keeps one item, in case it must have any."""
    if isinstance(value, list):
        return list(map(_shortened, value[: 1 if len(value) > _SHORT_ITEMS else None]))
    if isinstance(value, dict):
        return {} if len(value) > _RECORD_FIELDS_MAX else {name: _shortened(item) for name, item in value.items()}
    return value[:_SHORT_CHARACTERS] if isinstance(value, str) else value
