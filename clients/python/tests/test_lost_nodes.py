"""Late requests, doubted nodes and dead connections, on gRPC's own channel and on that of a forked process.

Requests have far more time than a test, so a request that waits for a lost node fails its test.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import grpc
import pytest
from stand_ins import StandIn, three_nodes, until

import rejoin
from rejoin import _connection, _fork, _forked_channel, _liveness, _retry_budget, aio
from rejoin._link import REQUESTS_MAX

Scenario = Callable[[aio.Bucket, list[StandIn]], Coroutine[Any, Any, None]]


def scenario(steps: Scenario) -> Callable[[bool, pytest.MonkeyPatch], None]:
    async def run() -> None:
        async with three_nodes() as (bucket, nodes):
            await steps(bucket, nodes)
        assert not [task for task in asyncio.all_tasks() if "Node." in repr(task) or "probe" in repr(task)]

    @pytest.mark.parametrize("is_forked", [False, True])
    def test(is_forked: bool, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(_fork, "_is_grpc_usable", not is_forked)
        # Pings would end a silent connection too, only much later.
        options = [option for option in _connection._CHANNEL_OPTIONS if "keepalive" not in option[0]]
        monkeypatch.setattr(_connection, "_CHANNEL_OPTIONS", options)
        monkeypatch.setattr(_forked_channel, "_CONFIGURATION", None)
        asyncio.run(run())

    return test


def is_doubted(bucket: aio.Bucket, name: str) -> bool:
    return bucket._cluster.members[name].liveness.is_doubted


def expire_signs_of_life(bucket: aio.Bucket) -> None:
    for node in bucket._cluster.members.values():
        node.liveness.answered_at -= _liveness.SIGN_OF_LIFE_S


@scenario
async def test_reads_leave_a_frozen_node_and_return_when_it_thaws(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].freeze()
    for _ in range(20):
        assert (await bucket.get("k")).context != b"n1"
    assert is_doubted(bucket, "n1")
    nodes[0].hanging.clear()
    while (await bucket.get("k")).context != b"n1":
        await asyncio.sleep(0.01)


@scenario
async def test_a_late_read_still_takes_the_answer_of_its_first_node(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    for node in nodes:
        node.hanging = {"Get"}
    read = asyncio.create_task(bucket.get("k"))
    await until(lambda: all(node.calls["Get"] for node in nodes))
    assert {None, "1", "2"} <= {copies for node in nodes for copies in node.copies}
    nodes[0].hanging.clear()
    assert (await read).context == b"n1"
    await until(lambda: all(node.link.slots._value == REQUESTS_MAX for node in bucket._cluster.members.values()))


@scenario
async def test_a_late_write_is_not_sent_again_and_later_ones_move(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].hanging = {"Put"}
    late = asyncio.create_task(bucket.put("k", "v"))
    await until(lambda: any(node.calls["Put"] for node in nodes))
    nodes[0].freeze()
    expire_signs_of_life(bucket)
    assert (await bucket.put("k", "v")).context != b"n1"
    nodes[0].hanging.clear()
    await late
    assert sum(node.calls["Put"] for node in nodes) == 2


@scenario
async def test_a_write_goes_to_the_first_node_that_answers_a_probe(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].freeze()
    nodes[1].codes = dict.fromkeys(("Check", "Put"), grpc.StatusCode.UNAVAILABLE)
    expire_signs_of_life(bucket)
    assert (await bucket.put("k", "v")).context == b"n3"
    assert [node.calls["Put"] for node in nodes] == [0, 0, 1]


@scenario
async def test_writes_pass_a_proxy_that_knows_no_health_checks(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    for node in nodes:
        node.codes = {"Check": grpc.StatusCode.UNIMPLEMENTED}
    expire_signs_of_life(bucket)
    await bucket.put("k", "v")
    assert sum(node.calls["Put"] for node in nodes) == 1


@scenario
async def test_requests_that_wait_for_room_leave_a_doubted_node(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].freeze()
    bucket._cluster.members["n1"].liveness.answered_at += 600
    puts = [asyncio.create_task(bucket.put("k", "v")) for _ in range(REQUESTS_MAX + 20)]
    assert b"n1" not in {written.context for written in await asyncio.gather(*puts[REQUESTS_MAX:])}
    nodes[0].hanging.clear()
    await asyncio.gather(*puts)
    assert sum(node.calls["Put"] for node in nodes) == len(puts)


@scenario
async def test_a_write_whose_probe_is_stuck_at_a_full_node_says_so(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    for node in nodes:
        node.freeze()
    expire_signs_of_life(bucket)
    with pytest.raises(rejoin.UnavailableError, match="UNREACHABLE"):
        await bucket.put("k", "v", timeout=0.5)
    for _ in range(REQUESTS_MAX):
        await bucket._cluster.members["n1"].link.slots.acquire()
    with pytest.raises(rejoin.UnavailableError, match="OVERLOADED"):
        await bucket.put("k", "v", timeout=0.5)


@scenario
async def test_a_node_without_a_quorum_goes_last(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].refusals = {"Put": "TOO_FEW_REPLICAS"}
    while not nodes[0].calls["Put"]:
        await bucket.put("k", "v")
    assert is_doubted(bucket, "n1")


@scenario
async def test_a_frozen_node_does_not_hold_up_a_refusal(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].freeze()
    for node in nodes:
        node.refusals = dict.fromkeys(("Get", "Put"), "NO_SUCH_BUCKET")
    for request in (bucket.get("k"), bucket.get("k"), bucket.put("k", "v")):
        with pytest.raises(rejoin.RefusedError, match="NO_SUCH_BUCKET"):
            await request


@scenario
async def test_without_a_budget_a_late_read_waits_half_of_its_time(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    for _ in range(_retry_budget.RESERVE):
        bucket._cluster.retries.try_spend()
    nodes[0].freeze()
    patient = asyncio.create_task(bucket.get("k"))
    hurried = asyncio.create_task(bucket.get("k", timeout=6))
    assert (await hurried).context != b"n1"
    assert not patient.done()
    patient.cancel()


@scenario
async def test_a_frozen_node_does_not_lengthen_the_waiting_time(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    waiting = bucket._cluster._waiting_times["b", "Get"]
    waiting.on_answer(0.001, waiting.seconds)
    before = waiting.seconds
    nodes[0].freeze()
    await bucket.get("k")
    assert waiting.seconds == before


@scenario
async def test_a_waiting_time_beyond_the_timeout_fails_no_read(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    bucket._cluster._waiting_times["b", "Get"].seconds = 600
    nodes[0].freeze()
    assert (await bucket.get("k", timeout=6)).context != b"n1"


@scenario
async def test_a_client_replaces_connections_that_all_went_silent(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    async with await bucket.watch():
        await until(lambda: all(node.calls["Watch"] for node in nodes))
        for node in nodes:
            node.silence()
        answered = (await bucket.get("k")).context
        await until(lambda: next(node for node in nodes if node.name.encode() == answered).calls["Watch"] > 1)


@scenario
async def test_a_write_after_a_pause_finds_a_new_connection(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    for node in nodes:
        node.silence()
    expire_signs_of_life(bucket)
    await bucket.put("k", "v")
    assert sum(node.calls["Put"] for node in nodes) == 1


@scenario
async def test_a_waiting_feed_leaves_a_frozen_node(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].hanging = {"Changes"}
    page = asyncio.ensure_future(anext(bucket.changes(collection="c")))
    await until(lambda: nodes[0].calls["Check"] > 1 or page.done())
    assert [node.calls["Changes"] for node in nodes] == [1, 0, 0]
    nodes[0].freeze()
    assert (await page).cursor != b"n1"


@scenario
async def test_a_waiting_feed_starts_again_on_a_new_connection(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].hanging = {"Changes"}
    page = asyncio.ensure_future(anext(bucket.changes(collection="c")))
    await until(lambda: nodes[0].calls["Changes"])
    for node in nodes:
        node.silence()
    nodes[0].hanging.clear()
    await page
    assert sum(node.calls["Changes"] for node in nodes) > 1


@scenario
async def test_a_watch_starts_without_a_doubted_node(bucket: aio.Bucket, nodes: list[StandIn]) -> None:
    nodes[0].freeze()
    await bucket.get("k")
    async with await bucket.watch() as watch:
        nodes[0].hanging.clear()
        assert isinstance(await anext(watch), rejoin.Resync)
