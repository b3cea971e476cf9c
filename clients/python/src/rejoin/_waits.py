"""Waits that are broken off from outside, without a task for each."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable


class Waits(dict[asyncio.Timeout, Callable[[], bool]]):
    """The waits in progress, each with the condition that ends it."""

    @contextlib.asynccontextmanager
    async def until(self, is_over: Callable[[], bool], timeout: float | None = None) -> AsyncIterator[None]:
        """Ends its block with `TimeoutError` at the timeout, or when `review` finds the condition true."""
        async with asyncio.timeout(timeout) as scope:
            self[scope] = is_over
            try:
                yield
            finally:
                del self[scope]

    def review(self) -> None:
        for scope, is_over in self.items():
            if not scope.expired() and is_over():
                scope.reschedule(0)
