"""Writes over persistent HTTP connections, cheaply enough to leave the machine to the nodes."""

import asyncio
import json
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
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await self.send(f"{method} /v1/buckets/{bucket}/keys/{key}", body) is not None

    async def batch(self, action: str, bucket: str, items: list[dict[str, object]]) -> int:
        """Returns how many writes were acknowledged."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            replies = await self.send(f"POST /v1/buckets/{bucket}/batch/{action}", "\n".join(map(json.dumps, items)))
        return sum("error" not in json.loads(reply) for reply in (replies or b"").splitlines())

    async def send(self, line: str, body: str) -> bytes | None:
        """Returns the body of a successful response."""
        self.writer.write(f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
        content = b""
        if length := re.search(rb"content-length: (\d+)", head):
            content = await self.reader.readexactly(int(length[1]))
        elif b"transfer-encoding: chunked" in head:
            while size := int(await self.reader.readline(), 16):
                content += (await self.reader.readexactly(size + 2))[:size]
            await self.reader.readline()
        return content if head.startswith(b"http/1.1 2") else None


@asynccontextmanager
async def connect(url: str) -> AsyncIterator[Connection]:
    address = urlsplit(url)
    connection = Connection(*await asyncio.open_connection(address.hostname, address.port))
    try:
        yield connection
    finally:
        connection.writer.close()
