"""Finds what a pydantic model does not write: its secrets, and the fields that it excludes."""

from __future__ import annotations

import dataclasses
import typing
from collections import Counter
from typing import Any

from rejoin._records import SCALARS, record_of

# How often each field has each value. The values may be secret, so they belong in no message.
Concealed = Counter[tuple[str, str]]


def may_conceal(model: Any) -> bool:
    waiting, visited = [model], set()
    while waiting:
        hint = waiting.pop()
        waiting += typing.get_args(hint)
        if isinstance(kind := typing.get_origin(hint) or hint, type) and kind not in visited:
            visited.add(kind)
            fields = getattr(kind, "model_fields", {}).values()
            if hasattr(kind, "get_secret_value") or any(field.exclude for field in fields):
                return True
            waiting += [field.annotation for field in fields]
            if dataclasses.is_dataclass(kind):
                waiting += [field.type for field in dataclasses.fields(kind)]
    return False


def find_concealed(document: Any) -> Concealed:
    found: Concealed = Counter()
    waiting = [("value", document)]
    while waiting:
        place, value = waiting.pop()
        if type(value) in SCALARS:
            continue
        if hasattr(value, "get_secret_value"):
            found[place, repr(value.get_secret_value())] += 1
        elif isinstance(value, dict | list | tuple | set | frozenset):
            waiting += [(f"{place}[...]", item) for item in (value.values() if isinstance(value, dict) else value)]
        elif record := record_of(type(value)):  # type: ignore[arg-type]
            waiting += [(f"{place}.{name}", getattr(value, name)) for name, stored in record.names.items() if stored]
            for name, field in getattr(type(value), "model_fields", {}).items():
                if field.exclude and name in value.model_fields_set:
                    found[f"{place}.{name}", repr(getattr(value, name))] += 1
    return found


def check_stored(seen: Concealed, edited: Concealed, read_back: Concealed) -> None:
    """A value that differs from its read-back is lost if it is new, or if a mask has taken its place."""
    masked = {place for place, text in read_back - edited if "*" * 10 in text}
    for place, text in edited - read_back:
        if place in masked or edited[place, text] > seen[place, text]:
            raise ValueError(
                f"{place} cannot be stored, since the type masks or excludes that field; "
                "give a secret a `field_serializer` that reveals it, or remove `exclude`"
            )
