"""The callers of a fault cell: they put, get, scan and follow the feed through one client, and judge each reply.

Invariant: whether a request has waited is judged by the count of the witness, never by a time.
"""

from __future__ import annotations

import functools
import itertools
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait

from adapter_process import Adapter, Json, Mismatch, await_condition
from witness import Witness

BUCKET = "faults"
WRITERS = 3
READERS = 2
SCANNED = [f"scanned-{number}" for number in range(8)]
# A request has waited if the witness makes so many writes meanwhile. They take 3.5 s, or more on a busy machine.
OVERTAKEN_MAX = 70
# Between the requests of a caller. It bounds the load.
PAUSE_S = 0.05


class Traffic:
    """Runs from `start` to `close`. The first mismatch of any caller is raised by the next wait."""

    def __init__(self, adapter: Adapter, client: str, witness: Witness) -> None:
        self.acknowledged: list[str] = []
        # The puts that failed, or that their writer gave up waiting for.
        self.lost: dict[str, Future[Json]] = {}
        # The requests that each caller has finished.
        self.finished: dict[str, int] = {}
        # The most writes of the witness during one read.
        self.overtaken = 0
        self._adapter = adapter
        self._target = {"client": client, "bucket": BUCKET}
        self._witness = witness
        self._reported: set[str] = set()
        self._numbers = itertools.count()
        self._failures: list[Exception] = []
        self._is_closed = threading.Event()
        self._callers: list[threading.Thread] = []

    def start(self) -> None:
        for key in SCANNED:
            _succeeded("a put", self._adapter.call({**self._target, "op": "put", "key": key, "value": key}))
            self.acknowledged.append(key)
        _succeeded("the feed", self._adapter.call({**self._target, "op": "feed", "watch": BUCKET}))
        threading.Thread(target=self._repeat, args=(self._follow, 0), daemon=True).start()
        for number, request in enumerate([self._put] * WRITERS + [self._get] * READERS + [self._scan]):
            name = f"{request.__name__.lstrip('_')} {number}"
            self.finished[name] = 0
            counted = functools.partial(self._count, name, request)
            self._callers.append(threading.Thread(target=self._repeat, args=(counted, PAUSE_S), daemon=True))
        for caller in self._callers:
            caller.start()

    def close(self) -> None:
        self._is_closed.set()

    def finish(self) -> None:
        """Lets every request end, also the puts that were given up."""
        self.close()
        self.until("the callers to end", lambda: not any(caller.is_alive() for caller in self._callers))
        self.until("the lost puts to end", lambda: all(reply.done() for reply in self.lost.values()))

    def until(self, what: str, holds: Callable[[], bool]) -> None:
        await_condition(what, lambda: holds() or bool(self._failures))
        if self._failures:
            raise self._failures[0]

    def await_requests(self, count: int) -> None:
        """Until every caller has finished so many more."""
        goals = {name: finished + count for name, finished in self.finished.items()}
        self.until(f"{count} requests of each caller", lambda: all(self.finished[n] >= goals[n] for n in goals))

    def await_feed(self, *, may_wait: bool = False) -> None:
        """Until the feed has reported every put that is acknowledged by now."""
        keys, begun = set(self.acknowledged) - set(SCANNED), self._witness.count

        def has_reported() -> bool:
            missing = [key for key in keys if key not in self._reported]
            if missing and not may_wait and self._witness.count - begun > OVERTAKEN_MAX:
                raise Mismatch(f"the feed waited: {OVERTAKEN_MAX} other writes later, it lacks {len(missing)} puts")
            return not missing

        self.until("the feed", has_reported)

    def _repeat(self, request: Callable[[], None], pause_s: float) -> None:
        try:
            while not self._is_closed.wait(pause_s):
                request()
        except Exception as error:
            self._failures.append(error)

    def _count(self, name: str, request: Callable[[], None]) -> None:
        request()
        self.finished[name] += 1

    def _send(self, **request: object) -> tuple[Future[Json], int]:
        """Returns when the request has ended or has waited, with the number of writes that overtook it."""
        begun = self._witness.count
        reply = self._adapter.send({**self._target, **request})
        while not wait([reply], PAUSE_S).done and self._witness.count - begun <= OVERTAKEN_MAX:
            pass
        return reply, self._witness.count - begun

    def _read(self, op: str, **fields: object) -> Json:
        reply, overtaken = self._send(op=op, **fields)
        if not reply.done():
            raise Mismatch(f"a {op} waited: {overtaken} other writes overtook it")
        self.overtaken = max(self.overtaken, overtaken)
        return _succeeded(f"a {op}", reply.result())

    def _put(self) -> None:
        key = f"put-{next(self._numbers)}"
        reply, _ = self._send(op="put", key=key, value=key)
        if reply.done() and "error" not in reply.result():
            self.acknowledged.append(key)
        else:
            self.lost[key] = reply

    def _get(self) -> None:
        key = self.acknowledged[-1]
        if (values := self._read("get", key=key)["values"]) != [key]:
            raise Mismatch(f"a get of {key} after its put returned {values}")

    def _scan(self) -> None:
        if (keys := [item["key"] for item in self._read("scan", prefix="scanned-")["items"]]) != SCANNED:
            raise Mismatch(f"a scan returned {keys}")

    def _follow(self) -> None:
        event = _succeeded("the feed", self._adapter.send({"op": "next", "watch": BUCKET}).result())
        if "key" in event:
            self._reported.add(event["key"])


def _succeeded(what: str, reply: Json) -> Json:
    if "error" in reply:
        raise Mismatch(f"{what} failed: {reply}")
    return reply
