"""Checks whether a bucket that `create_bucket` could not create exists, and how it differs from the one asked for.

Invariant: only properties that were given are compared, and a bucket passes only if it is known to have the rules.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from google.protobuf.message import Message

from rejoin._cluster import Cluster
from rejoin._errors import NO_SUCH_BUCKET, Effect, RefusedError, UnavailableError
from rejoin._node import Node
from rejoin.v1 import buckets_pb2, plugins_pb2

# The shortest start of a digest that nodes accept.
_DIGEST_PREFIX_MIN = 6


class Difference(NamedTuple):
    text: str
    """Such as `n=3, not 2`."""
    is_essential: bool
    """Whether the bucket lacks a rule or a kind of value that the program relies on."""


async def differences(
    cluster: Cluster, bucket: str, wanted: buckets_pb2.Properties, refusal: RefusedError, timeout: float | None
) -> list[Difference]:
    """Raises `refusal`, the answer to the creation, unless the bucket exists."""

    async def describe(node: Node, timeout: float) -> buckets_pb2.Properties:
        request = buckets_pb2.DescribeBucketRequest(bucket=bucket)
        return (await node.buckets.Describe(request, timeout=timeout, metadata=node.metadata)).bucket.properties

    async def list_plugins(node: Node, timeout: float) -> Sequence[plugins_pb2.PluginStatus]:
        request = plugins_pb2.ListPluginsRequest()
        return (await node.plugins.List(request, timeout=timeout, metadata=node.metadata)).plugins

    # Only an administrator is told that the bucket exists, but any role in it may describe it.
    is_known_to_exist = refusal.reason == "BUCKET_EXISTS"
    if not is_known_to_exist and refusal.reason != "NOT_PERMITTED":
        raise refusal
    if is_known_to_exist and not wanted.ListFields():
        return []
    names_plugin = wanted.type or wanted.resolver.plugin or wanted.validator.plugin
    try:
        found = await cluster.call(Effect.READ, describe, (bucket, "Describe"), timeout)
        is_known_to_exist = True
        plugins: Sequence[plugins_pb2.PluginStatus] = ()
        if names_plugin:
            plugins = await cluster.call(Effect.READ, list_plugins, ("", "List"), timeout)
    except (RefusedError, UnavailableError) as error:
        if is_known_to_exist and not (names_plugin or wanted.edits or wanted.exact):
            return []
        if is_known_to_exist or isinstance(error, UnavailableError):
            raise
        if error.reason == NO_SUCH_BUCKET:
            message = f"there is no bucket {bucket}, and only an administrator may create it"
            raise RefusedError(message, refusal.reason) from None
        raise refusal from None
    return compare(wanted, found, plugins)


def compare(
    wanted: buckets_pb2.Properties, found: buckets_pb2.Properties, plugins: Sequence[plugins_pb2.PluginStatus]
) -> list[Difference]:
    """`plugins` says which version a name means."""
    differing = []
    for path, asked, actual in _given(wanted, found):
        is_essential = path in ("edits", "exact") and asked is True
        if path == "type":
            is_meant = _is_meant(wanted.type, found.resolver.plugin, plugins)
            if found.type and (wanted.type.partition("@")[0] == found.type if is_meant is None else is_meant):
                continue
            if found.type:
                actual, asked = _labels(found.resolver.plugin, wanted.type, plugins, found.type)
            is_essential = _name(actual) != _name(asked)
        elif path.endswith(".plugin"):
            if _is_meant(str(asked), str(actual), plugins):
                continue
            actual, asked = _labels(str(actual), str(asked), plugins)
            is_essential = _name(actual) != _name(asked)
        elif asked == actual:
            continue
        differing.append(Difference(f"{path}={actual!r}, not {asked!r}", is_essential))
    return differing


def _name(label: object) -> str:
    return str(label).partition("@")[0]


def _is_meant(wanted: str, bound: str, plugins: Sequence[plugins_pb2.PluginStatus]) -> bool | None:
    """Whether a name or digest means the bound plugin. None if that is a built-in one under another name."""
    if len(wanted) >= _DIGEST_PREFIX_MIN and bound.startswith(wanted):
        return True
    status = next((status for status in plugins if status.plugin.digest == bound), plugins_pb2.PluginStatus())
    if wanted in status.references:
        return True
    # A bucket keeps its version of a built-in plugin when the nodes are upgraded.
    if status.plugin.version.endswith("+shipped"):
        return wanted.partition("@")[0] == status.plugin.name or None
    return False


def _labels(
    bound: str, wanted: str, plugins: Sequence[plugins_pb2.PluginStatus], bound_name: str = ""
) -> tuple[str, str]:
    """The names of two plugins, with their versions if the names are the same."""

    def find(reference: str) -> plugins_pb2.Plugin:
        meant = (status.plugin for status in plugins if reference in (status.plugin.digest, *status.references))
        return next(meant, plugins_pb2.Plugin(name=reference))

    old, new = find(bound), find(wanted)
    if old.name != new.name:
        return bound_name or old.name, new.name
    return f"{old.name}@{old.version}", f"{new.name}@{new.version}" if new.version else wanted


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
