"""Checks whether a bucket that `create_bucket` could not create exists, and how it differs from the one asked for.

Invariant: only properties that were given are compared, and plugins only by name, because a bucket outlives versions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from google.protobuf.message import Message

from rejoin._cluster import Cluster
from rejoin._errors import NO_SUCH_BUCKET, Effect, RefusedError, UnavailableError
from rejoin._node import Node
from rejoin.v1 import buckets_pb2, plugins_pb2


async def differences(
    cluster: Cluster, bucket: str, wanted: buckets_pb2.Properties, refusal: RefusedError, timeout: float | None
) -> list[str]:
    """Each as `n=3, not 2`. Raises `refusal`, the answer to the creation, unless the bucket exists."""

    async def send(node: Node, timeout: float) -> list[str]:
        request = buckets_pb2.DescribeBucketRequest(bucket=bucket)
        found = (await node.buckets.Describe(request, timeout=timeout, metadata=node.metadata)).bucket.properties
        names = {}
        if wanted.type or wanted.resolver.plugin or wanted.validator.plugin:
            listed = await node.plugins.List(plugins_pb2.ListPluginsRequest(), timeout=timeout, metadata=node.metadata)
            names = {status.plugin.digest: status.plugin.name for status in listed.plugins}
        return compare(wanted, found, names)

    kind = (bucket, "Describe and List")
    if refusal.reason == "BUCKET_EXISTS":
        try:
            return await cluster.call(Effect.READ, send, kind, timeout) if wanted.ListFields() else []
        except (RefusedError, UnavailableError):
            return []
    if refusal.reason == "NOT_PERMITTED":
        # Only an administrator is told that the bucket exists, but any role in it may describe it.
        try:
            return await cluster.call(Effect.READ, send, kind, timeout)
        except RefusedError as error:
            if error.reason == NO_SUCH_BUCKET:
                message = f"there is no bucket {bucket}, and only an administrator may create it"
                raise RefusedError(message, refusal.reason) from None
    raise refusal


def compare(wanted: buckets_pb2.Properties, found: buckets_pb2.Properties, names: Mapping[str, str]) -> list[str]:
    """`names` has the names of plugins by their digests."""

    def name_of(reference: object) -> str:
        return names.get(str(reference)) or str(reference).partition("@")[0]

    differing = []
    for path, asked, actual in _given(wanted, found):
        if path == "type" or path.endswith(".plugin"):
            asked, actual = name_of(asked), name_of(actual)
            # A node may not know a new plugin yet, and a digest says nothing about the name.
            is_unknown = bool(actual) and any(re.fullmatch("[0-9a-f]{64}", name) for name in (asked, actual))
            if is_unknown or (path == "type" and actual and asked == name_of(found.resolver.plugin)):
                continue
        if asked != actual:
            differing.append(f"{path}={actual!r}, not {asked!r}")
    return differing


def _given(wanted: Message, found: Message, prefix: str = "") -> Iterator[tuple[str, object, object]]:
    """The path of each field that is set in `wanted`, with its value in both."""
    for field, asked in wanted.ListFields():
        actual = getattr(found, field.name)
        if isinstance(asked, Message):
            yield from _given(asked, actual, f"{prefix}{field.name}.")
        elif field.enum_type is not None:
            words = {value.number: value.name for value in field.enum_type.values}
            yield prefix + field.name, words.get(asked, asked), words.get(actual, actual)
        else:
            yield prefix + field.name, asked, actual
