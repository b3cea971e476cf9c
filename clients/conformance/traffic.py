"""The callers of a fault cell: they write, get, scan and follow the feed, and judge each reply.

Invariant: whether a request has waited is judged by the count of the witness, never by a time.
"""

from __future__ import annotations

import functools
import itertools
import random
import threading
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, wait

from adapter_process import Adapter, Json, Mismatch, await_condition
from witness import Witness

BUCKET = "faults"
COUNTERS = "counters"
# The names of the clients. The second has no write tokens, and only one caller, who puts.
CLIENT, PLAIN_CLIENT = "caller", "plain"
WRITERS = 2
INCREMENTERS = 2
READERS = 2
SCANNED = [f"scanned-{number}" for number in range(8)]
# Enough that each node is likely to be the first primary of one.
COUNTED = [f"counted-{number}" for number in range(16)]
INCREMENT = '{"increment": 1}'
# A request has waited if the witness makes so many writes meanwhile. They take 3.5 s, or more on a busy machine.
OVERTAKEN_MAX = 70
# Between the requests of a caller. It bounds the load.
PAUSE_S = 0.05


class Traffic:
    """Runs from `start` to `close`. The first mismatch of any caller is raised by the next wait."""

    def __init__(self, adapter: Adapter, witness: Witness) -> None:
        self.acknowledged: list[str] = []
        # The acknowledged increments of each key of COUNTERS.
        self.increments: Counter[str] = Counter()
        # The bucket and key of each acknowledged delete.
        self.deleted: list[tuple[str, str]] = []
        # The puts without a token that failed, or that their writer gave up waiting for.
        self.lost: dict[str, Future[Json]] = {}
        # The requests that each caller has finished.
        self.finished: dict[str, int] = {}
        # The most writes of the witness during one request, other than a put without a token.
        self.overtaken = 0
        self._adapter = adapter
        self._target = {"client": CLIENT, "bucket": BUCKET}
        self._witness = witness
        self._reported: set[str] = set()
        self._numbers = itertools.count()
        self._counting = threading.Lock()
        self._failures: list[Exception] = []
        self._is_closed = threading.Event()
        self._callers: list[threading.Thread] = []

    def start(self) -> None:
        for key in SCANNED:
            _succeeded("a put", self._adapter.call({**self._target, "op": "put", "key": key, "value": key}))
            self.acknowledged.append(key)
        # A node's first operation loads the type, which may take long.
        for key in COUNTED:
            increment = {"op": "apply", "client": CLIENT, "bucket": COUNTERS, "key": key, "operation": INCREMENT}
            _succeeded("an increment", self._adapter.call(increment))
            self.increments[key] += 1
        _succeeded("the feed", self._adapter.call({**self._target, "op": "feed", "watch": BUCKET}))
        threading.Thread(target=self._repeat, args=(self._follow, 0), daemon=True).start()
        writers = [self._put] * WRITERS + [self._increment] * INCREMENTERS + [self._delete, self._put_without_token]
        for number, request in enumerate(writers + [self._get] * READERS + [self._scan]):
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

    def _call(self, op: str, **fields: object) -> Json:
        """A request that must neither fail nor wait."""
        what = f"the {op} of {fields.get('key', 'a range')}"
        reply, overtaken = self._send(op=op, **fields)
        if not reply.done():
            raise Mismatch(f"{what} waited: {overtaken} other writes overtook it")
        self.overtaken = max(self.overtaken, overtaken)
        return _succeeded(what, reply.result())

    def _put(self) -> None:
        key = f"put-{next(self._numbers)}"
        self._call("put", key=key, value=key)
        self.acknowledged.append(key)

    def _increment(self) -> None:
        key = random.choice(COUNTED)
        self._call("apply", bucket=COUNTERS, key=key, operation=INCREMENT)
        with self._counting:
            self.increments[key] += 1

    def _delete(self) -> None:
        """Writes a new key and deletes it. If the write were stored twice, the delete could miss one version."""
        key = f"deleted-{next(self._numbers)}"
        if len(self.deleted) % 2:
            self._call("apply", bucket=COUNTERS, key=key, operation=INCREMENT)
            self._call("delete", bucket=COUNTERS, key=key)
            self.deleted.append((COUNTERS, key))
        else:
            self._call("delete", key=key, context=self._call("put", key=key, value=key)["context"])
            self.deleted.append((BUCKET, key))

    def _put_without_token(self) -> None:
        key = f"plain-{next(self._numbers)}"
        reply, _ = self._send(op="put", client=PLAIN_CLIENT, key=key, value=key)
        if reply.done() and "error" not in reply.result():
            self.acknowledged.append(key)
        else:
            self.lost[key] = reply

    def _get(self) -> None:
        key = self.acknowledged[-1]
        if (values := self._call("get", key=key)["values"]) != [key]:
            raise Mismatch(f"a get of {key} after its put returned {values}")

    def _scan(self) -> None:
        if (keys := [item["key"] for item in self._call("scan", prefix="scanned-")["items"]]) != SCANNED:
            raise Mismatch(f"a scan returned {keys}")

    def _follow(self) -> None:
        event = _succeeded("the feed", self._adapter.send({"op": "next", "watch": BUCKET}).result())
        if "key" in event:
            self._reported.add(event["key"])


def _succeeded(what: str, reply: Json) -> Json:
    if "error" in reply:
        raise Mismatch(f"{what} failed: {reply}")
    return reply
