"""A TCP proxy in front of a node, which breaks the connection at a chosen request or reply, or lets it go silent.

It looks for a marker in the bytes, so it serves every client that speaks plain text.

Invariant: what is cut has been sent, and is not received. The client cannot tell a lost request from a lost reply.
"""

from __future__ import annotations

import contextlib
import functools
import socket
import threading
from collections.abc import Callable

from frames import Frames, Requests, has_answer

CHUNK_BYTES = 64 * 1024


class Trap:
    """Counts the messages that contain a marker, at all proxies together. The first one may be cut, or its answer."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.marker = b""
        self.sent = 0
        self._awaits_answer = False
        self._only_counts = False
        # The connection of the first message.
        self._caught: socket.socket | None = None

    def arm(self, marker: bytes, *, awaits_answer: bool = False, only_counts: bool = False) -> None:
        with self._lock:
            self._only_counts = only_counts
            self.marker, self.sent, self._awaits_answer, self._caught = marker, 0, awaits_answer, None

    def cuts(self, connection: socket.socket, before: bytes, chunk: bytes) -> bool:
        """Whether to break the connection now. `before` is the previous chunk, in which a marker may begin."""
        with self._lock:
            if not self.marker or self.marker not in before[1 - len(self.marker) :] + chunk:
                return False
            self.sent += 1
            if self._only_counts:
                return False
            if self.sent == 1:
                self._caught = connection
            return self.sent == 1 and not self._awaits_answer

    def cuts_answer(self, connection: socket.socket, chunk: bytes) -> bool:
        """The same for bytes that travel the other way."""
        return connection is self._caught and has_answer(chunk)


class Proxy:
    """Forwards connections from one loopback port to another, until it is closed."""

    def __init__(self, port: int, node_port: int, trap: Trap, reply_trap: Trap, requests: Requests | None) -> None:
        self._requests = requests
        self._node_port = node_port
        self._trap = trap
        self._reply_trap = reply_trap
        self._silenced = threading.Event()
        # Both ends of each open connection, and the event that silences it.
        self._open: dict[tuple[socket.socket, socket.socket], threading.Event] = {}
        self._listener = socket.create_server(("127.0.0.1", port))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Refuses new connections, as the port of a dead node does. Open ones end when the node ends them."""
        _shut_down(self._listener)
        self._listener.close()

    def silence(self) -> None:
        """The connections that are open now stay so, and carry nothing any more. New ones work."""
        silenced, self._silenced = self._silenced, threading.Event()
        silenced.set()

    def cut(self) -> None:
        """Like `silence`, but new connections carry nothing either."""
        self._silenced.set()

    def heal(self) -> None:
        """Breaks the silent connections, which have lost bytes. New ones work."""
        if self._silenced.is_set():
            self._silenced = threading.Event()
        for ends, silenced in self._open.copy().items():
            if silenced.is_set():
                for end in ends:
                    _shut_down(end)

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self._node_port)) as node:
            for end in (client, node):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            silenced = self._open[client, node] = self._silenced
            cuts_request, cuts_reply = (functools.partial(cuts, client) for cuts in (self._trap.cuts, self._cuts_reply))
            replies = threading.Thread(target=_forward, args=(node, client, cuts_reply, silenced), daemon=True)
            replies.start()
            _forward(client, node, cuts_request, silenced, Frames(self._requests).feed if self._requests else bytes)
            replies.join()
            del self._open[client, node]

    def _cuts_reply(self, client: socket.socket, before: bytes, chunk: bytes) -> bool:
        return self._reply_trap.cuts(client, before, chunk) or self._trap.cuts_answer(client, chunk)


def _forward(
    source: socket.socket,
    sink: socket.socket,
    cuts: Callable[[bytes, bytes], bool],
    silenced: threading.Event,
    passed: Callable[[bytes], bytes] = bytes,
) -> None:
    before = b""
    with contextlib.suppress(OSError):
        while (chunk := source.recv(CHUNK_BYTES)) and not cuts(before, chunk):
            if not silenced.is_set():
                sink.sendall(passed(chunk))
            before = chunk
    _shut_down(source)
    if not silenced.is_set():
        _shut_down(sink)


def _shut_down(end: socket.socket) -> None:
    with contextlib.suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)
