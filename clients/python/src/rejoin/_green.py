"""Runs the blocking client's event loop in a process whose threads gevent has replaced with greenlets.

Invariant: the loop has a thread of the operating system. In a greenlet it would count as running in all the others,
and would go on reading its parent's sockets after a fork.
"""

from __future__ import annotations

import asyncio
import importlib
import sys
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def is_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("threading", "selectors", "select", "socket")))


def is_eventlet() -> bool:
    patcher = sys.modules.get("eventlet.patcher")
    return patcher is not None and bool(patcher.is_monkey_patched("thread"))


def start_loop() -> asyncio.AbstractEventLoop:
    """Lets no other greenlet run meanwhile, because the caller's lock may be older than the patching."""
    made: list[asyncio.AbstractEventLoop | Exception] = []
    started = _original("_thread", "allocate_lock")()
    started.acquire()

    def run() -> None:
        # gevent's sockets belong to the thread that makes them.
        try:
            made.append(loop := _Loop())
        except Exception as error:
            made.append(error)
            return
        finally:
            started.release()
        loop.run_forever()

    _start_thread(run)
    started.acquire()
    if isinstance(made[0], Exception):
        raise made[0]
    return made[0]


def wait(work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
    """Runs `work` on the loop, and suspends only the calling greenlet."""
    hub_loop = importlib.import_module("gevent").get_hub().loop
    done = importlib.import_module("gevent.event").Event()
    tasks: list[asyncio.Task[T]] = []

    def start() -> None:
        tasks.append(loop.create_task(work))
        tasks[0].add_done_callback(lambda _: hub_loop.run_callback_threadsafe(done.set))

    # Without an active watcher, gevent would take the wait for a deadlock.
    with hub_loop.async_() as watcher:
        watcher.start(lambda: None)
        loop.call_soon_threadsafe(start)
        try:
            done.wait()
        except BaseException:  # Such as `gevent.Timeout`.
            loop.call_soon_threadsafe(lambda: tasks[0].cancel())
            raise
        finally:
            watcher.stop()
    return tasks[0].result()


class _Loop(asyncio.SelectorEventLoop):
    async def getaddrinfo(self, host: Any, port: Any, **hints: int) -> Any:
        """The default executor's workers would be greenlets of this thread, which the main one joins at exit."""
        found: asyncio.Future[Any] = self.create_future()

        def settle(setter: Callable[[Any], None], outcome: object) -> None:
            if not found.done():
                setter(outcome)

        def look_up() -> None:
            try:
                addresses = _original("socket", "getaddrinfo")(host, port, **hints)
            except Exception as error:
                self.call_soon_threadsafe(settle, found.set_exception, error)
            else:
                self.call_soon_threadsafe(settle, found.set_result, addresses)

        _start_thread(look_up)
        return await found


def _start_thread(run: Callable[[], None]) -> None:
    _original("_thread", "start_new_thread")(run, ())


def _original(module: str, name: str) -> Any:
    return sys.modules["gevent.monkey"].get_original(module, name)
