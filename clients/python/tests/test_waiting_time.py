"""How often reads of healthy nodes are repeated. The clock is simulated, so the machine's load does not matter."""

import asyncio
import random
import selectors
from typing import Any
from unittest import mock

import pytest

from rejoin import _link
from rejoin._cluster import Cluster
from rejoin._connection import Security
from rejoin._errors import Effect
from rejoin._waiting_time import TIMES_MAX, WaitingTime, WaitingTimes


class Clock(selectors.SelectSelector):
    """Jumps to the next timer instead of waiting for it."""

    now = 1.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None
        self.now += timeout
        return []


def test_a_waiting_time_follows_the_answers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.monotonic", lambda: 0)
    time = WaitingTime()
    assert time.seconds == 0.25
    steps = [(1, 0.25, 2), (0.512, 2, 1.024), (0.9, 1.024, 1.024), (0.9, 1.024, 1.024)]
    steps += [(0.1, 1.024, 1.023), (2, 1.023, 3), (1.5, 1.023, 3), (100, 3, 18)]
    for round_trip, began_with, expected in steps:
        time.on_answer(round_trip, began_with)
        assert time.seconds == pytest.approx(expected)
    monkeypatch.setattr("time.monotonic", lambda: 60)
    time.on_answer(0.001, 18)
    assert time.seconds == pytest.approx(4.5)
    for _ in range(10_000):
        time.on_answer(0.001, time.seconds)
    assert time.seconds == 0.025


def test_the_waiting_times_are_bounded() -> None:
    times = WaitingTimes()
    for number in range(2 * TIMES_MAX):
        assert times[str(number), "Get"] is times[str(number), "Get"]
    assert len(times) < TIMES_MAX


@pytest.mark.parametrize(("round_trip", "blocked_s"), [(0.05, 0), (0.4, 0), (0.005, 0.1)])
def test_under_one_in_a_hundred_reads_is_repeated(round_trip: float, blocked_s: float) -> None:
    clock, chance, sent = Clock(), random.Random(1), 0

    async def send(*_: object) -> None:
        nonlocal sent
        sent += 1
        if sent % 1000 == 0:
            clock.now += blocked_s
        await asyncio.sleep(round_trip * chance.lognormvariate(0, 0.4))

    async def run() -> None:
        async def read() -> None:
            for _ in range(400):
                await cluster.call(Effect.READ, send, ("b", "Get"))

        cluster = Cluster(["n1", "n2", "n3"], {}, Security(None, None, None, False), False, 60, "")
        await asyncio.gather(*(read() for _ in range(25)))
        await cluster.close()

    connection = mock.AsyncMock(refusal="", is_ready=lambda: True)
    with (
        mock.patch("time.monotonic", lambda: clock.now),
        mock.patch.object(_link, "Connection", return_value=connection),
        asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(clock)) as runner,
    ):
        runner.run(run())
    assert 10_000 <= sent < 10_100
