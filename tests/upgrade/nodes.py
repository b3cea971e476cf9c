"""Runs the binary of a release: as a command, and as the nodes of a cluster on loopback.

Invariant: no node outlives its `Cluster`, or this process.
"""

import contextlib
import dataclasses
import json
import os
import random
import socket
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from email.message import Message
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
GOLDEN = ROOT / "tests/golden"
# Compiling takes most of the time, so nodes share their native code.
# These checks are about the plugins that a release has stored, not about their successors.
KEEP_PLUGINS = {"REJOIN_UPGRADE_PLUGINS": "false"}
NATIVE_CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "rejoin/native"
# Generous, for busy machines: it only keeps a failure from hanging.
WAIT_SECONDS_MAX = 120
# A restore, or the first start on old folders, compiles every plugin, and the libraries are large.
COMPILE_SECONDS_MAX = 600
# Each poll starts processes, so a long wait polls less often.
POLL_SECONDS_MIN = 0.05
POLL_SECONDS_MAX = 1.0
HAS_SIBLINGS = 300


class CheckError(Exception):
    """A command failed, or a claim does not hold."""


@dataclasses.dataclass
class Reply:
    headers: Message
    body: bytes


def require(holds: object, claim: str) -> None:
    if not holds:
        raise CheckError(claim)


def require_equal(what: str, found: object, wanted: object) -> None:
    require(found == wanted, f"{what} is {found!r}, not {wanted!r}")


def until(claim: str, holds: Callable[[], object], seconds: int = WAIT_SECONDS_MAX) -> None:
    """Waits until `holds` returns something true. A command that fails in it is tried again."""
    end = time.monotonic() + seconds
    pause = POLL_SECONDS_MIN
    while True:
        why = ""
        try:
            if holds():
                return
        except CheckError as error:
            why = f": {error}"
        require(time.monotonic() < end, f"after {seconds} s still not: {claim}{why}")
        time.sleep(pause)
        pause = min(pause * 1.3, POLL_SECONDS_MAX)


def environment(more: Mapping[str, str] | None = None) -> dict[str, str]:
    """This process's variables without the user's own settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("REJOIN_")} | dict(more or {})


def execute(
    binary: Path, *words: str, cwd: Path | None = None, variables: Mapping[str, str] | None = None, stdin: str = ""
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [binary, *words],
        cwd=cwd,
        env=environment(variables),
        input=stdin,
        capture_output=True,
        text=True,
        timeout=COMPILE_SECONDS_MAX,
        check=False,
    )


def latest_release() -> str:
    """Its commit, which names its folder in tests/golden."""
    return (GOLDEN / "releases.txt").read_text().splitlines()[-1].split()[0]


def free_addresses(count: int) -> list[str]:
    """Outgoing connections take their ports on 127.0.0.1, so on another address a stopped node keeps its own."""
    host = "127." + ".".join(str(random.randint(1, 254)) for _ in range(3))
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((host, 0))) for _ in range(count)]
        return [f"{host}:{each.getsockname()[1]}" for each in sockets]


def fetch(url: str, method: str = "GET", body: bytes | None = None, headers: Mapping[str, str] | None = None) -> Reply:
    request = urllib.request.Request(url, body, dict(headers or {}), method=method)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(request, timeout=WAIT_SECONDS_MAX) as response:
            return Reply(response.headers, response.read())
    except urllib.error.HTTPError as error:
        if error.code == HAS_SIBLINGS:
            return Reply(error.headers, error.read())
        raise CheckError(f"{method} {url} has status {error.code}: {error.read()[:500]!r}") from error
    except OSError as error:
        raise CheckError(f"{method} {url} fails: {error}") from error


@dataclasses.dataclass
class Node:
    name: str
    folder: Path
    client: str
    peer: str
    metrics: str
    # The release whose command line talks to the node.
    command: Path
    process: subprocess.Popen[bytes] | None = None
    # For the node, and for the commands that talk to it.
    variables: Mapping[str, str] = dataclasses.field(default_factory=dict)

    @property
    def config(self) -> Path:
        return self.folder / f"{self.name}.toml"

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    def start(self, binary: Path, variables: Mapping[str, str] | None = None) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [binary, "serve", "--with-parent", "--config", self.config],
                cwd=self.folder,
                env=environment(
                    {"REJOIN_NATIVE_CACHE": str(NATIVE_CACHE), **KEEP_PLUGINS, **self.variables, **(variables or {})}
                ),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait_until_up(self) -> None:
        def has_answered_or_ended() -> bool:
            return self.process is None or self.process.poll() is not None or bool(self.ask("cluster status"))

        until(f"{self.name} answers", has_answered_or_ended)
        require(self.process and self.process.poll() is None, f"{self.name} did not start")

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            status = self.process.wait(WAIT_SECONDS_MAX)
            self.process = None
            require(status == 0, f"{self.name} stopped with status {status}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def run(self, line: str, *more: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command line, split at spaces, against this node."""
        options = ["--json", "--server", f"http://{self.client}", "--timeout=30s"]
        words = [*options, *line.split(), *more]
        return execute(self.command, *words, cwd=self.folder, variables=self.variables, stdin=stdin)

    def lines(self, line: str, *more: str, stdin: str = "") -> list[Any]:
        done = self.run(line, *more, stdin=stdin)
        require(done.returncode == 0, f"`{line}` at {self.name} exits {done.returncode}: {done.stderr.strip()}")
        return [json.loads(printed) for printed in done.stdout.splitlines()]

    def ask(self, line: str, *more: str, stdin: str = "") -> Any:
        """The last line that a command prints."""
        return self.lines(line, *more, stdin=stdin)[-1]

    def texts(self, bucket: str, key: str, options: str = "") -> list[str]:
        """The values that a get shows, sorted."""
        done = self.run(f"get {bucket} {key} {options}")
        require(done.stdout, f"`get {bucket} {key}` at {self.name} exits {done.returncode}: {done.stderr.strip()}")
        return sorted(each["value"] for each in json.loads(done.stdout)["values"])

    def require_refused(self, line: str, argument: str, *reasons: str) -> None:
        done = self.run(line, argument)
        holds = done.returncode != 0 and all(reason in done.stderr for reason in reasons)
        require(holds, f"`{line} {argument[:100]}` should fail with {reasons}, and gives: {done.stdout}{done.stderr}")

    def push(self, name: str, source: str) -> Any:
        (self.folder / f"{name}.js").write_text(source)
        return self.ask(f"plugin push {name}.js")

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Reply:
        """Sends a request for a path below `/v1/buckets/`. An underscore in a header's name stands for a hyphen."""
        named = {name.replace("_", "-"): value for name, value in headers.items() if value}
        return fetch(f"http://{self.client}/v1/buckets/{path}", method, body, {"Rejoin-Timeout": "30s", **named})

    def http(self, path: str, *, put: bytes | None = None, request_id: str = "") -> bytes:
        """Gets or puts a path, for what the command line lacks, such as page tokens."""
        return self.request("GET" if put is None else "PUT", path, put, idempotency_key=request_id).body


class Cluster:
    """Nodes `n1`, `n2`, ... in one folder."""

    def __init__(self, folder: Path, size: int, command: Path) -> None:
        folder.mkdir(exist_ok=True)
        addresses = free_addresses(3 * size)
        self.folder = folder
        self.nodes = [
            Node(
                f"n{index + 1}", folder, addresses[index], addresses[size + index], addresses[2 * size + index], command
            )
            for index in range(size)
        ]

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        for node in self.nodes:
            node.kill()
            if error and node.log.exists():
                print(f"--- {node.name} logged:", *node.log.read_text(errors="replace").splitlines()[-20:], sep="\n")

    def configure(self, engine: str, *, partitions: int = 8, zones: int = 0) -> None:
        """Writes the configuration files. Nodes take the zones in turns."""
        # Without reaping, what the merge log and the tombstones hold stays, however old it is.
        times = {"probe": 250, "hint_retry": 500, "foreground_p99": 3000, "reap_interval": 0}
        settings = "".join(f'{name} = "{ms}ms"\n' for name, ms in times.items())
        members = ""
        for index, node in enumerate(self.nodes):
            members += f'\n[[members]]\nnode = "{node.name}"\npeer = "{node.peer}"\n'
            if zones:
                members += f'zone = "z{index % zones}"\n'
        for node in self.nodes:
            node.config.write_text(
                f'node = "{node.name}"\ndata = "{node.name}"\nstorage = "{engine}"\ninsecure = true\n'
                f'client = "{node.client}"\npeer = "{node.peer}"\nmetrics = "{node.metrics}"\n'
                f"partitions = {partitions}\nshards = 1\n{settings}{members}"
            )

    def running(self) -> Iterator[Node]:
        return (node for node in self.nodes if node.process)

    def start(self, binary: Path, count: int | None = None) -> None:
        """Starts those of the first `count` nodes that do not run yet."""
        for node in self.nodes[:count]:
            if not node.process:
                node.start(binary)
        for node in self.running():
            node.wait_until_up()
        self.settle()

    def settle(self) -> None:
        """Waits until the running nodes reach each other, know the same, and have compiled their plugins."""

        def is_settled() -> bool:
            statuses = [node.ask("cluster status") for node in self.running()]
            names = {status["node"] for status in statuses}
            for status in statuses:
                peers = [peer for peer in status["peers"] if peer["is_connected"] and not peer["is_suspected"]]
                if names - {peer["node"] for peer in peers} != {status["node"]}:
                    return False
            if len({(status["metadata_hash"], status["ring_hash"]) for status in statuses}) != 1:
                return False
            return all(plugin["is_ready"] for node in self.running() for plugin in node.lines("plugin list"))

        until("the nodes are connected and agree", is_settled, COMPILE_SECONDS_MAX)
