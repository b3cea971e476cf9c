"""Makes request ids for the operations and saves that have none, and tells a repeat with one from a first attempt.

Invariant: an id counts as new only if this process has made it, and has not left a write with it in doubt.
"""

from __future__ import annotations

import os
import time

# With it, a first attempt needs no majority.
_PREFIX = b"auto:"
# Beyond this, every id that has been made so far counts as one in doubt.
_DOUBTED_MAX = 4096


class AutomaticIds:
    def __init__(self) -> None:
        self.start_over()

    def start_over(self) -> None:
        self._maker = os.urandom(8).hex().encode()
        self._doubted: set[bytes] = set()

    def make(self) -> bytes:
        return b"%b%d:%b%b" % (_PREFIX, time.time_ns() // 1_000_000, os.urandom(8).hex().encode(), self._maker)

    def is_repeat(self, request_id: bytes) -> bool:
        """Whether an earlier write with this id may be stored. False for an id that an application has chosen."""
        return request_id.startswith(_PREFIX) and (not request_id.endswith(self._maker) or request_id in self._doubted)

    def doubt(self, request_id: bytes) -> None:
        if request_id.endswith(self._maker):
            self._doubted.add(request_id)
        if len(self._doubted) > _DOUBTED_MAX:
            self.start_over()


AUTOMATIC_IDS = AutomaticIds()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=AUTOMATIC_IDS.start_over)
