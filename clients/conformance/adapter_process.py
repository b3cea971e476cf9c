"""The process of a client's adapter, which README.md describes, and waiting for what the client should do.

Invariant: every wait ends within TIMEOUT_S.
"""

from __future__ import annotations

import itertools
import json
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

# Generous, because it only matters when a check fails: the upload of a plugin on a loaded machine is the slowest step.
TIMEOUT_S = 180

Json = dict[str, Any]


class Mismatch(Exception):
    """The client did not behave as the script says."""


class Adapter:
    """The adapter's process. Any number of threads may call it at the same time."""

    def __init__(self, command: list[str]) -> None:
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")
        self._ids = itertools.count()
        self._pending: dict[int, Future[Json]] = {}
        self._writing = threading.Lock()
        threading.Thread(target=self._read, daemon=True).start()

    def call(self, request: Json) -> Json:
        return self.send(request).result(TIMEOUT_S)

    def send(self, request: Json) -> Future[Json]:
        assert self._process.stdin is not None
        reply: Future[Json] = Future()
        with self._writing:
            number = next(self._ids)
            self._pending[number] = reply
            print(json.dumps({"id": number, **request}), file=self._process.stdin, flush=True)
        return reply

    def close(self) -> None:
        self._process.kill()
        self._process.wait()

    def _read(self) -> None:
        assert self._process.stdout is not None
        try:
            for line in self._process.stdout:
                reply = json.loads(line)
                self._pending.pop(reply.pop("id")).set_result(reply)
        finally:
            for waiting in list(self._pending.values()):
                waiting.set_exception(Mismatch("the adapter ended, or wrote a line that is not a reply"))


def await_condition(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not holds():
        if time.monotonic() > deadline:
            raise Mismatch(f"waited {TIMEOUT_S} s for {what}")
        time.sleep(0.05)
