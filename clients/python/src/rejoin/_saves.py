"""Builds saves: the writes of a bucket that merges edits, which name the document that they started from.

Invariant: a context is sent only with the documents that came with it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from rejoin._automatic_ids import AUTOMATIC_IDS
from rejoin.v1 import kv_pb2

# A node gives these only if it has no receipt for the save. Other refusals say nothing about an earlier attempt.
FINAL_REFUSALS = (
    "BAD_CONTEXT",
    "BASE_REQUIRED",
    "CONDITION_FAILED",
    "DOCUMENT_GONE",
    "KEY_FULL",
    "OPERATION_REFUSED",
    "REFUSED_BY_VALIDATOR",
    "TYPE_FAILED",
    "VALIDATOR_FAILED",
    "WRITE_CONFLICT",
)


@dataclass(frozen=True)
class Base:
    """What a writer has read or written last: no document, one, or siblings."""

    context: bytes
    documents: Sequence[bytes]
    request_id: bytes = field(default_factory=AUTOMATIC_IDS.make)
    """That of the save from here, so that repeating it after an unknown outcome counts once."""

    @property
    def size_bytes(self) -> int:
        return sum(map(len, self.documents))

    def operation(self, to: bytes) -> bytes:
        start = b",".join(self.documents)
        return b'{"from":%b,"to":%b}' % (b"[%b]" % start if len(self.documents) > 1 else start or b"null", to)

    def save_for(self, put: kv_pb2.PutRequest) -> kv_pb2.ApplyRequest | None:
        """The save that stands for a put. None if the put starts elsewhere, or asks for what only a put does."""
        has_labels = put.metadata or put.content_type not in ("", "application/json")
        if put.context != self.context or has_labels or put.condition == kv_pb2.CONDITION_IF_PRESENT:
            return None
        shared = kv_pb2.ApplyRequest.DESCRIPTOR.fields_by_name
        save = kv_pb2.ApplyRequest(**{known.name: value for known, value in put.ListFields() if known.name in shared})
        # Without `from`, the save could not merge with that of another creator.
        save.operation = replace(self, documents=self.documents or [b"{}"]).operation(put.value)
        save.request_id = put.request_id or self.request_id
        # The caller goes on from its own value, so it needs the context of that.
        save.omit_value = True
        return save


@dataclass(frozen=True)
class Save:
    """One save of an open document."""

    start: Base
    to: bytes
    is_from_defaults: bool = False
    """Whether the key was missing, and `start` has the defaults of the application's type, or `{}`."""
    defaults: bytes | None = None
    """The parts of `to` that the type has filled in, as JSON."""
    is_conditional: bool = False
    """Whether it is stored only if the key is unchanged. Every repeat keeps that condition."""

    @property
    def operation(self) -> bytes:
        operation = self.start.operation(self.to)
        return b'%b,"defaults":%b}' % (operation[:-1], self.defaults) if self.defaults else operation
