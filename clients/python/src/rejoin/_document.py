"""An open document of a bucket that merges edits.

Invariant: `value` differs from the first document of the base only by the application's own changes.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Unpack

from rejoin._errors import RefusedError, RejoinError, UnavailableError
from rejoin._exact_json import decode, encode
from rejoin._options import WriteOptions, request_fields
from rejoin._saves import Base
from rejoin._values import Applied, Quorum, Read

if TYPE_CHECKING:
    from rejoin._bucket import Bucket


class Document:
    """Made by `Bucket.open`. Change `value`, and call `save`. Concurrent calls take turns."""

    value: dict[str, Any]
    """Empty for a missing key. A save replaces it by a new object, so keep no references to its parts."""
    siblings: tuple[dict[str, Any], ...]
    """Empty, unless a field has concurrent values that no rule decides. `value` then starts as the first of these."""
    warnings: tuple[str, ...] = ()
    """Those of the last save, such as that a removal has voided a change."""

    def __init__(self, bucket: Bucket, key: bytes, read: Read) -> None:
        self._bucket = bucket
        self._key = key
        self._turn = asyncio.Lock()
        # The start and the result of a save that may be stored, and whose context is not known yet.
        self._pending: tuple[Base, bytes] | None = None
        self._show_read(read)

    @property
    def exists(self) -> bool:
        """Whether the key had a document when it was last read or written."""
        return bool(self._base.documents)

    async def save(self, **options: Unpack[WriteOptions]) -> None:
        """Stores the changes to `value`, which then is the merged document.

        If `value` is changed while the save is in flight, it stays as it is, and the next save stores those changes.
        After an error it is unchanged too. After `UnknownOutcomeError`, call `save` again: it repeats the request under
        the same id. `DOCUMENT_GONE` means that the document was deleted or has expired; `reload` to start again.
        """
        await self._save(options, settles=False)

    async def settle(self, **options: Unpack[WriteOptions]) -> None:
        """As `save`, and `value` also decides every field in which the `siblings` differ."""
        await self._save(options, settles=True)

    async def reload(self, *, quorum: Quorum | None = None, timeout: float | None = None) -> None:
        """Gets the document again, and discards unsaved changes."""
        async with self._turn:
            self._show_read(await self._bucket.get(self._key, quorum=quorum, timeout=timeout))

    async def delete(self, **options: Unpack[WriteOptions]) -> None:
        """Deletes the document, with any concurrent edits. `value` is then empty, and a save creates the key again."""
        async with self._turn:
            if not self.exists:
                await self._confirm(options)
            deleted = await self._bucket.delete(self._key, context=self._base.context, **options)
            self._show(deleted.context, [])
            self.warnings = deleted.warnings

    async def _save(self, options: WriteOptions, *, settles: bool) -> None:
        request_fields(options, WriteOptions)
        async with self._turn:
            to = encode(self.value)
            self.warnings = ()
            if self._pending and (settles or self._pending[1] != to):
                await self._confirm(options)
            start = Base(self._base.context, self._base.documents[: None if settles else 1])
            applied = await self._send(self._pending or (start, to), options, omit_value=False)
            # The save is stored, so what follows must not fail it.
            with contextlib.suppress(RejoinError):
                await self._on_saved(applied, to, options)

    async def _on_saved(self, applied: Applied, to: bytes, options: WriteOptions) -> None:
        if applied.view is None:
            self._go_on_from(applied.context, [to])
        elif self._is_still(to):
            self._show(applied.context, [applied.view])
        else:
            await self._confirm(options)
        if applied.siblings:
            read = await self._bucket.get(self._key, quorum=options.get("quorum"), timeout=options.get("timeout"))
            if len(read.values) > 1 and self._is_still(to):
                self._show_read(read)

    async def _confirm(self, options: WriteOptions) -> None:
        """Repeats the pending save, for the context of its own document, which later changes have started from."""
        if pending := self._pending:
            applied = await self._send(pending, options, omit_value=True)
            self._go_on_from(applied.context, [pending[1]])

    async def _send(self, save: tuple[Base, bytes], options: WriteOptions, *, omit_value: bool) -> Applied:
        start, to = save
        earlier, self._pending = self._pending, save
        try:
            applied = await self._bucket.apply(
                self._key,
                start.operation(to),
                context=start.context,
                request_id=start.request_id,
                omit_value=omit_value,
                **options,
            )
        except RefusedError:
            self._pending = None
            raise
        except UnavailableError:
            self._pending = earlier
            raise
        self.warnings = tuple(dict.fromkeys(self.warnings + applied.warnings))
        return applied

    def _is_still(self, sent: bytes) -> bool:
        try:
            return encode(self.value) == sent
        except (TypeError, ValueError, RuntimeError):
            return False

    def _show_read(self, read: Read) -> None:
        latest_first = sorted(read.values, key=lambda value: value.written_at, reverse=True)
        self._show(read.context, [value.data for value in latest_first])

    def _show(self, context: bytes, documents: Sequence[bytes]) -> None:
        values = [decode(document) for document in documents]
        self._go_on_from(context, [encode(value) for value in values])
        self.value = values[0] if values else {}

    def _go_on_from(self, context: bytes, documents: Sequence[bytes]) -> None:
        self._base = Base(context, documents)
        self._pending = None
        self.siblings = tuple(map(decode, documents)) if len(documents) > 1 else ()
