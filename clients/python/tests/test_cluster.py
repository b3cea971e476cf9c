"""What the conformance script does not cover, against the cluster that `cluster.py --tls` has started."""

import asyncio
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest import mock
from uuid import uuid4

import pytest
from grpc import StatusCode
from grpc.aio import AioRpcError, Metadata

import rejoin
from rejoin import _batch, _bucket, _liveness, aio
from rejoin._errors import Effect
from rejoin._routing import Route
from rejoin.v1 import buckets_pb2, cluster_pb2, kv_pb2

NODES = os.environ["REJOIN_NODES"]
# No token: the client certificate identifies the caller.
TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])


@asynccontextmanager
async def new_bucket(properties: buckets_pb2.Properties | None = None) -> AsyncIterator[aio.Bucket]:
    async with asyncio.timeout(120), await aio.connect(NODES, tls=TLS, timeout=10) as client:
        name = uuid4().hex
        await client.create_bucket(name, properties=properties)
        yield client.bucket(name)


def in_event_loop(test: Callable[[], Coroutine[Any, Any, None]]) -> Callable[[], None]:
    return lambda: asyncio.run(test())


@in_event_loop
async def test_a_request_goes_first_to_the_first_node_of_the_preference_list() -> None:
    async with new_bucket() as bucket:
        cluster = bucket._cluster
        for node in cluster.members.values():
            await node.cluster.Status(cluster_pb2.StatusRequest(), wait_for_ready=True)
            node.liveness.on_answer(time.monotonic())
        for key in (str(number).encode() for number in range(20)):
            first = cluster.candidates(Route(bucket.name, key))[0]
            told = await first.cluster.PreferenceList(cluster_pb2.PreferenceListRequest(bucket=bucket.name, key=key))
            assert first is cluster.members[told.nodes[0]]


@in_event_loop
async def test_siblings_are_never_taken_for_one_value() -> None:
    async def join(values: list[bytes]) -> bytes:
        return b"+".join(sorted(values))

    async with new_bucket() as bucket:
        for value in ("a", "b"):
            await bucket.put("k", value, content_type="text/plain", w=3)
        with pytest.raises(rejoin.SiblingsError):
            _ = (await bucket.get("k")).value
        with pytest.raises(rejoin.SiblingsError):
            await bucket.update("k", lambda _: "lost")
        await bucket.update("k", lambda old: (old or b"") + b"!", merge=join)
        assert [(v.data, v.content_type) for v in (await bucket.get("k")).values] == [(b"a+b!", "text/plain")]


@in_event_loop
async def test_an_update_ends_although_every_round_is_overtaken() -> None:
    async with new_bucket() as bucket:
        rounds = 0

        async def change(_: bytes | None) -> str:
            nonlocal rounds
            rounds += 1
            await bucket.put("k", "rival", w=3)
            return "mine"

        # An update's own deadline is the first that it asks for. Those of its requests are not touched.
        def hurried(timeout: float | None) -> float:
            return deadlines.pop() if deadlines else time.monotonic() + 10

        with mock.patch.object(bucket, "_deadline", hurried):
            deadlines = [0.0]
            with pytest.raises(rejoin.RefusedError, match="CONDITION_FAILED"):
                await bucket.update("k", change, merge=min)
            deadlines = [0.0]
            assert (await bucket.update("k", change, merge=min, strict=False)).is_unconditional
        assert rounds == 1 + _bucket.UPDATE_CONDITIONAL_PUTS_MIN + 1
        assert sorted(value.data for value in (await bucket.get("k")).values) == [b"mine", b"rival"]


@in_event_loop
async def test_an_update_keeps_the_expiry_whatever_the_clock_of_the_client_says() -> None:
    async with new_bucket() as bucket:
        await bucket.put("k", "old", ttl=timedelta(hours=1), w=3)
        before = (await bucket.get("k")).values[0]
        with mock.patch("time.time", return_value=time.time() + 7200):
            await bucket.update("k", lambda _: "new")
        assert [(v.data, v.expires_at) for v in (await bucket.get("k")).values] == [(b"new", before.expires_at)]
        await bucket.update("k", lambda _: "lasting", ttl=timedelta(0))
        assert (await bucket.get("k")).values[0].expires_at is None


@in_event_loop
async def test_a_bad_argument_stores_nothing() -> None:
    nothing: Any = None
    async with new_bucket() as bucket:
        await bucket.put("k", "a", w=3)
        with pytest.raises(TypeError, match="`change` returned None"):
            await bucket.update("k", lambda _: nothing)
        with pytest.raises(TypeError, match="str or bytes"):
            await bucket.put("k", nothing)
        with pytest.raises(TypeError, match="str or bytes"):
            await bucket.batch_put([rejoin.Item("k", "c"), rejoin.Item("k", nothing)])
        with pytest.raises(ValueError, match="negative"):
            await bucket.put("k", "c", ttl=timedelta(microseconds=-1))
        await bucket.put("k", "b", w=3)
        with pytest.raises(TypeError, match="`merge` returned None"):
            await bucket.update("k", lambda old: old or "fresh", merge=lambda _: nothing)
        assert sorted(value.data for value in (await bucket.get("k")).values) == [b"a", b"b"]


@in_event_loop
async def test_a_batch_may_be_longer_than_one_stream_takes() -> None:
    async with new_bucket(buckets_pb2.Properties(value_bytes_max=3)) as bucket:
        keys = [str(number) for number in range(300)]
        written = await bucket.batch_put([*(rejoin.Item(key, key) for key in keys), rejoin.Item("large", "four")])
        assert [type(result) for result in written] == [rejoin.Written] * 300 + [rejoin.RefusedError]
        reads = await bucket.batch_get(keys)
        assert [read.value for read in reads if isinstance(read, rejoin.Read)] == [key.encode() for key in keys]


@in_event_loop
async def test_a_node_whose_batch_broke_off_is_doubted() -> None:
    asked = []

    async def breaks(node: Any, *_: object) -> AsyncGenerator[tuple[int, str], None]:
        asked.append(node)
        yield 0, "stored"
        raise AioRpcError(StatusCode.UNAVAILABLE, Metadata(), Metadata(), "the connection broke")

    async with new_bucket() as bucket:
        first, second = await _batch.write(
            bucket._cluster, breaks, ("", ""), [kv_pb2.PutRequest(), kv_pb2.PutRequest()], _bucket._no_token, None
        )
        assert first == "stored"
        assert isinstance(second, rejoin.UnknownOutcomeError)
        assert [node.liveness.is_doubted for node in asked] == [True]


def test_a_bucket_takes_a_resolver_by_name_and_its_settings_as_arguments() -> None:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        client.create_bucket("least", resolver="max", resolver_params={"keep": "min"}, ttl=timedelta(hours=1), w=3)
        least = client.bucket("least")
        for value in ("3", "7"):
            least.put("k", value)
        (found,) = least.get("k").values
        assert found.data == b"3" and found.expires_at is not None
        with pytest.raises(TypeError, match="no argument time_out"):
            client.counter("least").increment("k", time_out=1)  # type: ignore[call-arg]


def test_a_client_works_in_forked_children_and_still_in_its_parent() -> None:
    program = Path(__file__).with_name("forking.py")
    done = subprocess.run([sys.executable, program], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr


@in_event_loop
async def test_a_watch_ends_with_its_bucket() -> None:
    async with new_bucket() as bucket, await bucket.watch() as watch:
        node = bucket._cluster.candidates(None)[0]
        await node.buckets.Remove(buckets_pb2.RemoveBucketRequest(bucket=bucket.name), wait_for_ready=True)
        with pytest.raises(rejoin.RefusedError, match="BUCKET_REMOVED"):
            async for _ in watch:
                pass


def test_an_existing_bucket_of_another_type_is_refused(recwarn: pytest.WarningsRecorder) -> None:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        name = uuid4().hex
        client.create_bucket(name, type="counter")
        client.create_bucket(name, type="counter", exist_ok=True)
        assert not [warning for warning in recwarn if name in str(warning.message)]
        with pytest.raises(rejoin.RefusedError, match=r"type='counter', not 'set'.*BUCKET_DIFFERS"):
            client.create_bucket(name, type="set", exist_ok=True)
        with pytest.raises(rejoin.RefusedError, match=r"exact=False, not True.*BUCKET_DIFFERS"):
            client.create_bucket(name, type="counter", exact=True, exist_ok=True)


def test_an_existing_bucket_names_each_given_property_that_it_lacks(recwarn: pytest.WarningsRecorder) -> None:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        name = uuid4().hex
        given: dict[str, Any] = {
            "resolver": "shopping-cart",
            "edits": False,
            "n": 3,
            "ttl": timedelta(minutes=1),
            "ack": "durable",
        }
        client.create_bucket(name, **given)
        client.create_bucket(name, **given, exact=False, exist_ok=True)
        assert not [warning for warning in recwarn if name in str(warning.message)]
        rules: list[tuple[dict[str, Any], str]] = [
            ({"type": "counter"}, "type='', not 'counter'"),
            ({"resolver": "grow-only-set"}, "resolver.plugin='shopping-cart', not 'grow-only-set'"),
            ({"validator": "cart-validator"}, "validator.plugin='', not 'cart-validator'"),
            ({"edits": True}, "edits=False, not True"),
        ]
        for options, message in rules:
            with pytest.raises(rejoin.RefusedError, match=f"{message}.*BUCKET_DIFFERS"):
                client.create_bucket(name, **options, exist_ok=True)
        others: list[tuple[dict[str, Any], str]] = [
            ({"request_ids": "shared"}, "request_ids='per-caller', not 'shared'"),
            ({"n": 2, "ttl": timedelta(0)}, "n=3, not 2; ttl_ms=60000, not 0"),
            ({"ack": "buffered"}, "ack='ACK_DURABLE', not 'ACK_BUFFERED'"),
        ]
        for options, message in others:
            with pytest.warns(UserWarning, match=message):
                client.create_bucket(name, **options, exist_ok=True)


def test_another_version_of_an_existing_buckets_type_is_a_difference(recwarn: pytest.WarningsRecorder) -> None:
    shipped = (Path(__file__).parents[3] / "plugins/bin/counter.wasm").read_bytes()
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        older = client.push_plugin(shipped)
        name = uuid4().hex
        client.create_bucket(name, type=older)
        newer = client.push_plugin(shipped.replace(older.version.encode(), b"9" + older.version[1:].encode()))
        assert newer.digest != older.digest
        client.create_bucket(name, type=older, exist_ok=True)
        assert not [warning for warning in recwarn if name in str(warning.message)]
        with pytest.warns(UserWarning, match=re.escape(f"not '{newer.name}@{newer.version}'")):
            client.create_bucket(name, type=newer, exist_ok=True)


def test_a_nodes_answer_is_not_hidden_by_a_later_silence() -> None:
    reasons = iter(["TOO_FEW_REPLICAS"])

    async def send(*_: object) -> None:
        raise rejoin.UnavailableError("failed", next(reasons, "UNREACHABLE"))

    async def check() -> None:
        async with await aio.connect(NODES, tls=TLS, timeout=10) as client:
            await client._cluster.call(Effect.READ, send, ("", ""))

    with pytest.raises(rejoin.UnavailableError) as raised:
        asyncio.run(check())
    assert raised.value.reason == "TOO_FEW_REPLICAS"


def test_closing_the_client_ends_a_loop_over_its_watch_in_another_thread() -> None:
    with ThreadPoolExecutor() as pool:
        with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
            client.create_bucket("quiet")
            client.create_bucket("quiet", exist_ok=True)
            watching = pool.submit(list, client.bucket("quiet").watch())
        assert not any(isinstance(event, rejoin.Change) for event in watching.result(60))
    with pytest.raises(RuntimeError, match="closed"):
        client.bucket("quiet").get("k")


def test_the_function_of_a_blocking_update_may_use_the_client() -> None:
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        client.create_bucket("nested")
        bucket = client.bucket("nested")
        bucket.put("source", "copied")
        bucket.update("copy", lambda _: bucket.get("source").value or b"")
        assert bucket.get("copy").value == b"copied"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_pem_files_work_as_windows_saves_them(encoding: str, tmp_path: Path) -> None:
    names = ["REJOIN_CA", "REJOIN_CERT", "REJOIN_KEY"]
    for name in names:
        (tmp_path / name).write_text(Path(os.environ[name]).read_text().strip(), encoding, newline="\r\n")
    rejoin.connect(NODES, tls=rejoin.Tls(*(tmp_path / name for name in names)), timeout=10).close()


def test_a_write_to_nodes_that_hang_ends_by_its_deadline_and_is_sent_only_after_a_sign_of_life() -> None:
    pids = [int(pid) for pid in os.environ["REJOIN_PIDS"].split(",")]
    with rejoin.connect(NODES, tls=TLS, timeout=10) as client:
        client.create_bucket("paused")
        bucket = client.bucket("paused")
        for number in range(20):  # Connects to every node.
            bucket.get(str(number))
        try:
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            time.sleep(0.1)  # Signals are asynchronous.
            with mock.patch.object(_liveness, "SIGN_OF_LIFE_S", 600), pytest.raises(rejoin.UnknownOutcomeError):
                bucket.put("k", "v", timeout=0.5)
            with pytest.raises(rejoin.UnavailableError):
                bucket.put("k", "v", timeout=0.5)
            with pytest.raises(rejoin.UnavailableError):
                bucket.get("k", timeout=0.5)
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)
