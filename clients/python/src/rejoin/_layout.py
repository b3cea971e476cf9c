"""How a bucket splits its documents: the layout of `docs/plugin-contract.md`, as far as it tells items apart."""

from __future__ import annotations

import json
from dataclasses import dataclass

from rejoin._exact_json import Json


@dataclass(frozen=True)
class Layout:
    """The layout at one place of a document."""

    declared: Json = "auto"

    @classmethod
    def parse(cls, text: str) -> Layout:
        return cls(json.loads(text)) if text else cls()

    @property
    def is_set(self) -> bool:
        return bool(self.declared == "set")

    @property
    def id_field(self) -> str | None:
        return self._parts.get("by")

    def is_collection(self, value: Json) -> bool:
        """Whether the bucket merges this value as a list or a map, member by member."""
        if isinstance(value, list):
            return self.is_set or self.id_field is not None
        return isinstance(value, dict) and "each" in self._parts

    @property
    def items(self) -> Layout:
        return Layout(self._parts.get("items", "auto"))

    def field(self, name: object) -> Layout:
        parts = self._parts
        return Layout(parts.get("each") or parts.get("fields", {}).get(name) or parts.get("others", "auto"))

    @property
    def _parts(self) -> dict[str, Json]:
        return self.declared if isinstance(self.declared, dict) else {}
