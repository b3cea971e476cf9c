"""Lets grpclib finish its calls when a node or a proxy retires a connection (RFC 9113, 6.8).

On any GOAWAY, grpclib and h2 close the connection at once. Neither has a public way to change that, so this module
holds all uses of their internals.

Invariant: a call counts as unprocessed only if the other side's GOAWAY says so.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from grpclib import client, protocol
from h2.errors import ErrorCodes
from hyperframe.frame import GoAwayFrame


class DrainingChannel(client.Channel):
    """After a graceful GOAWAY, new calls get a new connection, and the old one closes with its last call."""

    def __init__(self, *address: Any, **options: Any) -> None:
        super().__init__(*address, **options)
        self._draining: set[_Protocol] = set()

    @property
    def _connected(self) -> bool:
        return super()._connected and self._protocol not in self._draining

    def is_ready(self) -> bool:
        return self._connected

    def is_unprocessed(self, call: client.Stream[Any, Any]) -> bool:
        """Whether a call has been given up because the other side will never start it."""
        return call._send_request_done and getattr(call._stream, "is_unprocessed", False)

    def close(self) -> None:
        for connection in list(self._draining):
            connection.processor.close()
        super().close()

    def _protocol_factory(self) -> protocol.H2Protocol:
        return _Protocol(self._draining, client.Handler(), self._config, self._h2_config)


class _Protocol(protocol.H2Protocol):
    def __init__(self, draining: set[_Protocol], *arguments: Any) -> None:
        super().__init__(*arguments)
        self._draining = draining
        self._last_id: int | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        handlers = self.connection._connection._frame_dispatch_table
        self._close_at_goaway, handlers[GoAwayFrame] = handlers[GoAwayFrame], self._on_goaway
        self._register = self.processor.register
        self.processor.register = self._on_stream  # type: ignore[method-assign]

    def connection_lost(self, exc: BaseException | None) -> None:
        super().connection_lost(exc)
        self._draining.discard(self)

    def _on_goaway(self, frame: GoAwayFrame) -> Any:
        if frame.error_code != ErrorCodes.NO_ERROR:
            return self._close_at_goaway(frame)
        self._last_id = frame.last_stream_id
        self._draining.add(self)
        self._review()
        return [], []

    def _on_stream(self, stream: protocol.Stream) -> Callable[[], None]:
        release = self._register(stream)
        # The call may have been waiting for room on this connection.
        self._review()

        def release_and_review() -> None:
            release()
            self._review()

        return release_and_review

    def _review(self) -> None:
        if self._last_id is None:
            return
        loop = asyncio.get_running_loop()
        for number, stream in self.processor.streams.items():
            if number > self._last_id and not hasattr(stream, "is_unprocessed"):
                stream.is_unprocessed = True  # type: ignore[attr-defined]
                loop.call_soon(stream.__terminated__, "the connection was retired")
        loop.call_soon(self._close_if_idle)

    def _close_if_idle(self) -> None:
        if not self.processor.streams:
            self.processor.close()
