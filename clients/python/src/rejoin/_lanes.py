"""Steers the attempts of a client that knows only a load balancer around a node that is lost behind it.

Invariant: the lanes of one request's attempts are consecutive, so a balancer can send each to another node.
"""

from __future__ import annotations

# Every number of nodes up to 16 divides it.
LANES = 720_720
# A copy that wins adds this to the detour, and each request takes 1 from it. So repeats stay within their budget.
DETOUR_STEP = 10
DETOUR_MAX = 100
# Above this, first attempts have a lane too.
DETOUR_FROM = 30


class Lanes:
    def __init__(self) -> None:
        self._good = 0
        self._detour = 0

    def choose(self, is_first: bool, previous: int | None) -> int | None:
        """`previous` is the lane of the request's last attempt."""
        if is_first:
            detour, self._detour = self._detour, max(self._detour - 1, 0)
            if detour <= DETOUR_FROM:
                return None
        return self._good if previous is None else (previous + 1) % LANES

    def on_success(self, lane: int, is_copy: bool) -> None:
        self._good = lane
        if is_copy:
            self._detour = min(self._detour + DETOUR_STEP, DETOUR_MAX)
