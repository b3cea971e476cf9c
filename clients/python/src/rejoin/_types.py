"""Handles to buckets of the shipped data types: they write each type's operations, and read its view.

A change returns the view right after it, or None if the caller may write but not read.

Invariant: a handle never computes a state. An operation that was applied never fails because of its view.
"""

from __future__ import annotations

import contextlib
import json
import logging
from collections.abc import Mapping
from typing import Any, Generic, Unpack

from rejoin._bucket import Bucket
from rejoin._errors import RefusedError
from rejoin._options import ApplyOptions
from rejoin._values import AppliedView, Quorum, Read, ReadView, View


class Handle(Generic[View]):
    """What all types share. `bucket` is for deletes, scans and raw gets."""

    def __init__(self, bucket: Bucket) -> None:
        self.bucket = bucket

    async def get(
        self, key: str | bytes, *, r: int | None = None, quorum: Quorum | None = None, timeout: float | None = None
    ) -> View:
        """The view of a key. A missing key reads as zero, empty or None."""
        return (await self.get_detailed(key, r=r, quorum=quorum, timeout=timeout)).view

    async def get_detailed(
        self,
        key: str | bytes,
        *,
        r: int | None = None,
        quorum: Quorum | None = None,
        allow_partial: bool = False,
        timeout: float | None = None,
    ) -> ReadView[View]:
        """As `get`, with the context for a condition. `allow_partial` is as in `Bucket.get`."""
        read = await self.bucket.get(key, r=r, quorum=quorum, allow_partial=allow_partial, timeout=timeout)
        return ReadView(self._view_of(read), read.context, read.zones, read.is_unconfirmed)

    async def query(
        self,
        key: str | bytes,
        query: Mapping[str, Any],
        *,
        r: int | None = None,
        quorum: Quorum | None = None,
        timeout: float | None = None,
    ) -> dict[str, Any]:
        """The type's answer to a query, which is a JSON object. That for a missing key is empty."""
        read = await self.bucket.get(key, query=query, r=r, quorum=quorum, timeout=timeout)
        try:
            answer: dict[str, Any] = _expect(json.loads(read.values[0].data), dict) if read.values else {}
        except ValueError as error:
            raise RefusedError(f"the bucket {self.bucket.name} has another type", "NO_VIEW") from error
        return answer

    def _view_of(self, read: Read) -> View:
        if not read.values:
            return self._missing()
        cause = "it has no type, or its plugin is not running"
        if read.is_view:
            cause = "it has another type"
            with contextlib.suppress(ValueError):
                return self._decode(read.values[0].data)
        raise RefusedError(f"the bucket {self.bucket.name} did not return the expected view: {cause}", "NO_VIEW")

    async def apply(
        self, key: str | bytes, operation: Mapping[str, Any], **options: Unpack[ApplyOptions]
    ) -> View | None:
        """Applies any operation of the type, such as several changes of a map at once."""
        applied = await self.apply_detailed(key, operation, **options)
        for warning in applied.warnings:
            logging.getLogger("rejoin").warning("bucket %s: %s", self.bucket.name, warning)
        return applied.view

    async def apply_detailed(
        self, key: str | bytes, operation: Mapping[str, Any], **options: Unpack[ApplyOptions]
    ) -> AppliedView[View]:
        """As `apply`, with the rest of the answer: `changed`, `is_view_later`, and the context for a condition."""
        applied = await self.bucket.apply(key, operation, **options)
        try:
            view = None if applied.view is None else self._decode(applied.view)
        except ValueError:
            view = None
        return AppliedView(
            view,
            applied.context,
            applied.is_replayed,
            applied.zones,
            applied.changed,
            applied.is_view_later,
            applied.warnings,
        )

    def _missing(self) -> View:
        raise NotImplementedError

    def _decode(self, data: bytes) -> View:
        view: View = _expect(json.loads(data), type(self._missing()))
        return view


class Counter(Handle[int]):
    """A bucket of the type `counter`."""

    async def increment(self, key: str | bytes, by: int = 1, **options: Unpack[ApplyOptions]) -> int | None:
        """Adds an amount, which may be negative."""
        return await self.apply(key, {"increment": by}, **options)

    async def reset(self, key: str | bytes, **options: Unpack[ApplyOptions]) -> int | None:
        """Takes back the increments that the coordinator has seen. Concurrent ones still count."""
        return await self.apply(key, {"reset": True}, **options)

    def _missing(self) -> int:
        return 0


class Set(Handle[list[Any]]):
    """A bucket of the type `set`. Members are JSON values; the view has them in order.

    A retry with a `request_id` must list its members in the same order. That of a Python `set` differs between
    processes, so pass `*sorted(members)`.
    """

    async def contains(
        self,
        key: str | bytes,
        member: object,
        *,
        r: int | None = None,
        quorum: Quorum | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Whether the set has a member. The set is not downloaded."""
        answer = await self.query(key, {"contains": [member]}, r=r, quorum=quorum, timeout=timeout)
        return answer.get("contains") == [True]

    async def size(
        self, key: str | bytes, *, r: int | None = None, quorum: Quorum | None = None, timeout: float | None = None
    ) -> int:
        """The number of members."""
        answer = await self.query(key, {"size": True}, r=r, quorum=quorum, timeout=timeout)
        return int(answer.get("size", 0))

    async def add(self, key: str | bytes, *members: object, **options: Unpack[ApplyOptions]) -> list[Any] | None:
        """Adds members."""
        return await self.apply(key, {"add": members}, **options)

    async def remove(self, key: str | bytes, *members: object, **options: Unpack[ApplyOptions]) -> list[Any] | None:
        """Removes members. A concurrent add wins."""
        return await self.apply(key, {"remove": members}, **options)

    async def clear(self, key: str | bytes, **options: Unpack[ApplyOptions]) -> list[Any] | None:
        """Removes the members that the coordinator has seen. Concurrent changes stay."""
        return await self.apply(key, {"clear": True}, **options)

    def _missing(self) -> list[Any]:
        return []


class Map(Handle[dict[str, Any]]):
    """A bucket of the type `map` or `lww-map`."""

    async def fields(
        self,
        key: str | bytes,
        *names: str,
        r: int | None = None,
        quorum: Quorum | None = None,
        timeout: float | None = None,
    ) -> dict[str, Any]:
        """Those of the named fields that the map has."""
        return await self.query(key, {"fields": names}, r=r, quorum=quorum, timeout=timeout)

    async def set(
        self, key: str | bytes, field: str, value: object, **options: Unpack[ApplyOptions]
    ) -> dict[str, Any] | None:
        """Sets a field."""
        return await self.apply(key, {"set": {field: value}}, **options)

    async def remove(self, key: str | bytes, field: str, **options: Unpack[ApplyOptions]) -> dict[str, Any] | None:
        """Removes a field."""
        return await self.apply(key, {"remove": [field]}, **options)

    async def increment(
        self, key: str | bytes, field: str, by: int = 1, **options: Unpack[ApplyOptions]
    ) -> dict[str, Any] | None:
        """Adds an amount to the counter in a field."""
        return await self.apply(key, {"increment": {field: by}}, **options)

    async def add(
        self, key: str | bytes, field: str, *members: object, **options: Unpack[ApplyOptions]
    ) -> dict[str, Any] | None:
        """Adds members to the set in a field."""
        return await self.apply(key, {"add": {field: members}}, **options)

    async def discard(
        self, key: str | bytes, field: str, *members: object, **options: Unpack[ApplyOptions]
    ) -> dict[str, Any] | None:
        """Removes members from the set in a field."""
        return await self.apply(key, {"discard": {field: members}}, **options)

    async def clear(self, key: str | bytes, **options: Unpack[ApplyOptions]) -> dict[str, Any] | None:
        """Removes the fields that the coordinator has seen. Concurrent changes stay."""
        return await self.apply(key, {"clear": True}, **options)

    def _missing(self) -> dict[str, Any]:
        return {}


class Cart(Handle[dict[str, int]]):
    """A bucket of the type `cart`. A cart reads as its quantities by item."""

    async def add(
        self, key: str | bytes, item: str, quantity: int = 1, **options: Unpack[ApplyOptions]
    ) -> dict[str, int] | None:
        """Adds to the quantity of an item."""
        return await self.apply(key, {"add": {item: quantity}}, **options)

    async def set(
        self, key: str | bytes, item: str, quantity: int, **options: Unpack[ApplyOptions]
    ) -> dict[str, int] | None:
        """Sets the quantity of an item."""
        return await self.apply(key, {"set": {item: quantity}}, **options)

    async def remove(self, key: str | bytes, item: str, **options: Unpack[ApplyOptions]) -> dict[str, int] | None:
        """Removes an item."""
        return await self.apply(key, {"remove": [item]}, **options)

    async def clear(self, key: str | bytes, **options: Unpack[ApplyOptions]) -> dict[str, int] | None:
        """Removes the items that the coordinator has seen. Concurrent changes stay."""
        return await self.apply(key, {"clear": True}, **options)

    def _missing(self) -> dict[str, int]:
        return {}

    def _decode(self, data: bytes) -> dict[str, int]:
        items: dict[str, int] = _expect(super()._decode(data).get("items"), dict)
        return items


class Extreme(Handle[int | float | str | None]):
    """A bucket of the type `max` or `min`."""

    async def offer(
        self, key: str | bytes, value: int | float | str, **options: Unpack[ApplyOptions]
    ) -> int | float | str | None:
        """Offers a value. The key keeps the greatest one, or in a `min` bucket the least."""
        return await self.apply(key, {"offer": value}, **options)

    def _missing(self) -> None:
        return None

    def _decode(self, data: bytes) -> int | float | str:
        value: int | float | str = _expect(json.loads(data), int, float, str)
        return value


def _expect(view: object, *kinds: type) -> Any:
    if not isinstance(view, kinds):
        raise ValueError(f"the view is a {type(view).__name__}")
    return view
