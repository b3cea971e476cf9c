"""Whether the client doubts a node, and when it may probe it next.

Sends nothing. Invariant: only an answer of the node ends a doubt; time alone never does.
"""

from __future__ import annotations

import math
import random
import time

# For so long after an answer, a node gets writes and keeps feeds without a probe.
SIGN_OF_LIFE_S = 0.5
# The first pause before a probe of a doubted node; it doubles up to the maximum, and jitter shortens it.
PAUSE_S = 1.0
PAUSE_S_MAX = 16.0


class Liveness:
    """What one node has answered, or left unanswered."""

    def __init__(self) -> None:
        self.is_doubted = False
        self.answered_at = -math.inf
        self._doubted_at = self._probe_at = 0.0
        self._pause_s = PAUSE_S
        # Whether it was doubted since it last answered a request. A node can answer probes and still serve nothing.
        self._was_doubted = False

    def is_responsive(self) -> bool:
        return time.monotonic() < self.answered_at + SIGN_OF_LIFE_S

    def is_doubted_for(self, seconds: float) -> bool:
        return self.is_doubted and time.monotonic() >= self._doubted_at + seconds

    def is_probe_due(self) -> bool:
        return self.is_doubted and time.monotonic() >= self._probe_at

    def on_answer(self, now: float) -> None:
        self.answered_at = now
        self.is_doubted = self._was_doubted = False
        self._pause_s = PAUSE_S

    def on_probe_answered(self) -> None:
        self.answered_at = time.monotonic()
        self.is_doubted = False

    def on_probe_failed(self) -> None:
        if self.is_probe_due():
            self._pause()

    def doubt(self, *, is_late: bool, is_silent: bool) -> bool:
        """Returns whether the doubt is new. A silent node must answer again before it gets a write."""
        now = time.monotonic()
        self.answered_at = -math.inf if is_silent else now
        if self.is_doubted:
            return False
        self._doubted_at = self._probe_at = now
        if self._was_doubted or not is_late:
            self._pause()
        self.is_doubted = self._was_doubted = True
        return True

    def _pause(self) -> None:
        self._probe_at = time.monotonic() + self._pause_s * random.uniform(0.5, 1)
        self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)
