"""Three nodes of etcd or of Valkey on loopback, and the CPU time that an operation costs them.

Invariant: the processes and their folder go with the exit stack that they were started on.
"""

import contextlib
import os
import random
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from local_cluster import wait_until
from peer_load import EtcdConnection, PeerConnection, ValkeyConnection, run

INSTALL = Path(__file__).resolve().parent.parent / ".ci/install"
NODES = 3
IN_FLIGHT = 64
WARM_UP_S = 0.3


@dataclass
class PeerStore:
    version: str
    processes: list[subprocess.Popen[bytes]]
    ports: list[int]
    connection: type[PeerConnection]

    def fill(self, keys: int) -> None:
        """Waits until the store takes writes, and writes every key."""

        def is_filled() -> bool:
            self.check_running()
            with contextlib.suppress(OSError), self.connect(is_put=True) as connections:
                return run(connections, iter(range(keys))) == keys
            return False

        time.sleep(0.5)  # A node whose port is taken ends by then, before the port's owner is sent anything.
        wait_until(is_filled, 30)

    def measure(self, keys: int, seconds: float, *, is_put: bool) -> tuple[float, float]:
        """Microseconds of CPU per operation, and operations per second."""
        with self.connect(is_put=is_put) as connections:
            run(connections, random_keys(keys, WARM_UP_S))
            cpu_before = self.cpu_seconds()
            start = time.monotonic()
            operations = run(connections, random_keys(keys, seconds))
            return (self.cpu_seconds() - cpu_before) * 1e6 / operations, operations / (time.monotonic() - start)

    @contextlib.contextmanager
    def connect(self, *, is_put: bool) -> Iterator[list[PeerConnection]]:
        with contextlib.ExitStack() as stack:
            connections = []
            for number in range(IN_FLIGHT):
                connections.append(self.connection(self.ports[number % len(self.ports)], is_put=is_put))
                stack.enter_context(connections[-1].socket)
            yield connections

    def check_running(self) -> None:
        if any(process.poll() is not None for process in self.processes):
            raise SystemExit(f"a node of {self.version} has ended; is its port free? REJOIN_PORT selects others")

    def cpu_seconds(self) -> float:
        """User and system time, as `rejoin bench` counts it for Rejoin."""
        self.check_running()
        stats = (Path(f"/proc/{process.pid}/stat").read_text().rsplit(") ", 1)[1].split() for process in self.processes)
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def start_etcd(stack: contextlib.ExitStack, port: int) -> PeerStore:
    program = os.environ.get("ETCD") or install("etcd", "conda=etcd")
    ports = list(range(port, port + NODES))
    members = ",".join(f"n{own}=http://127.0.0.1:{own + 100}" for own in ports)
    processes = []
    for own in ports:
        client, peer = f"http://127.0.0.1:{own}", f"http://127.0.0.1:{own + 100}"
        options = ["--name", f"n{own}", "--initial-cluster", members]
        options += ["--listen-client-urls", client, "--advertise-client-urls", client]
        options += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        processes.append(spawn(stack, program, options))
    return PeerStore(f"etcd {version(program)}", processes, ports, EtcdConnection)


def start_valkey(stack: contextlib.ExitStack, port: int) -> PeerStore:
    """A primary and two replicas, whose logs are synced each second and never rewritten."""
    program = os.environ.get("VALKEY") or install("valkey-server", "conda=valkey-server")
    processes = []
    for own in range(port, port + NODES):
        options = ["--bind", "127.0.0.1", "--port", str(own), "--save", "", "--repl-diskless-sync-delay", "0"]
        options += ["--appendonly", "yes", "--appendfsync", "everysec", "--auto-aof-rewrite-percentage", "0"]
        options += ["--min-replicas-to-write", "2"] if own == port else ["--replicaof", "127.0.0.1", str(port)]
        processes.append(spawn(stack, program, options))
    return PeerStore(f"Valkey {version(program)}", processes, [port], ValkeyConnection)


def install(program: str, source: str) -> str:
    installed = subprocess.run([INSTALL, program, source], stdout=subprocess.PIPE, text=True, check=False)
    if installed.returncode != 0:
        raise SystemExit(installed.returncode)
    return installed.stdout.strip()


def version(program: str) -> str:
    return subprocess.check_output([program, "--version"], text=True).split()[2].removeprefix("v=")


def spawn(stack: contextlib.ExitStack, program: str, options: list[str]) -> subprocess.Popen[bytes]:
    folder = stack.enter_context(tempfile.TemporaryDirectory(dir="."))
    command = [str(Path(program).absolute()), *options]
    process = subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def random_keys(keys: int, seconds: float) -> Iterator[int]:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield int(random.random() * keys)
