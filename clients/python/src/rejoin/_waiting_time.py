"""How long an attempt may be unanswered before it is late.

Invariant: the time follows measured round trips, so that about one request in 400 is late however slow they are.
"""

from __future__ import annotations

import time

FIRST_S = 0.25
WAIT_S_MIN = 0.025
# The very first answer often meets cold caches, so each of the first few may lower the time at once.
FIRST_ANSWERS = 4
# An answer in time shrinks the waiting time. A late one sets it to a multiple of its round trip, within a limit.
DECAY = 1 - 1 / 1024
MARGIN = 1.5
GROWTH_MAX = 6
# With few requests, it would otherwise take hours until a pause is forgotten.
HALF_LIFE_S = 30
# The waiting times of a client, with that of its probes.
TIMES_MAX = 1024

Kind = tuple[str, str]
"""The bucket and the method of a request."""


class WaitingTime:
    """That of one kind of request."""

    def __init__(self) -> None:
        self.seconds = FIRST_S
        self._answered_at: float | None = None
        self._answers = 0

    def on_answer(self, round_trip: float, began_with: float) -> None:
        """`began_with` is what `seconds` was when the request began."""
        now = time.monotonic()
        answered_at, self._answered_at = self._answered_at, now
        self._answers += 1
        if answered_at is None:
            self.seconds = max(2 * round_trip, WAIT_S_MIN)
        elif round_trip < began_with and self._answers <= FIRST_ANSWERS:
            self.seconds = max(min(self.seconds, 2 * round_trip), WAIT_S_MIN)
        elif round_trip < began_with:
            faded = max(self.seconds * 0.5 ** ((now - answered_at) / HALF_LIFE_S), 2 * round_trip)
            self.seconds = max(min(self.seconds * DECAY, faded), WAIT_S_MIN)
        else:
            self.seconds = max(self.seconds, min(MARGIN * round_trip, GROWTH_MAX * began_with))


class WaitingTimes(dict[Kind, WaitingTime]):
    """Forgets the oldest kind to make room for a new one."""

    def __missing__(self, kind: Kind) -> WaitingTime:
        if len(self) >= TIMES_MAX - 1:
            del self[next(iter(self))]
        self[kind] = WaitingTime()
        return self[kind]
