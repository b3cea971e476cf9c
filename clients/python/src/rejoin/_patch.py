"""Carries the application's changes over to the stored document.

`seen` is the document as the application's type wrote it when it was shown, and `edited` as the type writes it now.

Invariant: wherever `seen` equals `edited`, the result has what is stored.
"""

from __future__ import annotations

import functools
import json
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from decimal import Decimal

from rejoin._errors import RefusedError
from rejoin._exact_json import Json, Path, at, differing, fingerprint, plain
from rejoin._layout import Layout
from rejoin._moved_numbers import with_copied_digits, with_moved_digits
from rejoin._origins import find_origins, is_in_place, spelling_free
from rejoin._pairing import Pairing, is_same_item
from rejoin._records import Objects

_ABSENT = object()


@dataclass
class Patch:
    """One pass over a document. The stored tree is exact, and so is the result."""

    keeps_items: bool
    """Whether the type is known to show every stored item in its place."""
    objects: Objects
    """Those behind `seen` and `edited`, as far as they are known."""
    written_whole: Collection[Path] = ()
    """Those of `filled_in` that are to be stored with their defaults."""
    respells: bool = True
    """Whether a name that is not stored may stand for one that is stored in another spelling."""
    is_held: Callable[[Path], bool] = lambda _: False
    """Whether the application still has an object or a list that `edited` lacks."""
    emptied: list[Path] = field(default_factory=list)
    """Where that was so, and the type is taken to have left it out for being empty."""
    filled_in: list[Path] = field(default_factory=list)
    """The changed objects that only the type had supplied."""
    _doubts: list[tuple[Path, Callable[[Json], bool]]] = field(default_factory=list)
    """The places where a change may have no effect, each with a test of what the type then shows there."""
    _untouched: dict[Path, dict[str, Json]] = field(default_factory=dict)
    """The stored fields by which a changed item is recognised: a type that sorts may show another in its place."""

    _dropped: list[Json] = field(default_factory=list)
    """The stored parts that were removed or overwritten."""
    _added: list[Json] = field(default_factory=list)
    """The parts that are stored as the type writes them."""
    _movable_items: Callable[[], dict[Hashable, tuple[Json, Json]]] = dict
    """The document's, as stored and as seen, by the name of their list and their id."""

    def document(self, stored: Json, seen: Json, edited: Json, layout: Layout) -> Json:
        self._movable_items = functools.cache(lambda: dict(_movable_items(stored, seen, layout)))
        tree = self.value(stored, seen, edited, layout)
        return with_moved_digits(with_copied_digits(tree, seen, edited, self._added), self._dropped)

    def lost_change(self, read_back: Callable[[], Json]) -> RefusedError | None:
        """`read_back` gives the result as the type shows it, and is called only if a change is in doubt."""
        shown = read_back() if self._doubts else None
        for path, is_lost in self._doubts:
            items = [path[:length] for length in range(len(path) + 1) if path[:length] in self._untouched]
            fields = (((*item, name), kept) for item in items for name, kept in self._untouched[item].items())
            if all(at(shown, place) == kept for place, kept in fields) and is_lost(at(shown, path)):
                cause = f"the change in {_place(path)} would have no effect, since the type respells what is stored"
                return RefusedError(f"{cause}; make it in a document that is opened without a type", "UNCLEAR_EDIT")
        return None

    def value(self, stored: Json, seen: Json, edited: Json, layout: Layout, path: Path = ()) -> Json:
        if (edited is _ABSENT or edited is None) and isinstance(seen, dict | list) and self.is_held(path):
            # Removing the container would also remove the members that other writers add.
            self.emptied.append(path)
            return self.value(stored, seen, type(seen)(), layout, path) if type(stored) is type(seen) else type(seen)()
        if edited is _ABSENT:
            self._dropped.append(stored)
            return _ABSENT
        if isinstance(edited, dict) and isinstance(seen, dict):
            if isinstance(stored, dict):
                return self._object(stored, seen, edited, layout, path)
            if stored in (_ABSENT, None) and path not in self.written_whole and _key(seen) != _key(edited):
                self.filled_in.append(path)
                return self._object({}, seen, edited, layout, path)
        elif isinstance(edited, dict) and isinstance(stored, dict) and seen is _ABSENT:
            return self._object(stored, {}, edited, layout, path)
        elif isinstance(edited, list | tuple) and isinstance(stored, list) and isinstance(seen, list):
            return self._array(stored, seen, edited, layout, path)
        elif isinstance(edited, list | tuple) and isinstance(stored, list) and seen is _ABSENT:
            return self._array(stored, [], edited, layout, path)
        written = plain(edited)
        if seen == written and _key(seen) == _key(written):
            return stored
        self._dropped.append(stored)
        return self._new(edited, written, layout, path)

    def _new(self, edited: Json, written: Json, layout: Layout, path: Path) -> Json:
        """A part without a predecessor is stored as the type writes it, except for items that have moved into it."""
        if isinstance(edited, dict) and layout.has_movable:
            return self._object({}, {}, edited, layout, path)
        if isinstance(edited, list | tuple) and layout.has_movable:
            return self._array([], [], edited, layout, path)
        self._added.append(written)
        return written

    def _object(self, stored: Json, seen: Json, edited: Json, layout: Layout, path: Path) -> Json:
        result = dict(stored)
        names = list(edited)
        hidden = stored.keys() - seen.keys() - edited.keys()

        @functools.cache
        def spellings() -> dict[Hashable, list[str]]:
            found = defaultdict(list)
            for name in hidden if self.respells else ():
                found[spelling_free(name)].append(name)
            return found

        def stored_names(name: str) -> list[str]:
            others = spellings().get(spelling_free(name), []) if hidden and name in seen else []
            return [name] if name in stored or not others else others

        doubted: list[str] = []
        if names == list(seen):
            before = list(seen.values())
        else:
            before = [seen.get(name, _ABSENT) for name in names]
            for name in seen.keys() - edited.keys():
                for stored_name in stored_names(name):
                    old = stored.get(stored_name, _ABSENT)
                    result[stored_name] = self.value(old, seen[name], _ABSENT, layout.field(stored_name), (*path, name))
                    if result[stored_name] is _ABSENT:
                        del result[stored_name]
                if hidden:
                    doubted.append(name)
        for index in differing(before, list(edited.values())):
            if not isinstance(name := names[index], str):
                raise TypeError(f"the names of a document's fields must be strings, not {name!r}")
            for stored_name in stored_names(name):
                old = stored.get(stored_name, _ABSENT)
                item = self.value(old, before[index], edited[name], layout.field(stored_name), (*path, name))
                if item is not _ABSENT:
                    result[stored_name] = item
            if name in seen and name not in stored and seen[name] != edited[name]:
                doubted.append(name)
        if path and isinstance(path[-1], int):
            self._untouched[path] = {name: seen[name] for name in stored if seen.get(name, _ABSENT) == edited.get(name)}
        if doubted:
            self._doubts.append((path, functools.partial(_is_unchanged, doubted, seen, edited)))
        return result

    def _array(self, stored: list[Json], seen: list[Json], edited: Sequence[Json], layout: Layout, path: Path) -> Json:
        may_be_changed = layout.id_field is None and not layout.is_set
        shown, held = (self.objects.get(id(side), []) if may_be_changed else [] for side in (seen, edited))
        has_objects = bool(shown and held)
        is_copy = not has_objects or set(map(id, shown)).isdisjoint(map(id, held))
        pairing = Pairing(seen, edited, objects=((), ()) if is_copy else (shown, held))
        olds, news = (
            sorted([*pairing.old_left, *pairing.sources.values()]),
            sorted([*pairing.new_left, *pairing.sources]),
        )
        touched = {new for new, old in pairing.sources.items() if fingerprint(seen[old]) != fingerprint(edited[new])}
        pairing.match(fingerprint)
        pairing.match(_key)
        untouched = pairing.sources.keys() - touched

        origins: dict[int, int] | None = None
        if not (self.keeps_items or is_in_place(stored, seen)):
            origins = find_origins(stored, seen, layout.id_field)

        def origin(index: int) -> int | None:
            return index if origins is None else origins.get(index)

        def stored_at(index: int) -> Json:
            return stored[index if origins is None else origins[index]]

        def hides_nothing(index: int) -> bool:
            return self.keeps_items or (origin(index) is not None and _is_intact(stored_at(index), seen[index]))

        if layout.id_field is not None:
            pairing.match(lambda item: _id(item, layout))
        elif may_be_changed:
            guesses = pairing.by_fields(_key) if has_objects or len(olds) > 1 or olds != news else {}
            # A wrong guess would give a new item what the type lacks of a removed one.
            pairing.add(
                {new: old for new, old in guesses.items() if is_same_item(seen[old], edited[new]) or hides_nothing(old)}
            )
            may_have_moved = any(guesses.get(index, index) != index for index in pairing.new_left)
            if not has_objects and not may_have_moved and pairing.old_left == pairing.new_left:
                pairing.add({index: index for index in pairing.new_left})
        sources = pairing.sources
        order = [sources[index] for index in news if index in sources]
        is_reordered = order != sorted(order)

        if origins is not None:
            needed = [*pairing.old_left, *(old for new, old in sources.items() if is_reordered or new not in untouched)]
            if not all(index in origins for index in needed):
                raise _unclear(path, "which stored item the changed one is")

        # An item that is left over on each side may be one that was changed, and would lose what the type lacks.
        if may_be_changed and any(isinstance(edited[index], dict | list | tuple) for index in pairing.new_left):
            for index in pairing.old_left:
                if isinstance(seen[index], dict | list) and not _is_intact(stored_at(index), seen[index]):
                    raise _unclear(path, "which items were changed, and which were removed or added")

        if pairing.old_left and not self.keeps_items:
            gone = {fingerprint(seen[index]): stored_at(index) for index in pairing.old_left}
            removed = set(pairing.old_left)
            twins = [(index, gone[mark]) for index, mark in enumerate(map(fingerprint, seen)) if mark in gone]
            certain = set() if is_copy else set(map(id, held))
            kept = (index for index, _ in twins if index not in removed)
            staying = {fingerprint(seen[index]) for index in kept if is_copy or id(shown[index]) not in certain}
            for index, twin in twins:
                if fingerprint(seen[index]) in staying and origin(index) is not None and stored_at(index) != twin:
                    raise _unclear(path, "which of the items that look equal was removed")

            if len(stored) > len(seen):
                self._doubts.append((path, functools.partial(_shows_again, gone, edited)))

        self._dropped += map(stored_at, pairing.old_left)

        item_layout = layout.items

        def item(index: int) -> Json:
            if index not in sources:
                item_id = None if layout.movable is None else _id(edited[index], layout)
                if item_id is not None and (moved := self._movable_items().get((layout.movable, item_id))):
                    return self.value(*moved, edited[index], item_layout, (*path, index))
                return self._new(edited[index], plain(edited[index]), item_layout, (*path, index))
            if index in untouched:
                return stored_at(sources[index])
            return self.value(
                stored_at(sources[index]), seen[sources[index]], edited[index], item_layout, (*path, index)
            )

        # What takes the place of each stored item that is affected, and what is inserted before it.
        replaced: dict[int, list[Json]] = {place: [] for place in map(origin, olds) if place is not None}
        inserted: defaultdict[int, list[Json]] = defaultdict(list)
        if origins is not None:
            replaced |= {index: [] for index in _repetitions(stored, origins, list(map(stored_at, pairing.old_left)))}
        places = {new: place for new in news if new in sources and (place := origin(sources[new])) is not None}
        # The stored order stays, even if the type sorts, unless the application has changed the order.
        if is_reordered:
            places = dict(zip(places, sorted(places.values()), strict=True))
        changed = set(news)
        following = len(stored)
        for index in reversed(news):
            if index + 1 < len(edited) and index + 1 not in changed:
                found = origin(index + 1 + len(seen) - len(edited))
                following = following if found is None else found
            if index in places:
                following = places[index]
                replaced[following] = [item(index)]
            elif index not in sources:
                inserted[following].append(item(index))
        result: list[Json] = []
        start = 0
        for place in sorted(replaced.keys() | inserted.keys()):
            result += stored[start:place]
            result += reversed(inserted.get(place, ()))
            result += replaced.get(place, stored[place : place + 1])
            start = place + 1
        return result + stored[start:]


def _movable_items(stored: Json, seen: Json, layout: Layout) -> Iterator[tuple[Hashable, tuple[Json, Json]]]:
    if isinstance(stored, dict) and isinstance(seen, dict) and layout.has_movable:
        for name in stored:
            yield from _movable_items(stored[name], seen.get(name), layout.field(name))
    elif isinstance(stored, list) and isinstance(seen, list) and layout.id_field is not None and layout.has_movable:
        in_place = {index: index for index in range(len(seen))}
        origins = in_place if is_in_place(stored, seen) else find_origins(stored, seen, layout.id_field)
        for index, origin in origins.items():
            if layout.movable is not None:
                yield (layout.movable, _id(seen[index], layout)), (stored[origin], seen[index])
            yield from _movable_items(stored[origin], seen[index], layout.items)


def _is_unchanged(names: Sequence[str], seen: Json, edited: Json, shown: Json) -> bool:
    if not isinstance(shown, dict):
        return False
    return any(name in shown and (name not in edited or shown[name] == seen[name]) for name in names)


def _shows_again(removed: Collection[bytes | None], edited: Sequence[Json], shown: Json) -> bool:
    surplus = Counter(map(fingerprint, shown if isinstance(shown, list) else ())) - Counter(map(fingerprint, edited))
    return any(mark in removed for mark in surplus)


def _repetitions(stored: Sequence[Json], origins: dict[int, int], removed: Sequence[Json]) -> list[int]:
    """The hidden copies of removed items, which the type would show in their place."""
    marks = set(map(fingerprint, removed))
    shown = set(origins.values())
    return [index for index, item in enumerate(stored) if index not in shown and fingerprint(item) in marks]


def _key(value: Json) -> str:
    """The same for equal values, whatever the order of their fields."""
    return json.dumps(plain(value), sort_keys=True)


def _id(item: Json, layout: Layout) -> Hashable | None:
    return _key(item[layout.id_field]) if isinstance(item, dict) and layout.id_field in item else None


def _is_intact(stored: Json, seen: Json) -> bool:
    """Whether the type shows all of a value as it is stored. It may add to it."""
    if isinstance(stored, dict) and isinstance(seen, dict):
        return stored.keys() <= seen.keys() and all(_is_intact(item, seen[name]) for name, item in stored.items())
    if isinstance(stored, list) and isinstance(seen, list):
        return len(stored) == len(seen) and all(map(_is_intact, stored, seen))
    if isinstance(stored, bytes) and isinstance(seen, int | float):
        return Decimal(stored.decode()) == Decimal(str(seen + 0))
    return bool(stored == seen)


def _place(path: Path) -> str:
    return "value" + "".join(f"[{step!r}]" for step in path)


def _unclear(path: Path, question: str) -> RefusedError:
    advice = "save one change of this list at a time, or declare it with `byId` in the bucket's rule"
    return RefusedError(f"in the list {_place(path)}, it is unclear {question}; {advice}", "UNCLEAR_EDIT")
