"""The connection to one node: its security, its stubs, and whether the node is avoided for a while.

Invariant: `connected` lets a request pass only over an established connection, so its error proves that nothing was
sent. gRPC's own error for a missing connection looks like that for a broken one.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import random
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

import grpc
from grpc import ChannelConnectivity

from rejoin._errors import RefusedError, UnavailableError
from rejoin.v1 import buckets_pb2_grpc, cluster_pb2_grpc, kv_pb2_grpc, plugins_pb2_grpc

# Far below a request's deadline, so that other nodes can be tried. The connection attempt itself goes on.
CONNECT_S = 1.0
# How long a node is tried last after its first failure; twice as long after each further one, up to the maximum.
AVOID_S = 1.0
AVOID_S_MAX = 16.0
# A node takes 64 requests on a connection; the rest is left for watches.
REQUESTS_MAX = 48

_CHANNEL_OPTIONS = (
    # The siblings of a key have up to 48 MiB.
    ("grpc.max_receive_message_length", 64 * 1024 * 1024),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    # Pings end the watch of a node whose machine is gone.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    # In gRPC's core this one bounds the wait for a ping's answer, and its default is a minute.
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # A retry policy in DNS must not repeat writes.
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.use_local_subchannel_pool", 1),
)


@dataclass(frozen=True)
class Tls:
    """PEM files: the authorities that sign the nodes' certificates, and optionally a client certificate and its key."""

    ca_file: str | os.PathLike[str]
    cert_file: str | os.PathLike[str] | None = None
    key_file: str | os.PathLike[str] | None = None

    def _credentials(self) -> grpc.ChannelCredentials:
        if (self.cert_file is None) != (self.key_file is None):
            raise ValueError("a client certificate needs both `cert_file` and `key_file`")
        files = (self.ca_file, self.key_file, self.cert_file)
        return grpc.ssl_channel_credentials(*(None if file is None else Path(file).read_bytes() for file in files))


@dataclass(frozen=True)
class Security:
    """How all connections of a client are secured."""

    credentials: grpc.ChannelCredentials | None
    token: str | None = field(repr=False)
    is_network_private: bool

    def exposes_token(self, address: str) -> bool:
        is_protected = self.credentials is not None or self.is_network_private or _is_loopback(address)
        return self.token is not None and not is_protected


class Node:
    """A channel to `host:port`, which connects when it is first used."""

    def __init__(self, address: str, security: Security) -> None:
        self.address = address
        self.metadata = () if security.token is None else (("authorization", f"Bearer {security.token}"),)
        self._exposes_token = security.exposes_token(address)
        if security.credentials is None:
            self._channel = grpc.aio.insecure_channel(f"dns:///{address}", _CHANNEL_OPTIONS)
        else:
            self._channel = grpc.aio.secure_channel(f"dns:///{address}", security.credentials, _CHANNEL_OPTIONS)
        self.kv = kv_pb2_grpc.KvStub(self._channel)
        self.buckets = buckets_pb2_grpc.BucketsStub(self._channel)
        self.plugins = plugins_pb2_grpc.PluginsStub(self._channel)
        self.cluster = cluster_pb2_grpc.ClusterStub(self._channel)
        self._slots = asyncio.Semaphore(REQUESTS_MAX)
        self._avoid_s = AVOID_S
        self._avoided_until = 0.0

    def is_avoided(self) -> bool:
        return time.monotonic() < self._avoided_until

    def on_answer(self) -> None:
        self._avoid_s, self._avoided_until = AVOID_S, 0.0

    def on_silence(self) -> None:
        self._avoided_until = time.monotonic() + self._avoid_s * random.uniform(0.5, 1)
        self._avoid_s = min(2 * self._avoid_s, AVOID_S_MAX)

    @contextlib.asynccontextmanager
    async def connected(self, timeout: float) -> AsyncIterator[None]:
        """Holds a request slot on an established connection, or raises an error after which nothing was sent."""
        if self._exposes_token:
            raise RefusedError(
                f"the token would travel to {self.address} in plain text; pass `tls`, or `plain_text='private-network'`"
            )
        try:
            async with asyncio.timeout(timeout):
                await self._slots.acquire()
        except TimeoutError:
            raise UnavailableError(f"{REQUESTS_MAX} requests are in flight at {self.address}", "OVERLOADED") from None
        try:
            if not await self._connect(min(timeout, CONNECT_S)):
                self.on_silence()
                raise UnavailableError(
                    f"no connection to {self.address}; check the address, and the certificates if it uses TLS",
                    "UNREACHABLE",
                )
            yield
        finally:
            self._slots.release()

    async def close(self) -> None:
        await self._channel.close()

    async def _connect(self, timeout: float) -> bool:
        state = self._channel.get_state(try_to_connect=True)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while state in (ChannelConnectivity.IDLE, ChannelConnectivity.CONNECTING):
                    await self._channel.wait_for_state_change(state)
                    state = self._channel.get_state(try_to_connect=True)
        return state is ChannelConnectivity.READY


def _is_loopback(address: str) -> bool:
    host = urlsplit(f"//{address}").hostname or ""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
