"""The keyword arguments of writes, and the request fields that they become.

Invariant: an option reaches its request or raises an error; none is dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import fields
from datetime import timedelta
from typing import Any, Literal, TypedDict

from rejoin._values import ACKS, CONDITIONS, Ack, Condition, Item, Operation, Quorum, as_quorum, as_ttl_ms


class WriteOptions(TypedDict, total=False):
    """What every write takes. `Bucket.put` explains them."""

    w: int | None
    pw: int | None
    ack: Ack | None
    quorum: Quorum | None
    write_zones: int | None
    require_first_primary: bool
    timeout: float | None


class SaveOptions(WriteOptions, total=False):
    condition: Literal["if-context"] | None
    """Fail with `CONDITION_FAILED` if another writer has changed the key since the document was read or saved."""


class DeleteOptions(WriteOptions, total=False):
    context: bytes | None
    condition: Literal["if-context", "if-present"] | None
    force: bool
    """Skip the bucket's validator. Only for administrators, and audited."""


class UpdateOptions(WriteOptions, total=False):
    ttl: timedelta | None
    """A new time to live. By default a put takes the bucket's, and an update or operation keeps the key's expiry."""


class PutOptions(UpdateOptions, total=False):
    context: bytes | None
    condition: Condition | None
    content_type: str
    metadata: Mapping[str, str] | None
    request_id: str | bytes | None
    omit_value: bool


class ApplyOptions(UpdateOptions, total=False):
    request_id: str | bytes | None
    """Up to 128 bytes in place of a random id. A node that remembers it does not apply the operation again."""
    omit_value: bool
    """Leave the view out of the answer. Its context then covers nothing, and a session keeps the one that it had."""
    condition: Condition | None
    """As for a put."""
    context: bytes | None
    """That of a save's `from`, or for `condition="if-context"`, where a session's default is the key's latest."""


# Any other option is the request's field of the same name.
_CONVERSIONS: dict[str, tuple[str, Callable[[Any], object]]] = {
    "ack": ("ack", ACKS.__getitem__),
    "condition": ("condition", CONDITIONS.__getitem__),
    "quorum": ("quorum", as_quorum),
    "ttl": ("ttl_ms", as_ttl_ms),
}


def request_fields(options: Mapping[str, object], declared: type) -> dict[str, Any]:
    """The fields for those options that are set. `declared` is the class above that lists the valid ones."""
    converted = {}
    for name, value in options.items():
        if name not in declared.__annotations__:
            raise TypeError(f"this write takes no argument {name}")
        if value is None or name == "timeout":
            continue
        if name in _CONVERSIONS:
            field, convert = _CONVERSIONS[name]
            converted[field] = convert(value)
        else:
            converted[name] = value
    return converted


def item_fields(item: Item | Operation) -> dict[str, Any]:
    """The fields for the options of one item of a batch."""
    kind, declared = (Item, PutOptions) if isinstance(item, Item) else (Operation, ApplyOptions)
    return request_fields({field.name: getattr(item, field.name) for field in fields(kind) if field.kw_only}, declared)
