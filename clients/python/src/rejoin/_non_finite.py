"""Finds the `inf` and `nan` that pydantic has written as null, so that a save can refuse them.

A model inside a field without a type is written by its own serializer, which no setting of the document's reaches.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Collection, Mapping
from typing import Any

from rejoin._exact_json import Json
from rejoin._records import EXTRA, record_of

# Programs have far fewer types, unless they make them as they run.
_TYPES_MAX = 256


@functools.lru_cache(_TYPES_MAX)
def has_untyped_part(model: Any) -> bool:
    """Whether pydantic infers the type of some part of this model as it writes it."""
    waiting, visited = [model.__pydantic_core_schema__], set()
    while waiting:
        if id(part := waiting.pop()) in visited:
            continue
        visited.add(id(part))
        if isinstance(part, dict):
            if part.get("type") in ("any", "is-instance") or part.get("extra_fields_behavior") == "allow":
                return True
            # Older versions of pydantic write `list[Any]` in this way.
            if part.get("type") == "list" and "items_schema" not in part:
                return True
            waiting += part.values()
        elif isinstance(part, list | tuple):
            waiting += part
    return False


def with_non_finite(value: Any, tree: Json) -> Json:
    """Puts those numbers back into `tree`, which is `value` as pydantic has written it."""
    if getattr(value, "__pydantic_root_model__", False):
        return with_non_finite(value.root, tree)
    if tree is None:
        return value if isinstance(value, float) and not math.isfinite(value) else None
    # Plain data is compared natively, however large it is.
    if not isinstance(tree, dict | list) or (type(value) is type(tree) and value == tree):
        return tree
    if isinstance(tree, dict) and (record := record_of(type(value))):  # type: ignore[arg-type]
        members = {stored: getattr(value, name, None) for name, stored in record.names.items() if stored}
        members |= getattr(value, EXTRA, None) or {}
        return {name: with_non_finite(members.get(name), part) for name, part in tree.items()}
    if not isinstance(value, Collection) or len(value) != len(tree):
        return tree
    if isinstance(tree, list):
        return list(map(with_non_finite, value, tree))
    if isinstance(value, Mapping):
        return dict(zip(tree, map(with_non_finite, value.values(), tree.values()), strict=True))
    return tree
