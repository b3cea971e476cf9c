"""An open document of a bucket that merges edits.

Invariant: a save's `from` is what was stored, byte for byte, and its `to` differs only by the application's changes.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Generic, Protocol, TypeVar, Unpack

from rejoin._codecs import Codec
from rejoin._detached import Detached
from rejoin._draft import Draft
from rejoin._dump import Dump
from rejoin._errors import RefusedError, RejoinError, UnavailableError
from rejoin._exact_json import Json, fingerprint, plain, write_exact
from rejoin._layout import Layout
from rejoin._options import ApplyOptions, DeleteOptions, SaveOptions, WriteOptions, request_fields
from rejoin._refresh import Refresh
from rejoin._saves import FINAL_REFUSALS, Base, Save
from rejoin._stale import undoes_merge
from rejoin._values import Applied, Quorum, Read, Written

T = TypeVar("T")

_EMPTY = b"{}"
# The value of a missing key whose type has required fields.
_UNSET: Any = object()


class Store(Protocol):
    """The requests that a document makes of its bucket."""

    name: str

    async def get(self, key: bytes, *, quorum: Quorum | None, timeout: float | None) -> Read: ...

    async def apply(self, key: bytes, operation: bytes, **options: Unpack[ApplyOptions]) -> Applied: ...

    async def delete(self, key: bytes, **options: Unpack[DeleteOptions]) -> Written: ...


class Document(Generic[T]):
    """Made by `Bucket.open` or `Bucket.restore`. Change `value`, and call `save`. Concurrent calls take turns."""

    siblings: tuple[T, ...] = ()
    """Empty, unless a field has concurrent values that no rule decides. `value` then starts as the first of these."""
    warnings: tuple[str, ...] = ()
    """Those of the last save, such as that a removal has voided a change."""

    def __init__(self, store: Store, key: bytes, codec: Codec[T], layout: Layout) -> None:
        self._store = store
        self._key = key
        self._codec = codec
        self._layout = layout
        self._turn = asyncio.Lock()
        self._value: T = _UNSET
        # Whether `_value` is the program's own copy, which must never be changed.
        self._is_copy = False
        # The draft from before a save merged `value`, until the program reads `value`.
        self._unread: Draft | None = None
        # The same, if the program has assigned another object meanwhile.
        self._suspect: Draft | None = None
        self._detached = Detached()
        self._base = Base(b"", [])
        self._draft = Draft(codec, _EMPTY, {})
        # What the type makes of a missing key, unless that is nothing.
        self._defaults: bytes | None = None
        # A save that may be stored, and whose context is not known yet.
        self._pending: Save | None = None

    @classmethod
    def _opened(cls, store: Store, key: bytes, codec: Codec[T], layout: Layout, read: Read) -> Document[T]:
        document = cls(store, key, codec, layout)
        document._show_read(read)
        return document

    @classmethod
    def _restored(cls, store: Store, codec: Codec[T], text: str) -> Document[T]:
        dump = Dump.read(text, store.name)
        document = cls(store, dump.key, codec, dump.layout)
        document._go_on_from(dump.base.context, dump.base.documents)
        if dump.draft is not None:
            value = document._value = Draft(codec, dump.draft, dump.seen).value_as_seen()
            document._draft = Draft.new(codec, dump.draft, codec.encode(value), value)
        document._defaults, document._pending = dump.defaults, dump.pending
        return document

    @property
    def value(self) -> T:
        """The document. Saves and reloads change it in place, so you may keep references to it and to its parts.

        For a missing key it is empty, or has the type's defaults. If the type has required fields, assign it first.
        A copy from before a save, which lacks what that has merged, is refused with `STALE_VALUE`. So is a change
        to a kept item without an id, if another writer has changed or replaced it.
        """
        self._unread = None
        return self._assigned()

    @value.setter
    def value(self, value: T) -> None:
        if value is not self._value:
            self._suspect = self._suspect or self._unread
        self._value, self._is_copy = value, False

    @property
    def exists(self) -> bool:
        """Whether the key had a document when it was last read or written."""
        return bool(self._base.documents)

    async def save(self, **options: Unpack[SaveOptions]) -> None:
        """Stores the changes to `value`, and then merges those of other writers into it.

        If `value` is changed while the save is in flight, it stays as it is, and the next save stores those changes.
        After an error it is unchanged too. After `UnknownOutcomeError`, call `save` again: it repeats the request under
        the same id. `DOCUMENT_GONE` means that the document was deleted or has expired; `reload` to start again.
        `UNCLEAR_EDIT` means that several changes of one list cannot be told apart. Nothing is sent then, nor if
        `value` does not fit its type, which raises `ValueError`.

        With `condition="if-context"` it fails with `CONDITION_FAILED` if another writer has changed the key since this
        document was read or saved. A repeat after an unknown outcome keeps the condition.
        """
        await self._save(options, settles=False)

    async def settle(self, **options: Unpack[SaveOptions]) -> None:
        """As `save`, and `value` also decides every field in which the `siblings` differ."""
        await self._save(options, settles=True)

    async def save_copy(self, copy: T, **options: Unpack[SaveOptions]) -> None:
        """A save for programs that keep their own copy of the document, which lacks the edits of other writers.

        It stores what differs between `copy` and the previous one, or the document as it was last shown. `value` then
        is `copy`, which is never changed: `save` and `reload` show the edits of others in a new `value`.
        """
        is_conditional = _take_condition(options)
        async with self._turn:
            draft = self._draft.with_changes(copy, self._layout, is_copy=True)
            self._value, self._is_copy = copy, True
            self._unread = self._suspect = None
            applied = await self._store_draft(draft, options, is_conditional, settles=False, omit_value=True)
            self._go_on_from(applied.context, [draft.text])

    async def reload(self, *, quorum: Quorum | None = None, timeout: float | None = None) -> None:
        """Gets the document again, and discards unsaved changes."""
        async with self._turn:
            self._show_read(await self._store.get(self._key, quorum=quorum, timeout=timeout))
            self._detached.forgive()

    async def delete(self, **options: Unpack[WriteOptions]) -> None:
        """Deletes the document, with any concurrent edits. `value` is then empty, and a save creates the key again."""
        async with self._turn:
            if not self.exists:
                await self._confirm(options)
            deleted = await self._store.delete(self._key, context=self._base.context, **options)
            self._show(deleted.context, [])
            self.warnings = deleted.warnings

    def dump(self) -> str:
        """All that `Bucket.restore` needs to go on later, with the unsaved changes and any save of unknown outcome.

        It sends nothing. If a save would fail before it is sent, `dump` fails in the same way.
        """
        text = seen = None
        if self._value is not _UNSET:
            draft = self._draft.with_changes(self._value, self._layout)
            self._check_current(draft)
            text, seen = draft.text, draft.seen
        name = self._store.name
        return Dump(name, self._key, self._layout, self._base, self._defaults, text, self._pending, seen).write()

    def _assigned(self) -> T:
        if self._value is _UNSET:
            raise LookupError(
                f"the key {self._key!r} has no document, and its type has required fields; assign `value`"
            )
        return self._value

    def _check_current(self, draft: Draft) -> None:
        self._detached.check(self._value)
        if self._suspect and undoes_merge(self._suspect.tree, self._draft.tree, draft.tree, self._layout):
            raise RefusedError(
                "`value` was assigned without being read since the last save, and lacks another writer's edit;"
                " call `reload` and start from `value` again, or save copies only with `save_copy`",
                reason="STALE_VALUE",
            )

    async def _save(self, options: SaveOptions, *, settles: bool) -> None:
        is_conditional = _take_condition(options)
        async with self._turn:
            draft = self._draft.with_changes(self._assigned(), self._layout)
            if not settles:
                self._check_current(draft)
            mark = _mark(self._value if draft.seen is None else draft.seen)
            applied = await self._store_draft(draft, options, is_conditional, settles=settles, omit_value=False)
            self._unread = self._suspect = None
            # The save is stored, so what follows must not fail it.
            with contextlib.suppress(RejoinError):
                await self._on_saved(applied, draft.text, mark, options)
            self._unread = None if self._draft is draft else draft

    async def _store_draft(
        self, draft: Draft, options: WriteOptions, is_conditional: bool, *, settles: bool, omit_value: bool
    ) -> Applied:
        self.warnings = ()
        if self._pending and (settles or self._pending.to != draft.text):
            await self._confirm(options)
        documents = [self._defaults] if self._defaults else self._base.documents[: None if settles else 1]
        if not (save := self._pending):
            defaults = draft.defaults(documents[0] if documents else b"null", self._draft, self._layout)
            # Without `from`, the save could not merge with that of another creator.
            save = Save(Base(self._base.context, documents or [_EMPTY]), draft.text, not self.exists, defaults)
        if is_conditional:
            save = replace(save, is_conditional=True)
        earlier, self._draft = self._draft, draft
        try:
            return await self._send(save, options, omit_value=omit_value)
        except (RefusedError, UnavailableError):
            # If the application takes its change back, the item must get back what the type lacks.
            self._draft = earlier
            raise

    async def _on_saved(self, applied: Applied, to: bytes, mark: bytes | None, options: WriteOptions) -> None:
        if applied.view is None or applied.view == to:
            self._go_on_from(applied.context, [to])
        elif not self._show_if_still(mark, applied.context, [applied.view]):
            await self._confirm(options)
        if applied.siblings:
            read = await self._store.get(self._key, quorum=options.get("quorum"), timeout=options.get("timeout"))
            if len(read.values) > 1:
                self._show_if_still(mark, read.context, _latest_first(read))

    async def _confirm(self, options: WriteOptions) -> None:
        """Repeats the pending save, for the context of its own document, which later changes have started from."""
        if pending := self._pending:
            applied = await self._send(pending, options, omit_value=True)
            self._go_on_from(applied.context, [pending.to])

    async def _send(self, save: Save, options: WriteOptions, *, omit_value: bool) -> Applied:
        earlier, self._pending = self._pending, save
        try:
            applied = await self._store.apply(
                self._key,
                save.operation,
                context=save.start.context,
                request_id=save.start.request_id,
                omit_value=omit_value,
                condition="if-context" if save.is_conditional else None,
                **options,
            )
        except RefusedError as error:
            # While an earlier attempt may be stored, a new save could make the same changes a second time.
            self._pending = None if error.reason in FINAL_REFUSALS else earlier
            # A node of 0.5.0 does not know `defaults`, and takes those in `from` for a document that has been deleted.
            if save.defaults and error.reason == "OPERATION_REFUSED":
                return await self._send(replace(save, defaults=None), options, omit_value=omit_value)
            if save.is_from_defaults and error.reason == "DOCUMENT_GONE":
                creation = Save(Base(save.start.context, []), save.to, is_conditional=save.is_conditional)
                return await self._send(creation, options, omit_value=omit_value)
            raise
        except UnavailableError:
            self._pending = earlier
            raise
        self.warnings = tuple(dict.fromkeys(self.warnings + applied.warnings))
        return applied

    def _show_if_still(self, mark: bytes | None, context: bytes, documents: Sequence[bytes]) -> bool:
        """Shows the result of a save, unless the value has changed meanwhile or the result does not fit its type."""
        try:
            if _mark(self._codec.encode(self._value)) != mark:
                return False
        except (TypeError, ValueError, RuntimeError):
            return False
        try:
            self._show(context, documents)
        except ValueError as error:
            self.warnings += (f"the save is stored, but the merged document does not fit its type: {error}",)
            return False
        return True

    def _show_read(self, read: Read) -> None:
        self._show(read.context, _latest_first(read))

    def _show(self, context: bytes, documents: Sequence[bytes]) -> None:
        """Changes nothing if a document does not fit the type."""
        siblings = self._decode_siblings(documents)
        defaults = None
        if documents:
            self._show_value(documents[0])
        else:
            defaults = self._show_defaults()
        self._base, self._pending, self._defaults, self.siblings = Base(context, documents), None, defaults, siblings

    def _show_defaults(self) -> bytes | None:
        try:
            self._show_value(_EMPTY)
        except ValueError:
            self._value, self._draft = _UNSET, Draft(self._codec, _EMPTY, {})
            return None
        defaults = self._codec.encode(self._value)
        self._draft = Draft.new(self._codec, write_exact(plain(defaults)), defaults, self._value)
        return self._draft.text if defaults else None

    def _show_value(self, document: bytes) -> None:
        decode, encode = self._codec.decode, self._codec.encode
        value = decode(document)
        seen = encode(value)
        if self._value is not _UNSET and not self._is_copy:
            refresh = Refresh()
            value = refresh.value(self._value, value, self._layout)
            self._detached.watch(refresh.detached)
            expected, seen = seen, encode(value)
            if seen != expected:
                value = Refresh(separates=True).value(value, decode(document), self._layout)
                seen = encode(value)
        self._value, self._is_copy, self._draft = value, False, Draft.new(self._codec, document, seen, value)
        self._unread = self._suspect = None

    def _go_on_from(self, context: bytes, documents: Sequence[bytes]) -> None:
        self.siblings = self._decode_siblings(documents)
        self._base, self._pending, self._defaults = Base(context, documents), None, None

    def _decode_siblings(self, documents: Sequence[bytes]) -> tuple[T, ...]:
        return tuple(map(self._codec.decode, documents)) if len(documents) > 1 else ()


def _take_condition(options: SaveOptions) -> bool:
    """Checks the options, and removes the condition: it is for one save, and they are for all requests of the call."""
    condition = options.pop("condition", None)
    if condition not in (None, "if-context"):
        raise ValueError(f'the condition of a save must be "if-context", not {condition!r}')
    request_fields(options, WriteOptions)
    return condition is not None


def _latest_first(read: Read) -> list[bytes]:
    return [value.data for value in sorted(read.values, key=lambda value: value.written_at, reverse=True)]


def _mark(tree: Json) -> bytes | None:
    return fingerprint(tree) or fingerprint(plain(tree))
