"""The stored form of an open document.

Invariant: its documents are JSON as a node would store it, so any version of the application's type can restore it.
"""

from __future__ import annotations

import json
import zlib
from dataclasses import dataclass

from rejoin._exact_json import Json
from rejoin._layout import Layout
from rejoin._saves import Base, Save

_PREFIX = "rejoin-document"
_VERSION = "1"


@dataclass(frozen=True)
class Dump:
    bucket: str
    key: bytes
    layout: Layout
    base: Base
    defaults: bytes | None
    draft: bytes | None
    """The document with its unsaved changes. None if there is no value."""
    pending: Save | None
    seen: Json
    """How the type wrote `draft`, with the defaults that it has generated. None without a type."""

    def write(self) -> str:
        pending = self.pending and {
            "start": _write_base(self.pending.start),
            "request_id": self.pending.start.request_id.hex(),
            "to": self.pending.to.decode(),
            "is_from_defaults": self.pending.is_from_defaults,
            "defaults": self.pending.defaults and self.pending.defaults.decode(),
            "is_conditional": self.pending.is_conditional,
        }
        fields = {
            "bucket": self.bucket,
            "key": self.key.hex(),
            "layout": self.layout.declared,
            "base": _write_base(self.base),
            "defaults": self.defaults and self.defaults.decode(),
            "draft": self.draft and self.draft.decode(),
            "pending": pending,
            "seen": self.seen,
        }
        body = json.dumps(fields, separators=(",", ":"))
        return f"{_PREFIX} {_VERSION} {_checksum(body)} {body}"

    @classmethod
    def read(cls, dump: str, bucket: str) -> Dump:
        if not isinstance(dump, str):
            raise TypeError(f"a dump is the str that `Document.dump` returns, not {type(dump).__name__}")
        prefix, version, checksum, body = [*dump.strip().split(" ", 3), "", "", ""][:4]
        if prefix == _PREFIX and version.isdigit() and version != _VERSION:
            raise ValueError(f"the dump has the format {version}, and this client reads {_VERSION}; upgrade the client")
        if (prefix, version, checksum) != (_PREFIX, _VERSION, _checksum(body)):
            raise ValueError(
                "the dump is damaged, or was not made by this client's `Document.dump`; open the key again"
            )
        fields = json.loads(body)
        if fields["bucket"] != bucket:
            raise ValueError(f"the dump is of the bucket {fields['bucket']}, not {bucket}; restore it there")
        if pending := fields["pending"]:
            start = _read_base(pending["start"])
            start = Base(start.context, start.documents, bytes.fromhex(pending["request_id"]))
            paths = pending["defaults"] and pending["defaults"].encode()
            is_conditional = pending.get("is_conditional", False)
            pending = Save(start, pending["to"].encode(), pending["is_from_defaults"], paths, is_conditional)
        defaults, draft = (fields[name] and fields[name].encode() for name in ("defaults", "draft"))
        key = bytes.fromhex(fields["key"])
        base = _read_base(fields["base"])
        return cls(bucket, key, Layout(fields["layout"]), base, defaults, draft, pending, fields["seen"])


def _write_base(base: Base) -> Json:
    return {"context": base.context.hex(), "documents": [document.decode() for document in base.documents]}


def _read_base(fields: Json) -> Base:
    return Base(bytes.fromhex(fields["context"]), [document.encode() for document in fields["documents"]])


def _checksum(body: str) -> str:
    return f"{zlib.crc32(body.encode(errors='replace')):08x}"
