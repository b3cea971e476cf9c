"""What a client remembers between requests to steer and to recognise its repeats."""

from rejoin._automatic_ids import AutomaticIds
from rejoin._lanes import Lanes


def test_first_attempts_follow_the_copies_that_win_for_a_while() -> None:
    lanes = Lanes()
    assert [lanes.choose(True, None), lanes.choose(False, None), lanes.choose(False, 0)] == [None, 0, 1]
    for _ in range(4):
        lanes.on_success(1, is_copy=True)
    assert [lanes.choose(True, None) for _ in range(11)] == [1] * 10 + [None]


def test_an_id_stays_in_doubt_however_many_follow() -> None:
    ids = AutomaticIds()
    first = ids.make()
    assert not ids.is_repeat(first)
    ids.doubt(first)
    for _ in range(10_000):
        ids.doubt(ids.make())
    assert ids.is_repeat(first)
    assert not ids.is_repeat(ids.make())
    assert not ids.is_repeat(b"order-1")
