"""Moves a new version of a document into the objects that the application already holds.

Invariant: a dict, list, set, dataclass or model that is still part of the document stays the same object, unless it is
frozen. An item of a list is taken for a new one unless an id or its content shows which one it was.
"""

from __future__ import annotations

import itertools
from collections.abc import Hashable
from typing import Any

from rejoin._exact_json import differing, fingerprint, unequal
from rejoin._layout import Layout
from rejoin._pairing import Pairing, has_id, is_same_item
from rejoin._records import EXTRA, FIELDS_SET, SCALARS, Record, record_of


class Refresh:
    """One pass over a value.

    It skips the parts that are equal, so check its result: `==` may overlook a change, and one object may be at two
    places that now differ. With `separates`, it visits everything, and leaves an object only at its first place.
    """

    def __init__(self, *, separates: bool = False) -> None:
        self._separates = separates
        self._visited: set[int] = set()
        self.detached: list[object] = []
        """The items that were taken for removed, but may be among those that were taken for new."""

    def value(self, old: Any, new: Any, layout: Layout) -> Any:
        """Returns `old` with the content of `new`, or else `new`."""
        if type(new) in SCALARS or not isinstance(old, type(new)) or id(old) in self._visited:
            return new
        if self._separates:
            self._visited.add(id(old))
        if isinstance(new, dict):
            self._dict(old, new, layout)
        elif isinstance(new, list):
            self._list(old, new, layout)
        elif isinstance(new, set):
            old.clear()
            old.update(new)
        elif type(old) is type(new) and (record := record_of(type(new))) and not record.is_frozen:  # type: ignore[arg-type]
            self._record(old, new, record, layout)
        else:
            return new
        return old

    def _dict(self, old: dict[Any, Any], new: dict[Any, Any], layout: Layout) -> None:
        names = list(new)
        items = list(map(old.get, names))
        skips = not self._separates and _is_json(items)
        for index in differing(items, list(new.values())) if skips else range(len(names)):
            items[index] = self.value(items[index], new[names[index]], layout.field(names[index]))
        old.clear()
        old.update(zip(names, items, strict=True))

    def _list(self, old: list[Any], new: list[Any], layout: Layout) -> None:
        contents, new_contents = _contents(old), _contents(new)
        pairing = Pairing(contents, new_contents, differing if contents is old else unequal)
        olds, news = pairing.old_left, pairing.new_left
        sources: dict[int, int] = {}
        if self._separates:
            sources = dict(zip(_others(news, len(new)), _others(olds, len(old)), strict=True))
            olds, news = list(range(len(old))), list(range(len(new)))
        if layout.id_field is not None:
            name = _attribute(new[0], layout.id_field) if new else None
            pairing.match(lambda item: _key(item[name]) if isinstance(item, dict) and name in item else None)
        pairing.match(_key)
        if layout.id_field is None and not layout.is_set:
            guesses = pairing.by_fields(_key).items()
            pairing.add({to: at for to, at in guesses if is_same_item(contents[at], new_contents[to])})
            if pairing.new_left:
                left = (at for at in pairing.old_left if isinstance(contents[at], dict | list))
                self.detached += [old[at] for at in left if not has_id(contents[at])]
        sources |= pairing.sources
        item_layout = layout.items
        items = [self.value(old[sources[i]], new[i], item_layout) if i in sources else new[i] for i in news]
        if len(old) == len(new):
            for index, item in zip(news, items, strict=True):
                old[index] = item
        else:
            start = (news or olds)[0]
            old[start : start + len(olds)] = items

    def _record(self, old: Any, new: Any, record: Record, layout: Layout) -> None:
        for name, stored_name in record.names.items():
            if type(item := getattr(new, name, None)) not in SCALARS:
                item = self.value(getattr(old, name, None), item, layout.field(stored_name))
            # A model's own `__setattr__` would validate a half-changed object, or refuse a frozen field.
            object.__setattr__(old, name, item)


def _is_json(items: list[Any]) -> bool:
    """A guess that only affects speed: comparing records costs more than visiting them."""
    return not items or type(items[0]) in SCALARS or isinstance(items[0], dict | list)


def _contents(items: list[Any]) -> list[Any]:
    """Has the attributes of each record in its place, which native code can compare."""
    records = list(map(record_of, set(map(type, items))))
    if not any(records):
        return items
    if all(record and EXTRA not in record.names for record in records) and all(
        map(hasattr, items, itertools.repeat("__dict__"))
    ):
        return list(map(vars, items))
    return list(map(_content, items))


def _content(item: Any) -> Any:
    record = record_of(type(item))  # type: ignore[arg-type]
    return {name: getattr(item, name, None) for name in record.names if name != FIELDS_SET} if record else item


def _others(indexes: list[int], length: int) -> list[int]:
    return sorted(set(range(length)).difference(indexes))


def _attribute(item: Any, stored_name: str) -> str:
    record = record_of(type(item))  # type: ignore[arg-type]
    return (
        next((name for name, stored in record.names.items() if stored == stored_name), stored_name)
        if record
        else stored_name
    )


def _key(item: Any) -> Hashable:
    if isinstance(item, dict):
        item = sorted(item.items(), key=lambda field: str(field[0]))
    return fingerprint(item) or repr(item)
