"""The requests of one bucket (Dynamo 4.1).

Invariant: a write is sent a second time only with the token of the first attempt, if that attempt stored nothing, or if
it is an operation in an `exact` bucket.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeVar, Unpack, cast, overload

from grpc.aio import AioRpcError

from rejoin import _batch, _changes, _pipeline
from rejoin._automatic_ids import AUTOMATIC_IDS
from rejoin._cluster import Cluster
from rejoin._codecs import codec_for
from rejoin._contexts import Contexts
from rejoin._descriptions import Description, Descriptions
from rejoin._document import Document
from rejoin._errors import (
    Effect,
    Failure,
    RefusedError,
    RejoinError,
    UnknownOutcomeError,
)
from rejoin._layout import Layout
from rejoin._listing import Listing, Page
from rejoin._node import Node
from rejoin._options import (
    ApplyOptions,
    DeleteOptions,
    PutOptions,
    UpdateOptions,
    WriteOptions,
    item_fields,
    request_fields,
)
from rejoin._pipeline import Method, Reply
from rejoin._request import ATTEMPTS_MAX, Send, backoff
from rejoin._routing import Route
from rejoin._saves import Base
from rejoin._tokens import AnyWrite
from rejoin._values import (
    CONDITIONS,
    Applied,
    Entry,
    Item,
    Operation,
    Quorum,
    Read,
    Written,
    as_bytes,
    as_document,
    as_quorum,
    kept_attributes,
)
from rejoin._watch import Watch
from rejoin._write import CANCELLED, Write, WriteMessage
from rejoin.v1 import kv_pb2

# Conditional puts before an update may drop its condition, so that a slow machine is not taken for endless contention.
UPDATE_CONDITIONAL_PUTS_MIN = 32
# The longest pause after an update's first conflict. It doubles up to a short maximum, because a writer that rarely
# tries is starved by those that have just succeeded and do not pause.
UPDATE_PAUSE_S = 0.004
UPDATE_PAUSE_S_MAX = 0.1
# The nodes' default.
SCAN_PAGE_SIZE = 100
# The saves of a batch that are in flight together; few enough that none spends its time waiting in line.
BATCH_SAVES_MAX = 32

_T = TypeVar("_T")


class Bucket:
    """The requests of one bucket. Keys and values are bytes; a `str` stands for its UTF-8."""

    def __init__(self, cluster: Cluster, descriptions: Descriptions, name: str, contexts: Contexts | None) -> None:
        self.name = name
        self._cluster = cluster
        self._descriptions = descriptions
        self._is_session = contexts is not None
        self._contexts = contexts or Contexts(0)

    async def get(
        self,
        key: str | bytes,
        *,
        r: int | None = None,
        pr: int | None = None,
        quorum: Quorum | None = None,
        raw: bool = False,
        query: Mapping[str, Any] | str | bytes | None = None,
        allow_partial: bool = False,
        timeout: float | None = None,
    ) -> Read:
        """The value of a key, or its siblings, with the context for a put that follows.

        `r` and `pr` override the bucket's quorums. In a bucket that has a type the value is a view, unless `raw` asks
        for the stored state, or `query` for the type's answer to it. With `quorum="local"`, only the replicas in the
        zone of the queried node count.

        It fails with `NO_WHOLE_REPLICA` if it finds nothing, and no owner can confirm that the key is absent. With
        `allow_partial` it sets `is_unconfirmed` instead.
        """
        request = kv_pb2.GetRequest(
            bucket=self.name,
            key=as_bytes(key),
            r=r,
            pr=pr,
            raw=raw,
            quorum=as_quorum(quorum),
            allow_partial=allow_partial,
        )
        if query is not None:
            request.query = as_document(query)
        return Read._of(await self._get(request, timeout))

    async def _get(self, request: kv_pb2.GetRequest, timeout: float | None) -> kv_pb2.GetResponse:
        async def send(node: Node, timeout: float) -> kv_pb2.GetResponse:
            return await node.call(_pipeline.GET, request, timeout)

        reply = await self._read(send, "Get", request.key, self._deadline(timeout))
        if reply.is_view:
            self._descriptions.on_view(self.name)
        self._on_read(request.key, reply)
        return reply

    def _on_read(self, key: bytes, reply: kv_pb2.GetResponse) -> None:
        self._on_reply(key, reply, (value.value for value in reply.values))
        for warning in reply.warnings:
            logging.getLogger("rejoin").warning("bucket %s, key %r: %s", self.name, key, warning)

    @overload
    async def open(
        self, key: str | bytes, *, quorum: Quorum | None = None, timeout: float | None = None
    ) -> Document[dict[str, Any]]: ...

    @overload
    async def open(
        self, key: str | bytes, model: type[_T], *, quorum: Quorum | None = None, timeout: float | None = None
    ) -> Document[_T]: ...

    async def open(
        self, key: str | bytes, model: type | None = None, *, quorum: Quorum | None = None, timeout: float | None = None
    ) -> Document[Any]:
        """Gets a document to change and save. A bucket without `edits` is refused with `BUCKET_HAS_NO_EDITS`.

        With `model`, a dataclass or a pydantic model, the value has that type. What the type lacks, fills in or spells
        otherwise stays as it is stored. A document that does not fit the type raises `ValueError`.
        """
        codec = codec_for(model)
        layout, read = await self._read_document(key, quorum, timeout)
        return Document._opened(self._without_session(), as_bytes(key), codec, layout, read)

    @overload
    def restore(self, dump: str) -> Document[dict[str, Any]]: ...

    @overload
    def restore(self, dump: str, model: type[_T]) -> Document[_T]: ...

    def restore(self, dump: str, model: type | None = None) -> Document[Any]:
        """The open document that `Document.dump` was called on, with its unsaved changes. It sends no request.

        A damaged dump, or one of another bucket, raises `ValueError`.
        """
        return Document._restored(self._without_session(), codec_for(model), dump)

    async def _read_document(
        self, key: str | bytes, quorum: Quorum | None, timeout: float | None
    ) -> tuple[Layout, Read]:
        deadline = self._deadline(timeout)
        if not (description := await self._descriptions.get(self.name, deadline)).merges_edits:
            description = await self._descriptions.fetch(self.name, deadline)
        read = await self._without_session().get(key, quorum=quorum, timeout=deadline - time.monotonic())
        if read.is_view or not self._descriptions.may_merge_edits(self.name):
            message = f"the bucket {self.name} does not merge edits; use `update`, or a bucket created with `edits`"
            raise RefusedError(message, "BUCKET_HAS_NO_EDITS")
        return Layout.parse(description.layout), read

    def _without_session(self) -> Bucket:
        """For a document, which has a context of its own that a session's puts must not use."""
        return Bucket(self._cluster, self._descriptions, self.name, None)

    async def put(self, key: str | bytes, value: str | bytes, **options: Unpack[PutOptions]) -> Written:
        """Stores a value. It replaces the versions that `context` covers, and is a sibling of all others.

        `content_type` and `metadata` are stored beside the value. `timeout` overrides the client's.

        In a session, the default context is the key's latest, and a bucket that has a type is refused with
        `BUCKET_IS_TYPED`. `ttl`, `w`, `pw` and `ack` override the bucket's properties. `omit_value` leaves `merged`
        out of the result, which keeps the reply small when a small update is merged into a large value.
        `quorum` is as in `get`, and `write_zones` is the number of zones that must acknowledge.

        A `condition` that does not hold is refused with `CONDITION_FAILED`. Of concurrent conditional writes one wins
        while the key's primaries are up; during a failure several may, as siblings. `require_first_primary` fails with
        `FIRST_PRIMARY_UNREACHABLE` instead of letting another node coordinate.

        A `request_id` of up to 128 bytes lets you send the put again after an unknown outcome: a node that remembers
        the id stores nothing, and the result has `is_replayed`.

        In a bucket that merges edits, a session saves what has changed since its last get or put of the key.
        """
        request = self._put_request(key, value, request_fields(options, PutOptions))
        deadline = self._deadline(options.get("timeout"))
        if self._is_session and await self._descriptions.is_typed(self.name, deadline):
            raise self._typed_refusal()
        if self._is_session:
            return await self._put_in_session(request, deadline)
        return await self._put(request, deadline)

    async def _put_in_session(self, request: kv_pb2.PutRequest, deadline: float) -> Written:
        base = self._contexts.base(self.name, request.key)
        return await self._put_or_save(request, base.save_for(request) if base else None, deadline)

    async def _put_or_save(self, put: kv_pb2.PutRequest, save: kv_pb2.ApplyRequest | None, deadline: float) -> Written:
        """Sends the one that suits the bucket, and the other if a refusal shows that its description was wrong."""
        if save is not None and (await self._descriptions.get(self.name, deadline)).merges_edits:
            try:
                return await self._save(save, put.value, deadline)
            except RefusedError as error:
                if error.reason != "BUCKET_NOT_TYPED":
                    raise
                self._descriptions.forget(self.name)
        try:
            return await self._put(put, deadline)
        except RefusedError as error:
            if error.reason not in ("BASE_REQUIRED", "OPERATION_REFUSED"):
                raise
            self._descriptions.forget(self.name)
            if save is None:
                raise
        return await self._save(save, put.value, deadline)

    async def _save(self, request: kv_pb2.ApplyRequest, to: bytes, deadline: float) -> Written:
        reply = await self._apply(request, deadline)
        self._on_reply(request.key, reply, [to])
        return Written._of_save(reply)

    async def _put(self, request: kv_pb2.PutRequest, deadline: float) -> Written:
        reply = await self._write(_pipeline.PUT, request, deadline)
        self._on_reply(request.key, reply, [request.value])
        return Written._of(reply)

    async def delete(self, key: str | bytes, **options: Unpack[DeleteOptions]) -> Written:
        """Deletes the versions that the context covers; without any context, all that a majority of replicas holds.

        The result's `survivors` counts the versions that remain. With `force`, an administrator skips the bucket's
        validator. The other arguments are those of `put`.
        """
        request = kv_pb2.DeleteRequest(**self._addressed(key, request_fields(options, DeleteOptions)))
        reply = await self._write(_pipeline.DELETE, request, self._deadline(options.get("timeout")))
        self._on_reply(request.key, reply)
        return Written._of_delete(reply)

    async def apply(
        self, key: str | bytes, operation: Mapping[str, Any] | str | bytes, **options: Unpack[ApplyOptions]
    ) -> Applied:
        """Applies an operation in the format of the bucket's type, such as `{"increment": 1}`. A mapping becomes JSON.

        After an unknown outcome it is sent again if it has a write token, or if the bucket is `exact`.
        `UnknownOutcomeError` has its `request_id`.
        """
        request = self._apply_request(key, operation, request_fields(options, ApplyOptions))
        reply = await self._apply(request, self._deadline(options.get("timeout")))
        return self._on_applied(request, reply)

    def _apply_request(
        self, key: str | bytes, operation: Mapping[str, Any] | str | bytes, fields: dict[str, Any]
    ) -> kv_pb2.ApplyRequest:
        fields = fields | {"request_id": as_bytes(fields.get("request_id") or AUTOMATIC_IDS.make())}
        if fields.get("condition") != kv_pb2.CONDITION_IF_CONTEXT:
            fields.setdefault("context", b"")
        return kv_pb2.ApplyRequest(operation=as_document(operation), **self._addressed(key, fields))

    def _on_applied(self, request: kv_pb2.ApplyRequest, reply: kv_pb2.ApplyResponse) -> Applied:
        if reply.context and not request.omit_value:
            self._on_reply(request.key, reply, [reply.view.value] if reply.HasField("view") else None)
        else:
            self._cluster.on_ring_hash(reply.ring_hash)
        return Applied._of(reply)

    async def _apply(self, request: kv_pb2.ApplyRequest, deadline: float) -> kv_pb2.ApplyResponse:
        request.is_repeat = AUTOMATIC_IDS.is_repeat(request.request_id)
        try:
            return await self._send_operation(request, deadline)
        except (UnknownOutcomeError, asyncio.CancelledError):
            AUTOMATIC_IDS.doubt(request.request_id)
            raise

    async def _send_operation(self, request: kv_pb2.ApplyRequest, deadline: float) -> kv_pb2.ApplyResponse:
        unknown: UnknownOutcomeError | None = None
        for attempt in range(ATTEMPTS_MAX):
            description = await self._descriptions.get(self.name, deadline)
            # A token would not cover the attempt whose outcome is unknown.
            write: Write[kv_pb2.ApplyRequest, kv_pb2.ApplyResponse]
            write = Write(request, self._issuer(description) if unknown is None else _no_token)
            try:
                return await self._send(_pipeline.APPLY, write, description, deadline, description.is_exact)
            except UnknownOutcomeError as error:
                unknown = error
                unknown.request_id = request.request_id
            except RejoinError:
                # That this attempt stored nothing says nothing of an earlier one.
                if unknown is None:
                    raise
                break
            # A remembered description may be that of an earlier bucket of this name.
            if write.token or not (await self._descriptions.fetch(self.name, deadline)).is_exact:
                break
            await asyncio.sleep(min(backoff(attempt), deadline - time.monotonic()))
        assert unknown is not None
        raise unknown

    async def update(
        self,
        key: str | bytes,
        change: Callable[[bytes | None], str | bytes | Awaitable[str | bytes]],
        *,
        merge: Callable[[list[bytes]], bytes | Awaitable[bytes]] | None = None,
        strict: bool = True,
        **options: Unpack[UpdateOptions],
    ) -> Written:
        """Gets the key, and puts what `change` makes of its value, or of None if it has none.

        `merge` turns siblings into one value first; without it they raise `SiblingsError`. A bucket with a resolver
        needs none. If another write comes between, the update starts again, so both functions may be called several
        times. If one returns None, `TypeError` is raised and nothing is stored.

        Conflicts are retried for `timeout`, which also bounds each request. After that, the update is refused with
        `CONDITION_FAILED`. With `strict=False` it goes on for at least 32 conflicts, then puts without a condition, and
        sets `is_unconditional` in its result. A bucket that has a type is refused with `BUCKET_IS_TYPED`: use `apply`.

        The new value keeps the content type and metadata of the first value read. Unless `ttl` is given, it expires
        when the last of the values read would have. The other options are those of `put`.
        """
        if not callable(change) or not (merge is None or callable(merge)):
            raise TypeError("`change` and `merge` must be functions")
        fields = request_fields(options, UpdateOptions)
        timeout = options.get("timeout")
        deadline = self._deadline(timeout)
        get = kv_pb2.GetRequest(bucket=self.name, key=as_bytes(key), quorum=as_quorum(options.get("quorum")))
        for conflicts in itertools.count():
            is_last = not strict and conflicts >= UPDATE_CONDITIONAL_PUTS_MIN and time.monotonic() >= deadline
            reply = await self._get(get, timeout)
            if reply.is_view or await self._descriptions.is_typed(self.name, self._deadline(timeout)):
                raise self._typed_refusal()
            read = Read._of(reply)
            if merge is not None and len(read.values) > 1:
                current: bytes | None = await _result_of("merge", merge([value.data for value in read.values]))
            else:
                current = read.value
            new: str | bytes = await _result_of("change", change(current))
            request = self._put_request(key, new, fields | {"context": read.context})
            request.condition = CONDITIONS[None if is_last else "if-context"]
            save = Base(read.context, [value.data for value in read.values]).save_for(request)
            request.MergeFrom(kept_attributes(reply.values))
            if "ttl_ms" in fields:
                request.ttl_ms = fields["ttl_ms"]
                request.ClearField("expires_at_ms")
            try:
                written = await self._put_or_save(request, save, self._deadline(timeout))
                break
            except RefusedError as error:
                is_conflict = error.reason == "CONDITION_FAILED"
                if error.reason == "WRITE_CONFLICT":
                    # The rule of a bucket that merges edits would refuse the same change again.
                    is_conflict = not (await self._descriptions.get(self.name, self._deadline(timeout))).merges_edits
                if not is_conflict or is_last or (strict and time.monotonic() >= deadline):
                    raise
            pause = random.uniform(0, min(UPDATE_PAUSE_S * (1 << min(conflicts, 16)), UPDATE_PAUSE_S_MAX))
            await asyncio.sleep(min(pause, deadline - time.monotonic()))
        return replace(written, is_unconditional=is_last)

    def scan(
        self,
        prefix: str | bytes = b"",
        *,
        start: str | bytes = b"",
        end: str | bytes = b"",
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
        raw: bool = False,
        page_size: int | None = None,
        r: int | None = None,
        pr: int | None = None,
        quorum: Quorum | None = None,
        timeout: float | None = None,
        allow_partial: bool = False,
        allow_failed_views: bool = False,
    ) -> Listing[Entry]:
        """The keys with this prefix in byte order, each with what a get would return. Not a snapshot.

        `start` is the lower bound, inclusive, and `end` the upper one, exclusive, in either direction. A scan inside
        one collection reads only its replicas. `timeout` is per page. A session does not remember the contexts.

        It fails with `NO_WHOLE_REPLICA` if no owner with the whole of some partition answers. With `allow_partial` it
        returns what can be found instead; check the result's `is_partial` after the loop.

        A key whose view cannot be made fails it with `VIEW_FAILED`, or with `allow_failed_views` has an `error`.
        """

        async def pages(limit: int | None) -> AsyncIterator[Page[Entry]]:
            if limit is not None and limit < 0:
                raise ValueError(f"the limit is negative: {limit}")
            request = kv_pb2.ScanRequest(
                bucket=self.name,
                prefix=as_bytes(prefix),
                start=as_bytes(start),
                end=as_bytes(end),
                descending=reverse,
                keys_only=keys_only,
                raw=raw,
                page_size=SCAN_PAGE_SIZE if page_size is None else page_size,
                r=r,
                pr=pr,
                quorum=as_quorum(quorum),
                allow_partial=allow_partial,
                allow_failed_views=allow_failed_views,
            )

            async def send(node: Node, timeout: float) -> kv_pb2.ScanResponse:
                return await node.call(_pipeline.SCAN, request, timeout)

            while limit != 0:
                if limit is not None:
                    request.page_size = min(request.page_size, limit)
                key = request.prefix or request.start
                page = await self._read(send, "Scan", key, self._deadline(timeout))
                self._cluster.on_ring_hash(page.ring_hash)
                items = page.items[:limit]
                yield (Entry(item.key, Read._of(item), item.error or None) for item in items), page.is_partial
                if not page.next_page_token:
                    return
                request.page_token = page.next_page_token
                if limit is not None:
                    limit -= len(items)

        return Listing(pages(limit))

    def keys(
        self,
        prefix: str | bytes = b"",
        *,
        page_size: int | None = None,
        timeout: float | None = None,
        allow_partial: bool = False,
    ) -> Listing[bytes]:
        """The keys with this prefix, in no order. Not a snapshot; reads all their records. `timeout` is per page.

        `allow_partial` is as in `scan`.
        """

        async def pages() -> AsyncIterator[Page[bytes]]:
            request = kv_pb2.ListKeysRequest(
                bucket=self.name, prefix=as_bytes(prefix), page_size=page_size, allow_partial=allow_partial
            )

            async def send(node: Node, timeout: float) -> kv_pb2.ListKeysResponse:
                return await node.kv.ListKeys(request, timeout=timeout, metadata=node.metadata)

            while True:
                page = await self._cluster.call(Effect.READ, send, (self.name, "ListKeys"), timeout)
                yield page.keys, page.is_partial
                if not page.next_page_token:
                    return
                request.page_token = page.next_page_token

        return Listing(pages())

    def changes(
        self,
        cursor: bytes = b"",
        *,
        collection: str | bytes | None = None,
        slice: int = 0,
        slices: int = 0,
        page_size: int | None = None,
        raw: bool = False,
        timeout: float | None = None,
    ) -> AsyncIterator[_changes.ChangePage]:
        """The pages of the change feed after a cursor; without one, it begins with the bucket's present content.

        It ends only with an error; resume with the last cursor. Once it has caught up, a page waits for a change for a
        part of `timeout`, and may be empty. `slice` is one of `slices` equal parts of the bucket, counted from 0.

        `collection` limits the feed to one collection, named without the separator. Without a `timeout`, its pages wait
        for 30 s. To stop a feed that waits, cancel its task; in the blocking client, `close` it from any thread.
        """
        request = kv_pb2.ChangesRequest(
            bucket=self.name, cursor=cursor, slice=slice, slices=slices, page_size=page_size, raw=raw
        )
        if collection is not None:
            request.collection = as_bytes(collection)
        return _changes.pages(self._cluster, request, timeout)

    async def batch_get(
        self,
        keys: Iterable[str | bytes],
        *,
        quorum: Quorum | None = None,
        allow_partial: bool = False,
        timeout: float | None = None,
    ) -> list[Read | RejoinError]:
        """Many gets over one stream: a result or an error for each key, in order. `timeout` is per 256 keys."""

        def answer(request: kv_pb2.GetRequest, reply: kv_pb2.GetResponse) -> Read:
            self._on_read(request.key, reply)
            return Read._of(reply)

        requests = [
            kv_pb2.GetRequest(
                bucket=self.name, key=as_bytes(key), quorum=as_quorum(quorum), allow_partial=allow_partial
            )
            for key in keys
        ]
        return await _batch.read(
            self._cluster, _batch.stream(_pipeline.GET, answer), (self.name, "BatchGet"), requests, timeout
        )

    async def batch_put(self, items: Iterable[Item], **options: Unpack[WriteOptions]) -> list[Written | RejoinError]:
        """Many independent puts over one stream: a result or an error for each item, in order.

        The batch is not atomic, and the puts are made in any order. `timeout` is per 256 items or 1 MB. The other
        options apply to each item that does not set its own.
        """

        def answer(request: kv_pb2.PutRequest, reply: kv_pb2.PutResponse) -> Written:
            self._on_reply(request.key, reply, [request.value])
            return Written._of(reply)

        shared = request_fields(options, WriteOptions)
        timeout = options.get("timeout")
        requests = [self._put_request(item.key, item.value, shared | item_fields(item)) for item in items]
        if self._is_session and await self._descriptions.is_typed(self.name, self._deadline(timeout)):
            return [self._typed_refusal() for _ in requests]
        if self._is_session and (await self._descriptions.get(self.name, self._deadline(timeout))).merges_edits:
            return await self._save_each(requests, timeout)
        return await self._write_batch(_pipeline.PUT, requests, answer, timeout)

    async def _save_each(self, requests: list[kv_pb2.PutRequest], timeout: float | None) -> list[Written | RejoinError]:
        async def save(request: kv_pb2.PutRequest) -> Written | RejoinError:
            try:
                return await self._put_in_session(request, self._deadline(timeout))
            except RejoinError as error:
                return error

        results: list[Written | RejoinError] = []
        saves = map(save, requests)
        while part := list(itertools.islice(saves, BATCH_SAVES_MAX)):
            results += await asyncio.gather(*part)
        return results

    async def batch_apply(
        self, operations: Iterable[Operation], **options: Unpack[WriteOptions]
    ) -> list[Applied | RejoinError]:
        """Many independent operations, made in any order, as `batch_put` makes puts.

        After an unknown outcome, one is sent again only if it has a write token. Its error has its `request_id`.
        """
        shared = request_fields(options, WriteOptions)
        timeout = options.get("timeout")
        requests = [self._apply_request(item.key, item.operation, shared | item_fields(item)) for item in operations]
        for request in requests:
            request.is_repeat = AUTOMATIC_IDS.is_repeat(request.request_id)
        results = await self._write_batch(_pipeline.APPLY, requests, self._on_applied, timeout)
        for index, result in enumerate(results):
            if isinstance(result, UnknownOutcomeError):
                # Several items may share the error of their stream.
                results[index] = own = UnknownOutcomeError(result.message, result.reason)
                own.request_id = requests[index].request_id
                AUTOMATIC_IDS.doubt(own.request_id)
        return results

    async def _write_batch(
        self,
        method: Method[Any],
        requests: Sequence[WriteMessage],
        answer: Callable[[WriteMessage, Any], _T | RejoinError],
        timeout: float | None,
    ) -> list[_T | RejoinError]:
        issue: Callable[[AnyWrite, Node], bytes] = _no_token
        if requests and self._cluster.tokens.are_supported:
            issue = self._issuer(await self._descriptions.get(self.name, self._deadline(timeout)))
        kind = self.name, f"Batch{method.name}"
        return await _batch.write(self._cluster, _batch.stream(method, answer), kind, requests, issue, timeout)

    async def watch(self, prefix: str | bytes = b"") -> Watch:
        """The changes of the keys with this prefix at all nodes, from now on."""
        watch = Watch(self._cluster, self.name, as_bytes(prefix))
        await watch._begin()
        return watch

    def _deadline(self, timeout: float | None) -> float:
        return time.monotonic() + (self._cluster.timeout if timeout is None else timeout)

    def _route(self, key: bytes, description: Description) -> Route:
        """Leads to the key's owners by rank, so an ordered write goes straight to the first primary."""
        return Route(self.name, description.placed_as(key), description.is_per_zone)

    async def _read(self, send: Send[_T], method: str, key: bytes, deadline: float) -> _T:
        route = self._route(key, await self._descriptions.get(self.name, deadline))
        return await self._cluster.call(Effect.READ, send, (self.name, method), deadline - time.monotonic(), route)

    async def _write(self, method: Method[Reply], request: AnyWrite, deadline: float) -> Reply:
        description = await self._descriptions.get(self.name, deadline)
        return await self._send(method, Write(request, self._issuer(description)), description, deadline)

    async def _send(
        self,
        method: Method[Reply],
        write: Write[WriteMessage, Reply],
        description: Description,
        deadline: float,
        is_retried: bool = False,
    ) -> Reply:
        """`is_retried`: the caller repeats an attempt without a token, so a node that hangs must leave it time."""

        async def send(node: Node, timeout: float) -> None:
            attempt = write.begin(node)
            share = 0.5 if is_retried and not write.token else 1
            try:
                write.on_success(await node.call(method, attempt, timeout * share))
            except AioRpcError as error:
                raise write.on_failure(attempt, node, Failure.of_call(error)) from error
            except BaseException as error:
                write.on_failure(attempt, node, error if isinstance(error, RejoinError) else CANCELLED)
                raise

        route = self._route(write.request.key, description)
        try:
            await self._cluster.write([write], send, (self.name, method.name), deadline - time.monotonic(), route)
            outcome = write.result
        except RejoinError as error:
            outcome = write.outcome(error)
        if isinstance(outcome, RejoinError):
            raise outcome
        return cast(Reply, outcome)

    def _issuer(self, description: Description) -> Callable[[AnyWrite, Node], bytes]:
        return lambda request, node: self._cluster.tokens.issue(request, description, node.address)

    def _typed_refusal(self) -> RefusedError:
        message = f"the bucket {self.name} has a type, and a view cannot be put back; change its keys with `apply`"
        return RefusedError(message, "BUCKET_IS_TYPED")

    def _addressed(self, key: str | bytes, fields: dict[str, Any]) -> dict[str, Any]:
        """Adds the bucket, the key and, unless the fields have a context, the session's."""
        key = as_bytes(key)
        context = fields["context"] if "context" in fields else self._contexts.get(self.name, key)
        return fields | {"bucket": self.name, "key": key, "context": context}

    def _put_request(self, key: str | bytes, value: str | bytes, fields: dict[str, Any]) -> kv_pb2.PutRequest:
        fields = fields | {"request_id": as_bytes(fields.get("request_id", b""))}
        return kv_pb2.PutRequest(value=as_bytes(value), **self._addressed(key, fields))

    def _on_reply(
        self,
        key: bytes,
        reply: kv_pb2.GetResponse | kv_pb2.PutResponse | kv_pb2.DeleteResponse | kv_pb2.ApplyResponse,
        documents: Iterable[bytes] | None = None,
    ) -> None:
        self._cluster.on_ring_hash(reply.ring_hash)
        is_kept = self._is_session and self._descriptions.may_merge_edits(self.name)
        self._contexts.put(self.name, key, reply.context, list(documents) if is_kept and documents else None)


def _no_token(request: AnyWrite, node: Node) -> bytes:
    return b""


async def _result_of(function: str, result: _T | Awaitable[_T]) -> _T:
    value = await result if isinstance(result, Awaitable) else result
    if value is None:
        raise TypeError(f"`{function}` returned None; it must return the new value")
    return value
