"""A channel for the generated stubs that needs nothing of gRPC's core: it runs on grpclib, which is pure Python.

Only for a forked process (`_fork`) or one with green threads (`_green`), because it takes more CPU.

Invariant: a call fails with `AioRpcError`, as on gRPC's own channel, so the same retry rules apply.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from typing import Any
from urllib.parse import urlsplit

from grpc import StatusCode
from grpclib.client import Stream
from grpclib.config import Configuration
from grpclib.const import Cardinality, Status
from grpclib.encoding.base import CodecBase, StatusDetailsCodecBase
from grpclib.exceptions import GRPCError
from grpclib.metadata import Deadline

from rejoin._errors import call_error, unsent_error
from rejoin._goaway import DrainingChannel

# As in gRPC's core.
_CONNECT_S_MAX = 20.0
# A call moves to a new connection if its own is retired. A peer that retires so many in a row takes no calls.
_CONNECTIONS_MAX = 8
_CONFIGURATION = Configuration(
    _keepalive_time=10,
    _keepalive_timeout=5,
    _http2_max_pings_without_data=0,
    _http2_min_sent_ping_interval_without_data=1,
    # Room for all streams together, so that a watch whose reader is slow holds up no other.
    http2_stream_window_size=1 << 20,
    http2_connection_window_size=64 << 20,
)

Headers = Sequence[tuple[str, str]]


class ForkedChannel:
    """The part of `grpc.aio.Channel` that the stubs use."""

    def __init__(self, address: str, tls: ssl.SSLContext | None) -> None:
        self._address = address
        self._connecting: asyncio.Task[bool] | None = None
        parts = urlsplit(f"//{address}")
        self._channel = DrainingChannel(
            parts.hostname,
            parts.port or 443,
            ssl=tls,
            codec=_Bytes(),
            status_details_codec=_DetailBytes(),
            config=_CONFIGURATION,
        )

    def is_ready(self) -> bool:
        return self._channel.is_ready()

    async def connect(self) -> bool:
        """Whether a connection is established. The attempt goes on if the caller stops waiting."""
        if self._connecting is None or self._connecting.done():
            self._connecting = asyncio.create_task(self._connect())
        return await asyncio.shield(self._connecting)

    async def close(self) -> None:
        if self._connecting is not None:
            self._connecting.cancel()
        self._channel.close()

    async def _connect(self) -> bool:
        try:
            async with asyncio.timeout(_CONNECT_S_MAX):
                await self._channel.__connect__()
        except OSError:
            return False
        return True

    def unary_unary(self, path: str, **coders: Callable[[Any], Any]) -> Callable[..., Any]:
        async def call(request: object, *, timeout: float | None = None, metadata: Headers = ()) -> object:
            replies = [reply async for reply in self._exchange(path, coders, [request], timeout, metadata)]
            if len(replies) != 1:
                raise call_error(StatusCode.INTERNAL, f"the node sent {len(replies)} replies instead of one")
            return replies[0]

        return call

    def unary_stream(self, path: str, **coders: Callable[[Any], Any]) -> Callable[..., Any]:
        call = self.stream_stream(path, **coders)
        return lambda request, **options: call([request], **options)

    def stream_stream(self, path: str, **coders: Callable[[Any], Any]) -> Callable[..., Any]:
        def call(requests: Iterable[object], *, timeout: float | None = None, metadata: Headers = ()) -> _Replies:
            return _Replies(self._exchange(path, coders, requests, timeout, metadata))

        return call

    def stream_unary(self, path: str, **_: Callable[[Any], Any]) -> None:
        """The client calls no such method."""

    async def _exchange(
        self,
        path: str,
        coders: dict[str, Callable[[Any], Any]],
        requests: Iterable[object],
        timeout: float | None,
        metadata: Headers,
    ) -> AsyncGenerator[object, None]:
        messages = list(map(coders["request_serializer"], requests))
        deadline = None if timeout is None else Deadline.from_timeout(timeout)
        task = asyncio.current_task()
        assert task is not None
        cancellations = task.cancelling()
        for _ in range(_CONNECTIONS_MAX):
            call = self._channel.request(
                path, Cardinality.STREAM_STREAM, bytes, bytes, deadline=deadline, metadata=metadata
            )
            is_sent = False
            try:
                async with call as stream:
                    await stream.send_request()
                    is_sent = True
                    # A node stops reading a batch while its replies are not read.
                    sending = asyncio.create_task(_send_all(stream, messages))
                    try:
                        while (message := await stream.recv_message()) is not None:
                            yield coders["response_deserializer"](message)
                    finally:
                        sending.cancel()
                    if not sending.done():
                        await stream.end()
                return
            except GRPCError as error:
                raise call_error(StatusCode[error.status.name], error.message or "", error.details) from error
            except Exception as error:
                # grpclib ends a call by cancelling its task. Left on record, that would confuse `asyncio.timeout`.
                if task.cancelling() > cancellations:
                    task.uncancel()
                if not is_sent:
                    raise unsent_error(f"no connection to {self._address}: {error!r}") from error
                if isinstance(error, TimeoutError):
                    raise call_error(StatusCode.DEADLINE_EXCEEDED, "the node did not answer in time") from error
                if not self._channel.is_unprocessed(call):
                    # grpclib passes on the errors of sockets, TLS and HTTP/2 as they are.
                    raise call_error(StatusCode.UNAVAILABLE, f"the connection broke: {error!r}") from error
        raise unsent_error(f"{self._address} retired {_CONNECTIONS_MAX} connections before it took the call")


class _Replies:
    def __init__(self, replies: AsyncGenerator[object, None]) -> None:
        self._replies = replies

    def __aiter__(self) -> AsyncGenerator[object, None]:
        return self._replies

    def cancel(self) -> None:
        self._closing = asyncio.ensure_future(self._replies.aclose())


class _Bytes(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message: bytes, message_type: object) -> bytes:
        return message

    def decode(self, data: bytes, message_type: object) -> bytes:
        return data


class _DetailBytes(StatusDetailsCodecBase):
    def encode(self, status: Status, message: str | None, details: bytes) -> bytes:
        return details

    def decode(self, status: Status, message: str | None, data: bytes) -> bytes:
        return data


async def _send_all(stream: Stream[bytes, bytes], messages: list[bytes]) -> None:
    # The receiving side reports why the stream ended.
    with contextlib.suppress(Exception):
        for number, message in enumerate(messages, 1):
            await stream.send_message(message, end=number == len(messages))
