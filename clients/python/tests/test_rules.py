"""The rules that need no cluster: error classes, the bound of a session, and mistakes in the arguments of `connect`."""

import json
import socket
from datetime import timedelta
from pathlib import Path

import pytest
from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode
from grpc.aio import AioRpcError, Metadata

import rejoin
from rejoin._contexts import Contexts
from rejoin._errors import Effect, Failure, casts_doubt, may_try_another_node
from rejoin._values import as_ttl_ms
from rejoin.v1 import kv_pb2

RETRIES = (Path(__file__).parents[2] / "conformance/retries.jsonl").read_text().splitlines()


def failure(code: StatusCode, details: bytes) -> Failure:
    return Failure.of_call(AioRpcError(code, Metadata(), Metadata(("grpc-status-details-bin", details)), "why"))


def details(reason: str, outcome: str, domain: str = "rejoin", **hints: str) -> bytes:
    status = status_pb2.Status()
    metadata = {"outcome": outcome, **hints}
    status.details.add().Pack(error_details_pb2.ErrorInfo(reason=reason, domain=domain, metadata=metadata))
    return bytes(status.SerializeToString())


@pytest.mark.parametrize(
    "attached", [b"", b"\xff", details("OUTCOME_UNKNOWN", "unknown"), details("X", "not-stored", domain="a-proxy")]
)
def test_a_write_without_proof_of_a_node_has_an_unknown_outcome(attached: bytes) -> None:
    for code in StatusCode:
        assert isinstance(failure(code, attached).error(Effect.WRITE), rejoin.UnknownOutcomeError)


def decision(error: rejoin.RejoinError) -> str:
    if may_try_another_node(error):
        return "next-then-refused" if isinstance(error, rejoin.RefusedError) else "next"
    return {rejoin.RefusedError: "refused", rejoin.UnavailableError: "unavailable"}.get(type(error), "unknown-outcome")


@pytest.mark.parametrize("line", RETRIES)
def test_the_nodes_hint_decides_a_retry(line: str) -> None:
    row = json.loads(line)
    code, hint = StatusCode[row["code"]], {"retry": row["retry"]} if "retry" in row else {}
    item = kv_pb2.ItemError(code=code.value[0], reason=row["reason"], outcome=row["outcome"], **hint)
    for failed in (failure(code, details(row["reason"], row["outcome"], **hint)), Failure.of_item(item)):
        for effect, expected in ((Effect.READ, row["read"]), (Effect.WRITE, row["write"])):
            error = failed.error(effect)
            assert (decision(error), casts_doubt(error), error.reason) == (expected, row["doubts_node"], row["reason"])


def test_a_session_forgets_the_key_that_it_used_longest_ago() -> None:
    contexts = Contexts(2)
    for key in (b"a", b"b", b"a", b"c"):
        contexts.put("notes", key, b"seen")
    assert [contexts.get("notes", key) for key in (b"a", b"b", b"c")] == [b"seen", b"", b"seen"]


def test_a_short_time_to_live_does_not_become_for_ever() -> None:
    assert as_ttl_ms(timedelta(microseconds=1)) == 1
    assert as_ttl_ms(timedelta(0)) == 0


def test_a_token_does_not_leave_the_machine_in_plain_text() -> None:
    with socket.create_server(("127.0.0.1", 0)) as own, pytest.raises(rejoin.RefusedError, match="plain text"):
        # This address leads to the listener, but does not count as loopback.
        rejoin.connect(f"0.0.0.0:{own.getsockname()[1]}", token="secret")


def test_https_is_never_dialled_in_plain_text() -> None:
    with socket.create_server(("127.0.0.1", 0)) as own, pytest.raises(ValueError, match="needs TLS"):
        rejoin.connect(f"https://127.0.0.1:{own.getsockname()[1]}")
