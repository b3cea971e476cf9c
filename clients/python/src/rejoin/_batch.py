"""Many gets, puts or operations over one stream, with the retry rules applied to each item.

Invariant: an item is sent again only if its own error or its token allows. An unanswered one fails as its stream does.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, TypeVar, cast

from google.protobuf.message import Message
from grpc import StatusCode
from grpc.aio import AioRpcError

from rejoin._cluster import Cluster
from rejoin._errors import Effect, Failure, RejoinError, UnknownOutcomeError, casts_doubt, may_try_another_node
from rejoin._node import Node
from rejoin._pipeline import Method
from rejoin._waiting_time import Kind
from rejoin._write import CANCELLED, Write, WriteMessage

# Each part of a batch has a stream and a deadline of its own, so that the timeout need not grow with the batch.
PART_ITEMS_MAX = 256
# A proxy counts a part as one request body, and nginx cuts that off at 1 MiB by default. A larger item goes alone.
PART_BYTES_MAX = 1_000_000

Request = TypeVar("Request", bound=Message)
Reply = TypeVar("Reply")
Stream = Callable[[Node, Sequence[Request], float], AsyncGenerator[tuple[int, Reply | Failure], None]]
"""Sends requests to a node with a timeout, and yields each reply with the index of its request."""


def stream(method: Method[Any], answer: Callable[[Request, Any], Reply]) -> Stream[Request, Reply]:
    """Sends the items as pipelined calls, and any that the pipeline does not take with the method's batch form."""

    async def send(
        node: Node, part: Sequence[Request], timeout: float
    ) -> AsyncGenerator[tuple[int, Reply | Failure], None]:
        deadline = time.monotonic() + timeout
        unsent = dict(enumerate(part))
        if pipeline := node.pipeline:
            async with contextlib.aclosing(pipeline.call_all(method, part, deadline)) as outcomes:
                async for index, outcome in outcomes:
                    request = unsent.pop(index)
                    is_error = isinstance(outcome, AioRpcError)
                    yield index, Failure.of_call(outcome) if is_error else answer(request, outcome)
        if not unsent:
            return
        if (timeout := deadline - time.monotonic()) <= 0:
            for index in unsent:
                yield index, Failure(StatusCode.DEADLINE_EXCEEDED, "the time was up", "DEADLINE", "not-stored")
            return
        indexes = list(unsent)
        call = getattr(node.kv, f"Batch{method.name}")(iter(unsent.values()), timeout=timeout, metadata=node.metadata)
        try:
            async for reply in call:
                index = indexes[reply.index]
                is_error = not reply.HasField("response")
                yield index, Failure.of_item(reply.error) if is_error else answer(part[index], reply.response)
        except GeneratorExit:
            call.cancel()
            raise

    return send


async def read(
    cluster: Cluster, stream: Stream[Request, Reply], kind: Kind, requests: Sequence[Request], timeout: float | None
) -> list[Reply | RejoinError]:
    results: list[Reply | RejoinError] = []
    for part in parts_of(requests):
        results += await _read_part(cluster, stream, kind, part, timeout)
    return results


async def write(
    cluster: Cluster,
    stream: Stream[WriteMessage, Reply],
    kind: Kind,
    requests: Sequence[WriteMessage],
    issue: Callable[[WriteMessage, Node], bytes],
    timeout: float | None,
) -> list[Reply | RejoinError]:
    results: list[Reply | RejoinError] = []
    for part in parts_of(requests):
        results += await _write_part(cluster, stream, kind, [Write(request, issue) for request in part], timeout)
    return results


def parts_of(requests: Sequence[Request]) -> Iterator[list[Request]]:
    part: list[Request] = []
    part_bytes = 0
    for request in requests:
        size_bytes = request.ByteSize()
        if part and (len(part) == PART_ITEMS_MAX or part_bytes + size_bytes > PART_BYTES_MAX):
            yield part
            part, part_bytes = [], 0
        part.append(request)
        part_bytes += size_bytes
    if part:
        yield part


async def _read_part(
    cluster: Cluster, stream: Stream[Request, Reply], kind: Kind, requests: Sequence[Request], timeout: float | None
) -> list[Reply | RejoinError]:
    settled: dict[int, Reply | RejoinError] = {}
    # The latest error of each item that a node declined, and another may take.
    declined: dict[int, RejoinError] = {}

    def record(index: int, outcome: Reply | Failure) -> None:
        result = outcome.error(Effect.READ) if isinstance(outcome, Failure) else outcome
        if isinstance(result, RejoinError) and may_try_another_node(result):
            declined[index] = result
        elif isinstance(result, RejoinError):
            settled.setdefault(index, result)
        else:
            # Two attempts of a late read may both answer. A session remembers the context of the later reply.
            settled[index] = result

    async def send(node: Node, timeout: float) -> None:
        sent = [index for index in range(len(requests)) if index not in settled]
        unanswered = dict(enumerate(sent))
        ending = _no_reply(node)
        try:
            async for position, outcome in stream(node, [requests[index] for index in sent], timeout):
                if position in unanswered:
                    record(unanswered.pop(position), outcome)
        except AioRpcError as error:
            ending = Failure.of_call(error)
        for index in unanswered.values():
            record(index, ending)
        for index in sent:
            if index not in settled:
                raise declined[index]
        # Returning would end a doubt of the node.
        if unanswered:
            raise ending.error(Effect.READ)

    try:
        await cluster.call(Effect.READ, send, kind, timeout)
    except RejoinError as error:
        return [settled.get(index, declined.get(index, error)) for index in range(len(requests))]
    return [settled[index] for index in range(len(requests))]


async def _write_part(
    cluster: Cluster,
    stream: Stream[WriteMessage, Reply],
    kind: Kind,
    writes: Sequence[Write[WriteMessage, Reply]],
    timeout: float | None,
) -> list[Reply | RejoinError]:
    async def send(node: Node, timeout: float) -> None:
        unanswered = dict(enumerate((write, write.begin(node)) for write in writes if write.may_be_sent))
        # Those that call for another attempt, or say something about the node.
        errors: list[RejoinError] = []
        ending = CANCELLED
        try:
            attempts = [attempt for _, attempt in unanswered.values()]
            async with contextlib.aclosing(stream(node, attempts, timeout)) as replies:
                async for position, outcome in replies:
                    if position not in unanswered:
                        continue
                    write, attempt = unanswered.pop(position)
                    if isinstance(outcome, Failure):
                        error = write.on_failure(attempt, node, outcome)
                        if write.result is None or (isinstance(error, UnknownOutcomeError) and error.reason):
                            errors.append(error)
                    else:
                        write.on_success(outcome)
                    # Another stream may have answered the rest.
                    if unanswered and all(other.result is not None for other in writes):
                        return
            ending = _no_reply(node)
        except AioRpcError as error:
            # The status of a stream cannot speak for the tokens of its items.
            ending = replace(Failure.of_call(error), write_token="")
        finally:
            errors += [write.on_failure(attempt, node, ending) for write, attempt in unanswered.values()]
        # Returning, or a harmless error, would end a doubt of the node.
        if errors:
            raise max(errors, key=lambda error: (casts_doubt(error), error._is_node_overloaded))

    try:
        await cluster.write(writes, send, kind, timeout)
    except RejoinError as error:
        return [write.outcome(write.declined or error) for write in writes]
    return [cast("Reply | RejoinError", write.result) for write in writes]


def _no_reply(node: Node) -> Failure:
    return Failure(StatusCode.UNKNOWN, f"{node.address} ended the batch without a reply to this item")
