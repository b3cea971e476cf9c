"""The rules that need no cluster: error classes, the bound of a session, and mistakes in the arguments of `connect`."""

from datetime import timedelta

import pytest
from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode
from grpc.aio import AioRpcError, Metadata

import rejoin
from rejoin._contexts import Contexts
from rejoin._errors import Effect, Failure
from rejoin._values import as_ttl_ms


def failure(code: StatusCode, details: bytes) -> Failure:
    return Failure.of_call(AioRpcError(code, Metadata(), Metadata(("grpc-status-details-bin", details)), "why"))


def details(reason: str, outcome: str, domain: str = "rejoin") -> bytes:
    status = status_pb2.Status()
    status.details.add().Pack(error_details_pb2.ErrorInfo(reason=reason, domain=domain, metadata={"outcome": outcome}))
    return bytes(status.SerializeToString())


@pytest.mark.parametrize(
    "attached", [b"", b"\xff", details("OUTCOME_UNKNOWN", "unknown"), details("X", "not-stored", domain="a-proxy")]
)
def test_a_write_without_proof_of_a_node_has_an_unknown_outcome(attached: bytes) -> None:
    for code in StatusCode:
        assert isinstance(failure(code, attached).error(Effect.WRITE), rejoin.UnknownOutcomeError)


@pytest.mark.parametrize(
    ("code", "reason", "expected"),
    [
        (StatusCode.UNAVAILABLE, "NOT_STORED", rejoin.UnavailableError),
        (StatusCode.DEADLINE_EXCEEDED, "DEADLINE", rejoin.UnavailableError),
        (StatusCode.RESOURCE_EXHAUSTED, "DISK_FULL", rejoin.UnavailableError),
        (StatusCode.RESOURCE_EXHAUSTED, "OVERLOADED", rejoin.UnavailableError),
        (StatusCode.RESOURCE_EXHAUSTED, "OBJECT_TOO_LARGE", rejoin.RefusedError),
        (StatusCode.FAILED_PRECONDITION, "REFUSED_BY_VALIDATOR", rejoin.RefusedError),
    ],
)
def test_a_write_that_was_not_stored_is_unavailable_only_if_another_node_may_take_it(
    code: StatusCode, reason: str, expected: type[rejoin.RejoinError]
) -> None:
    error = failure(code, details(reason, "not-stored")).error(Effect.WRITE)
    assert (type(error), error.reason) == (expected, reason)


def test_a_session_forgets_the_key_that_it_used_longest_ago() -> None:
    contexts = Contexts(2)
    for key in (b"a", b"b", b"a", b"c"):
        contexts.put("notes", key, b"seen")
    assert [contexts.get("notes", key) for key in (b"a", b"b", b"c")] == [b"seen", b"", b"seen"]


def test_a_short_time_to_live_does_not_become_for_ever() -> None:
    assert as_ttl_ms(timedelta(microseconds=1)) == 1
    assert as_ttl_ms(timedelta(0)) == 0


def test_a_token_does_not_leave_the_machine_in_plain_text() -> None:
    with pytest.raises(rejoin.RefusedError, match="plain text"):
        rejoin.connect("192.0.2.1:7001", token="secret")


def test_https_is_never_dialled_in_plain_text() -> None:
    with pytest.raises(ValueError, match="needs TLS"):
        rejoin.connect("https://127.0.0.1:7001")
