"""Looks into the dataclasses and pydantic models of the application."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Mapping
from typing import Any

from rejoin._exact_json import Json, Path, at

SCALARS = frozenset({str, int, float, bool, type(None)})
# What a model keeps beside its declared fields.
FIELDS_SET = "__pydantic_fields_set__"
EXTRA = "__pydantic_extra__"
# Programs have far fewer types, unless they make them as they run.
_TYPES_MAX = 1024

# The application's objects behind the lists of a tree, by the `id` of each list.
Objects = dict[int, list[Any]]


@dataclasses.dataclass(frozen=True)
class Record:
    """A dataclass or a pydantic model."""

    names: dict[str, str]
    """The name in the document for each attribute."""
    is_frozen: bool


@functools.lru_cache(_TYPES_MAX)
def record_of(kind: Any) -> Record | None:
    if hasattr(kind, "model_fields"):
        names = {name: field.serialization_alias or name for name, field in kind.model_fields.items()}
        names[FIELDS_SET] = ""
        if kind.model_config.get("extra") == "allow":
            names[EXTRA] = ""
        return Record(names, kind.model_config.get("frozen", False))
    if hasattr(kind, "__dataclass_params__"):
        names = {field.name: field.name for field in dataclasses.fields(kind)}
        return Record(names, kind.__dataclass_params__.frozen)
    return None


def find_objects(value: Any, tree: Json) -> Objects:
    """Covers the lists whose items can be changed in place. `tree` is `value` as its type writes it."""
    found: Objects = {}
    waiting = [(value, tree)]
    while waiting:
        value, tree = waiting.pop()
        if isinstance(tree, list) and isinstance(value, list | tuple) and len(value) == len(tree):
            if all(map(_is_mutable, set(map(type, value)))):
                found[id(tree)] = list(value)
            if _is_nested(tree):
                waiting += zip(value, tree, strict=True)
        elif isinstance(tree, dict) and (record := record_of(type(value))):  # type: ignore[arg-type]
            waiting += [(getattr(value, name), tree[stored]) for name, stored in record.names.items() if stored in tree]
        elif isinstance(tree, dict) and isinstance(value, dict) and len(value) == len(tree):
            parts = list(tree.values())
            if _is_nested(parts) or list in map(type, parts):
                waiting += zip(value.values(), parts, strict=True)
    return found


class Holdings:
    """Finds the application's objects by their path in `tree`, which is `value` as its type writes it."""

    def __init__(self, value: Any, tree: Json) -> None:
        self._parts: dict[Path, tuple[Any, Json]] = {(): (_members(value, tree), tree)}

    def has_container(self, path: Path) -> bool:
        """Whether the value has a collection or a record there, even if the type has left it out."""
        part = at(self._at(path[:-1])[0], path[-1:])
        return isinstance(part, Mapping | list | tuple | set | frozenset) or record_of(type(part)) is not None  # type: ignore[arg-type]

    def _at(self, path: Path) -> tuple[Any, Json]:
        if path not in self._parts:
            value, tree = (at(outer, path[-1:]) for outer in self._at(path[:-1]))
            self._parts[path] = _members(value, tree), tree
        return self._parts[path]


def _members(value: Any, tree: Json) -> Any:
    """By their names or indexes in the document."""
    if record := record_of(type(value)):  # type: ignore[arg-type]
        return {stored: getattr(value, name, None) for name, stored in record.names.items() if stored}
    if not isinstance(value, Mapping):
        return value
    names = tree if isinstance(tree, dict) and len(tree) == len(value) else map(str, value)
    return dict(zip(names, value.values(), strict=True))


def _is_mutable(kind: Any) -> bool:
    return not record.is_frozen if (record := record_of(kind)) else issubclass(kind, dict)


def _is_nested(items: list[Json]) -> bool:
    """Judges by the first item, which spares long lists of flat records a visit."""
    return bool(items) and isinstance(items[0], dict) and not SCALARS.issuperset(map(type, items[0].values()))
