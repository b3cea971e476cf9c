"""How a bucket splits its documents: the layout of `docs/plugin-contract.md`, as far as it tells items apart."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from rejoin._exact_json import Json


@dataclass(frozen=True)
class Layout:
    """The layout at one place of a document."""

    declared: Json = "auto"
    root: Layout | None = None
    """That of the whole document, which defines the movable lists. None if this is it."""

    @classmethod
    def parse(cls, text: str) -> Layout:
        return cls(json.loads(text)) if text else cls()

    @property
    def is_set(self) -> bool:
        return bool(self._resolved == "set")

    @property
    def id_field(self) -> str | None:
        return self._parts.get("by")

    @property
    def movable(self) -> str | None:
        """The name that this list shares with all those to which its items can move."""
        return self.declared.get("movable") if isinstance(self.declared, dict) else None

    @property
    def has_movable(self) -> bool:
        """Whether there is a movable list here or further in."""
        return bool((self.root or self)._lists) and any(_movables(self.declared))

    def is_collection(self, value: Json) -> bool:
        """Whether the bucket merges this value as a list or a map, member by member."""
        if isinstance(value, list):
            return self.is_set or self.id_field is not None
        return isinstance(value, dict) and "each" in self._parts

    @property
    def items(self) -> Layout:
        return Layout(self._parts.get("items", "auto"), self.root or self)

    def field(self, name: object) -> Layout:
        parts = self._parts
        declared = parts.get("each") or parts.get("fields", {}).get(name) or parts.get("others", "auto")
        return Layout(declared, self.root or self)

    @property
    def _parts(self) -> dict[str, Json]:
        return resolved if isinstance(resolved := self._resolved, dict) else {}

    @property
    def _resolved(self) -> Json:
        return self.declared if (name := self.movable) is None else (self.root or self)._lists[name]

    @cached_property
    def _lists(self) -> dict[str, Json]:
        return {place["movable"]: place["list"] for place in _movables(self.declared) if "list" in place}


def _movables(declared: Json) -> Iterator[dict[str, Json]]:
    if isinstance(declared, dict):
        if "movable" in declared:
            yield declared
        for inner in (*map(declared.get, ("list", "items", "each", "others")), *declared.get("fields", {}).values()):
            yield from _movables(inner)
