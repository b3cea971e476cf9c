"""Many gets, puts or operations over one stream, with the retry rules applied to each item.

Invariant: an item is sent again only if its own error allows; an unanswered write has the outcome of its stream.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import TypeVar

from google.protobuf.message import Message
from grpc import StatusCode
from grpc.aio import AioRpcError

from rejoin._cluster import Cluster
from rejoin._errors import Effect, Failure, RejoinError, UnknownOutcomeError, casts_doubt, may_try_another_node
from rejoin._node import Node
from rejoin._waiting_time import Kind

# Each part of a batch has a stream and a deadline of its own, so that the timeout need not grow with the batch.
PART_ITEMS_MAX = 256
# A proxy counts a part as one request body, and nginx cuts that off at 1 MiB by default. A larger item goes alone.
PART_BYTES_MAX = 1_000_000

Request = TypeVar("Request", bound=Message)
Reply = TypeVar("Reply")
Stream = Callable[[Node, Sequence[Request], float], AsyncIterator[tuple[int, Reply | Failure]]]
"""Sends requests to a node with a timeout, and yields each reply with the index of its request."""


async def run(
    cluster: Cluster,
    effect: Effect,
    stream: Stream[Request, Reply],
    kind: Kind,
    requests: Sequence[Request],
    timeout: float | None,
) -> list[Reply | RejoinError]:
    results: list[Reply | RejoinError] = []
    for part in parts_of(requests):
        results += await _run_part(cluster, effect, stream, kind, part, timeout)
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


async def _run_part(
    cluster: Cluster,
    effect: Effect,
    stream: Stream[Request, Reply],
    kind: Kind,
    requests: Sequence[Request],
    timeout: float | None,
) -> list[Reply | RejoinError]:
    settled: dict[int, Reply | RejoinError] = {}
    # The latest error of each item that a node declined, and another may take.
    declined: dict[int, RejoinError] = {}

    def record(index: int, outcome: Reply | Failure) -> None:
        result = outcome.error(effect) if isinstance(outcome, Failure) else outcome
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
        ending = Failure(StatusCode.UNKNOWN, f"{node.address} ended the batch without a reply to this item")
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
            raise ending.error(effect)
        for index in sent:
            if isinstance(result := settled[index], UnknownOutcomeError) and result.reason and casts_doubt(result):
                raise result

    try:
        await cluster.call(effect, send, kind, timeout)
    except RejoinError as error:
        return [settled.get(index, declined.get(index, error)) for index in range(len(requests))]
    return [settled[index] for index in range(len(requests))]
