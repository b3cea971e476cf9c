"""The errors of requests, and the rules that turn a failed attempt into one.

Sends nothing and keeps no time.

Invariant: an attempt to write gets an error other than `UnknownOutcomeError` only with proof that it stored nothing.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass

from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode
from grpc.aio import AioRpcError, Metadata

from rejoin.v1 import kv_pb2

# Another node may know the bucket, if the bucket is new or this node has just started.
NO_SUCH_BUCKET = "NO_SUCH_BUCKET"
# The node belongs to another cluster than the client's, and counts as one that cannot be reached.
WRONG_CLUSTER = "WRONG_CLUSTER"
# The node is healthy, and may take the write without a token.
TOKEN_UNUSABLE = "TOKEN_UNUSABLE"

CODES = {code.value[0]: code for code in StatusCode}
_REQUEST_AT_FAULT = {
    StatusCode.INVALID_ARGUMENT,
    StatusCode.NOT_FOUND,
    StatusCode.FAILED_PRECONDITION,
    StatusCode.PERMISSION_DENIED,
    StatusCode.UNAUTHENTICATED,
    StatusCode.UNIMPLEMENTED,
}


class RejoinError(Exception):
    """A request failed. `reason` is the node's word for the cause, such as `NO_SUCH_BUCKET`; it may be empty."""

    _advice = ""
    # The reason alone does not tell: the client also reports `OVERLOADED` when its own request slots are taken.
    _is_node_overloaded = False
    # What a node has said about another attempt. Empty if the error is not a node's.
    _retry = ""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message, reason)
        self.message = message
        self.reason = reason

    def __str__(self) -> str:
        return f"{self.message} ({self.reason}){self._advice}" if self.reason else f"{self.message}{self._advice}"


class RefusedError(RejoinError):
    """The request is at fault. Nothing was stored, and the same request will be refused again."""


class UnavailableError(RejoinError):
    """No node could serve the request before its deadline. Nothing was stored; a retry is safe."""

    _advice = "; nothing was stored, a retry is safe"


class UnknownOutcomeError(RejoinError):
    """The write may be stored, now or later. Sending it again as a new request would be a second write."""

    _advice = (
        "; the write may be stored, even after a get has missed it:"
        " repeat it only with the same request id, or if a second write does no harm"
    )

    request_id: bytes | None = None
    """That of an operation. Passing it to another attempt counts once in an `exact` bucket, and elsewhere only if the
    coordinator still has the receipt of the first."""


class SiblingsError(RejoinError):
    """One value was asked for, and the key has several. Nothing was stored."""

    _advice = "; use `Read.values`, pass `merge` to `update`, or bind a resolver to the bucket"


class Effect(enum.Enum):
    """What sending a request twice would do."""

    READ = "nothing"
    FEED = "nothing, but the request may wait at a node, and so is never late"
    UPLOAD = "nothing, but it costs too much to send it again just because it is late"
    WRITE = "a second write"


@dataclass(frozen=True)
class Failure:
    """How an attempt ended. The fields after `message` are empty unless a node gave them."""

    code: StatusCode
    message: str
    reason: str = ""
    outcome: str = ""
    write_token: str = ""
    retry: str = ""

    @classmethod
    def of_call(cls, error: AioRpcError) -> Failure:
        info = _error_info(error)
        hints = (info.metadata.get(name, "") for name in ("outcome", "write_token", "retry"))
        return cls(error.code(), error.details() or error.code().name, info.reason, *hints)

    @classmethod
    def of_item(cls, error: kv_pb2.ItemError) -> Failure:
        code = CODES.get(error.code, StatusCode.UNKNOWN)
        return cls(code, error.message, error.reason, error.outcome, error.write_token, error.retry)

    def blames_request(self) -> bool:
        return self.code in _REQUEST_AT_FAULT

    def error(self, effect: Effect) -> RejoinError:
        if effect is Effect.WRITE and self.outcome != "not-stored" and not self.write_token:
            return self.as_error(UnknownOutcomeError)
        is_refused = self._retry_hint() == "no" if self.reason else self.blames_request()
        return self.as_error(RefusedError if is_refused else UnavailableError)

    def as_error(self, kind: type[RejoinError]) -> RejoinError:
        error = kind(self.message, self.reason)
        error._is_node_overloaded = self.reason == "OVERLOADED" and kind is not UnknownOutcomeError
        error._retry = self._retry_hint()
        return error

    def _retry_hint(self) -> str:
        if self.retry or not self.reason:
            return self.retry
        # A node of 0.5.0 gives none.
        if self.code is StatusCode.DEADLINE_EXCEEDED or self.reason == "OVERLOADED":
            return "later"
        return "elsewhere" if self.code in (StatusCode.UNAVAILABLE, StatusCode.INTERNAL) else "no"


def call_error(code: StatusCode, message: str, details: bytes | None = None) -> AioRpcError:
    """The error that gRPC's own channel raises for a call with this status."""
    return AioRpcError(code, Metadata(), Metadata(("grpc-status-details-bin", details or b"")), message)


def unsent_error(message: str) -> AioRpcError:
    """The error of a call that is known to have reached no node."""
    status = status_pb2.Status()
    info = error_details_pb2.ErrorInfo(reason="UNREACHABLE", domain="rejoin", metadata={"outcome": "not-stored"})
    status.details.add().Pack(info)
    return call_error(StatusCode.UNAVAILABLE, message, status.SerializeToString())


def is_answer(error: RejoinError) -> bool:
    """Whether a node of the client's cluster has named a cause, and not just been silent or late."""
    return error.reason not in ("", "UNREACHABLE", "DEADLINE", WRONG_CLUSTER)


def casts_doubt(error: RejoinError) -> bool:
    """Whether the next request had better go to another node."""
    return error._retry == "elsewhere" if error._retry else not is_answer(error)


def may_try_another_node(error: RejoinError) -> bool:
    # The caller has asked to hear of it, not to wait for that node.
    if error.reason == "FIRST_PRIMARY_UNREACHABLE":
        return False
    return isinstance(error, UnavailableError) or (isinstance(error, RefusedError) and error.reason == NO_SUCH_BUCKET)


def _error_info(error: AioRpcError) -> error_details_pb2.ErrorInfo:
    """The details that a node attached; empty if there are none, or if something else, such as a proxy, wrote them."""
    info = error_details_pb2.ErrorInfo()
    encoded = (error.trailing_metadata() or {}).get("grpc-status-details-bin")
    try:
        for detail in status_pb2.Status.FromString(encoded).details if isinstance(encoded, bytes) else ():
            if detail.Unpack(info) and info.domain == "rejoin":
                return info
    except DecodeError:
        pass
    return error_details_pb2.ErrorInfo()
