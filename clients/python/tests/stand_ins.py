"""Three servers that stand in for nodes. Each can hang, be slow, refuse, or have its open connections go silent."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
from google.rpc import error_details_pb2, status_pb2

from rejoin import aio
from rejoin.v1 import buckets_pb2, cluster_pb2, kv_pb2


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
        self._ring = ring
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
            "rejoin.v1.Cluster/Ring": lambda: self._ring.SerializeToString() + ring.SerializeToString(),
            "rejoin.v1.Buckets/Describe": buckets_pb2.DescribeBucketResponse().SerializeToString,
            "grpc.health.v1.Health/Check": bytes,
            "rejoin.v1.Kv/Get": kv_pb2.GetResponse(context=self.name.encode()).SerializeToString,
            "rejoin.v1.Kv/Put": kv_pb2.PutResponse(context=self.name.encode()).SerializeToString,
            "rejoin.v1.Kv/Changes": kv_pb2.ChangesResponse(
                cursor=self.name.encode(), collection=b"c"
            ).SerializeToString,
        }
        for path, reply in replies.items():
            service, method = path.split("/")
            handlers: dict[str, Any] = {method: grpc.unary_unary_rpc_method_handler(self._handler(method, reply))}
            server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
        handlers = {"Watch": grpc.unary_stream_rpc_method_handler(self._watch)}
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
                status = status_pb2.Status()
                info = error_details_pb2.ErrorInfo(reason=reason, domain="rejoin", metadata={"outcome": "not-stored"})
                status.details.add().Pack(info)
                code = grpc.StatusCode.NOT_FOUND if reason == "NO_SUCH_BUCKET" else grpc.StatusCode.UNAVAILABLE
                await context.abort(code, "refused", (("grpc-status-details-bin", status.SerializeToString()),))
            if method == "Get":
                await asyncio.sleep(self.delay())
            return reply()

        return handle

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


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.01)


@contextlib.asynccontextmanager
async def three_nodes() -> AsyncIterator[tuple[aio.Bucket, list[StandIn]]]:
    """A bucket whose keys all belong to n1, n2 and n3, in this order. Its client has probed each."""
    ring = cluster_pb2.RingResponse(origin="1")
    nodes = [StandIn(name, ring) for name in ("n1", "n2", "n3")]
    ring.partitions.add(nodes=[node.name for node in nodes])
    async with asyncio.timeout(120), contextlib.AsyncExitStack() as stack:
        for node in nodes:
            ring.members.add(node=node.name, address=await stack.enter_async_context(node.serving()))
        client = await stack.enter_async_context(await aio.connect(ring.members[0].address, timeout=600))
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
