"""The attempts of writes with tokens, against nodes that answer each as the test says.

No attempt is late until the test makes it so, and requests have far more time than a test.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import grpc
import pytest
from stand_ins import Attempt, StandIn, three_nodes, until

import rejoin
from rejoin import _cluster, _fork, _liveness, _request, _retry_budget, _waiting_time, aio
from rejoin._link import REQUESTS_MAX
from rejoin._write_request import WriteRequest
from rejoin.v1 import kv_pb2


class Stage:
    def __init__(self, bucket: aio.Bucket, nodes: list[StandIn], requests: list[WriteRequest]) -> None:
        self.bucket = bucket
        self.nodes = nodes
        self.cluster = bucket._cluster
        self.requests = requests
        self.attempts: asyncio.Queue[Attempt] = asyncio.Queue()
        for node in nodes:
            node.attempts = self.attempts

    async def next(self) -> Attempt:
        return await self.attempts.get()

    async def put(self, **options: Any) -> tuple[asyncio.Task[rejoin.Written], Attempt]:
        return asyncio.create_task(self.bucket.put("k", "v", **options)), await self.next()

    async def batch(self, *items: rejoin.Item) -> tuple[asyncio.Task[list[Any]], list[Attempt]]:
        return asyncio.create_task(self.bucket.batch_put(items)), [await self.next() for _ in items]

    def make_late(self) -> None:
        """Fires the timer of the latest write."""
        timer = self.requests[-1]._timer
        assert timer is not None
        timer._run()

    async def repeat(self) -> Attempt:
        self.make_late()
        return await self.next()

    async def until_in_flight(self, count: int) -> None:
        await until(lambda: len(self.requests[-1]._asked) == count)

    def seconds_until_late(self) -> float:
        timer = self.requests[-1]._timer
        assert timer is not None
        return timer.when() - asyncio.get_running_loop().time()

    def is_doubted(self, name: str) -> bool:
        return self.cluster.members[name].liveness.is_doubted

    def expire_signs_of_life(self) -> None:
        for node in self.cluster.members.values():
            node.liveness.answered_at -= _liveness.SIGN_OF_LIFE_S

    async def describe(self, **properties: Any) -> None:
        for node in self.nodes:
            node.properties = type(node.properties)(**properties)
        self.bucket._descriptions.forget("b")
        await self.bucket.get("k")


def scenario(**options: Any) -> Callable[[Callable[[Stage], Coroutine[Any, Any, None]]], Callable[..., None]]:
    def decorate(steps: Callable[[Stage], Coroutine[Any, Any, None]]) -> Callable[..., None]:
        async def run(requests: list[WriteRequest]) -> None:
            async with three_nodes(**{"token_time_ms": 1000, "pipelining": False, **options}) as (bucket, nodes):
                stage = Stage(bucket, nodes, requests)
                await steps(stage)
                links = [node.link for node in stage.cluster.members.values()]
                await until(lambda: all(link.slots._value == REQUESTS_MAX for link in links))
                assert stage.attempts.empty()

        @pytest.mark.parametrize("is_forked", [False, True])
        def test(is_forked: bool, monkeypatch: pytest.MonkeyPatch) -> None:
            requests: list[WriteRequest] = []

            def record(*arguments: Any) -> WriteRequest:
                requests.append(WriteRequest(*arguments))
                return requests[-1]

            monkeypatch.setattr(_fork, "_is_grpc_usable", not is_forked)
            monkeypatch.setattr(_cluster, "WriteRequest", record)
            monkeypatch.setattr(_cluster, "REFRESH_S", 3600)
            monkeypatch.setattr(_liveness, "SIGN_OF_LIFE_S", 3600)
            monkeypatch.setattr(_liveness, "PAUSE_S", 3600)
            monkeypatch.setattr(_request, "backoff", lambda _: 0)
            monkeypatch.setattr(_request, "BLOCKED_S", 3600)
            for name in ("FIRST_S", "WAIT_S_MIN"):
                monkeypatch.setattr(_waiting_time, name, 200)
            asyncio.run(run(requests))

        return test

    return decorate


def is_repeat(attempt: Attempt, of: Attempt) -> bool:
    return attempt.request.write_token == of.request.write_token != b"" and not attempt.request.is_sole_attempt


def is_new(attempt: Attempt, *earlier: Attempt) -> bool:
    token = attempt.request.write_token
    return len(token) == 40 and attempt.request.is_sole_attempt and all(token != e.request.write_token for e in earlier)


def has_no_token(attempt: Attempt) -> bool:
    return not attempt.request.write_token and not attempt.request.is_sole_attempt


async def failure(write: Awaitable[object]) -> tuple[type, str]:
    with pytest.raises(rejoin.RejoinError) as caught:
        await write
    return caught.type, caught.value.reason


@scenario()
async def test_every_kind_of_write_is_repeated_with_its_token(stage: Stage) -> None:
    await stage.describe(edits=True)
    bucket = stage.bucket
    writes: list[Coroutine[Any, Any, Any]] = [
        bucket.put("k", "v"),
        bucket.delete("k"),
        bucket.apply("k", "{}"),
        bucket.update("k", lambda _: "{}"),
        bucket.batch_put([rejoin.Item("k", "v")]),
        bucket.batch_apply([rejoin.Operation("k", "{}")]),
    ]
    firsts: list[Attempt] = []
    for write in map(asyncio.create_task, writes):
        first = await stage.next()
        assert is_new(first, *firsts)
        firsts.append(first)
        first.fail("")
        second = await stage.next()
        assert is_repeat(second, first) and second.node != first.node
        second.succeed()
        result = await write
        assert (result[0] if isinstance(result, list) else result).context == second.node.encode()


@scenario()
async def test_a_late_write_is_repeated_and_the_first_success_cancels_the_rest(stage: Stage) -> None:
    for winner in range(3):
        put, first = await stage.put()
        attempts = [first, await stage.repeat(), await stage.repeat()]
        assert {attempt.node for attempt in attempts} == {"n1", "n2", "n3"}
        assert all(is_repeat(later, first) and "rejoin-copies" not in later.headers for later in attempts[1:])
        attempts[winner].succeed()
        assert (await put).context == attempts[winner].node.encode()
        await asyncio.wait([attempt.ending for attempt in attempts])


@scenario()
async def test_a_repeat_that_has_not_begun_is_dropped_once_the_write_has_a_result(stage: Stage) -> None:
    put, _ = await stage.put()
    stage.make_late()
    stage.requests[-1]._writes[0].on_success(kv_pb2.PutResponse(context=b"first"))
    assert (await put).context == b"first"


@scenario()
async def test_a_settled_write_follows_the_usual_rules_with_a_new_token(stage: Stage) -> None:
    put, first = await stage.put()
    first.fail("TOO_FEW_REPLICAS")
    second = await stage.next()
    assert is_new(second, first)
    second.fail("CONDITION_FAILED")
    assert await failure(put) == (rejoin.RefusedError, "CONDITION_FAILED")


@scenario()
async def test_a_spent_token_makes_a_refusal_final(stage: Stage) -> None:
    put, first = await stage.put()
    first.fail("")
    second = await stage.next()
    (await stage.repeat()).fail("CONDITION_FAILED", write_token="spent")
    assert await failure(put) == (rejoin.RefusedError, "CONDITION_FAILED")
    await until(second.ending.cancelled)


@scenario()
async def test_after_a_spent_token_a_write_starts_anew(stage: Stage) -> None:
    for spender in range(2):
        put, first = await stage.put()
        attempts = [first, await stage.repeat()]
        attempts[spender].fail("NOT_STORED", write_token="spent")
        third = await stage.next()
        assert is_new(third, first)
        await until(attempts[1 - spender].ending.cancelled)
        third.fail("CONDITION_FAILED")
        assert await failure(put) == (rejoin.RefusedError, "CONDITION_FAILED")


@scenario()
async def test_an_unusable_token_is_left_out_once_at_the_same_node(stage: Stage) -> None:
    put, first = await stage.put()
    stage.nodes[0].ring.members[1].process = 9
    old = stage.cluster.tokens
    first.fail("TOKEN_UNUSABLE")
    second = await stage.next()
    assert has_no_token(second) and second.node == "n1" and not stage.is_doubted("n1")
    await until(lambda: stage.cluster.tokens is not old)
    second.fail("NOT_STORED")
    third = await stage.next()
    assert is_new(third, first) and third.node == "n2" and int.from_bytes(third.request.write_token[24:32]) == 9
    third.fail("TOKEN_UNUSABLE")
    fourth = await stage.next()
    stage.make_late()
    fourth.fail("")
    assert await failure(put) == (rejoin.UnknownOutcomeError, "")


@scenario()
async def test_a_write_with_an_unknown_attempt_keeps_its_token_and_is_never_refused(stage: Stage) -> None:
    for reason in ("TOKEN_UNUSABLE", "CONDITION_FAILED", "NO_SUCH_BUCKET", "FIRST_PRIMARY_UNREACHABLE", "OVERLOADED"):
        put, first = await stage.put()
        first.fail("")
        for number in range(_request.ATTEMPTS_MAX - 1):
            later = await stage.next()
            assert is_repeat(later, first)
            later.fail(reason, *(("unknown", "unused") if number % 2 else ()))
        assert await failure(put) == (rejoin.UnknownOutcomeError, "")


@scenario()
async def test_a_refusal_waits_for_the_attempt_in_flight(stage: Stage) -> None:
    put, first = await stage.put()
    (await stage.repeat()).fail("CONDITION_FAILED", "unknown", "unused")
    await stage.until_in_flight(1)
    assert stage.requests[-1]._attempts == 2 and not put.done()
    third = await stage.repeat()
    assert is_repeat(third, first)
    first.fail("NOT_STORED")
    await stage.until_in_flight(1)
    third.fail("CONDITION_FAILED", "unknown", "unused")
    assert await failure(put) == (rejoin.RefusedError, "CONDITION_FAILED")


@scenario()
async def test_a_write_goes_on_at_once_when_its_last_attempt_in_flight_ends(stage: Stage) -> None:
    put, first = await stage.put()
    (await stage.repeat()).fail("TOKEN_UNUSABLE", "unknown", "unused")
    await stage.until_in_flight(1)
    first.fail("")
    third = await stage.next()
    assert is_repeat(third, first)
    third.succeed()
    await put


@scenario()
async def test_a_write_whose_time_ends_with_an_attempt_in_flight_is_unknown(stage: Stage) -> None:
    for node in stage.nodes[1:]:
        node.refusals = {"Put": "NO_SUCH_BUCKET"}
    put, _ = await stage.put(timeout=4)
    stage.make_late()
    assert (await failure(put))[0] is rejoin.UnknownOutcomeError
    assert stage.nodes[1].calls["Put"]


@scenario()
async def test_a_repeat_prefers_a_node_without_an_attempt_in_flight(stage: Stage) -> None:
    put, first = await stage.put()
    stage.nodes[0].freeze()
    for name in ("n2", "n3", "n2"):
        later = await stage.repeat()
        assert later.node == name
        later.fail("CONDITION_FAILED", "unknown", "unused")
        await stage.until_in_flight(1)
    first.succeed()
    await put


@scenario()
async def test_only_the_repeat_of_a_late_attempt_is_paid_from_the_budget(stage: Stage) -> None:
    put, first = await stage.put()
    for _ in range(_retry_budget.RESERVE):
        stage.cluster.retries.try_spend()
    first.fail("")
    second = await stage.next()
    stage.make_late()
    assert not stage.requests[-1]._repeats and stage.seconds_until_late() > 200
    second.succeed()
    await put


@scenario()
async def test_a_large_write_is_late_later(stage: Stage) -> None:
    put = asyncio.create_task(stage.bucket.put("k", bytes(1_000_000)))
    first = await stage.next()
    assert stage.requests[-1]._late_after(0) == pytest.approx(202, abs=0.01)
    first.succeed()
    await put


@scenario()
async def test_after_an_unknown_outcome_its_node_is_probed_and_the_next_is_not(stage: Stage) -> None:
    put, first = await stage.put()
    for node in stage.nodes:
        node.hanging = {"Check"}
    stage.expire_signs_of_life()
    first.fail("OUTCOME_UNKNOWN", "unknown")
    (await stage.next()).succeed()
    await put
    await until(lambda: stage.nodes[0].calls["Check"])
    assert stage.is_doubted("n1") and not stage.nodes[1].calls["Check"]


@scenario()
async def test_a_first_attempt_and_a_late_repeat_follow_a_probe(stage: Stage) -> None:
    stage.expire_signs_of_life()
    put, _ = await stage.put()
    assert stage.nodes[0].calls["Check"] == 1
    (await stage.repeat()).succeed()
    await put
    assert stage.nodes[1].calls["Check"] == 1


@scenario()
async def test_with_one_address_only_a_write_without_a_token_follows_a_probe(stage: Stage) -> None:
    stage.cluster.members = dict.fromkeys(stage.cluster.members, stage.cluster.members["n1"])
    for w, probes in (2, 0), (1, 1):
        stage.expire_signs_of_life()
        put, first = await stage.put(w=w)
        first.succeed()
        await put
        assert stage.nodes[0].calls["Check"] == probes


@scenario()
async def test_a_silent_node_does_not_keep_a_write_from_those_that_answer(stage: Stage) -> None:
    stage.nodes[2].freeze()
    stage.cluster.probe_time.seconds = 0.05
    stage.cluster.members["n3"].on_late()
    put, first = await stage.put()
    first.fail("DISK_FULL")
    (await stage.next()).fail("DISK_FULL")
    (await stage.next()).succeed()
    await put


@scenario()
async def test_every_kind_of_reply_shows_that_the_ring_is_stale(stage: Stage) -> None:
    bucket = stage.bucket
    writes: list[Coroutine[Any, Any, Any]] = [
        bucket.put("k", "v"),
        bucket.delete("k"),
        bucket.apply("k", "{}", omit_value=True),
        bucket.batch_put([rejoin.Item("k", "v")]),
        bucket.batch_apply([rejoin.Operation("k", "{}")]),
    ]
    ring = stage.nodes[0].ring
    for number, write in enumerate(map(asyncio.create_task, writes), start=1):
        attempt = await stage.next()
        assert int.from_bytes(attempt.request.write_token[16:24]) == number
        ring.members[0].process = ring.ring_hash = number + 1
        attempt.succeed()
        await write
        await until(lambda: stage.cluster._ring.ring_hash == ring.ring_hash)


async def check_that_a_put_is_sent_once(stage: Stage) -> None:
    put, first = await stage.put()
    assert has_no_token(first)
    stage.make_late()
    assert not stage.requests[-1]._repeats
    first.fail("")
    assert await failure(put) == (rejoin.UnknownOutcomeError, "")


test_tokens_can_be_turned_off = scenario(write_tokens=False)(check_that_a_put_is_sent_once)
test_a_ring_without_a_time_gives_no_tokens = scenario(token_time_ms=0)(check_that_a_put_is_sent_once)


@scenario()
async def test_only_the_description_says_whether_a_bucket_has_tokens(stage: Stage) -> None:
    for node in stage.nodes:
        node.uses_write_tokens = False
    await stage.describe(write_tokens=True, exact=True)
    await check_that_a_put_is_sent_once(stage)


@scenario()
async def test_a_default_bucket_gets_no_tokens_and_costs_no_further_request(stage: Stage) -> None:
    for node in stage.nodes:
        node.uses_write_tokens = False
    await stage.describe()
    for node in stage.nodes:
        node.calls.clear()
    bucket = stage.bucket
    writes: list[Coroutine[Any, Any, Any]] = [
        bucket.put("k", "v"),
        bucket.delete("k"),
        bucket.apply("k", "{}"),
        bucket.batch_put([rejoin.Item("k", "v")]),
        bucket.batch_apply([rejoin.Operation("k", "{}")]),
    ]
    for write in map(asyncio.create_task, writes):
        attempt = await stage.next()
        assert has_no_token(attempt)
        attempt.succeed()
        await write
    assert not any(node.calls["Describe"] or node.calls["Ring"] for node in stage.nodes)
    await check_that_a_put_is_sent_once(stage)


@scenario()
async def test_a_bucket_that_cannot_be_described_gets_no_tokens(stage: Stage) -> None:
    for node in stage.nodes:
        node.codes = {"Describe": grpc.StatusCode.PERMISSION_DENIED}
    await stage.describe()
    await check_that_a_put_is_sent_once(stage)


@scenario()
async def test_a_bucket_whose_w_is_1_gets_no_tokens(stage: Stage) -> None:
    await stage.describe(w=1)
    await check_that_a_put_is_sent_once(stage)


@scenario()
async def test_an_exact_bucket_has_its_own_retry_only_without_a_token(stage: Stage) -> None:
    await stage.describe(exact=True)
    apply = asyncio.create_task(stage.bucket.apply("k", "{}", request_id="id"))
    for _ in range(_request.ATTEMPTS_MAX):
        attempt = await stage.next()
        assert attempt.timeout > 400
        attempt.fail("")
    with pytest.raises(rejoin.UnknownOutcomeError) as caught:
        await apply
    assert caught.value.request_id == b"id"

    apply = asyncio.create_task(stage.bucket.apply("k", "{}"))
    (await stage.next()).fail("TOKEN_UNUSABLE")
    second = await stage.next()
    second.fail("")
    third = await stage.next()
    assert all(has_no_token(attempt) and attempt.timeout < 400 for attempt in (second, third))
    third.succeed()
    await apply


@scenario()
async def test_each_item_of_a_batch_follows_the_rules_by_itself(stage: Stage) -> None:
    batch, firsts = await stage.batch(*(rejoin.Item(key, "v") for key in "abcde"))
    firsts[0].succeed()
    firsts[1].fail("CONDITION_FAILED")
    firsts[2].fail("NOT_STORED")
    firsts[3].fail("TOKEN_UNUSABLE")
    firsts[4].fail("")
    c, d, e = [await stage.next() for _ in range(3)]
    assert is_new(c, *firsts) and has_no_token(d) and d.node == firsts[3].node and is_repeat(e, firsts[4])
    c.succeed()
    d.fail("OUTCOME_UNKNOWN", "unknown")
    e.fail("CONDITION_FAILED", "unknown", "unused")
    last = await stage.next()
    assert is_repeat(last, firsts[4])
    last.fail("CONDITION_FAILED", write_token="spent")
    stored, refused = rejoin.Written, rejoin.RefusedError
    assert list(map(type, await batch)) == [stored, refused, stored, rejoin.UnknownOutcomeError, refused]


@scenario()
async def test_a_late_batch_repeats_the_items_with_a_token_and_awaits_the_others(stage: Stage) -> None:
    batch, declined = await stage.batch(rejoin.Item("a", "v"), rejoin.Item("b", "v"))
    declined[0].fail("DISK_FULL")
    declined[1].fail("TOKEN_UNUSABLE")
    firsts = [await stage.next(), await stage.next()]
    second = await stage.repeat()
    assert is_repeat(second, firsts[0])
    second.succeed()
    await stage.until_in_flight(1)
    firsts[1].succeed()
    assert [written.context.decode() for written in await batch] == [second.node, firsts[1].node]


@scenario()
async def test_a_batch_ends_when_its_streams_have_answered_all_items_between_them(stage: Stage) -> None:
    batch, firsts = await stage.batch(rejoin.Item("a", "v"), rejoin.Item("b", "v"))
    seconds = [await stage.repeat(), await stage.next()]
    firsts[0].succeed()
    seconds[1].succeed()
    assert [written.context.decode() for written in await batch] == [firsts[0].node, seconds[1].node]
    await until(lambda: firsts[1].ending.cancelled() and seconds[0].ending.cancelled())


@scenario()
async def test_a_batch_ends_although_its_node_goes_silent_after_the_last_item(stage: Stage) -> None:
    for node in stage.nodes:
        node.hanging = {"end of batch"}
    batch, [first] = await stage.batch(rejoin.Item("a", "v"))
    first.succeed()
    await until(lambda: stage.requests[-1]._writes[0].result)
    stage.make_late()
    assert list(map(type, await batch)) == [rejoin.Written]


@scenario()
async def test_the_answer_to_a_spent_token_does_not_settle_its_successor(stage: Stage) -> None:
    batch, firsts = await stage.batch(rejoin.Item("a", "v"), rejoin.Item("b", "v"))
    seconds = [await stage.repeat(), await stage.next()]
    seconds[0].fail("NOT_STORED", write_token="spent")
    seconds[1].fail("NOT_STORED", "unknown", "unused")
    await stage.until_in_flight(1)
    thirds = [await stage.repeat(), await stage.next()]
    assert is_new(thirds[0], firsts[0]) and is_repeat(thirds[1], firsts[1])
    firsts[0].fail("CONDITION_FAILED", write_token="spent")
    firsts[1].succeed()
    await stage.until_in_flight(1)
    thirds[0].succeed()
    assert list(map(type, await batch)) == [rejoin.Written] * 2
