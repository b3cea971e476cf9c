"""The blocking client: `rejoin.aio`, run by an event loop on one background thread.

Has no logic of its own. Methods take their signatures and documentation from their asynchronous twins.

Invariant: only the loop's thread sends requests or changes a session, and it never runs the caller's functions.
"""

from __future__ import annotations

import asyncio
import functools
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from datetime import timedelta
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from rejoin import aio
from rejoin._values import Change, Resync, Written

P = ParamSpec("P")
T = TypeVar("T")
Inner = TypeVar("Inner")

# Guards the start of the loop.
_starting = threading.Lock()


@functools.cache
def _start_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="rejoin", daemon=True).start()
    return loop


def _wait(work: Coroutine[Any, Any, T]) -> T:
    with _starting:
        loop = _start_loop()
    future = asyncio.run_coroutine_threadsafe(work, loop)
    try:
        return future.result()
    finally:
        future.cancel()  # After a KeyboardInterrupt.


def _next(iterator: AsyncIterator[T]) -> T | None:
    async def advance() -> T | None:
        return await anext(iterator, None)

    return _wait(advance())


class _Wrapper(Generic[Inner]):
    def __init__(self, inner: Inner) -> None:
        self._inner = inner


def _blocking(
    method: Callable[Concatenate[Inner, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[_Wrapper[Inner], P], T]:
    @functools.wraps(method)
    def call(self: _Wrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return _wait(method(self._inner, *args, **kwargs))

    return call


class Watch(_Wrapper[aio.Watch]):
    """An iterator of `Change` and `Resync`. Close it, or use it in `with`; closing ends a loop in another thread."""

    close = _blocking(aio.Watch.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change | Resync:
        event = _next(self._inner)
        if event is None:
            raise StopIteration
        return event


class Bucket(_Wrapper[aio.Bucket]):
    """The requests of one bucket. Keys and values are bytes; a `str` stands for its UTF-8."""

    get = _blocking(aio.Bucket.get)
    put = _blocking(aio.Bucket.put)
    delete = _blocking(aio.Bucket.delete)
    batch_get = _blocking(aio.Bucket.batch_get)
    batch_put = _blocking(aio.Bucket.batch_put)

    @property
    def name(self) -> str:
        return self._inner.name

    def update(
        self,
        key: str | bytes,
        change: Callable[[bytes | None], str | bytes],
        *,
        merge: Callable[[list[bytes]], bytes] | None = None,
        ttl: timedelta | None = None,
        timeout: float | None = None,
    ) -> Written:
        """As `rejoin.aio.Bucket.update`. The functions run on another thread, and may use the client."""
        return _wait(
            self._inner.update(
                key,
                lambda value: asyncio.to_thread(change, value),
                merge=None if merge is None else lambda values: asyncio.to_thread(merge, values),
                ttl=ttl,
                timeout=timeout,
            )
        )

    def keys(
        self, prefix: str | bytes = b"", *, page_size: int | None = None, timeout: float | None = None
    ) -> Iterator[bytes]:
        """As `rejoin.aio.Bucket.keys`."""
        keys = self._inner.keys(prefix, page_size=page_size, timeout=timeout)
        while (key := _next(keys)) is not None:
            yield key

    def watch(self) -> Watch:
        """The changes of this bucket at all nodes, from now on."""
        return Watch(_wait(self._inner.watch()))


class Session(_Wrapper[aio.Session]):
    """Remembers contexts, as `rejoin.aio.Session` does. Use one session for each user or thread."""

    def bucket(self, name: str) -> Bucket:
        """As `Client.bucket`, with this session's contexts."""
        return Bucket(self._inner.bucket(name))


class Client(_Wrapper[aio.Client]):
    """A client of a whole cluster, for any number of threads. Close it, or use it in `with`."""

    close = _blocking(aio.Client.close)
    create_bucket = _blocking(aio.Client.create_bucket)
    push_plugin = _blocking(aio.Client.push_plugin)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def bucket(self, name: str) -> Bucket:
        """A handle to a bucket. Its existence is not checked until the first request."""
        return Bucket(self._inner.bucket(name))

    def session(self) -> Session:
        """A session that has seen nothing yet."""
        return Session(self._inner.session())


def _connecting(function: Callable[P, Coroutine[Any, Any, aio.Client]]) -> Callable[P, Client]:
    @functools.wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> Client:
        return Client(_wait(function(*args, **kwargs)))

    return call


connect = _connecting(aio.connect)
