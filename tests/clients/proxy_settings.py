"""Runs clients behind one address of HAProxy or nginx, with settings that spare unary calls and can hurt a stream.

usage: proxy_settings.py [--unary] [--only TEXT] LANGUAGE=ADAPTER ...

All clients write at the same time. --unary turns pipelining off, to show that unary calls meet the same expectations.
--only selects the cases whose name has that text.

Invariant: an acknowledged put is stored once, and one of unknown outcome at most once.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import re
import shlex
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "clients/conformance"))
from adapter_process import Adapter, Json, Mismatch, await_condition  # noqa: E402
from cluster import Cluster, exit_on_sigterm  # noqa: E402
from reverse_proxy import HaProxy, Nginx, ReverseProxy  # noqa: E402

USER_AGENTS = {
    "python": "grpc-python-asyncio",
    "grpclib": "grpc-python-grpclib",
    "typescript": "connect-es",
    "go": "grpc-go",
    "rust": "tonic",
}
# The transport of Python's forked and gevent workers makes only unary calls.
UNARY_CLIENTS = {"grpclib"}
WRITERS = 6
# The writers of a client put together at this interval, which bounds the load and keeps their calls concurrent.
ROUND_S = 0.04
CALL_TIMEOUT_MS = 5_000
# How long writers may take to finish a step. It is long, because the machine may be busy.
STEP_S_MAX = 60
# The proxies' timeouts: shorter than anyone would configure, so that a case takes seconds.
PROXY_TIMEOUT_S = 4
# So many puts must be missing from a proxy's log of unary calls: more than HAProxy fails to log when it is reloaded.
PIPELINED_PUTS_MIN = 50


class Client:
    """One client with its writers, which put new keys."""

    def __init__(self, language: str, adapter: Adapter, name: str, value_bytes: int) -> None:
        self.language = language
        self.acknowledged: list[str] = []
        self.failed: dict[str, Json] = {}
        self._adapter = adapter
        self._name = name
        self._value_bytes = value_bytes
        self._keys = (f"{language}-{number}" for number in itertools.count())

    def call(self, op: str, **fields: object) -> Json:
        return self._adapter.call({"op": op, "client": self._name, "bucket": self._name, **fields})

    def write_until(self, is_stopped: threading.Event) -> None:
        with ThreadPoolExecutor(WRITERS) as pool:
            while not is_stopped.is_set():
                list(pool.map(self._put, itertools.islice(self._keys, WRITERS)))
                is_stopped.wait(ROUND_S)

    def check_stored(self) -> None:
        reply = self.call("scan", prefix=self.language, page_size=100)
        if "error" in reply:
            raise Mismatch(f"{self.language}: the scan failed: {reply}")
        versions = {item["key"]: len(item["values"]) for item in reply["items"]}
        for key in self.acknowledged:
            if versions.get(key) != 1:
                raise Mismatch(f"{self.language}: {key} was acknowledged, and has {versions.get(key, 0)} versions")
        for key, error in self.failed.items():
            if versions.get(key, 0) > (error["error"] == "unknown-outcome"):
                raise Mismatch(f"{self.language}: {key} has {versions[key]} versions after {error}")

    def _put(self, key: str) -> None:
        reply = self.call("put", key=key, value="v" * self._value_bytes)
        if "error" in reply:
            self.failed[key] = reply
        else:
            self.acknowledged.append(key)


@dataclass
class Scene:
    """What a case acts on."""

    cluster: Cluster
    proxy: ReverseProxy
    clients: list[Client]

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        is_stopped = threading.Event()
        with ThreadPoolExecutor(len(self.clients)) as pool:
            running = [pool.submit(client.write_until, is_stopped) for client in self.clients]
            try:
                yield
            finally:
                is_stopped.set()
            for writer in running:
                writer.result()

    def await_puts(self, count: int = 120) -> None:
        before = {client: len(client.acknowledged) for client in self.clients}
        deadline = time.monotonic() + STEP_S_MAX
        while short := [client for client in self.clients if len(client.acknowledged) < before[client] + count]:
            if time.monotonic() > deadline:
                stored = {client.language: len(client.acknowledged) - before[client] for client in short}
                raise Mismatch(f"of {count} puts, only these were stored in {STEP_S_MAX} s: {stored}")
            time.sleep(0.05)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        self.cluster.send_signal(signal.SIGSTOP, "n1")
        try:
            yield
        finally:
            self.cluster.send_signal(signal.SIGCONT, "n1")


def write(scene: Scene) -> None:
    with scene.writing():
        scene.await_puts(300)


def write_slowly_after_a_pause(scene: Scene) -> None:
    """The puts take far less than the proxy's timeout, but end later than that after the last traffic."""
    with scene.writing():
        scene.await_puts()
    time.sleep(PROXY_TIMEOUT_S - 0.7)
    with contextlib.ExitStack() as fault:
        fault.enter_context(scene.frozen())
        with scene.writing():
            time.sleep(1.4)
            fault.close()
            scene.await_puts(WRITERS)


def reload(scene: Scene) -> None:
    with scene.writing():
        scene.await_puts()
        scene.proxy.reload()
        time.sleep(PROXY_TIMEOUT_S - 0.7)
        # So that puts are in flight when the old workers are ended.
        with scene.frozen():
            time.sleep(1.4)
        scene.await_puts(WRITERS)


def put_batches(scene: Scene) -> None:
    for client in scene.clients:
        keys = [f"{client.language}-{number}" for number in range(30)]
        reply = client.call("batch_put", items=[{"key": key, "value": "v" * 50_000} for key in keys])
        for key, result in zip(keys, reply["results"], strict=True):
            if "error" in result:
                client.failed[key] = result
            else:
                client.acknowledged.append(key)


def save_large_documents(scene: Scene) -> None:
    """A save has the document twice, which is more than nginx takes by default."""
    bucket = "large-documents"
    scene.clients[0].call("create_bucket", bucket=bucket, edits=True)
    await_condition("the bucket", lambda: "error" not in scene.clients[0].call("get", bucket=bucket, key="k", r=3))
    for client in scene.clients:
        key = client.language
        for reply in (
            client.call("put", bucket=bucket, key=key, value=json.dumps({"text": "v" * 550_000})),
            client.call("open", bucket=bucket, key=key, document="large"),
            client.call("edit", document="large", set={"title": "saved"}, method="save"),
        ):
            if "error" in reply:
                raise Mismatch(f"{client.language}: a large document was not saved: {reply}")


def watch_across_a_timeout(scene: Scene) -> None:
    for client in scene.clients:
        if "error" in (reply := client.call("watch", watch=scene.proxy.name, prefix="watched")):
            raise Mismatch(f"{client.language}: the watch did not start: {reply}")
    write_slowly_after_a_pause(scene)
    time.sleep(PROXY_TIMEOUT_S + 0.5)
    scene.clients[0].call("put", key="watched", value="v")
    for client in scene.clients:
        if (event := client.call("next", watch=scene.proxy.name)).get("key") != "watched":
            raise Mismatch(f"{client.language}: the watch reported {event}")


@dataclass(frozen=True)
class Case:
    name: str
    proxy: type[ReverseProxy]
    run: Callable[[Scene], None]
    settings: str = ""
    main_settings: str = ""
    must_pipeline: bool = True
    value_bytes: int = 10


T = f"{PROXY_TIMEOUT_S}s"
DEFAULT_BODY_SIZE = "client_max_body_size 1m;"
CASES = [
    Case("idle timeouts", HaProxy, watch_across_a_timeout, f"timeout client {T}\ntimeout server {T}"),
    Case(
        "idle timeouts",
        Nginx,
        watch_across_a_timeout,
        f"grpc_read_timeout {T}; grpc_send_timeout {T}; client_body_timeout {T}; send_timeout {T};",
    ),
    Case("reload", HaProxy, reload, main_settings=f"hard-stop-after {T}"),
    Case("reload", Nginx, reload, main_settings=f"worker_shutdown_timeout {T};"),
    Case("default body size", Nginx, write, DEFAULT_BODY_SIZE, value_bytes=10_000),
    Case("body size of 100k", Nginx, write, "client_max_body_size 100k;", value_bytes=2_000),
    Case("body size of 8k", Nginx, write, "client_max_body_size 8k;", must_pipeline=False, value_bytes=500),
    Case("batch over the default body size", Nginx, put_batches, DEFAULT_BODY_SIZE, must_pipeline=False),
    Case("large document", Nginx, save_large_documents, must_pipeline=False),
    # A client whose first stream meets a GOAWAY stays unary for a while.
    Case("short-lived connections", Nginx, write, "keepalive_requests 50; keepalive_time 1s;", must_pipeline=False),
    Case("refused stream", HaProxy, write, "http-request deny if { path_sub Pipeline }", must_pipeline=False),
    Case("refused stream", Nginx, write, "location /rejoin.v1.Pipeline { return 404; }", must_pipeline=False),
    Case("buffered requests", HaProxy, write, "option http-buffer-request", must_pipeline=False),
]


def run_case(case: Case, cluster: Cluster, adapters: dict[str, Adapter], pipelining: bool) -> list[str]:
    """Returns what went wrong."""
    name = f"case-{CASES.index(case)}"
    clients = [Client(language, adapter, name, case.value_bytes) for language, adapter in adapters.items()]
    proxy = case.proxy(
        [cluster.nodes["n1"]],
        port=cluster.nodes["n1"].advertised_port,
        settings=case.settings,
        main_settings=case.main_settings,
    )
    problems = []
    with contextlib.closing(proxy):
        try:
            connect(clients, cluster.urls[0], pipelining)
            case.run(Scene(cluster, proxy, clients))
            for client in clients:
                client.check_stored()
        except Mismatch as error:
            problems.append(str(error))
        log = proxy.log()
    for client in clients:
        unary = len(re.findall(rf"{USER_AGENTS[client.language]}.*/rejoin\.v1\.Kv/Put ", log))
        stored, failed = len(client.acknowledged), len(client.failed)
        print(f"      {client.language}: {stored} puts stored, {failed} failed, {unary} unary", flush=True)
        if failed:
            problems.append(f"{client.language}: {failed} puts failed, such as {next(iter(client.failed.items()))}")
        must_pipeline = pipelining and case.must_pipeline and client.language not in UNARY_CLIENTS
        if must_pipeline and not 0 < unary <= stored + failed - PIPELINED_PUTS_MIN:
            problems.append(f"{client.language}: the log does not show that it began to pipeline")
    return problems


def connect(clients: list[Client], url: str, pipelining: bool) -> None:
    for client in clients:
        reply = client.call("connect", nodes=[url], timeout_ms=CALL_TIMEOUT_MS, pipelining=pipelining)
        if "error" in reply:
            raise Mismatch(f"{client.language} did not connect: {reply}")
    clients[0].call("create_bucket")
    await_condition("all nodes to know the bucket", lambda: "error" not in clients[0].call("get", key="k", r=3))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--unary", action="store_true")
    parser.add_argument("--only", default="")
    parser.add_argument("adapters", nargs="+")
    arguments = parser.parse_args()
    exit_on_sigterm()
    cases = [case for case in CASES if arguments.only in f"{case.proxy.name}: {case.name}"]
    if not cases:
        parser.error(f"no case has {arguments.only!r} in its name")
    cluster = Cluster(proxied=True, has_probes=True)
    for node in cluster.nodes.values():
        node.advertised_port = cluster.nodes["n1"].advertised_port
    failed = 0
    with cluster, contextlib.ExitStack() as running:
        adapters = {
            language: running.enter_context(contextlib.closing(Adapter(shlex.split(command))))
            for language, _, command in (adapter.partition("=") for adapter in arguments.adapters)
        }
        for case in cases:
            print(f"case  {case.proxy.name}: {case.name}", flush=True)
            problems = run_case(case, cluster, adapters, not arguments.unary)
            for problem in problems:
                print(f"FAIL  {problem}", flush=True)
            failed += bool(problems)
    print(f"{len(cases) - failed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
