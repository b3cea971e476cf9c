"""Runs a bucket's resolver in the client, with Wasmtime. README.md has the steps and the differences from a node.

Needs the stubs that protoc generates from proto/rejoin/v1 on the import path.

Invariant: the guest gets the arguments that a node gives it, in a fresh instance for each set of siblings.
"""

import hashlib
import math
import time
from types import SimpleNamespace
from typing import NamedTuple

import wasmtime
from rejoin.v1 import buckets_pb2, buckets_pb2_grpc, plugins_pb2, plugins_pb2_grpc
from wasmtime.component import Component, Linker

CORE_MODULE_HEADER = b"\0asm\1\0\0\0"
DEADLINE_S = 60
# A node's limits: it starts and describes a plugin with fuel that is not the binding's.
START_FUEL = 50_000_000
MEMORY_BYTES_MAX = 64 * 1024 * 1024


class Resolved(NamedTuple):
    """No value: not found, or deleted. Several: the resolver kept the siblings, for `reason`."""

    values: list
    reason: str = ""


class Resolver:
    """A compiled resolver with the params and the fuel of its binding."""

    @classmethod
    def of_bucket(cls, channel, bucket):
        """Downloads and compiles the resolver that is bound to the bucket now."""
        request = buckets_pb2.DescribeBucketRequest(bucket=bucket)
        described = buckets_pb2_grpc.BucketsStub(channel).Describe(request, timeout=DEADLINE_S)
        binding = described.bucket.properties.resolver
        if not binding.plugin:
            raise ValueError(f"the bucket {bucket} has no resolver")
        return cls(download(channel, bucket, binding.plugin), binding)

    def __init__(self, component, binding):
        config = wasmtime.Config()
        config.cranelift_nan_canonicalization = True
        config.wasm_relaxed_simd_deterministic = True
        config.consume_fuel = True
        self.binding = binding
        self._engine = wasmtime.Engine(config)
        self._component = Component(self._engine, component)
        self._linker = Linker(self._engine)
        with self._linker.root() as root, root.add_instance("rejoin:plugin/log@1.0.0") as log:
            log.add_func("emit", lambda store, level, message: None)
        self._resolve = self._export("rejoin:plugin/resolver@1.0.0", "resolve")
        self._upgrade = self._export("rejoin:upcaster/upcaster@1.0.0", "upgrade")
        with wasmtime.Store(self._engine) as store:
            call = self._start(store, START_FUEL)
            description = call(self._export("rejoin:plugin/about@1.0.0", "describe"))
        self._is_three_way = any(extra.name == "three-way" for extra in description.extras)

    def resolve(self, key, siblings, ancestor=None):
        """Resolves the `siblings` of a GetResponse. Raises WasmtimeError if the guest traps or uses all of its fuel."""
        stored = _canonical(siblings)
        if len(stored) < 2:
            return Resolved([version.value for version in stored])
        given, params = stored, self.binding.params
        ancestors = [ancestor] if self._is_three_way and ancestor is not None else []
        with wasmtime.Store(self._engine) as store:
            call = self._start(store, self.binding.fuel)
            if self._upgrade:
                given = sorted(old._replace(value=call(self._upgrade, key, old.value, params)) for old in stored)
                ancestors = [call(self._upgrade, key, old, params) for old in ancestors]
            extras = [SimpleNamespace(name="ancestor", value=value) for value in ancestors]
            resolution = call(self._resolve, key, [version.record() for version in given], extras, params)
        # Wasmtime leaves out the tag of a variant whose cases have different Python types.
        match resolution:
            case bytes(merged):
                return Resolved([merged])
            case None:
                return Resolved([])
            case int(place) if place < len(given):
                return Resolved([given[place].value])
            case str(reason):
                return Resolved([version.value for version in stored], reason)
        raise ValueError(f"the resolver picked {resolution} of {len(given)} siblings")

    def _export(self, interface, function):
        index = self._component.get_export_index(interface)
        return index and self._component.get_export_index(function, index)

    def _start(self, store, fuel):
        """Makes an instance and returns a function that calls its exports. The calls share `fuel`."""
        store.set_limits(memory_size=MEMORY_BYTES_MAX)
        store.set_fuel(START_FUEL)
        instance = self._linker.instantiate(store, self._component)
        store.set_fuel(fuel)
        return lambda export, *arguments: instance.get_func(store, export)(store, *arguments)


def download(channel, bucket, digest):
    """The plugin as a component. The digest covers the uploaded bytes, not the node's wrapping of a core module."""

    def fetch(**form):
        request = plugins_pb2.DownloadRequest(bucket=bucket, digest=digest, **form)
        replies = plugins_pb2_grpc.PluginsStub(channel).Download(request, timeout=DEADLINE_S)
        return b"".join(reply.chunk for reply in replies)

    uploaded = fetch()
    found = hashlib.sha256(uploaded).hexdigest()
    if found != digest:
        raise ValueError(f"the download has the digest {found}, expected {digest}")
    return fetch(as_component=True) if uploaded.startswith(CORE_MODULE_HEADER) else uploaded


class _Version(NamedTuple):
    """Compares in canonical order. Python orders strings by code point, which is also the order of their UTF-8."""

    value: bytes
    content_type: str
    metadata: list
    written_at_ms: int
    merged_by: str
    expires_at_ms: float

    @classmethod
    def of(cls, sibling):
        value = sibling.value
        metadata = sorted(value.metadata.items())
        expires_at_ms = value.expires_at_ms if value.HasField("expires_at_ms") else math.inf
        return cls(value.value, value.content_type, metadata, value.written_at_ms, sibling.merged_by, expires_at_ms)

    def record(self):
        hyphenated = {"content-type": self.content_type, "written-at-ms": self.written_at_ms}
        return SimpleNamespace(value=self.value, metadata=self.metadata, extras=[], **hyphenated)


def _canonical(siblings):
    """The live versions in order. Equal writes of clients all stay; equal results of one resolver count once."""
    now_ms = time.time() * 1000
    versions = (_Version.of(sibling) for sibling in siblings if not sibling.tombstone)
    live = sorted(version for version in versions if version.expires_at_ms > now_ms)
    return [version for before, version in zip([None, *live], live) if not (version.merged_by and version == before)]
