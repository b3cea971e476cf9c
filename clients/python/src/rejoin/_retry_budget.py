"""Limits the repeats of late requests, and quick retries after `OVERLOADED`, so that they do not multiply an overload.

Invariant: beyond a reserve, there is at most one quick retry for ten requests.
"""

from __future__ import annotations

import math
import time

# The requests that earn one retry.
REQUESTS_PER_RETRY = 10
# The retries that a client starts with, and the most that it can save up.
RESERVE = 100
# For so long after `OVERLOADED`, lateness is taken for overload.
OVERLOAD_S = 1.0


class RetryBudget:
    """Counts the requests that it would take to refill the reserve."""

    def __init__(self) -> None:
        self._owed = 0
        self._overloaded_at = -math.inf

    def on_request(self) -> None:
        self._owed = max(self._owed - 1, 0)

    def on_overloaded(self) -> None:
        self._overloaded_at = time.monotonic()

    def try_repeat(self) -> bool:
        """Pays for the repeat of a late request, if it may go out now."""
        return time.monotonic() >= self._overloaded_at + OVERLOAD_S and self.try_spend()

    def try_spend(self) -> bool:
        """Pays for one retry, if there is enough left."""
        if self._owed + REQUESTS_PER_RETRY > RESERVE * REQUESTS_PER_RETRY:
            return False
        self._owed += REQUESTS_PER_RETRY
        return True
