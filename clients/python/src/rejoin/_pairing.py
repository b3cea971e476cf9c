"""Pairs the items of two versions of a list.

Invariant: an item has one partner at most, and the time grows only linearly with the lists.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Sequence
from typing import Any

from rejoin._exact_json import differing


class Pairing:
    """Which old item each new one is. Both are named by their indexes."""

    def __init__(
        self, old: Sequence[Any], new: Sequence[Any], compare: Callable[[Any, Any], list[int]] = differing
    ) -> None:
        """Leaves out the items that have stayed in place, so that the work in Python follows the change."""
        self._old = old
        self._new = new
        self.sources: dict[int, int] = {}
        self.old_left = self.new_left = changed = compare(old, new)
        if len(old) != len(new):
            shorter = min(len(old), len(new))
            start = changed[0] if changed else shorter
            tail = next(iter(compare(old[start:][::-1], new[start:][::-1])), shorter - start)
            self.old_left = list(range(start, len(old) - tail))
            self.new_left = list(range(start, len(new) - tail))

    def match(self, key: Callable[[Any], Hashable | None]) -> None:
        """Pairs the remaining items that have the same key, in their order. None is no key."""
        if not (self.old_left and self.new_left):
            return
        waiting: defaultdict[Hashable, deque[int]] = defaultdict(deque)
        for index in self.old_left:
            if (found := key(self._old[index])) is not None:
                waiting[found].append(index)
        self.add({index: olds.popleft() for index in self.new_left if (olds := waiting.get(key(self._new[index])))})

    def add(self, sources: dict[int, int]) -> None:
        self.sources |= sources
        taken = set(sources.values())
        self.old_left = [index for index in self.old_left if index not in taken]
        self.new_left = [index for index in self.new_left if index not in sources]
