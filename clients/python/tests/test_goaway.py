"""The transport of forked and gevent workers, against a server that retires each connection after one call."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import pytest
from grpc.aio import AioRpcError
from h2 import config, connection, events
from hyperframe.frame import GoAwayFrame

import rejoin
from rejoin._errors import Effect, Failure
from rejoin._forked_channel import ForkedChannel


class RetiringServer:
    """Sends its GOAWAY once `waits_for` calls have arrived, and then echoes the first."""

    def __init__(self, waits_for: int, error_code: int = 0, stops: bool = False) -> None:
        self.served: list[bytes] = []
        self.closed = asyncio.Event()
        self._waits_for = waits_for
        self._error_code = error_code
        self._stops = stops

    @contextlib.asynccontextmanager
    async def method(self) -> AsyncIterator[Any]:
        self._listener = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        channel = ForkedChannel(f"127.0.0.1:{self._listener.sockets[0].getsockname()[1]}", None)
        try:
            async with asyncio.timeout(60):
                yield channel.unary_unary("/test/Echo", request_serializer=bytes, response_deserializer=bytes)
        finally:
            await channel.close()
            self._listener.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = connection.H2Connection(config.H2Configuration(client_side=False))
        peer.initiate_connection()
        calls: dict[int, bytes] = {}
        with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError, OSError):
            while len(calls) < self._waits_for:
                for event in peer.receive_data(await reader.read(65536)):
                    if isinstance(event, events.DataReceived):
                        calls[event.stream_id] = event.data
            self._waits_for -= 1
            if self._stops:
                self._listener.close()
            writer.write(peer.data_to_send())
            writer.write(GoAwayFrame(last_stream_id=1, error_code=self._error_code).serialize())
            self.served.append(calls[1][5:])
            peer.send_headers(1, [(":status", "200"), ("content-type", "application/grpc")])
            peer.send_data(1, calls[1])
            peer.send_headers(1, [("grpc-status", "0")], end_stream=True)
            writer.write(peer.data_to_send())
            await reader.read()
            self.closed.set()


def test_started_calls_finish_and_the_others_move_to_a_new_connection() -> None:
    async def run() -> None:
        server = RetiringServer(3)
        async with server.method() as echo:
            assert list(await asyncio.gather(echo(b"a"), echo(b"b"), echo(b"c"))) == [b"a", b"b", b"c"]
            await server.closed.wait()
        assert sorted(server.served) == [b"a", b"b", b"c"]

    asyncio.run(run())


@pytest.mark.parametrize(("error_code", "expected"), [(0, rejoin.UnavailableError), (2, rejoin.UnknownOutcomeError)])
def test_only_a_graceful_goaway_proves_that_a_write_was_not_stored(error_code: int, expected: type) -> None:
    async def run() -> None:
        async with RetiringServer(2, error_code, stops=True).method() as echo:
            _, second = await asyncio.gather(echo(b"a"), echo(b"b"), return_exceptions=True)
        assert isinstance(second, AioRpcError)
        assert type(Failure.of_call(second).error(Effect.WRITE)) is expected

    asyncio.run(run())
