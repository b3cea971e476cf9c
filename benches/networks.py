"""Where three nodes and their clients run: on loopback, or in network namespaces that can be cut apart.

Invariant: the machine's own network is never changed, and the namespaces end with their exit stack.
"""

import contextlib
import os
import socket
import subprocess
from dataclasses import dataclass

NODES = 3
PEER_PORT_OFFSET = 100
# The exit status of `timeout`.
TIMED_OUT = 124


@dataclass
class Host:
    ip: str
    port: int
    # The words that run a command on this host.
    enter: list[str]

    @property
    def client(self) -> str:
        return f"{self.ip}:{self.port}"

    @property
    def peer(self) -> str:
        return f"{self.ip}:{self.port + PEER_PORT_OFFSET}"


@dataclass
class Network:
    hosts: list[Host]
    # The words that run a client.
    enter: list[str]


class RoutedNetwork(Network):
    """Each node has a namespace. Clients run in a fourth, which routes between them."""

    def __init__(self, stack: contextlib.ExitStack, port: int) -> None:
        as_root = ["--map-root-user"] if os.geteuid() else []
        super().__init__([], entering(hold(stack, ["unshare", "--net", *as_root])))
        shell(self.enter, "echo 1 >/proc/sys/net/ipv4/ip_forward")
        for node in range(NODES):
            holder = hold(stack, [*self.enter, "unshare", "--net"])
            host = Host(f"10.0.{node}.2", port, entering(holder))
            router = f"10.0.{node}.1"
            link = f"link{node}"
            shell(self.enter, f"ip link add name {link} type veth peer name {link} netns {holder}")
            for enter, ip in ((self.enter, router), (host.enter, host.ip)):
                shell(enter, f"ip address add {ip}/24 dev {link}; ip link set dev {link} up; ip link set dev lo up")
            shell(host.enter, f"ip route add default via {router}")
            self.hosts.append(host)

    def cut(self, node: int) -> None:
        """The router drops the packets between this node and the others, and tells neither side."""
        shell(self.enter, ";".join(f"ip rule add blackhole from {a.ip} to {b.ip}" for a, b in self.links(node)))

    def is_cut(self, node: int) -> bool:
        """Whether connections to and from its peers time out, while clients reach every node."""
        from_peers = [dial(a.enter, b) for a, b in self.links(node)]
        from_clients = [dial(self.enter, host) for host in self.hosts]
        statuses = [{attempt.wait() for attempt in attempts} for attempts in (from_peers, from_clients)]
        return statuses == [{TIMED_OUT}, {0}]

    def links(self, node: int) -> list[tuple[Host, Host]]:
        own = self.hosts[node]
        return [link for other in self.hosts if other != own for link in ((own, other), (other, own))]


def loopback(port: int) -> Network:
    """Fails if a port is taken, so that no load goes to its owner."""
    hosts = [Host("127.0.0.1", port + node, []) for node in range(NODES)]
    for host in hosts:
        for offset in (0, PEER_PORT_OFFSET):
            socket.create_server((host.ip, host.port + offset)).close()
    return Network(hosts, [])


def hold(stack: contextlib.ExitStack, unshare: list[str]) -> int:
    """The id of a process that is in a new namespace, and stays until its input closes."""
    command = [*unshare, "sh", "-c", "echo; exec cat"]
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    if not (process.stdout and process.stdout.readline()):
        raise SystemExit("no network namespace can be made here; that needs root or user namespaces")
    return process.pid


def entering(holder: int) -> list[str]:
    as_root = ["--user", "--preserve-credentials"] if os.geteuid() else []
    return ["nsenter", f"--target={holder}", "--net", *as_root]


def shell(enter: list[str], script: str) -> None:
    subprocess.run([*enter, "sh", "-ec", script], check=True)


def dial(enter: list[str], host: Host) -> subprocess.Popen[bytes]:
    return subprocess.Popen([*enter, "timeout", "1", "bash", "-c", f": </dev/tcp/{host.ip}/{host.port}"])
