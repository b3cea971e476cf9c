"""One probe of a node. It tells a dead connection from a dead node by racing a new connection against the old one.

Invariant: a probe ends in bounded time, and leaves no call behind.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from grpc.aio import AioRpcError

from rejoin._connection import Headers
from rejoin._errors import WRONG_CLUSTER, Failure, RejoinError, UnavailableError
from rejoin._link import Link
from rejoin._waiting_time import WaitingTime

# The waiting times after which a second connection is opened. Making a connection may take as many before it is late.
CONNECTION_WAITS = 4


async def probe(
    link: Link,
    dial: Callable[[], Link],
    metadata: Headers,
    waiting: WaitingTime,
    patience: float,
    on_late: Callable[[], None],
) -> Link | RejoinError | None:
    """The link that answered first, why none can, or None after `patience` seconds of silence on both."""
    wait = waiting.seconds
    timeout = CONNECTION_WAITS * wait + patience

    async def check(link: Link, is_rival: bool = False) -> Link | RejoinError:
        # The race ends first.
        if not await link.connection.connect(2 * timeout):
            return link.connection.unreachable()
        sent_at = time.monotonic()
        try:
            await link.connection.check_health(2 * timeout, metadata)
        except AioRpcError as error:
            failure = Failure.of_call(error)
            # The old connection is dead even if the address now leads to another cluster.
            if is_rival and failure.reason == WRONG_CLUSTER:
                return link
            # Writes must still work behind a proxy that does not pass health checks on.
            if failure.reason == WRONG_CLUSTER or not failure.blames_request():
                return failure.as_error(UnavailableError)
        waiting.on_answer(time.monotonic() - sent_at, wait)
        return link

    late_after = wait if link.connection.is_ready() else CONNECTION_WAITS * wait
    checks = [asyncio.create_task(check(link))]
    try:
        if not (await asyncio.wait(checks, timeout=late_after))[0]:
            on_late()
        if (await asyncio.wait(checks, timeout=CONNECTION_WAITS * wait - late_after))[0]:
            return checks[0].result()
        checks.append(asyncio.create_task(check(dial(), is_rival=True)))
        for ending in asyncio.as_completed(checks, timeout=patience):
            try:
                outcome = await ending
            except TimeoutError:
                return None
            if isinstance(outcome, Link):
                break
        return outcome
    finally:
        for task in checks:
            task.cancel()
        await asyncio.wait(checks)
