"""What requests take and return, in plain types."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Generic, Literal, TypeVar

from rejoin._errors import SiblingsError
from rejoin.v1 import kv_pb2, plugins_pb2

Ack = Literal["buffered", "durable"]
Condition = Literal["if-absent", "if-context", "if-present"]
Quorum = Literal["global", "local"]
View = TypeVar("View")

ACKS = {None: kv_pb2.ACK_UNSPECIFIED, "buffered": kv_pb2.ACK_BUFFERED, "durable": kv_pb2.ACK_DURABLE}
_QUORUMS = {None: kv_pb2.QUORUM_UNSPECIFIED, "global": kv_pb2.QUORUM_GLOBAL, "local": kv_pb2.QUORUM_LOCAL}
CONDITIONS = {
    None: kv_pb2.CONDITION_UNSPECIFIED,
    "if-absent": kv_pb2.CONDITION_IF_ABSENT,
    "if-context": kv_pb2.CONDITION_IF_CONTEXT,
    "if-present": kv_pb2.CONDITION_IF_PRESENT,
}


def as_bytes(data: str | bytes) -> bytes:
    if isinstance(data, str):
        return data.encode()
    # Protobuf would take None for no bytes.
    if not isinstance(data, bytes):
        raise TypeError(f"a key or a value must be str or bytes, not {type(data).__name__}")
    return data


def as_document(document: Mapping[str, Any] | str | bytes) -> bytes:
    """A mapping as JSON; text and bytes as they are."""
    # Nodes recognise a retry by its bytes, so this encoding must not change.
    if isinstance(document, Mapping):
        return json.dumps(dict(document), separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode()
    return as_bytes(document)


def as_quorum(quorum: Quorum | None) -> kv_pb2.Quorum.ValueType:
    if quorum not in _QUORUMS:
        raise ValueError(f"the quorum must be 'global' or 'local', not {quorum!r}")
    return _QUORUMS[quorum]


def as_ttl_ms(ttl: timedelta | None) -> int | None:
    """Rounds up, because 0 would mean that the value never expires."""
    if ttl is None:
        return None
    if ttl < timedelta(0):
        raise ValueError(f"the time to live is negative: {ttl}")
    return -(-ttl // timedelta(milliseconds=1))


def kept_attributes(values: Sequence[kv_pb2.Value]) -> kv_pb2.PutRequest:
    """What a put needs to keep the first value's content type and metadata, and the latest expiry."""
    if not values:
        return kv_pb2.PutRequest()
    kept = kv_pb2.PutRequest(content_type=values[0].content_type, metadata=values[0].metadata)
    if all(value.HasField("expires_at_ms") for value in values):
        kept.expires_at_ms = max(value.expires_at_ms for value in values)
    else:
        kept.ttl_ms = 0  # Keeps the bucket's time to live from applying.
    return kept


def _as_time(ms: int) -> datetime:
    return datetime.fromtimestamp(ms / 1000, UTC)


@dataclass(frozen=True)
class Value:
    """One value. Its times are those of its coordinator's clock."""

    data: bytes
    content_type: str
    metadata: Mapping[str, str]
    written_at: datetime
    expires_at: datetime | None

    @classmethod
    def _of(cls, value: kv_pb2.Value) -> Value:
        expires_at = _as_time(value.expires_at_ms) if value.HasField("expires_at_ms") else None
        return cls(value.value, value.content_type, dict(value.metadata), _as_time(value.written_at_ms), expires_at)


@dataclass(frozen=True)
class Read:
    """The answer to a get."""

    values: tuple[Value, ...]
    """Empty if the key was not found. Several are siblings that the bucket's policy did not merge."""
    context: bytes
    """Opaque. A put or delete that passes it replaces what this get saw."""
    is_merged: bool
    """Whether the bucket's policy merged siblings for this get."""
    reason: str
    """Why siblings were not merged."""
    is_view: bool = False
    """Whether the value is the view of a data type, which cannot be put back."""
    zones: tuple[str, ...] = field(default=(), compare=False)
    """The zones of the replicas that answered. Empty in a scan."""
    is_unconfirmed: bool = field(default=False, compare=False)
    """Whether the key may exist although it was not found: no owner with the whole partition answered."""

    @property
    def value(self) -> bytes | None:
        """The bytes of the only value, or None if the key was not found. Raises `SiblingsError` for several."""
        if len(self.values) > 1:
            raise SiblingsError(f"the key has {len(self.values)} siblings: {self.reason}")
        return self.values[0].data if self.values else None

    @classmethod
    def _of(cls, reply: kv_pb2.GetResponse | kv_pb2.ScanItem | kv_pb2.FeedChange) -> Read:
        is_merged = reply.resolved.resolution == kv_pb2.RESOLUTION_MERGED
        zones = tuple(reply.zones) if isinstance(reply, kv_pb2.GetResponse) else ()
        is_unconfirmed = isinstance(reply, kv_pb2.GetResponse) and reply.is_unconfirmed
        values = tuple(map(Value._of, reply.values))
        return cls(values, reply.context, is_merged, reply.resolved.reason, reply.is_view, zones, is_unconfirmed)


@dataclass(frozen=True)
class ReadView(Generic[View]):
    """As `Read`, with the view that a handle has decoded."""

    view: View
    context: bytes
    zones: tuple[str, ...]
    is_unconfirmed: bool


@dataclass(frozen=True)
class Entry:
    """One item of a scan."""

    key: bytes
    read: Read
    """What a get would return; empty in a scan of keys only."""
    error: str | None = None
    """Why the key's view could not be made; `read` is empty then. Only with `allow_failed_views`."""

    @property
    def value(self) -> bytes | None:
        """As `Read.value`."""
        return self.read.value


@dataclass(frozen=True)
class Applied:
    """The answer to an operation."""

    view: bytes | None
    """The view right after the operation. None if the caller may not read, or asked for none."""
    context: bytes
    """For a delete of what the view shows, or for a condition."""
    is_replayed: bool
    """Whether the request id was known, so that nothing new was written."""
    zones: tuple[str, ...] = field(default=(), compare=False)
    """The zones of the replicas that acknowledged."""
    changed: bool | None = field(default=None, compare=False)
    """Whether the operation changed the view or created the key. None without a view, and with `is_view_later`."""
    is_view_later: bool = field(default=False, compare=False)
    """Whether the view may include later operations: a replay's first answer is forgotten."""
    warnings: tuple[str, ...] = field(default=(), compare=False)
    siblings: int = field(default=0, compare=False)
    """After a save that leaves a field undecided: how many siblings a get returns. Otherwise 0."""

    @classmethod
    def _of(cls, reply: kv_pb2.ApplyResponse) -> Applied:
        view = reply.view.value if reply.HasField("view") else None
        changed = reply.changed if reply.HasField("changed") else None
        return cls(
            view,
            reply.context,
            reply.replayed,
            tuple(reply.zones),
            changed,
            reply.view_is_later,
            tuple(reply.warnings),
            reply.siblings,
        )


@dataclass(frozen=True)
class AppliedView(Generic[View]):
    """As `Applied`, with the view that a handle has decoded."""

    view: View | None
    context: bytes
    is_replayed: bool
    zones: tuple[str, ...]
    changed: bool | None
    is_view_later: bool
    warnings: tuple[str, ...] = field(default=(), compare=False)


@dataclass(frozen=True)
class Written:
    """The answer to a put or a delete."""

    context: bytes
    """Covers this write and what its context covered, never siblings that the writer has not seen."""
    siblings: int
    """The number of live versions that the key has now."""
    dot: str
    """The name of this write."""
    merged: Value | None = None
    """The value that was stored instead, if the bucket merged on put."""
    warnings: tuple[str, ...] = ()
    is_unconditional: bool = False
    """Whether an update met conflicts until its deadline, and then put without a condition."""
    zones: tuple[str, ...] = field(default=(), compare=False)
    """The zones of the replicas that acknowledged."""
    is_replayed: bool = field(default=False, compare=False)
    """Whether the request id of a put was known, so that nothing new was written."""
    survivors: int = field(default=0, compare=False)
    """The live versions that a delete is known to have left. In a bucket that has a type, each has the whole state."""

    @classmethod
    def _of(cls, reply: kv_pb2.PutResponse) -> Written:
        merged = Value._of(reply.merged) if reply.HasField("merged") else None
        return cls(
            reply.context,
            reply.siblings,
            reply.dot,
            merged,
            tuple(reply.warnings),
            zones=tuple(reply.zones),
            is_replayed=reply.replayed,
        )

    @classmethod
    def _of_save(cls, reply: kv_pb2.ApplyResponse) -> Written:
        return cls(
            reply.context,
            reply.siblings or 1,
            reply.dot,
            warnings=tuple(reply.warnings),
            zones=tuple(reply.zones),
            is_replayed=reply.replayed,
        )

    @classmethod
    def _of_delete(cls, reply: kv_pb2.DeleteResponse) -> Written:
        return cls(
            reply.context,
            reply.siblings,
            reply.dot,
            warnings=tuple(reply.warnings),
            zones=tuple(reply.zones),
            survivors=reply.survivors,
        )


@dataclass(frozen=True)
class Item:
    """One put of a batch. The fields mean what the arguments of `Bucket.put` do."""

    key: str | bytes
    value: str | bytes
    _: KW_ONLY
    context: bytes | None = None
    content_type: str = ""
    metadata: Mapping[str, str] = field(default_factory=dict)
    ttl: timedelta | None = None
    omit_value: bool = False
    quorum: Quorum | None = None
    write_zones: int | None = None
    request_id: str | bytes | None = None


@dataclass(frozen=True)
class Operation:
    """One operation of a batch. The fields mean what the arguments of `Bucket.apply` do."""

    key: str | bytes
    operation: Mapping[str, Any] | str | bytes
    _: KW_ONLY
    request_id: str | bytes | None = None
    ttl: timedelta | None = None
    omit_value: bool = False
    quorum: Quorum | None = None
    write_zones: int | None = None
    condition: Condition | None = None
    context: bytes | None = None


@dataclass(frozen=True)
class Change:
    """A replica of this key changed. The other replicas follow, so a get may not show the change yet."""

    key: bytes
    is_live: bool
    """Whether the key has a value."""
    dots: tuple[str, ...]


@dataclass(frozen=True)
class Resync:
    """Changes may have been missed, or the bucket's resolver changed: list the keys. Later changes are reported."""


@dataclass(frozen=True)
class Plugin:
    """An uploaded resolver or validator."""

    digest: str
    name: str
    version: str
    grade: int | None
    """The result of the law check, 0 to 2; a resolver of grade 2 may merge on put. None for a validator."""
    finding: str
    """Why the grade is not higher."""

    @classmethod
    def _of(cls, plugin: plugins_pb2.Plugin) -> Plugin:
        grade = plugin.law_check.grade if plugin.HasField("law_check") else None
        return cls(plugin.digest, plugin.name, plugin.version, grade, plugin.law_check.finding)
