#!/usr/bin/env python3
"""A real three-node cluster for the tests of clients. Each node is a process that can be killed and started again.

usage: cluster.py [--tls] COMMAND [ARGUMENT ...]

Runs the command against a new cluster, removes the cluster, and exits with the command's status. The command finds
the nodes' URLs in REJOIN_NODES and their process ids in REJOIN_PIDS, both separated by commas. With --tls it also gets
REJOIN_CA, REJOIN_TOKEN (an administrator's), and REJOIN_CERT and REJOIN_KEY (a client certificate of the same caller).
REJOIN_APPLICATION_TOKEN, REJOIN_READER_TOKEN and REJOIN_WRITER_TOKEN are those of the other CALLERS.

The binary is $REJOIN, or `rejoin` on the PATH. Needs only Python's standard library.

Invariant: nodes listen on loopback only, and no process or file outlives the `with` block.
"""

from __future__ import annotations

import hashlib
import json
import os
import random
import secrets
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# As `rejoin dev` has it, so that each plugin is compiled once.
NATIVE_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "rejoin/native"
NAMES = ("n1", "n2", "n3")
START_TIMEOUT_S = 120
# Below the ports that the kernel gives to outgoing connections, so that the port of a killed node stays free.
PORTS = range(10_000, 30_000)
# The callers of a secured cluster: the name, the variable that holds the token, and the rights.
CALLERS = (
    ("tester", "REJOIN_TOKEN", "admin = true"),
    ("application", "REJOIN_APPLICATION_TOKEN", 'grants = [{ bucket = "*", may = ["read", "write"] }]'),
    ("reader", "REJOIN_READER_TOKEN", 'grants = [{ bucket = "app-*", may = ["read"] }]'),
    ("writer", "REJOIN_WRITER_TOKEN", 'grants = [{ bucket = "app-*", may = ["write"] }]'),
)
# Runs side by side must not draw the same port before either listens on it. So each holds the UDP twins of its latest ports.
CLAIMS_MAX = 64
_claims: list[int] = []


def free_ports(count: int) -> list[int]:
    """Distinct loopback ports on which nothing listens now."""
    ports: list[int] = []
    for port in random.sample(PORTS, len(PORTS)):
        with socket.socket() as probe, socket.socket(type=socket.SOCK_DGRAM) as claim:
            try:
                claim.bind(("127.0.0.1", port))
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            _claims.append(claim.detach())
        if len(_claims) > CLAIMS_MAX:
            socket.close(_claims.pop(0))
        ports.append(port)
        if len(ports) == count:
            return ports
    raise RuntimeError("no free ports on loopback")


@dataclass
class Node:
    name: str
    port: int
    peer_port: int
    # The port that the ring tells clients; differs from `port` if a proxy stands in front of the node.
    advertised_port: int
    # Serves `/readyz`, if the cluster has probes.
    probe_port: int
    process: subprocess.Popen[bytes] | None = None


class Cluster:
    """Three nodes in a temporary folder. With `proxied`, the caller listens on each node's `advertised_port`."""

    def __init__(
        self, *, tls: bool = False, proxied: bool = False, has_probes: bool = False, zones: dict[str, str] | None = None
    ) -> None:
        self.binary = os.environ.get("REJOIN", "rejoin")
        self.tls = tls
        self.has_probes = has_probes
        self.zones = zones
        self.folder = Path(tempfile.mkdtemp(prefix="rejoin-clients-"))
        # What a client needs besides the URLs, under the names that the command line reads.
        self.credentials: dict[str, str] = {}
        # The token of each of the CALLERS, by its variable.
        self.tokens: dict[str, str] = {}
        # Further lines for the configuration file of a node, by its name; set them before the `with` block.
        self.settings: dict[str, list[str]] = {}
        ports = iter(free_ports(4 * len(NAMES)))
        self.nodes: dict[str, Node] = {}
        for name, port, peer_port, proxy_port, probe_port in zip(NAMES, ports, ports, ports, ports):
            self.nodes[name] = Node(name, port, peer_port, proxy_port if proxied else port, probe_port)

    def __enter__(self) -> Cluster:
        try:
            if self.tls:
                self._create_credentials()
            (self.folder / "join-token").touch(0o600)
            (self.folder / "join-token").write_text(secrets.token_hex())
            for node in self.nodes.values():
                self._configure(node)
            self.start(*NAMES)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill(*self.nodes)
        shutil.rmtree(self.folder, ignore_errors=True)

    @property
    def urls(self) -> list[str]:
        return [self._url(node.advertised_port) for node in self.nodes.values()]

    def start(self, *names: str) -> None:
        """Starts nodes with the data that they had, and waits until all running nodes reach each other."""
        for name in names:
            command = [self.binary, "serve", "--json", "--config", str(self.folder / f"{name}.toml")]
            with open(self.folder / f"{name}.log", "ab") as log:
                self.nodes[name].process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, env=_without_settings()
                )
        for name in names:
            self._await_ready_line(self.nodes[name])
        self.await_peers()

    def join(self, name: str) -> None:
        """Adds a fourth node to a cluster without TLS or zones, and waits until it has its partitions."""
        port, peer_port, probe_port = free_ports(3)
        node = Node(name, port, peer_port, port, probe_port)
        self.settings.setdefault(name, []).append(f'seeds = ["127.0.0.1:{self.nodes["n1"].peer_port}"]')
        self._configure(node)
        self.nodes[name] = node
        self.start(name)
        members = ("--server", self._url(self.nodes["n1"].port), "--json", "cluster", "members")
        deadline = time.monotonic() + START_TIMEOUT_S
        while {each["role"] for each in json.loads(self._run(*members))["nodes"]} != {"member"}:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{name} is not admitted:\n{self.log(name)}")
            time.sleep(0.1)
        self._run(*members, "--wait")

    def await_peers(self) -> None:
        running = {name for name, node in self.nodes.items() if node.process is not None}
        deadline = time.monotonic() + START_TIMEOUT_S
        for name in running:
            while not running - {name} <= self.peers_of(name):
                if time.monotonic() > deadline:
                    raise RuntimeError(f"{name} does not reach its peers:\n{self.log(name)}")
                time.sleep(0.1)

    def peers_of(self, name: str) -> set[str]:
        """The nodes that this one reaches."""
        peers = self._status(self.nodes[name])["peers"]
        return {peer["node"] for peer in peers if peer["is_connected"] and not peer["is_suspected"]}

    def kill(self, *names: str) -> None:
        """Ends nodes with SIGKILL."""
        for name in names:
            process, self.nodes[name].process = self.nodes[name].process, None
            if process is not None:
                with process:
                    process.kill()

    def stop(self, name: str) -> None:
        """Ends a node with SIGTERM, and waits until it has exited with status 0."""
        process = self.nodes[name].process
        assert process is not None
        process.terminate()
        if process.wait(START_TIMEOUT_S) != 0:
            raise RuntimeError(f"{name} exited with status {process.returncode}:\n{self.log(name)}")
        self.kill(name)

    def send_signal(self, number: int, *names: str) -> None:
        for name in names:
            process = self.nodes[name].process
            assert process is not None
            process.send_signal(number)

    def stored_values(self, bucket: str, key: str) -> list[dict[str, object]]:
        """The values of a key on all three replicas, as `rejoin get --json` shows them."""
        found = self._run("--server", self._url(self.nodes["n1"].port), "--json", "get", bucket, key, "--r", "3")
        values: list[dict[str, object]] = json.loads(found)["values"]
        return values

    def create_bucket(self, bucket: str, *options: str) -> None:
        self._run("--server", self._url(self.nodes["n1"].port), "bucket", "create", bucket, *options)

    def set_bucket(self, bucket: str, *options: str) -> None:
        self._run("--server", self._url(self.nodes["n1"].port), "bucket", "set", bucket, *options)

    def push_plugin(self, file: Path) -> None:
        self._run("--server", self._url(self.nodes["n1"].port), "plugin", "push", str(file))

    def count_keys(self, bucket: str) -> int:
        node = next(node for node in self.nodes.values() if node.process is not None)
        return len(self._run("--server", self._url(node.port), "keys", bucket).splitlines())

    def pause_plugins(self, bucket: str) -> None:
        self._run("--server", self._url(self.nodes["n1"].port), "plugin", "pause", bucket)

    def forwards(self) -> int:
        """How many writes the nodes have passed on to another."""
        statuses = (self._status(node) for node in self.nodes.values())
        return sum(int(status["counters"]["forwards"]) for status in statuses)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def _url(self, port: int) -> str:
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{port}"

    def _run(self, *arguments: str) -> str:
        environment = _without_settings() | self.credentials
        command = [self.binary, *arguments]
        done = subprocess.run(
            command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=START_TIMEOUT_S
        )
        if done.returncode != 0:
            raise RuntimeError(f"`{' '.join(command)}` failed: {done.stderr}")
        return done.stdout

    def _create_credentials(self) -> None:
        self._run("cert", "authority", "--out", "authority")
        for name in NAMES:
            self._run("cert", "node", name, "--host", "127.0.0.1", "--authority", "authority", "--out", f"{name}-tls")
        self._run("cert", "client", "tester", "--authority", "authority", "--out", "tester")
        entries = []
        for name, variable, rights in CALLERS:
            self._run("token", "new", name, "--out", f"{name}.token")
            self.tokens[variable] = (self.folder / f"{name}.token").read_text().strip()
            digest = hashlib.sha256(self.tokens[variable].encode()).hexdigest()
            entries.append(f'[callers.{name}]\n{rights}\ntokens = [{{ sha256 = "{digest}" }}]\n')
        access = self.folder / "access.toml"
        access.write_text("".join(entries))
        access.chmod(0o600)
        self.credentials = {
            "REJOIN_CA": str(self.folder / "authority" / "client-ca.crt"),
            "REJOIN_CERT": str(self.folder / "tester" / "tester.crt"),
            "REJOIN_KEY": str(self.folder / "tester" / "tester.key"),
            "REJOIN_TOKEN": self.tokens["REJOIN_TOKEN"],
        }

    def _configure(self, node: Node) -> None:
        lines = [
            f'node = "{node.name}"',
            f'data = "{self.folder / node.name}"',
            f'client = "127.0.0.1:{node.port}"',
            f'advertise_client = "127.0.0.1:{node.advertised_port}"',
            f'peer = "127.0.0.1:{node.peer_port}"',
            "shards = 1",
            "guest_threads = 1",
            f'native_cache = "{NATIVE_CACHE}"',
            f'join_token_file = "{self.folder}/join-token"',
            *self.settings.get(node.name, []),
        ]
        if self.has_probes:
            lines.append(f'metrics = "127.0.0.1:{node.probe_port}"')
        lines += self._security(node) if self.tls else ["insecure = true"]
        for member in self.nodes.values() if node.name in NAMES else ():
            lines += ["[[members]]", f'node = "{member.name}"', f'peer = "127.0.0.1:{member.peer_port}"']
            if self.zones:
                lines.append(f'zone = "{self.zones[member.name]}"')
        (self.folder / f"{node.name}.toml").write_text("\n".join(lines) + "\n")

    def _security(self, node: Node) -> list[str]:
        files = self.folder / f"{node.name}-tls"
        return [
            "[access]",
            f'file = "{self.folder}/access.toml"',
            "[tls]",
            f'certificate = "{files}/{node.name}.crt"',
            f'key = "{files}/{node.name}.key"',
            f'client_ca = "{files}/client-ca.crt"',
            f'peer_certificate = "{files}/{node.name}.peer.crt"',
            f'peer_key = "{files}/{node.name}.peer.key"',
            f'peer_ca = "{files}/peer-ca.crt"',
        ]

    def _await_ready_line(self, node: Node) -> None:
        assert node.process is not None and node.process.stdout is not None
        readable, _, _ = select.select([node.process.stdout], [], [], START_TIMEOUT_S)
        if not readable or not node.process.stdout.readline():
            raise RuntimeError(f"{node.name} did not start:\n{self.log(node.name)}")

    def _status(self, node: Node) -> Any:
        return json.loads(self._run("--server", self._url(node.port), "--json", "cluster", "status"))


def _without_settings() -> dict[str, str]:
    """The environment, less the variables that would override a node's configuration."""
    return {name: value for name, value in os.environ.items() if not name.startswith("REJOIN_")}


def exit_on_sigterm() -> None:
    """Makes SIGTERM leave `with` blocks, so that the nodes are ended."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))


def main(arguments: list[str]) -> int:
    tls = arguments[:1] == ["--tls"]
    command = arguments[1:] if tls else arguments
    if not command:
        sys.exit(__doc__)
    exit_on_sigterm()
    with Cluster(tls=tls) as cluster:
        pids = [str(node.process.pid) for node in cluster.nodes.values() if node.process]
        found = {"REJOIN_NODES": ",".join(cluster.urls), "REJOIN_PIDS": ",".join(pids)}
        return subprocess.run(command, env=os.environ | cluster.credentials | cluster.tokens | found).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
