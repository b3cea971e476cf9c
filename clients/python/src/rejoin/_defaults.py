"""Finds what a type has filled into the objects that a save adds, so that it beats no other writer's value.

A value is a default if the type reads it back when its field is left out. That is tried on an outline of the document,
which has all that the save adds and little else.

A list or a map that differs from its default is named with that default.

Invariant: the type reads at most `_TRIAL_BYTES_MAX` for one save.
"""

from __future__ import annotations

import contextlib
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
    layout: Layout
    path: tuple[str | int, ...] = ()
    """In the outline."""
    steps: tuple[Json, ...] = ()
    """The names and ids that lead to it in the document."""

    def field(self, name: str) -> _Place:
        return _Place(self.layout.field(name), (*self.path, name), (*self.steps, name))

    def item(self, index: int, item_id: Json) -> _Place:
        return _Place(self.layout.items, (*self.path, index), (*self.steps, item_id))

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
    tree = _outline(start, to, _Place(layout), candidates)
    if not candidates:
        return None
    outline = write_exact(tree)
    trials = _TRIAL_BYTES_MAX // len(outline)
    if trials < 2 or (whole := show(outline)) is None:
        return None
    entries: dict[bytes, None] = {}
    for name, owners in itertools.islice(candidates.items(), trials - 1):
        trial = read_exact(outline)
        for owner in owners:
            if isinstance(fields := owner.find(trial), dict):
                del fields[name]
        shown = show(write_exact(trial))
        for owner in owners:
            for entry in _entries(tree, whole, shown, owner.field(name)):
                # A default may have what JSON cannot hold, such as `inf`.
                with contextlib.suppress(ValueError):
                    entries[write_exact(entry)] = None
    return b"[%b]" % b",".join(entries) if entries else None


def _entries(outline: Json, whole: Json, shown: Json, at: _Place) -> Iterator[Json]:
    """Takes the outline as it is saved, as the type reads it, and as the type reads it without the field."""
    saved, read, default = at.find(outline), at.find(whole), at.find(shown)
    if read is not _ABSENT and type(read) is type(default) and read == default:
        yield at.steps
    elif type(saved) is type(default) and at.layout.is_collection(default) and (start := _start(default, saved, read)):
        yield {"path": at.steps, "default": start}
    elif isinstance(read, dict) and isinstance(default, dict):
        for name in read:
            yield from _entries(outline, whole, shown, at.field(name))


def _start(default: Json, saved: Json, read: Json) -> Json:
    """The default of a list or a map. A member that is not saved but still read was not removed."""
    if isinstance(default, dict) and isinstance(read, dict):
        return {name: member for name, member in default.items() if name in saved or name not in read}
    return default


def _outline(start: Json, to: Json, at: _Place, found: _Candidates) -> Json:
    if isinstance(to, dict) and start != to:
        return _outline_fields(start, to, at, found)
    if isinstance(to, list) and at.layout.id_field is not None and start != to:
        return _outline_items(start if isinstance(start, list) else [], to, at, found)
    return to if start is _ABSENT else _shortened(to)


def _outline_fields(start: Json, to: dict[str, Json], at: _Place, found: _Candidates) -> Json:
    is_new = not isinstance(start, dict)
    outline = {}
    for name, value in to.items():
        before = _ABSENT if is_new else start.get(name, _ABSENT)
        if len(to) > _RECORD_FIELDS_MAX and (before is value or before == value):
            continue
        if before is _ABSENT or (isinstance(value, dict) and not isinstance(before, dict)):
            found.setdefault(name, []).append(at)
        outline[name] = _outline(before, value, at.field(name), found)
    return outline


def _outline_items(start: list[Json], to: list[Json], at: _Place, found: _Candidates) -> Json:
    def id_of(item: Json) -> Json:
        return item.get(at.layout.id_field) if isinstance(item, dict) else None

    # A save shares the items that it leaves alone with the stored list.
    known, kept = set(map(id, start)), set(map(id, to))
    old = {repr(id_of(item)): item for item in start if id(item) not in kept}
    pairs = ((old.get(repr(id_of(item)), _ABSENT), item) for item in to if id(item) not in known)
    changed = [(before, item) for before, item in pairs if before != item]
    return [
        _outline(before, item, at.item(index, id_of(item)), found) for index, (before, item) in enumerate(changed)
    ] or _shortened(to)


def _shortened(value: Json) -> Json:
    """A value that the type is likely to take in place of this one. A list keeps one item, in case it must have any."""
    if isinstance(value, list):
        return list(map(_shortened, value[: 1 if len(value) > _SHORT_ITEMS else None]))
    if isinstance(value, dict):
        return {} if len(value) > _RECORD_FIELDS_MAX else {name: _shortened(item) for name, item in value.items()}
    return value[:_SHORT_CHARACTERS] if isinstance(value, str) else value
