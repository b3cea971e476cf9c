"""Follows HTTP/2 frames in plain text, for a proxy that counts or buffers requests, or waits for an answer.

Invariant: the frames of each stream are passed on whole, and in their order.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

PREFACE_BYTES = 24
HEADER_BYTES = 9
DATA, HEADERS, CONTINUATION = 0, 1, 9
END_STREAM = 1


def has_answer(chunk: bytes) -> bool:
    """Whether these bytes from a node have a body, the end of a call, or anything that is not HTTP/2."""
    while len(chunk) >= HEADER_BYTES:
        kind, flags = chunk[3], chunk[4]
        if kind == DATA or (kind == HEADERS and flags & END_STREAM) or kind > CONTINUATION:
            return True
        chunk = chunk[HEADER_BYTES + int.from_bytes(chunk[:3], "big") :]
    return False


@dataclass
class Requests:
    """What all connections have in common."""

    # Whether a request's body is held until it is complete, as by a proxy that cannot carry a stream.
    are_buffered: bool
    count: int = 0


class Frames:
    """One connection, from the client to the node."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._preface_bytes_left = PREFACE_BYTES
        self._unread = b""
        self._bodies: defaultdict[int, bytes] = defaultdict(bytes)

    def feed(self, chunk: bytes) -> bytes:
        """Returns the bytes to pass on now."""
        passed = chunk[: self._preface_bytes_left]
        self._preface_bytes_left -= len(passed)
        self._unread += chunk[len(passed) :]
        while len(self._unread) >= (size := HEADER_BYTES + int.from_bytes(self._unread[:3], "big")):
            passed += self._on_frame(self._unread[:size])
            self._unread = self._unread[size:]
        return passed

    def _on_frame(self, frame: bytes) -> bytes:
        kind, flags, stream = frame[3], frame[4], int.from_bytes(frame[5:HEADER_BYTES], "big")
        if kind == HEADERS:
            self._requests.count += 1
        if kind != DATA or not self._requests.are_buffered:
            return frame
        self._bodies[stream] += frame
        return self._bodies.pop(stream) if flags & END_STREAM else b""
