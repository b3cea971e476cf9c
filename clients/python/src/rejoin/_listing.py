"""The items of a scan or a key listing, fetched a page at a time.

Invariant: `is_partial` covers every page that was fetched, empty ones included.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterable
from typing import Any, TypeVar

T = TypeVar("T")
# The items of a page, and whether it is partial.
Page = tuple[Iterable[T], bool]


class Listing(AsyncGenerator[T, None]):
    """An asynchronous generator of entries or keys."""

    def __init__(self, pages: AsyncIterator[Page[T]]) -> None:
        self._is_partial = False
        self._items = self._flatten(pages)

    @property
    def is_partial(self) -> bool:
        """Whether keys may be missing from the pages so far, or be stale. Only with `allow_partial`."""
        return self._is_partial

    async def asend(self, value: None) -> T:
        return await self._items.asend(value)

    async def athrow(self, *exception: Any) -> T:
        return await self._items.athrow(*exception)

    async def aclose(self) -> None:
        await self._items.aclose()

    async def _flatten(self, pages: AsyncIterator[Page[T]]) -> AsyncGenerator[T, None]:
        async for items, is_partial in pages:
            self._is_partial |= is_partial
            for item in items:
                yield item
