"""A closed-loop load of gets or puts for etcd, with one connection for each operation in flight.

Requests are written as bytes, without a client library. Python's gRPC client is too slow to keep etcd busy, and a store
that waits for its load batches less, which would flatter Rejoin.

Invariant: an operation counts only if it succeeded, and a get only if it returned the whole value.
"""

import contextlib
import random
import selectors
import socket
import struct
import time
from collections.abc import Iterator, Sequence

from plan import VALUE_BYTES, VALUES

WARM_UP_S = 0.3
TIMEOUT_S = 10
# Frame types and flags of HTTP/2 (RFC 9113, section 6).
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM = ACK = 1
END_HEADERS = 4
FRAME_HEAD_BYTES = 9
WINDOW_BYTES = 1 << 30


class EtcdConnection:
    """Unary calls of `etcdserverpb.KV`; gets are linearizable. One small call at a time never exhausts a window."""

    def __init__(self, port: int, *, is_put: bool) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.settimeout(None)  # A timeout would add a system call to each read and write.
        self.is_put = is_put
        self.received = b""
        headers = {
            b":method": b"POST",
            b":scheme": b"http",
            b":authority": b"127.0.0.1",
            b":path": b"/etcdserverpb.KV/Put" if is_put else b"/etcdserverpb.KV/Range",
            b"content-type": b"application/grpc",
            b"te": b"trailers",
        }
        # The first call enters the headers into HPACK's table, whose newest entry has the index 62.
        self.first_headers = b"".join(b"\x40" + sized(name) + sized(value) for name, value in headers.items())
        self.later_headers = bytes(0x80 | (62 + age) for age in reversed(range(len(headers))))
        self.stream = -1
        self.response = b""
        window = frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW_BYTES))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, b"") + window)

    def send(self, key: bytes) -> None:
        self.stream += 2
        self.response = b""
        # The key is field 1 of both requests, and the value field 2 of a put.
        message = b"\x0a" + sized(key) + (b"\x12" + sized(random.choice(VALUES)) if self.is_put else b"")
        headers = self.first_headers if self.stream == 1 else self.later_headers
        self.socket.sendall(
            frame(HEADERS, END_HEADERS, self.stream, headers)
            + frame(DATA, END_STREAM, self.stream, struct.pack(">BI", 0, len(message)) + message)
        )

    def take_answer(self) -> bool:
        """Consumes `received`, and returns whether the operation is complete."""
        is_complete = False
        while len(self.received) >= (end := FRAME_HEAD_BYTES + int.from_bytes(self.received[:3], "big")):
            kind, flags = self.received[3:5]
            payload = self.received[FRAME_HEAD_BYTES:end]
            self.received = self.received[end:]
            if kind == DATA:
                self.response += payload
            elif kind in (SETTINGS, PING) and not flags & ACK:
                self.socket.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
            elif kind == GOAWAY or (kind == RST_STREAM and any(payload)):
                raise ConnectionError(f"etcd broke off a call: {payload!r}")
            elif kind == HEADERS and flags & END_STREAM:
                # A unary call that fails has no message.
                if not self.response or not (self.is_put or len(self.response) > VALUE_BYTES):
                    raise ConnectionError("etcd refused a call, or did not return the value")
                is_complete = True
        return is_complete


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def sized(content: bytes) -> bytes:
    """Prefixes a length below 16 KiB as protobuf does. HPACK does the same below 127 bytes."""
    high, low = divmod(len(content), 128)
    return bytes([low | 128, high] if high else [low]) + content


def run(connections: Sequence[EtcdConnection], keys: Iterator[int]) -> int:
    """Makes one operation for each key, and returns their number."""
    completed = 0
    with selectors.DefaultSelector() as selector:

        def send_next(connection: EtcdConnection) -> None:
            if (key := next(keys, None)) is None:
                selector.unregister(connection.socket)
            else:
                connection.send(b"key-%08d" % key)

        for connection in connections:
            selector.register(connection.socket, selectors.EVENT_READ, connection)
            send_next(connection)
        while selector.get_map():
            if not (events := selector.select(TIMEOUT_S)):
                raise TimeoutError(f"no answer for {TIMEOUT_S} s")
            for event, _ in events:
                connection = event.data
                if not (data := connection.socket.recv(65536)):
                    raise ConnectionError("the store closed a connection")
                connection.received += data
                if connection.take_answer():
                    completed += 1
                    send_next(connection)
    return completed


def random_keys(keys: int, seconds: float) -> Iterator[int]:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield int(random.random() * keys)


def closed_loop(ports: list[int], clients: int, keys: int, seconds: float, *, is_put: bool) -> Iterator[int]:
    """Yields the number of operations of the warm-up, and then that of the measurement."""
    with contextlib.ExitStack() as stack:
        connections = []
        for number in range(clients):
            connections.append(EtcdConnection(ports[number % len(ports)], is_put=is_put))
            stack.enter_context(connections[-1].socket)
        yield run(connections, random_keys(keys, WARM_UP_S))
        yield run(connections, random_keys(keys, seconds))
