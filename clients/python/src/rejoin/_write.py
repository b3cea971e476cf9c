"""What the attempts of one put, delete or operation have shown, and so which token the next one carries.

Sends nothing. A write is *settled* while none of its attempts is in flight or has an unknown outcome.

Invariant: an unsettled write keeps its token and fails only with `UnknownOutcomeError`. One that has a result is never
sent again.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Generic, TypeVar

from grpc import StatusCode

from rejoin._errors import (
    TOKEN_UNUSABLE,
    Effect,
    Failure,
    RejoinError,
    UnknownOutcomeError,
    may_try_another_node,
)
from rejoin._node import Node
from rejoin._tokens import AnyWrite

WriteMessage = TypeVar("WriteMessage", bound=AnyWrite)
Reply = TypeVar("Reply")

# How an attempt ends that is broken off.
CANCELLED = Failure(StatusCode.CANCELLED, "the write was not answered")


class Write(Generic[WriteMessage, Reply]):
    """`issue` returns a new token for an attempt at a node, or an empty one."""

    def __init__(self, request: WriteMessage, issue: Callable[[WriteMessage, Node], bytes]) -> None:
        self.request = request
        self.size_bytes = request.ByteSize()
        self.result: Reply | RejoinError | None = None
        self.token = b""
        # These two count only the attempts with the current token.
        self.in_flight = 0
        self.unknown: UnknownOutcomeError | None = None
        # The latest error after which another node may take the write.
        self.declined: RejoinError | None = None
        # The node that could not use the last token, and gets the write without one.
        self.unusable_at: Node | None = None
        self._issue = issue
        self._was_sent = False

    @property
    def is_settled(self) -> bool:
        return not self.in_flight and self.unknown is None

    @property
    def may_be_sent(self) -> bool:
        return self.result is None and (bool(self.token) or self.is_settled)

    def token_at(self, node: Node) -> bytes:
        """The token for an attempt that would begin now."""
        if not self.is_settled:
            return self.token
        return b"" if node is self.unusable_at else self._issue(self.request, node)

    def begin(self, node: Node) -> WriteMessage:
        """The request for one attempt. Pass it to `on_failure` unless the attempt succeeds."""
        assert self.may_be_sent
        # gRPC may not have encoded the request of an earlier attempt yet.
        attempt = copy.copy(self.request) if self._was_sent else self.request
        attempt.write_token = self.token = self.token_at(node)
        attempt.is_sole_attempt = bool(self.token) and self.is_settled
        self._was_sent = True
        self.unusable_at = None
        self.in_flight += 1
        return attempt

    def on_success(self, reply: Reply) -> None:
        if self.result is None:
            self.result = reply

    def on_failure(self, attempt: WriteMessage, node: Node, failure: Failure | RejoinError) -> RejoinError:
        """Returns the error of this attempt alone."""
        error = failure.error(Effect.WRITE) if isinstance(failure, Failure) else failure
        if self.result is not None or attempt.write_token != self.token:
            return error
        self.in_flight -= 1
        if isinstance(error, UnknownOutcomeError):
            self.unknown = error
            if not self.token:
                self.result = error
            elif error.reason == "OUTCOME_UNKNOWN":
                node.on_late()
            return error
        if isinstance(failure, Failure) and failure.write_token == "spent":
            self.token, self.in_flight, self.unknown = b"", 0, None
        if error.reason == TOKEN_UNUSABLE:
            self.unusable_at = node if self.is_settled else None
        elif may_try_another_node(error):
            self.declined = error
        else:
            self.refuse(error)
        return error

    def refuse(self, error: RejoinError) -> None:
        """Makes this the result, unless an attempt may be stored."""
        if self.result is None and self.is_settled:
            self.result = error

    def outcome(self, not_stored: RejoinError) -> Reply | RejoinError:
        """What the caller is told when no further attempt is made. `not_stored` serves if none has stored anything."""
        if self.result is not None:
            return self.result
        return not_stored if self.is_settled else self.unknown or CANCELLED.error(Effect.WRITE)
