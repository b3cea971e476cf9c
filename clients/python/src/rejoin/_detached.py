"""Watches the items that a merge has taken out of a list, although another writer may only have changed them.

The application may still hold such an item, and a change to it would be lost without a word.

Invariant: each change is reported once, and only the latest `_ITEMS_MAX` items are kept alive.
"""

from collections import deque
from collections.abc import Iterable
from typing import Any

from rejoin._errors import RefusedError
from rejoin._records import record_of

# Far more than a program edits at a time. A dict takes no weak reference, so the others must be let go.
_ITEMS_MAX = 1024


class Detached:
    def __init__(self) -> None:
        self._items: deque[tuple[object, str]] = deque(maxlen=_ITEMS_MAX)

    def watch(self, items: Iterable[object]) -> None:
        self._items.extend((item, repr(item)) for item in deque(items, _ITEMS_MAX))

    def forgive(self) -> list[object]:
        """Accepts the items as they are now, and returns those that have changed."""
        before = list(self._items)
        self._items.clear()
        self.watch(item for item, _ in before)
        return [item for (item, old), (_, new) in zip(before, self._items, strict=True) if old != new]

    def check(self, value: Any) -> None:
        """Raises if an item has changed, unless the application has put it back into `value`."""
        if (changed := self.forgive()) and not _ids_in(value).issuperset(map(id, changed)):
            raise RefusedError(
                "an item was changed that is no longer in `value`, since another writer has replaced or changed it;"
                " make the change in `value` and save again, or declare the list with `byId` in the bucket's rule",
                reason="STALE_VALUE",
            )


def _ids_in(value: Any) -> set[int]:
    found: set[int] = set()
    waiting = [value]
    while waiting:
        if id(part := waiting.pop()) in found:
            continue
        found.add(id(part))
        if isinstance(part, dict | list | tuple):
            waiting += part.values() if isinstance(part, dict) else part
        elif record := record_of(type(part)):  # type: ignore[arg-type]
            waiting += [getattr(part, name, None) for name in record.names]
    return found
