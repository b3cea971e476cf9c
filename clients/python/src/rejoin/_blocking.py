"""The blocking client: `rejoin.aio`, run by an event loop on one background thread.

Has no logic of its own. Methods take their signatures and documentation from their asynchronous twins.

Invariant: only the loop's thread sends requests or changes a session, and it never runs the caller's functions.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar, Unpack, overload

from rejoin import _green, aio
from rejoin._codecs import codec_for
from rejoin._options import ApplyOptions, DeleteOptions, SaveOptions, UpdateOptions, WriteOptions
from rejoin._types import Handle
from rejoin._values import Applied, Change, Quorum, Read, Resync, Written, as_bytes

P = ParamSpec("P")
T = TypeVar("T")
# Covariant, so that type checkers accept the methods that a handle inherits.
Inner = TypeVar("Inner", covariant=True)
InnerHandle = TypeVar("InnerHandle", bound=Handle[Any])
_CallBack = Callable[[Callable[[Any], object], object], Awaitable[Any]]

# Guards the start of the loop.
_starting = threading.Lock()


@functools.cache
def _start_loop() -> asyncio.AbstractEventLoop:
    if _green.is_gevent():
        return _green.start_loop()
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="rejoin", daemon=True).start()
    return loop


def _forget_loop() -> None:
    """A forked child lacks the loop's thread, and any other that held the lock."""
    global _starting
    _starting = threading.Lock()
    _start_loop.cache_clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_loop)


def _wait(work: Coroutine[Any, Any, T]) -> T:
    if _green.is_eventlet():
        work.close()
        raise RuntimeError("the blocking client cannot run on eventlet's green threads; use gevent, or real threads")
    with _starting:
        loop = _start_loop()
    if _green.is_gevent():
        return _green.wait(work, loop)
    future = asyncio.run_coroutine_threadsafe(work, loop)
    try:
        return future.result()
    finally:
        future.cancel()  # After a KeyboardInterrupt.


def _wait_calling_back(start: Callable[[_CallBack], Coroutine[Any, Any, T]]) -> T:
    """As `_wait`, for work that has functions run by the caller, whose thread or greenlet may own connections."""
    calls: asyncio.Queue[tuple[Callable[[], object], asyncio.Future[Any]] | None] = asyncio.Queue()
    tasks: list[asyncio.Task[T]] = []

    async def call_back(function: Callable[[Any], object], argument: object) -> Any:
        answer = asyncio.get_running_loop().create_future()
        calls.put_nowait((functools.partial(function, argument), answer))
        return await answer

    def begin() -> None:
        tasks.append(asyncio.create_task(start(call_back)))
        tasks[0].add_done_callback(lambda _: calls.put_nowait(None))

    async def advance(step: Callable[[], None]) -> tuple[Callable[[], object], asyncio.Future[Any]] | None:
        step()
        try:
            return await calls.get()
        except asyncio.CancelledError:
            tasks[0].cancel()
            raise

    call = _wait(advance(begin))
    while call is not None:
        function, answer = call
        try:
            result = function()
        except BaseException:
            answer.get_loop().call_soon_threadsafe(answer.cancel)
            raise
        call = _wait(advance(functools.partial(answer.set_result, result)))
    return tasks[0].result()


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


class Listing(Generator[T, None, None]):
    """A generator of entries or keys."""

    def __init__(self, inner: aio.Listing[T]) -> None:
        self._inner = inner
        self._items = _items_of(inner)

    @property
    def is_partial(self) -> bool:
        """As `rejoin.aio.Listing.is_partial`."""
        return self._inner.is_partial

    def send(self, value: None) -> T:
        return self._items.send(value)

    def throw(self, *exception: Any) -> T:
        return self._items.throw(*exception)


def _items_of(iterator: AsyncIterator[T]) -> Generator[T, None, None]:
    while (item := _next(iterator)) is not None:
        yield item


def _iterating(
    method: Callable[Concatenate[Inner, P], aio.Listing[T]],
) -> Callable[Concatenate[_Wrapper[Inner], P], Listing[T]]:
    @functools.wraps(method)
    def call(self: _Wrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> Listing[T]:
        return Listing(method(self._inner, *args, **kwargs))

    return call


class _Feed(Generator[T, None, None]):
    """A generator that another thread may close while it waits, which a plain one does not allow."""

    def __init__(self, pages: AsyncIterator[T]) -> None:
        self._pages = pages
        self._is_closed = False
        self._waiting: asyncio.Future[T | None] | None = None

    def send(self, value: None) -> T:
        if (page := _wait(self._advance())) is None:
            raise StopIteration
        return page

    def throw(self, *exception: Any) -> T:
        self._is_closed = True
        if (waiting := self._waiting) and not waiting.done():
            waiting.get_loop().call_soon_threadsafe(waiting.cancel)
        return _items_of(self._pages).throw(*exception)

    async def _advance(self) -> T | None:
        # Set before the flag is read, so that a concurrent `throw` is not missed.
        self._waiting = asyncio.current_task()
        try:
            return None if self._is_closed else await anext(self._pages, None)
        except asyncio.CancelledError:
            if self._is_closed:
                return None
            raise


def _following(
    method: Callable[Concatenate[Inner, P], AsyncIterator[T]],
) -> Callable[Concatenate[_Wrapper[Inner], P], Generator[T, None, None]]:
    @functools.wraps(method)
    def call(self: _Wrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> Generator[T, None, None]:
        return _Feed(method(self._inner, *args, **kwargs))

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


class _WaitingStore:
    """The requests of a blocking document. Its coroutines never suspend, because they wait for the loop."""

    def __init__(self, bucket: aio.Bucket) -> None:
        self.name = bucket.name
        self._bucket = bucket._without_session()

    async def get(self, key: bytes, *, quorum: Quorum | None, timeout: float | None) -> Read:
        return _wait(self._bucket.get(key, quorum=quorum, timeout=timeout))

    async def apply(self, key: bytes, operation: bytes, **options: Unpack[ApplyOptions]) -> Applied:
        return _wait(self._bucket.apply(key, operation, **options))

    async def delete(self, key: bytes, **options: Unpack[DeleteOptions]) -> Written:
        return _wait(self._bucket.delete(key, **options))


class Document(Generic[T]):
    """As `rejoin.aio.Document`. Use it from one thread at a time."""

    def __init__(self, inner: aio.Document[T]) -> None:
        self._inner = inner
        self._turn = threading.Lock()

    def save(self, **options: Unpack[SaveOptions]) -> None:
        """As `rejoin.aio.Document.save`."""
        self._run(self._inner.save(**options))

    def settle(self, **options: Unpack[SaveOptions]) -> None:
        """As `rejoin.aio.Document.settle`."""
        self._run(self._inner.settle(**options))

    def save_copy(self, copy: T, **options: Unpack[SaveOptions]) -> None:
        """As `rejoin.aio.Document.save_copy`."""
        self._run(self._inner.save_copy(copy, **options))

    def reload(self, *, quorum: Quorum | None = None, timeout: float | None = None) -> None:
        """As `rejoin.aio.Document.reload`."""
        self._run(self._inner.reload(quorum=quorum, timeout=timeout))

    def delete(self, **options: Unpack[WriteOptions]) -> None:
        """As `rejoin.aio.Document.delete`."""
        self._run(self._inner.delete(**options))

    def dump(self) -> str:
        """As `rejoin.aio.Document.dump`."""
        return self._inner.dump()

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        """On the caller's thread, because it runs the validators of the caller's type and changes its objects."""
        with self._turn, contextlib.suppress(StopIteration):
            work.send(None)
            raise AssertionError("a blocking document has suspended")

    @property
    def value(self) -> T:
        return self._inner.value

    @value.setter
    def value(self, value: T) -> None:
        self._inner.value = value

    @property
    def exists(self) -> bool:
        return self._inner.exists

    @property
    def siblings(self) -> tuple[T, ...]:
        return self._inner.siblings

    @property
    def warnings(self) -> tuple[str, ...]:
        return self._inner.warnings


class Bucket(_Wrapper[aio.Bucket]):
    """The requests of one bucket. Keys and values are bytes; a `str` stands for its UTF-8."""

    get = _blocking(aio.Bucket.get)
    put = _blocking(aio.Bucket.put)
    delete = _blocking(aio.Bucket.delete)
    apply = _blocking(aio.Bucket.apply)
    scan = _iterating(aio.Bucket.scan)
    changes = _following(aio.Bucket.changes)
    batch_get = _blocking(aio.Bucket.batch_get)
    batch_put = _blocking(aio.Bucket.batch_put)
    batch_apply = _blocking(aio.Bucket.batch_apply)

    @property
    def name(self) -> str:
        return self._inner.name

    @overload
    def open(
        self, key: str | bytes, *, quorum: Quorum | None = None, timeout: float | None = None
    ) -> Document[dict[str, Any]]: ...

    @overload
    def open(
        self, key: str | bytes, model: type[T], *, quorum: Quorum | None = None, timeout: float | None = None
    ) -> Document[T]: ...

    def open(
        self, key: str | bytes, model: type | None = None, *, quorum: Quorum | None = None, timeout: float | None = None
    ) -> Document[Any]:
        """As `rejoin.aio.Bucket.open`."""
        codec = codec_for(model)
        layout, read = _wait(self._inner._read_document(key, quorum, timeout))
        return Document(aio.Document._opened(_WaitingStore(self._inner), as_bytes(key), codec, layout, read))

    @overload
    def restore(self, dump: str) -> Document[dict[str, Any]]: ...

    @overload
    def restore(self, dump: str, model: type[T]) -> Document[T]: ...

    def restore(self, dump: str, model: type | None = None) -> Document[Any]:
        """As `rejoin.aio.Bucket.restore`."""
        return Document(aio.Document._restored(_WaitingStore(self._inner), codec_for(model), dump))

    def update(
        self,
        key: str | bytes,
        change: Callable[[bytes | None], str | bytes],
        *,
        merge: Callable[[list[bytes]], bytes] | None = None,
        strict: bool = True,
        **options: Unpack[UpdateOptions],
    ) -> Written:
        """As `rejoin.aio.Bucket.update`. The functions run in the calling thread, and may use the client."""
        return _wait_calling_back(
            lambda call_back: self._inner.update(
                key,
                functools.partial(call_back, change),
                merge=None if merge is None else functools.partial(call_back, merge),
                strict=strict,
                **options,
            )
        )

    def keys(
        self,
        prefix: str | bytes = b"",
        *,
        page_size: int | None = None,
        timeout: float | None = None,
        allow_partial: bool = False,
    ) -> Listing[bytes]:
        """As `rejoin.aio.Bucket.keys`."""
        return Listing(self._inner.keys(prefix, page_size=page_size, timeout=timeout, allow_partial=allow_partial))

    def watch(self, prefix: str | bytes = b"") -> Watch:
        """The changes of the keys with this prefix at all nodes, from now on."""
        return Watch(_wait(self._inner.watch(prefix)))


class _Handle(_Wrapper[InnerHandle]):
    @property
    def bucket(self) -> Bucket:
        """For deletes, scans and raw gets."""
        return Bucket(self._inner.bucket)


class Counter(_Handle[aio.Counter]):
    """As `rejoin.aio.Counter`."""

    get = _blocking(aio.Counter.get)
    get_detailed = _blocking(aio.Counter.get_detailed)
    query = _blocking(aio.Counter.query)
    apply = _blocking(aio.Counter.apply)
    apply_detailed = _blocking(aio.Counter.apply_detailed)
    increment = _blocking(aio.Counter.increment)
    reset = _blocking(aio.Counter.reset)


class Set(_Handle[aio.Set]):
    """As `rejoin.aio.Set`."""

    get = _blocking(aio.Set.get)
    get_detailed = _blocking(aio.Set.get_detailed)
    query = _blocking(aio.Set.query)
    contains = _blocking(aio.Set.contains)
    size = _blocking(aio.Set.size)
    apply = _blocking(aio.Set.apply)
    apply_detailed = _blocking(aio.Set.apply_detailed)
    add = _blocking(aio.Set.add)
    remove = _blocking(aio.Set.remove)
    clear = _blocking(aio.Set.clear)


class Map(_Handle[aio.Map]):
    """As `rejoin.aio.Map`."""

    get = _blocking(aio.Map.get)
    get_detailed = _blocking(aio.Map.get_detailed)
    query = _blocking(aio.Map.query)
    fields = _blocking(aio.Map.fields)
    apply = _blocking(aio.Map.apply)
    apply_detailed = _blocking(aio.Map.apply_detailed)
    set = _blocking(aio.Map.set)
    remove = _blocking(aio.Map.remove)
    increment = _blocking(aio.Map.increment)
    add = _blocking(aio.Map.add)
    discard = _blocking(aio.Map.discard)
    clear = _blocking(aio.Map.clear)


class Cart(_Handle[aio.Cart]):
    """As `rejoin.aio.Cart`."""

    get = _blocking(aio.Cart.get)
    get_detailed = _blocking(aio.Cart.get_detailed)
    query = _blocking(aio.Cart.query)
    apply = _blocking(aio.Cart.apply)
    apply_detailed = _blocking(aio.Cart.apply_detailed)
    add = _blocking(aio.Cart.add)
    set = _blocking(aio.Cart.set)
    remove = _blocking(aio.Cart.remove)
    clear = _blocking(aio.Cart.clear)


class Extreme(_Handle[aio.Extreme]):
    """As `rejoin.aio.Extreme`."""

    get = _blocking(aio.Extreme.get)
    get_detailed = _blocking(aio.Extreme.get_detailed)
    query = _blocking(aio.Extreme.query)
    apply = _blocking(aio.Extreme.apply)
    apply_detailed = _blocking(aio.Extreme.apply_detailed)
    offer = _blocking(aio.Extreme.offer)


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
    push_script = _blocking(aio.Client.push_script)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def bucket(self, name: str) -> Bucket:
        """A handle to a bucket. Its existence is not checked until the first request."""
        return Bucket(self._inner.bucket(name))

    def counter(self, bucket: str) -> Counter:
        """A handle to a bucket of the type `counter`."""
        return Counter(self._inner.counter(bucket))

    def set(self, bucket: str) -> Set:
        """A handle to a bucket of the type `set`."""
        return Set(self._inner.set(bucket))

    def map(self, bucket: str) -> Map:
        """A handle to a bucket of the type `map` or `lww-map`."""
        return Map(self._inner.map(bucket))

    def cart(self, bucket: str) -> Cart:
        """A handle to a bucket of the type `cart`."""
        return Cart(self._inner.cart(bucket))

    def max(self, bucket: str) -> Extreme:
        """A handle to a bucket of the type `max`."""
        return Extreme(self._inner.max(bucket))

    def min(self, bucket: str) -> Extreme:
        """A handle to a bucket of the type `min`."""
        return Extreme(self._inner.min(bucket))

    def session(self) -> Session:
        """A session that has seen nothing yet."""
        return Session(self._inner.session())


def _connecting(function: Callable[P, Coroutine[Any, Any, aio.Client]]) -> Callable[P, Client]:
    @functools.wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> Client:
        return Client(_wait(function(*args, **kwargs)))

    return call


connect = _connecting(aio.connect)
