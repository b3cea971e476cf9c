"""The client for asyncio. The blocking client in `rejoin` runs this one on a thread.

A request has one deadline for all its attempts: `timeout` in seconds, by default the client's. It fails with
`RefusedError`, `UnavailableError` or `UnknownOutcomeError`. A write that is cancelled may be stored.

Invariant: a write is sent a second time only if it is certain that it cannot take effect twice.
"""

from __future__ import annotations

import hashlib
import logging
import os
import random
import re
import warnings
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Literal, Self

from rejoin._bucket import Bucket
from rejoin._cluster import Cluster
from rejoin._connection import Security, Tls
from rejoin._contexts import CONTEXTS_MAX, Contexts
from rejoin._descriptions import Descriptions
from rejoin._document import Document
from rejoin._errors import Effect, RefusedError, UnavailableError
from rejoin._existing import differences
from rejoin._listing import Listing
from rejoin._node import Node
from rejoin._types import Cart, Counter, Extreme, Map, Set
from rejoin._values import ACKS, Ack, Plugin, Quorum, as_document, as_quorum, as_ttl_ms
from rejoin._watch import Watch
from rejoin.v1 import buckets_pb2, plugins_pb2

__all__ = [
    "Bucket",
    "Cart",
    "Client",
    "Counter",
    "Document",
    "Extreme",
    "Listing",
    "Map",
    "Session",
    "Set",
    "Watch",
    "connect",
]

_UPLOAD_CHUNK_BYTES = 256 * 1024
# Nodes compile and check a plugin when it is uploaded or first bound, which takes far longer than a request.
_PLUGIN_TIMEOUT_S = 600.0

# A node's warnings are logged: under `-W error`, `warnings.warn` would raise from a call that has succeeded.
_log = logging.getLogger("rejoin")


async def connect(
    nodes: str | Iterable[str],
    *,
    tls: Tls | None = None,
    token: str | None = None,
    timeout: float = 5.0,
    addresses: Mapping[str, str] | None = None,
    plain_text: Literal["private-network"] | None = None,
    pipelining: bool = True,
    zone: str | None = None,
    write_tokens: bool = True,
) -> Client:
    """Learns the cluster's members from the first of these nodes that answers.

    Args:
        nodes: URLs or `host:port` addresses; several in one string are separated by commas.
        tls: Secures the connections to all nodes. `https://` addresses need it.
        token: Identifies the caller to a cluster with an access file.
        timeout: The default deadline of a request, in seconds. Nodes give a get or a put 10 s at most.
        addresses: Addresses by node name, in place of those that the nodes advertise.
        plain_text: Allows sending the token without TLS to other addresses than loopback.
        pipelining: Lets concurrent requests to a node share a stream, which takes less CPU.
        zone: Nodes of this zone are tried first. The default is `$REJOIN_ZONE`; an empty string is no zone.
        write_tokens: `False` sends no write tokens, even in a bucket that has them.
    """
    urls = [url.strip() for url in (nodes.split(",") if isinstance(nodes, str) else nodes)]
    if not urls or not all(urls):
        raise ValueError("an address is empty; pass at least one, such as 'http://127.0.0.1:7001'")
    if token is not None and not re.fullmatch(r"\s*[!-~]+\s*", token):
        raise ValueError("this is no token: it must be one line of printable characters, as `rejoin token new` shows")
    credentials = None if tls is None else tls._credentials()
    security = Security(tls, credentials, token and token.strip(), plain_text == "private-network")
    seeds = [_address(url, tls) for url in random.sample(urls, len(urls))]
    addresses = {name: _address(url, tls) for name, url in (addresses or {}).items()}
    zone = os.environ.get("REJOIN_ZONE", "") if zone is None else zone
    cluster = Cluster(seeds, addresses, security, pipelining, timeout, zone, write_tokens)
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
        self._descriptions = Descriptions(cluster)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends all watches and closes the connections. Requests in flight are cancelled."""
        await self._cluster.close()

    def bucket(self, name: str) -> Bucket:
        """A handle to a bucket. Its existence is not checked until the first request."""
        return Bucket(self._cluster, self._descriptions, name, None)

    def counter(self, bucket: str) -> Counter:
        """A handle to a bucket of the type `counter`."""
        return Counter(self.bucket(bucket))

    def set(self, bucket: str) -> Set:
        """A handle to a bucket of the type `set`."""
        return Set(self.bucket(bucket))

    def map(self, bucket: str) -> Map:
        """A handle to a bucket of the type `map` or `lww-map`."""
        return Map(self.bucket(bucket))

    def cart(self, bucket: str) -> Cart:
        """A handle to a bucket of the type `cart`."""
        return Cart(self.bucket(bucket))

    def max(self, bucket: str) -> Extreme:
        """A handle to a bucket of the type `max`."""
        return Extreme(self.bucket(bucket))

    def min(self, bucket: str) -> Extreme:
        """A handle to a bucket of the type `min`."""
        return Extreme(self.bucket(bucket))

    def session(self) -> Session:
        """A session that has seen nothing yet."""
        return Session(self._cluster, self._descriptions)

    async def create_bucket(
        self,
        name: str,
        *,
        type: Plugin | str | None = None,
        edits: bool | None = None,
        exact: bool | None = None,
        request_ids: Literal["shared", "per-caller"] | None = None,
        collection_separator: str = "",
        resolver: Plugin | str | None = None,
        resolver_params: Mapping[str, object] | str | bytes = b"",
        validator: Plugin | str | None = None,
        validator_params: Mapping[str, object] | str | bytes = b"",
        last_write_wins: bool = False,
        merge_on_put: bool | None = None,
        allow_unlawful: bool = False,
        ancestors: int | None = None,
        ttl: timedelta | None = None,
        keep_expiry: bool | None = None,
        write_tokens: bool | None = None,
        keep_request_ids: timedelta | None = None,
        changes: timedelta | None = None,
        value_bytes_max: int | None = None,
        n: int | None = None,
        r: int | None = None,
        w: int | None = None,
        pr: int | None = None,
        pw: int | None = None,
        dw: int | None = None,
        ack: Ack | None = None,
        replicas_per_zone: int | None = None,
        quorum: Quorum | None = None,
        write_zones: int | None = None,
        properties: buckets_pb2.Properties | None = None,
        exist_ok: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Creates a bucket. The arguments are its properties; `properties` sets those that have no argument.

        `type` is a data type, such as `counter`. A plugin is given as `push_plugin` returned it, or by its name,
        `name@version` or digest; its params become JSON if they are a mapping. An existing bucket is never changed:
        the call is refused with `BUCKET_EXISTS`, unless `exist_ok` is set. Then it is refused with `BUCKET_DIFFERS` if
        the bucket lacks the given `type`, `resolver`, `validator`, `edits` or `exact`. A `UserWarning` names any other
        difference, such as another version of a plugin. A name means the newest version, unless it is built in.

        A resolver that merges the parts of a value, such as `shopping-cart`, needs `edits=True` or `edits=False`. One
        that breaks a law which it claims is refused with `UNLAWFUL_RESOLVER`, unless `allow_unlawful` is set.

        Clients repeat a late or broken write, and it is stored once, unless `write_tokens` is false. A request id that
        you choose counts once for `keep_request_ids`: by default a day, or 30 days with `edits`.

        Only an administrator may create a bucket. With `exist_ok`, any role in an existing bucket is enough.

        The node's warnings go to the logger `rejoin`.
        """
        request = buckets_pb2.CreateBucketRequest(bucket=name, properties=properties, allow_unlawful=allow_unlawful)
        named = buckets_pb2.Properties(
            type=_reference(type),
            edits=edits,
            exact=exact,
            request_ids=request_ids or "",
            collection_separator=collection_separator,
            resolver=_binding(resolver, resolver_params),
            validator=_binding(validator, validator_params),
            policy=buckets_pb2.POLICY_LAST_WRITE_WINS if last_write_wins else buckets_pb2.POLICY_UNSPECIFIED,
            merge_on_put=merge_on_put,
            ancestors=ancestors,
            ttl_ms=as_ttl_ms(ttl),
            keep_expiry=keep_expiry,
            write_tokens=write_tokens,
            keep_request_ids_ms=as_ttl_ms(keep_request_ids),
            changes_ms=as_ttl_ms(changes),
            value_bytes_max=value_bytes_max,
            n=n,
            r=r,
            w=w,
            pr=pr,
            pw=pw,
            dw=dw,
            ack=ACKS[ack],
            replicas_per_zone=replicas_per_zone,
            quorum=as_quorum(quorum),
            write_zones=write_zones,
        )
        merged = request.properties
        merged.MergeFrom(named)
        binds_plugin = merged.type or merged.resolver.plugin or merged.validator.plugin
        create_timeout = _PLUGIN_TIMEOUT_S if timeout is None and binds_plugin else timeout

        async def send(node: Node, timeout: float) -> None:
            created = await node.buckets.Create(request, timeout=timeout, metadata=node.metadata)
            for warning in created.warnings:
                _log.warning("bucket %s: %s", name, warning)

        try:
            await self._cluster.call(Effect.WRITE, send, (name, "Create"), create_timeout)
        except RefusedError as error:
            if not exist_ok:
                raise
            if differing := await differences(self._cluster, name, merged, error, timeout):
                advice = "it stays as it is; to change a bucket, use `rejoin deploy`"
                message = f"the bucket {name} exists with {'; '.join(found.text for found in differing)}: {advice}"
                if any(found.is_essential for found in differing):
                    raise RefusedError(message, "BUCKET_DIFFERS") from None
                warnings.warn(message, stacklevel=2)

    async def push_plugin(self, wasm: bytes, *, timeout: float = _PLUGIN_TIMEOUT_S) -> Plugin:
        """Uploads a resolver or validator, and waits while the nodes compile and check it. Safe to repeat."""
        return await self._push(wasm, "", timeout)

    async def push_script(self, file_name: str, source: str | bytes, *, timeout: float = _PLUGIN_TIMEOUT_S) -> Plugin:
        """As `push_plugin`, for a rule in JavaScript. The file name `tags.js` makes a version of the plugin `tags`.

        A script that breaks a law of merging is accepted with a `grade` below 2, and a `finding` that says why.
        """
        return await self._push(source.encode() if isinstance(source, str) else source, file_name, timeout)

    async def _push(self, content: bytes, script_name: str, timeout: float) -> Plugin:
        digest = hashlib.sha256(content).hexdigest()
        start = plugins_pb2.PushStart(size_bytes=len(content), sha256=digest, script_name=script_name)
        parts = [plugins_pb2.PushRequest(start=start)]
        for offset in range(0, len(content), _UPLOAD_CHUNK_BYTES):
            parts.append(plugins_pb2.PushRequest(chunk=content[offset : offset + _UPLOAD_CHUNK_BYTES]))

        async def send(node: Node, timeout: float) -> Plugin:
            async for progress in node.plugins.Upload(iter(parts), timeout=timeout, metadata=node.metadata):
                if progress.HasField("pushed"):
                    for remark in progress.pushed.remarks:
                        if remark.startswith("warning: "):
                            _log.warning("plugin %s: %s", progress.pushed.plugin.name, remark.removeprefix("warning: "))
                    return Plugin._of(progress.pushed.plugin)
            raise UnavailableError(f"{node.address} ended the upload without a result")

        return await self._cluster.call(Effect.UPLOAD, send, ("", "Upload"), timeout)


def _reference(plugin: Plugin | str | None) -> str:
    return plugin.digest if isinstance(plugin, Plugin) else plugin or ""


def _binding(plugin: Plugin | str | None, params: Mapping[str, object] | str | bytes) -> buckets_pb2.Binding | None:
    if plugin is None and not params:
        return None
    return buckets_pb2.Binding(plugin=_reference(plugin), params=as_document(params))


class Session:
    """Remembers the contexts of its latest 1,024 keys, so that a put after a get needs no explicit context.

    Use one session for each user or task: if two tasks use the same key in one session, one may replace a version that
    only the other has read.
    """

    def __init__(self, cluster: Cluster, descriptions: Descriptions) -> None:
        self._cluster = cluster
        self._descriptions = descriptions
        self._contexts = Contexts(CONTEXTS_MAX)

    def bucket(self, name: str) -> Bucket:
        """As `Client.bucket`, with this session's contexts."""
        return Bucket(self._cluster, self._descriptions, name, self._contexts)
