"""Results, conditions and request ids of writes. The blocking client runs the asynchronous one, so this tests both."""

import os
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any
from unittest import mock
from uuid import uuid4

import pytest
from grpc import StatusCode

import rejoin
from rejoin._errors import call_error
from rejoin._node import Node
from rejoin.v1 import buckets_pb2


@pytest.fixture(scope="module")
def db() -> Iterator[rejoin.Client]:
    tls = rejoin.Tls(os.environ["REJOIN_CA"])
    with rejoin.connect(os.environ["REJOIN_NODES"], tls=tls, token=os.environ["REJOIN_TOKEN"], timeout=20) as client:
        yield client


def create(db: rejoin.Client, **properties: Any) -> str:
    name = uuid4().hex
    db.create_bucket(name, w=3, **properties)
    return name


def refusal(write: Callable[[], object]) -> str:
    with pytest.raises(rejoin.RefusedError) as caught:
        write()
    return caught.value.reason


def test_an_operation_says_whether_it_changed_the_view(db: rejoin.Client) -> None:
    likes = db.set(create(db, type="set"))
    clicks = [likes.apply_detailed("k", {"add": ["a"]}, omit_value=omit) for omit in (False, False, True)]
    assert [(click.view, click.changed) for click in clicks] == [(["a"], True), (["a"], False), (None, None)]
    assert not any(click.is_view_later for click in clicks)


def test_a_replay_gives_its_first_view_or_says_that_it_cannot(db: rejoin.Client) -> None:
    counts = db.counter(create(db, type="counter"))
    counts.increment("k", request_id="shown")
    counts.increment("k", request_id="unseen", omit_value=True)
    counts.increment("k")
    replays = [counts.apply_detailed("k", {"increment": 1}, request_id=name) for name in ("shown", "unseen")]
    found = [(replay.is_replayed, replay.view, replay.changed, replay.is_view_later) for replay in replays]
    assert found == [(True, 1, True, False), (True, 3, None, True)]


def test_an_operation_checks_a_condition_and_refuses_a_context_alone(db: rejoin.Client) -> None:
    counts = db.counter(create(db, type="counter"))
    assert refusal(lambda: counts.increment("k", condition="if-present")) == "CONDITION_FAILED"
    seen = counts.apply_detailed("k", {"increment": 1}, condition="if-absent").context
    assert refusal(lambda: counts.increment("k", condition="if-absent")) == "CONDITION_FAILED"
    operation = rejoin.Operation("k", {"increment": 1}, condition="if-context", context=seen)
    fresh, stale = (counts.bucket.batch_apply([operation])[0] for _ in range(2))
    assert isinstance(fresh, rejoin.Applied) and (fresh.view, fresh.changed) == (b"2", True)
    assert isinstance(stale, rejoin.RefusedError) and stale.reason == "CONDITION_FAILED"
    assert refusal(lambda: counts.increment("k", context=seen)) == "BAD_CONDITION"
    assert counts.increment("k") == 3

    mine = db.session().bucket(counts.bucket.name)
    mine.get("k")
    assert mine.apply("k", {"increment": 1}, condition="if-context").view == b"4"
    assert counts.increment("k", condition="if-present") == 5
    assert refusal(lambda: mine.apply("k", {"reset": True}, condition="if-context")) == "CONDITION_FAILED"


def test_a_delete_reports_its_survivors(db: rejoin.Client) -> None:
    counts = db.counter(create(db, type="counter"))
    seen = counts.apply_detailed("k", {"increment": 100}).context
    counts.increment("k")
    assert counts.bucket.delete("k", context=seen).survivors == 0
    counts.increment("k")
    late = counts.bucket.delete("k", context=seen)
    assert late.survivors == 1 and late.warnings
    assert counts.bucket.delete("k").survivors == 0


def test_a_put_with_an_id_is_stored_once(db: rejoin.Client) -> None:
    notes = db.bucket(create(db, request_ids="per-caller"))
    assert [notes.put("k", "v", request_id="one").is_replayed for _ in range(2)] == [False, True]
    [batched] = notes.batch_put([rejoin.Item("k", "v", request_id=b"one")])
    assert isinstance(batched, rejoin.Written) and batched.is_replayed
    assert refusal(lambda: notes.put("k", "other", request_id="one")) == "REQUEST_ID_REUSED"
    assert notes.get("k").value == b"v"


@pytest.mark.parametrize("option", ["write_tokens", "exact"])
def test_an_operation_whose_reply_is_lost_is_repeated_and_counts_once(db: rejoin.Client, option: str) -> None:
    counts = db.counter(create(db, type="counter", **{option: True}))
    call = Node.call
    losses = [call_error(StatusCode.UNAVAILABLE, "the connection broke")]

    async def lose_one_reply(*arguments: Any) -> object:
        reply = await call(*arguments)
        if losses:
            raise losses.pop()
        return reply

    with mock.patch.object(Node, "call", lose_one_reply):
        applied = counts.apply_detailed("k", {"increment": 5})
    assert not losses
    assert (applied.view, applied.is_replayed, counts.get("k", r=3)) == (5, False, 5)


def test_a_node_checks_the_scope_of_request_ids(db: rejoin.Client) -> None:
    with pytest.raises(rejoin.RefusedError, match="per-caller"):
        create(db, request_ids="private")


def test_a_handle_sends_the_bytes_of_earlier_releases(db: rejoin.Client) -> None:
    members = db.set(create(db, type="set"))
    members.add("k", "é<", "a", {"z": 1.0, "b": None}, request_id="one")
    assert members.bucket.apply("k", '{"add":["é<","a",{"z":1.0,"b":null}]}', request_id="one").is_replayed


def test_reset_and_clear_empty_a_key(db: rejoin.Client) -> None:
    counts = db.counter(create(db, type="counter"))
    assert [counts.increment("k", 5), counts.reset("k")] == [5, 0]
    members = db.set(create(db, type="set"))
    assert [members.add("k", "a"), members.clear("k")] == [["a"], []]
    for handle in db.map(create(db, type="map")), db.map(create(db, type="lww-map")), db.cart(create(db, type="cart")):
        assert [handle.set("k", "a", 2), handle.clear("k")] == [{"a": 2}, {}]


def test_a_feed_begins_with_the_content_and_resumes_at_its_cursor(db: rejoin.Client) -> None:
    posts = db.bucket(create(db, changes=timedelta(hours=1)))
    posts.put("a", "milk")
    changes = []
    for page in posts.changes():
        changes += [(change.key, change.read.value) for change in page.changes]
        if page.caught_up:
            break
    assert changes == [(b"a", b"milk")]
    posts.delete("a")
    assert [(change.key, change.deleted) for change in next(posts.changes(page.cursor)).changes] == [(b"a", True)]


def test_an_operation_returns_its_warnings_or_logs_them(db: rejoin.Client, caplog: pytest.LogCaptureFixture) -> None:
    best = db.max(create(db, type="max", properties=buckets_pb2.Properties(value_bytes_warn=40)))
    large = {"offer": "9" * 50}
    assert not best.apply_detailed("returned", {"offer": "1"}).warnings
    assert best.apply_detailed("returned", large).warnings
    best.apply("logged", large)
    assert f"bucket {best.bucket.name}: " in caplog.text


def test_values_whose_ancestor_is_lost_stay_siblings(db: rejoin.Client) -> None:
    carts = db.bucket(uuid4().hex)
    db.create_bucket(carts.name, n=1, resolver="shopping-cart", edits=False, ancestors=2, merge_on_put=False)
    # One writer gets further ahead of the other than the bucket retains ancestors.
    first = carts.put("k", '{"items":{"milk":1}}')
    for _ in range(3):
        carts.put("k", '{"items":{}}', context=carts.get("k").context)
    carts.put("k", '{"items":{"jam":1,"milk":1}}', context=first.context)

    assert len(carts.get("k").values) == 2


def test_an_update_starts_again_after_a_write_conflict(db: rejoin.Client) -> None:
    notes = db.bucket(create(db))
    send = rejoin.aio.Bucket._put
    refusals = [rejoin.RefusedError("it would leave siblings", "WRITE_CONFLICT")]

    async def refuse_once(*arguments: Any) -> rejoin.Written:
        if refusals:
            raise refusals.pop()
        return await send(*arguments)

    with mock.patch.object(rejoin.aio.Bucket, "_put", refuse_once):
        notes.update("k", mock.Mock(side_effect=["first", "second"]))
    assert notes.get("k").value == b"second"
