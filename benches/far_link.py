"""A loopback proxy that delays all bytes, without limiting their rate."""

import asyncio
import contextlib
import threading
import time
from functools import partial

CHUNK_BYTES = 1 << 18
CHUNKS_MAX = 1024


async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay_seconds: float) -> None:
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_MAX)

    async def deliver() -> None:
        while True:
            due, chunk = await chunks.get()
            await asyncio.sleep(due - time.monotonic())
            writer.write(chunk)

    delivering = asyncio.create_task(deliver())
    with contextlib.suppress(OSError):
        while chunk := await reader.read(CHUNK_BYTES):
            await chunks.put((time.monotonic() + delay_seconds, chunk))
    delivering.cancel()
    writer.close()


async def forward(port: int, delay_seconds: float, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(carry(reader, far_writer, delay_seconds), carry(far_reader, writer, delay_seconds))


def far_link(port: int, round_trip_seconds: float) -> int:
    """Returns a port that leads to `port` until this process ends."""
    loop = asyncio.new_event_loop()
    server = loop.run_until_complete(asyncio.start_server(partial(forward, port, round_trip_seconds / 2), "127.0.0.1"))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return int(server.sockets[0].getsockname()[1])
