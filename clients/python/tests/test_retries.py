"""The retry budget and the warning about another cluster, against a server that refuses every get."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
from google.rpc import error_details_pb2, status_pb2

import rejoin.aio
from rejoin import _request
from rejoin._retry_budget import RetryBudget
from rejoin.v1.cluster_pb2 import Member, RingResponse


class RefusingNode:
    def __init__(self, reason: str) -> None:
        self.gets = 0
        self._status = status_pb2.Status(code=grpc.StatusCode.UNAVAILABLE.value[0])
        info = error_details_pb2.ErrorInfo(reason=reason, domain="rejoin", metadata={"outcome": "not-stored"})
        self._status.details.add().Pack(info)

    @contextlib.asynccontextmanager
    async def bucket(self) -> AsyncIterator[rejoin.aio.Bucket]:
        async def ring(request: bytes, context: object) -> bytes:
            return RingResponse(members=[Member(node="n1")], origin="1").SerializeToString()

        server = grpc.aio.server()
        for service, method, handler in (("Cluster", "Ring", ring), ("Kv", "Get", self._get)):
            handlers: dict[str, Any] = {method: grpc.unary_unary_rpc_method_handler(handler)}
            server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"rejoin.v1.{service}", handlers)])
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        try:
            async with await rejoin.aio.connect(f"127.0.0.1:{port}", timeout=60) as client:
                yield client.bucket("b")
        finally:
            await server.stop(None)

    async def _get(self, request: bytes, context: "grpc.aio.ServicerContext[bytes, bytes]") -> None:
        self.gets += 1
        details = (("grpc-status-details-bin", self._status.SerializeToString()),)
        await context.abort(grpc.StatusCode.UNAVAILABLE, "refused", details)


@pytest.fixture(autouse=True)
def only_the_longest_pause_takes_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_request, "backoff", lambda attempt: 3600 if attempt >= _request.ATTEMPTS_MAX else 0)


def test_the_reserve_is_bounded_and_ten_requests_earn_one_retry() -> None:
    budget = RetryBudget()
    for requests, retries in ((5000, 100), (9, 0), (21, 3)):
        for _ in range(requests):
            budget.on_request()
        assert len(list(iter(budget.try_spend, False))) == retries


def test_without_a_budget_an_overloaded_request_fails_if_it_cannot_wait() -> None:
    async def run() -> None:
        node = RefusingNode("OVERLOADED")
        async with node.bucket() as bucket:
            for _ in range(9):
                with pytest.raises(rejoin.UnavailableError, match="OVERLOADED"):
                    await bucket.get("k")
        assert 100 < node.gets <= 100 + 9

    asyncio.run(run())


def test_an_address_of_another_cluster_is_reported_once(caplog: pytest.LogCaptureFixture) -> None:
    async def run() -> None:
        node = RefusingNode("WRONG_CLUSTER")
        async with node.bucket() as bucket:
            with pytest.raises(rejoin.UnavailableError, match="WRONG_CLUSTER"):
                await bucket.get("k")
        assert node.gets > 1

    asyncio.run(run())
    assert caplog.text.count("leads to a node of another cluster") == 1
