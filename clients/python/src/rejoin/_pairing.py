"""Pairs the items of two versions of a list.

Invariant: an item has one partner at most, and the time grows only linearly with the lists.
"""

import itertools
import operator
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any

from rejoin._exact_json import differing


class Pairing:
    """Which old item each new one is. Both are named by their indexes."""

    def __init__(
        self,
        old: Sequence[Any],
        new: Sequence[Any],
        compare: Callable[[Any, Any], list[int]] = differing,
        objects: tuple[Sequence[object], Sequence[object]] = ((), ()),
    ) -> None:
        """Leaves out the items that have stayed in place, so that the work in Python follows the change.

        `objects` are the application's, behind `old` and `new`. One that is on both sides is paired with itself.
        """
        self._old = old
        self._new = new
        self.sources: dict[int, int] = {}
        shown, held = objects

        def changes(part: Callable[[Sequence[Any]], Sequence[Any]]) -> list[int]:
            replaced = itertools.compress(itertools.count(), map(operator.is_not, part(shown), part(held)))
            return sorted({*compare(part(old), part(new)), *replaced})

        self.old_left = self.new_left = changed = changes(lambda items: items)
        if len(old) != len(new):
            shorter = min(len(old), len(new))
            start = changed[0] if changed else shorter
            tail = next(iter(changes(lambda items: items[start:][::-1])), shorter - start)
            self.old_left = list(range(start, len(old) - tail))
            self.new_left = list(range(start, len(new) - tail))
        if shown and held:
            places = {id(shown[index]): index for index in self.old_left}
            self.add({index: places.pop(id(held[index])) for index in self.new_left if id(held[index]) in places})

    def match(self, key: Callable[[Any], Hashable | None]) -> None:
        """Pairs the remaining items that have the same key, in their order. None is no key."""
        if not (self.old_left and self.new_left):
            return
        waiting: defaultdict[Hashable, deque[int]] = defaultdict(deque)
        for index in self.old_left:
            if (found := key(self._old[index])) is not None:
                waiting[found].append(index)
        self.add({index: olds.popleft() for index in self.new_left if (olds := waiting.get(key(self._new[index])))})

    def by_fields(self, key: Callable[[Any], Hashable]) -> dict[int, int]:
        """The remaining items that share a field's value with each other, and with no third item.

        That alone is a guess: a new user may have the role of a removed one. See `is_same_item`.
        """
        if not (self.old_left and self.new_left):
            return {}
        olds, news = _owners(self._old, key), _owners(self._new, key)
        old_left, new_left = set(self.old_left), set(self.new_left)
        votes = {(new, old) for mark, new in news.items() if new in new_left and (old := olds.get(mark)) in old_left}
        new_votes, old_votes = Counter(new for new, _ in votes), Counter(old for _, old in votes)
        return {new: old for new, old in votes if old is not None and new_votes[new] == old_votes[old] == 1}

    def add(self, sources: dict[int, int]) -> None:
        self.sources |= sources
        taken = set(sources.values())
        self.old_left = [index for index in self.old_left if index not in taken]
        self.new_left = [index for index in self.new_left if index not in sources]


def has_id(item: Any) -> bool:
    return isinstance(item, dict) and item.get("id") is not None


def is_same_item(old: dict[str, Any], new: dict[str, Any]) -> bool:
    """Whether their content shows it: they have the same `id`, or `new` has all the values of `old` but its flags."""
    if has_id(old):
        return bool(old["id"] == new.get("id"))
    return all(type(value) is bool or (name in new and new[name] == value) for name, value in old.items())


def _owners(items: Sequence[Any], key: Callable[[Any], Hashable]) -> dict[Hashable, int | None]:
    """The index of the item that has each value of a field. None if several have it."""
    owners: dict[Hashable, int | None] = {}
    for index, item in enumerate(items):
        for mark in _marks(item, key):
            owners[mark] = None if mark in owners else index
    return owners


def _marks(item: Any, key: Callable[[Any], Hashable]) -> Iterator[Hashable]:
    """Leaves out flags and empty values, which unrelated items often share."""
    for name, value in item.items() if isinstance(item, dict) else ():
        if type(value) in (int, float) or (value and type(value) is str):
            yield name, value
        elif value is not None and type(value) is not bool and value not in ("", [], {}):
            yield name, key(value), None
