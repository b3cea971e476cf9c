"""Writes over persistent HTTP connections, cheaply enough to leave the machine to the nodes."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import urlsplit

TIMEOUT_SECONDS = 30


@dataclass
class Connection:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def write(self, method: str, bucket: str, key: object, body: str = "") -> bool:
        """Returns whether the write was acknowledged."""
        line = f"{method} /v1/buckets/{bucket}/keys/{key} HTTP/1.1"
        self.writer.write(f"{line}\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        async with asyncio.timeout(TIMEOUT_SECONDS):
            head = await self.reader.readuntil(b"\r\n\r\n")
            if length := re.search(rb"content-length: (\d+)", head, re.IGNORECASE):
                await self.reader.readexactly(int(length[1]))
        return head.startswith(b"HTTP/1.1 2")


@asynccontextmanager
async def connect(url: str) -> AsyncIterator[Connection]:
    address = urlsplit(url)
    connection = Connection(*await asyncio.open_connection(address.hostname, address.port))
    try:
        yield connection
    finally:
        connection.writer.close()
