"""The client for asyncio. The blocking client in `rejoin` runs this one on a thread.

A request has one deadline for all its attempts: `timeout` in seconds, by default the client's. It fails with
`RefusedError`, `UnavailableError` or `UnknownOutcomeError`. A write that is cancelled may be stored.

Invariant: a write is sent a second time only if it is certain that the first attempt stored nothing.
"""

from __future__ import annotations

import hashlib
import random
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Literal, Self, TypeVar

from rejoin import _batch
from rejoin._cluster import Cluster
from rejoin._contexts import CONTEXTS_MAX, Contexts
from rejoin._errors import Effect, Failure, RefusedError, RejoinError, UnavailableError
from rejoin._node import Node, Security, Tls
from rejoin._values import (
    ACKS,
    CONDITIONS,
    Ack,
    Condition,
    Item,
    Plugin,
    Read,
    Written,
    as_bytes,
    as_ttl_ms,
    kept_attributes,
)
from rejoin._watch import Watch
from rejoin.v1 import buckets_pb2, kv_pb2, plugins_pb2

__all__ = ["Bucket", "Client", "Session", "Watch", "connect"]

# Conditional puts of one update; one more follows without a condition.
_UPDATE_CONDITIONAL_PUTS = 7
_UPLOAD_CHUNK_BYTES = 256 * 1024

_T = TypeVar("_T")


async def connect(
    nodes: str | Iterable[str],
    *,
    tls: Tls | None = None,
    token: str | None = None,
    timeout: float = 5.0,
    addresses: Mapping[str, str] | None = None,
    plain_text: Literal["private-network"] | None = None,
) -> Client:
    """Learns the cluster's members from the first of these nodes that answers.

    Args:
        nodes: URLs or `host:port` addresses; several in one string are separated by commas.
        tls: Secures the connections to all nodes. `https://` addresses need it.
        token: Identifies the caller to a cluster with an access file.
        timeout: The default deadline of a request, in seconds. Nodes give a get or a put 10 s at most.
        addresses: Addresses by node name, in place of those that the nodes advertise.
        plain_text: Allows sending the token without TLS to other addresses than loopback.
    """
    urls = [url.strip() for url in (nodes.split(",") if isinstance(nodes, str) else nodes)]
    if not urls or not all(urls):
        raise ValueError("an address is empty; pass at least one, such as 'http://127.0.0.1:7001'")
    if token is not None and not re.fullmatch(r"\s*[!-~]+\s*", token):
        raise ValueError("this is no token: it must be one line of printable characters, as `rejoin token new` shows")
    credentials = None if tls is None else tls._credentials()
    security = Security(credentials, token and token.strip(), plain_text == "private-network")
    seeds = [_address(url, tls) for url in random.sample(urls, len(urls))]
    cluster = Cluster(seeds, {name: _address(url, tls) for name, url in (addresses or {}).items()}, security, timeout)
    try:
        await cluster.start()
    except BaseException:
        await cluster.close()
        raise
    return Client(cluster)


def _address(url: str, tls: Tls | None) -> str:
    if url.startswith("https://") and tls is None:
        raise ValueError(f"{url} needs TLS; pass `tls=rejoin.Tls(ca_file)`")
    return url.removeprefix("https://").removeprefix("http://").rstrip("/")


class Client:
    """A client of a whole cluster, for all tasks of one event loop. Close it, or use it in `async with`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends all watches and closes the connections. Requests in flight are cancelled."""
        await self._cluster.close()

    def bucket(self, name: str) -> Bucket:
        """A handle to a bucket. Its existence is not checked until the first request."""
        return Bucket(self._cluster, name, Contexts(0))

    def session(self) -> Session:
        """A session that has seen nothing yet."""
        return Session(self._cluster)

    async def create_bucket(
        self,
        name: str,
        *,
        resolver: Plugin | str | None = None,
        validator: Plugin | str | None = None,
        n: int | None = None,
        r: int | None = None,
        w: int | None = None,
        properties: buckets_pb2.Properties | None = None,
        exist_ok: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Creates a bucket. A plugin is given as `push_plugin` returned it, or by its digest.

        `properties` sets everything else, such as a plugin's params. An existing bucket is never changed: the call is
        refused with `BUCKET_EXISTS`, unless `exist_ok` is set.
        """
        request = buckets_pb2.CreateBucketRequest(bucket=name, properties=properties)
        named = buckets_pb2.Properties(n=n, r=r, w=w, resolver=_binding(resolver), validator=_binding(validator))
        request.properties.MergeFrom(named)

        async def send(node: Node, timeout: float) -> None:
            await node.buckets.Create(request, timeout=timeout, metadata=node.metadata)

        try:
            await self._cluster.call(Effect.WRITE, send, timeout)
        except RefusedError as error:
            if not (exist_ok and error.reason == "BUCKET_EXISTS"):
                raise

    async def push_plugin(self, wasm: bytes, *, timeout: float = 600.0) -> Plugin:
        """Uploads a resolver or validator, and waits while the nodes compile and check it. Safe to repeat."""
        start = plugins_pb2.PushStart(size_bytes=len(wasm), sha256=hashlib.sha256(wasm).hexdigest())
        parts = [plugins_pb2.PushRequest(start=start)]
        for offset in range(0, len(wasm), _UPLOAD_CHUNK_BYTES):
            parts.append(plugins_pb2.PushRequest(chunk=wasm[offset : offset + _UPLOAD_CHUNK_BYTES]))

        async def send(node: Node, timeout: float) -> Plugin:
            async for progress in node.plugins.Upload(iter(parts), timeout=timeout, metadata=node.metadata):
                if progress.HasField("pushed"):
                    return Plugin._of(progress.pushed.plugin)
            raise UnavailableError(f"{node.address} ended the upload without a result")

        return await self._cluster.call(Effect.READ, send, timeout)


def _binding(plugin: Plugin | str | None) -> buckets_pb2.Binding | None:
    if plugin is None:
        return None
    return buckets_pb2.Binding(plugin=plugin.digest if isinstance(plugin, Plugin) else plugin)


async def _result_of(function: str, result: _T | Awaitable[_T]) -> _T:
    value = await result if isinstance(result, Awaitable) else result
    if value is None:
        raise TypeError(f"`{function}` returned None; it must return the new value")
    return value


class Session:
    """Remembers the contexts of its latest 1,024 keys, so that a put after a get needs no explicit context.

    Use one session for each user or task: if two tasks use the same key in one session, one may replace a version that
    only the other has read.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._contexts = Contexts(CONTEXTS_MAX)

    def bucket(self, name: str) -> Bucket:
        """As `Client.bucket`, with this session's contexts."""
        return Bucket(self._cluster, name, self._contexts)


class Bucket:
    """The requests of one bucket. Keys and values are bytes; a `str` stands for its UTF-8."""

    def __init__(self, cluster: Cluster, name: str, contexts: Contexts) -> None:
        self.name = name
        self._cluster = cluster
        self._contexts = contexts

    async def get(
        self, key: str | bytes, *, r: int | None = None, pr: int | None = None, timeout: float | None = None
    ) -> Read:
        """The value of a key, or its siblings, with the context for a put that follows.

        `r` and `pr` override the bucket's quorums.
        """
        return Read._of(await self._get(kv_pb2.GetRequest(bucket=self.name, key=as_bytes(key), r=r, pr=pr), timeout))

    async def _get(self, request: kv_pb2.GetRequest, timeout: float | None) -> kv_pb2.GetResponse:
        async def send(node: Node, timeout: float) -> kv_pb2.GetResponse:
            return await node.kv.Get(request, timeout=timeout, metadata=node.metadata)

        reply = await self._cluster.call(Effect.READ, send, timeout, (self.name, request.key))
        self._on_reply(request.key, reply)
        return reply

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        context: bytes | None = None,
        content_type: str = "",
        metadata: Mapping[str, str] | None = None,
        ttl: timedelta | None = None,
        condition: Condition | None = None,
        w: int | None = None,
        pw: int | None = None,
        ack: Ack | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Stores a value. It replaces the versions that the context covers, and is a sibling of all others.

        In a session, the default context is the key's latest. `ttl`, `w`, `pw` and `ack` override the bucket's
        properties. A `condition` that does not hold is refused with `CONDITION_FAILED`; it is no compare-and-swap.
        """
        item = Item(key, value, context=context, content_type=content_type, metadata=metadata or {}, ttl=ttl)
        request = self._put_request(item)
        request.MergeFrom(kv_pb2.PutRequest(condition=CONDITIONS[condition], w=w, pw=pw, ack=ACKS[ack]))
        return await self._put(request, timeout)

    async def _put(self, request: kv_pb2.PutRequest, timeout: float | None) -> Written:
        async def send(node: Node, timeout: float) -> kv_pb2.PutResponse:
            return await node.kv.Put(request, timeout=timeout, metadata=node.metadata)

        reply = await self._cluster.call(Effect.WRITE, send, timeout, (self.name, request.key))
        self._on_reply(request.key, reply)
        return Written._of(reply)

    async def delete(
        self,
        key: str | bytes,
        *,
        context: bytes | None = None,
        w: int | None = None,
        pw: int | None = None,
        ack: Ack | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Deletes the versions that the context covers; without any context, all that the coordinator holds."""
        key = as_bytes(key)
        context = self._context(key, context)
        request = kv_pb2.DeleteRequest(bucket=self.name, key=key, context=context, w=w, pw=pw, ack=ACKS[ack])

        async def send(node: Node, timeout: float) -> kv_pb2.DeleteResponse:
            return await node.kv.Delete(request, timeout=timeout, metadata=node.metadata)

        reply = await self._cluster.call(Effect.WRITE, send, timeout, (self.name, key))
        self._on_reply(key, reply)
        return Written(reply.context, reply.siblings, reply.dot)

    async def update(
        self,
        key: str | bytes,
        change: Callable[[bytes | None], str | bytes | Awaitable[str | bytes]],
        *,
        merge: Callable[[list[bytes]], bytes | Awaitable[bytes]] | None = None,
        ttl: timedelta | None = None,
        timeout: float | None = None,
    ) -> Written:
        """Gets the key, and puts what `change` makes of its value, or of None if it has none.

        `merge` turns siblings into one value first; without it they raise `SiblingsError`. A bucket with a resolver
        needs none. If another write comes between, the update starts again, so both functions may be called several
        times. If one returns None, `TypeError` is raised and nothing is stored.

        The new value keeps the content type and metadata of the first value read. Unless `ttl` is given, it expires
        when the last of the values read would have. `timeout` is for each request.
        """
        if not callable(change) or not (merge is None or callable(merge)):
            raise TypeError("`change` and `merge` must be functions")
        ttl_ms = as_ttl_ms(ttl)
        conditional_puts = 0
        while True:
            reply = await self._get(kv_pb2.GetRequest(bucket=self.name, key=as_bytes(key)), timeout)
            read = Read._of(reply)
            if merge is not None and len(read.values) > 1:
                current: bytes | None = await _result_of("merge", merge([value.data for value in read.values]))
            else:
                current = read.value
            request = self._put_request(Item(key, await _result_of("change", change(current)), context=read.context))
            request.MergeFrom(kept_attributes(reply.values))
            if ttl_ms is not None:
                request.ttl_ms = ttl_ms
                request.ClearField("expires_at_ms")
            if conditional_puts < _UPDATE_CONDITIONAL_PUTS:
                request.condition = kv_pb2.CONDITION_IF_CONTEXT
            try:
                return await self._put(request, timeout)
            except RefusedError as error:
                if error.reason != "CONDITION_FAILED" or conditional_puts == _UPDATE_CONDITIONAL_PUTS:
                    raise
            conditional_puts += 1

    async def keys(
        self, prefix: str | bytes = b"", *, page_size: int | None = None, timeout: float | None = None
    ) -> AsyncIterator[bytes]:
        """The keys with this prefix, in no order. Not a snapshot; reads all their records. `timeout` is per page."""
        request = kv_pb2.ListKeysRequest(bucket=self.name, prefix=as_bytes(prefix), page_size=page_size)

        async def send(node: Node, timeout: float) -> kv_pb2.ListKeysResponse:
            return await node.kv.ListKeys(request, timeout=timeout, metadata=node.metadata)

        while True:
            page = await self._cluster.call(Effect.READ, send, timeout)
            for key in page.keys:
                yield key
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def batch_get(self, keys: Iterable[str | bytes], *, timeout: float | None = None) -> list[Read | RejoinError]:
        """Many gets over one stream: a result or an error for each key, in order. `timeout` is per 256 keys."""

        async def stream(
            node: Node, requests: Sequence[kv_pb2.GetRequest], timeout: float
        ) -> AsyncIterator[tuple[int, Read | Failure]]:
            async for reply in node.kv.BatchGet(iter(requests), timeout=timeout, metadata=node.metadata):
                if reply.HasField("response"):
                    self._on_reply(requests[reply.index].key, reply.response)
                    yield reply.index, Read._of(reply.response)
                else:
                    yield reply.index, Failure.of_item(reply.error)

        requests = [kv_pb2.GetRequest(bucket=self.name, key=as_bytes(key)) for key in keys]
        return await _batch.run(self._cluster, Effect.READ, stream, requests, timeout)

    async def batch_put(self, items: Iterable[Item], *, timeout: float | None = None) -> list[Written | RejoinError]:
        """Many independent puts over one stream: a result or an error for each item, in order.

        The batch is not atomic, and the puts are made in any order. `timeout` is per 256 items.
        """

        async def stream(
            node: Node, requests: Sequence[kv_pb2.PutRequest], timeout: float
        ) -> AsyncIterator[tuple[int, Written | Failure]]:
            async for reply in node.kv.BatchPut(iter(requests), timeout=timeout, metadata=node.metadata):
                if reply.HasField("response"):
                    self._on_reply(requests[reply.index].key, reply.response)
                    yield reply.index, Written._of(reply.response)
                else:
                    yield reply.index, Failure.of_item(reply.error)

        return await _batch.run(self._cluster, Effect.WRITE, stream, list(map(self._put_request, items)), timeout)

    async def watch(self) -> Watch:
        """The changes of this bucket at all nodes, from now on."""
        watch = Watch(self._cluster, self.name)
        await watch._begin()
        return watch

    def _context(self, key: bytes, explicit: bytes | None) -> bytes:
        return self._contexts.get(self.name, key) if explicit is None else explicit

    def _put_request(self, item: Item) -> kv_pb2.PutRequest:
        key = as_bytes(item.key)
        return kv_pb2.PutRequest(
            bucket=self.name,
            key=key,
            value=as_bytes(item.value),
            context=self._context(key, item.context),
            content_type=item.content_type,
            metadata=item.metadata,
            ttl_ms=as_ttl_ms(item.ttl),
        )

    def _on_reply(self, key: bytes, reply: kv_pb2.GetResponse | kv_pb2.PutResponse | kv_pb2.DeleteResponse) -> None:
        self._cluster.on_ring_hash(reply.ring_hash)
        self._contexts.put(self.name, key, reply.context)
