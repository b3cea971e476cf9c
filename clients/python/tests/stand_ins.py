"""Three servers that stand in for nodes. Each can hang, be slow, refuse, or have its open connections go silent."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

import grpc
from google.rpc import error_details_pb2, status_pb2

from rejoin import aio
from rejoin._errors import CODES
from rejoin.v1 import buckets_pb2, cluster_pb2, kv_pb2

# Any other reason comes without a hint, as from a node of 0.5.0.
RETRY_HINTS = {"DISK_FULL": "later", "TOKEN_UNUSABLE": "later"}


@dataclass
class Attempt:
    """A write that has reached a node, and waits for the test to end it."""

    node: str
    request: kv_pb2.PutRequest | kv_pb2.DeleteRequest | kv_pb2.ApplyRequest
    headers: dict[str, str]
    timeout: float
    ending: asyncio.Future[kv_pb2.ItemError | None] = field(default_factory=asyncio.Future)

    def succeed(self) -> None:
        self.ending.set_result(None)

    def fail(self, reason: str, outcome: str = "not-stored", write_token: str = "") -> None:
        """Without a reason, the connection seems to have broken."""
        code = {"CONDITION_FAILED": 9, "NO_SUCH_BUCKET": 5}.get(reason, 14)
        error = kv_pb2.ItemError(code=code, reason=reason, outcome=reason and outcome, write_token=write_token)
        error.retry = RETRY_HINTS.get(reason, "")
        self.ending.set_result(error)


class StandIn:
    """Answers with its name. Clients reach it through a relay."""

    def __init__(self, name: str, ring: cluster_pb2.RingResponse) -> None:
        self.name = name
        self.calls: Counter[str] = Counter()
        self.connections = 0
        self.copies: list[str | None] = []
        self.hanging: set[str] = set()
        self.refusals: dict[str, str] = {}
        self.codes: dict[str, grpc.StatusCode] = {}
        self.delay: Callable[[], float] = lambda: 0
        self.properties = buckets_pb2.Properties()
        self.uses_write_tokens = True
        self.ring = ring
        # If set, writes go here and are not answered.
        self.attempts: asyncio.Queue[Attempt] | None = None
        self._silenced = 0

    def freeze(self) -> None:
        self.hanging = {"Ring", "Describe", "Check", "Get", "Put", "Changes", "Watch"}

    def silence(self) -> None:
        self._silenced = self.connections

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[str]:
        server = grpc.aio.server()
        ring = cluster_pb2.RingResponse(node=self.name)
        replies: dict[str, Callable[[], bytes]] = {
            "rejoin.v1.Cluster/Ring": lambda: self.ring.SerializeToString() + ring.SerializeToString(),
            "rejoin.v1.Buckets/Describe": lambda: buckets_pb2.DescribeBucketResponse(
                bucket=buckets_pb2.Bucket(properties=self.properties, uses_write_tokens=self.uses_write_tokens)
            ).SerializeToString(),
            "grpc.health.v1.Health/Check": bytes,
            "rejoin.v1.Kv/Get": kv_pb2.GetResponse(context=self.name.encode()).SerializeToString,
            "rejoin.v1.Kv/Put": kv_pb2.PutResponse(context=self.name.encode()).SerializeToString,
            "rejoin.v1.Kv/Delete": kv_pb2.DeleteResponse(context=self.name.encode()).SerializeToString,
            "rejoin.v1.Kv/Apply": kv_pb2.ApplyResponse(context=self.name.encode()).SerializeToString,
            "rejoin.v1.Kv/Changes": kv_pb2.ChangesResponse(
                cursor=self.name.encode(), collection=b"c"
            ).SerializeToString,
        }
        for path, reply in replies.items():
            service, method = path.split("/")
            handlers: dict[str, Any] = {method: grpc.unary_unary_rpc_method_handler(self._handler(method, reply))}
            server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
        handlers = {"Watch": grpc.unary_stream_rpc_method_handler(self._watch)}
        for method in ("Put", "Apply"):
            handlers[f"Batch{method}"] = grpc.stream_stream_rpc_method_handler(self._batch_handler(method))
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("rejoin.v1.Kv", handlers)])
        self._port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        relay = await asyncio.start_server(self._relay, "127.0.0.1", 0)
        try:
            yield f"127.0.0.1:{relay.sockets[0].getsockname()[1]}"
        finally:
            relay.close()
            await server.stop(None)

    def _handler(self, method: str, reply: Callable[[], bytes]) -> Callable[[bytes, Any], Awaitable[bytes]]:
        async def handle(request: bytes, context: Any) -> bytes:
            if method == "Get":
                self.copies.append(dict(context.invocation_metadata()).get("rejoin-copies"))
            await self._arrive(method)
            if method in self.codes:
                await context.abort(self.codes[method], "from a proxy")
            if reason := self.refusals.get(method):
                code = 5 if reason == "NO_SUCH_BUCKET" else 14
                await _abort(
                    context,
                    kv_pb2.ItemError(code=code, reason=reason, outcome="not-stored", retry=RETRY_HINTS.get(reason, "")),
                )
            if self.attempts is not None and method in ("Put", "Delete", "Apply"):
                if error := await self._hand_over(method, request, context):
                    await _abort(context, error)
                # The field has the same number in all three replies.
                return reply() + kv_pb2.PutResponse(ring_hash=self.ring.ring_hash).SerializeToString()
            if method == "Get":
                await asyncio.sleep(self.delay())
            return reply()

        return handle

    def _batch_handler(self, method: str) -> Callable[[AsyncIterator[bytes], Any], AsyncIterator[bytes]]:
        async def handle(requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
            items = [request async for request in requests]
            endings = {self._hand_over(method, item, context): index for index, item in enumerate(items)}
            try:
                while endings:
                    done, _ = await asyncio.wait(endings, return_when=asyncio.FIRST_COMPLETED)
                    for ending in sorted(done, key=endings.__getitem__):
                        error = ending.result()
                        if error and not error.reason:
                            await _abort(context, error)
                        response = {"context": self.name.encode(), "ring_hash": self.ring.ring_hash}
                        outcome = {"error": error} if error else {"response": response}
                        reply = getattr(kv_pb2, f"Batch{method}Response")(index=endings.pop(ending), **outcome)
                        yield reply.SerializeToString()
                await self._arrive("end of batch")
            finally:
                for ending in endings:
                    ending.cancel()

        return handle

    def _hand_over(self, method: str, request: bytes, context: Any) -> asyncio.Future[kv_pb2.ItemError | None]:
        assert self.attempts is not None
        decoded = getattr(kv_pb2, f"{method}Request").FromString(request)
        attempt = Attempt(self.name, decoded, dict(context.invocation_metadata()), context.time_remaining())
        self.attempts.put_nowait(attempt)
        return attempt.ending

    async def _watch(self, request: bytes, context: object) -> AsyncIterator[bytes]:
        await self._arrive("Watch")
        yield kv_pb2.WatchResponse(position=b"1").SerializeToString()
        await asyncio.Event().wait()

    async def _arrive(self, method: str) -> None:
        self.calls[method] += 1
        await until(lambda: method not in self.hanging)

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number = self.connections = self.connections + 1

        async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            with contextlib.closing(sink), contextlib.suppress(OSError):
                while data := await source.read(65536):
                    if number > self._silenced:
                        sink.write(data)

        with contextlib.suppress(asyncio.CancelledError, OSError):
            replies, requests = await asyncio.open_connection("127.0.0.1", self._port)
            await asyncio.gather(copy(reader, requests), copy(replies, writer))


async def _abort(context: Any, error: kv_pb2.ItemError) -> None:
    status = status_pb2.Status()
    if error.reason:
        metadata = {name: hint for name in ("outcome", "write_token", "retry") if (hint := getattr(error, name))}
        status.details.add().Pack(error_details_pb2.ErrorInfo(reason=error.reason, domain="rejoin", metadata=metadata))
    await context.abort(CODES[error.code], "refused", (("grpc-status-details-bin", status.SerializeToString()),))


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.01)


@contextlib.asynccontextmanager
async def three_nodes(token_time_ms: int = 0, **options: Any) -> AsyncIterator[tuple[aio.Bucket, list[StandIn]]]:
    """A bucket whose keys all belong to n1, n2 and n3, in this order. Its client has probed each."""
    ring = cluster_pb2.RingResponse(origin="1", token_time_ms=token_time_ms)
    nodes = [StandIn(name, ring) for name in ("n1", "n2", "n3")]
    ring.partitions.add(nodes=[node.name for node in nodes])
    async with asyncio.timeout(120), contextlib.AsyncExitStack() as stack:
        for process, node in enumerate(nodes, start=1):
            ring.members.add(node=node.name, address=await stack.enter_async_context(node.serving()), process=process)
        client = await stack.enter_async_context(await aio.connect(ring.members[0].address, timeout=600, **options))
        bucket = client.bucket("b")
        await bucket.get("k")
        for member in bucket._cluster.members.values():
            while await member.probe() is not True:
                pass
            member.liveness.on_answer(member.liveness.answered_at)
        for node in nodes:
            node.calls.clear()
            node.copies.clear()
        yield bucket, nodes
