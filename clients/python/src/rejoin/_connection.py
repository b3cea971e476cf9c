"""One connection to a node: its security and its stubs.

Invariant: `connect` succeeds only on an established connection, so its failure proves that nothing was sent. gRPC's
own error for a missing connection looks like that for a broken one.
"""

from __future__ import annotations

import asyncio
import codecs
import ipaddress
import os
import re
import ssl
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast
from urllib.parse import urlsplit

import grpc
from grpc import ChannelConnectivity

from rejoin import _fork, _green
from rejoin._errors import UnavailableError
from rejoin._forked_channel import ForkedChannel
from rejoin._proxy import choose_proxy
from rejoin.v1 import buckets_pb2_grpc, cluster_pb2_grpc, kv_pb2_grpc, pipeline_pb2_grpc, plugins_pb2_grpc

# The siblings of a key have up to 48 MiB.
REPLY_BYTES_MAX = 64 * 1024 * 1024
_CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", REPLY_BYTES_MAX),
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
    # Otherwise channels to one address share a connection, and a new channel would get the dead one.
    ("grpc.use_local_subchannel_pool", 1),
)

Headers = tuple[tuple[str, str], ...]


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
        return grpc.ssl_channel_credentials(*(None if file is None else _read_pem(file) for file in files))

    def _context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=_read_pem(self.ca_file).decode())
        if self.cert_file is not None:
            context.load_cert_chain(self.cert_file, self.key_file)
        context.set_alpn_protocols(["h2"])
        return context


def _read_pem(file: str | os.PathLike[str]) -> bytes:
    """As ASCII. gRPC skips a section after a byte order mark, or after a missing line feed."""
    saved = Path(file).read_bytes()
    is_utf16 = saved.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = saved.decode("utf-16" if is_utf16 else "utf-8", "replace")
    return re.sub("\ufeff|(?<=-----)(?=-----BEGIN )", "\n", text).encode("ascii", "replace")


@dataclass(frozen=True)
class Security:
    """How all connections of a client are secured."""

    tls: Tls | None
    credentials: grpc.ChannelCredentials | None
    token: str | None = field(repr=False)
    is_network_private: bool

    def exposes_token(self, address: str) -> bool:
        is_protected = self.credentials is not None or self.is_network_private or _is_loopback(address)
        return self.token is not None and not is_protected


class Connection:
    """A channel to `host:port`, which connects when it is first used."""

    def __init__(self, address: str, security: Security) -> None:
        self.address = address
        self._channel: grpc.aio.Channel | ForkedChannel
        # gRPC waits for its core on a thread, which as a greenlet would block all others for ever.
        has_core = not _green.is_gevent() and not _green.is_eventlet() and _fork.start_grpc()
        self._has_tls = security.credentials is not None
        has_plain_token = security.token is not None and not self._has_tls
        self._proxy = choose_proxy(address, has_plain_token=has_plain_token, can_tunnel=has_core)
        # Why no request may be sent here, if none may.
        self.refusal = self._proxy.refusal
        if security.exposes_token(address):
            advice = "pass `tls`, or `plain_text='private-network'`"
            self.refusal = f"the token would travel to {address} in plain text; {advice}"
        options = (*_CHANNEL_OPTIONS, *self._proxy.options)
        if not has_core:
            self._channel = ForkedChannel(address, None if security.tls is None else security.tls._context())
        elif security.credentials is None:
            self._channel = grpc.aio.insecure_channel(f"dns:///{address}", options)
        else:
            self._channel = grpc.aio.secure_channel(f"dns:///{address}", security.credentials, options)
        channel = cast(grpc.aio.Channel, self._channel)
        self.kv = kv_pb2_grpc.KvStub(channel)
        self.buckets = buckets_pb2_grpc.BucketsStub(channel)
        self.plugins = plugins_pb2_grpc.PluginsStub(channel)
        self.cluster = cluster_pb2_grpc.ClusterStub(channel)
        # A forked channel sends only requests that are known when the call starts.
        self.pipeline = None if isinstance(self._channel, ForkedChannel) else pipeline_pb2_grpc.PipelineStub(channel)
        self._health: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(
            "/grpc.health.v1.Health/Check", request_serializer=bytes, response_deserializer=bytes
        )

    async def check_health(self, timeout: float, metadata: Headers) -> None:
        """The cheapest request that a node answers. It needs no credentials."""
        await self._health(b"", timeout=timeout, metadata=metadata)

    def is_ready(self) -> bool:
        """Whether the connection is established now."""
        if isinstance(self._channel, ForkedChannel):
            return self._channel.is_ready()
        return self._channel.get_state() is ChannelConnectivity.READY

    def unreachable(self) -> UnavailableError:
        advice = "check the address, and the certificates if it uses TLS"
        if self._proxy.advice:
            advice = f"{self._proxy.advice}; also check the address{' and the certificates' if self._has_tls else ''}"
        return UnavailableError(f"no connection to {self.address}; {advice}", "UNREACHABLE")

    def silent(self) -> UnavailableError:
        advice = self._proxy.advice and f"; {self._proxy.advice}"
        return UnavailableError(f"{self.address} does not respond{advice}", "UNREACHABLE")

    async def connect(self, timeout: float) -> bool:
        """Whether the connection is established within the timeout."""
        if self.is_ready():
            return True
        try:
            async with asyncio.timeout(timeout):
                if isinstance(self._channel, ForkedChannel):
                    return await self._channel.connect()
                state = self._channel.get_state(try_to_connect=True)
                while state in (ChannelConnectivity.IDLE, ChannelConnectivity.CONNECTING):
                    await self._channel.wait_for_state_change(state)
                    state = self._channel.get_state(try_to_connect=True)
                return state is ChannelConnectivity.READY
        except TimeoutError:
            return False

    async def close(self) -> None:
        await self._channel.close()


def _is_loopback(address: str) -> bool:
    host = urlsplit(f"//{address}").hostname or ""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
