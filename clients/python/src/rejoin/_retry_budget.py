"""Limits how often a client repeats a request at once after `OVERLOADED`, so that retries do not multiply the overload.

Invariant: beyond a reserve, there is at most one quick retry for ten requests.
"""

from __future__ import annotations

# The requests that earn one retry.
REQUESTS_PER_RETRY = 10
# The retries that a client starts with, and the most that it can save up.
RESERVE = 100


class RetryBudget:
    """Counts the requests that it would take to refill the reserve."""

    def __init__(self) -> None:
        self._owed = 0

    def on_request(self) -> None:
        self._owed = max(self._owed - 1, 0)

    def try_spend(self) -> bool:
        """Pays for one retry, if there is enough left."""
        if self._owed + REQUESTS_PER_RETRY > RESERVE * REQUESTS_PER_RETRY:
            return False
        self._owed += REQUESTS_PER_RETRY
        return True
