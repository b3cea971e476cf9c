"""A cluster for one fault cell, the route by which a client reaches it, and the faults that can strike it.

Invariant: the nodes advertise only the addresses in `urls`, so a client cannot go round its route.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

from adapter_process import TIMEOUT_S, await_condition
from cluster import NAMES, Cluster, Node
from proxy import Proxy, Trap
from reverse_proxy import REVERSE_PROXIES, ReverseProxy

DIRECT = "direct"
ROUTES = (DIRECT, *REVERSE_PROXIES)


class Stage:
    """Starts the nodes and the proxies, which end with `resources`. Only what the fault needs goes through a relay."""

    def __init__(self, resources: contextlib.ExitStack, fault: str, route: str) -> None:
        self._resources = resources
        self.cluster = Cluster(proxied=fault == "silence" or route != DIRECT, has_probes=True)
        # The relays between nodes, by the node that dials and the one that is dialled.
        self._links: dict[tuple[str, str], Proxy] = {}
        # The relays that the client connects to.
        self._entries: list[Proxy] = []
        self._proxy: ReverseProxy | None = None
        nodes = list(self.cluster.nodes.values())
        if fault == "cut":
            self._relay_peers()
        if route != DIRECT:
            for node in nodes:
                node.advertised_port = nodes[0].advertised_port
        resources.enter_context(self.cluster)
        targets = {node.advertised_port: node.port for node in nodes}
        if route != DIRECT:
            port = nodes[0].advertised_port
            proxy = self._proxy = REVERSE_PROXIES[route](nodes, port=None if fault == "silence" else port)
            resources.callback(proxy.close)
            targets = {port: proxy.port}
        if fault == "silence":
            self._entries = [self._relay(*ports) for ports in targets.items()]
        self.urls = sorted(set(self.cluster.urls))

    def await_ready(self) -> None:
        await_condition("all nodes to be ready", lambda: all(map(is_ready, self.cluster.nodes.values())))
        if self._proxy:
            await_condition("the proxy to use all nodes", self._proxy.uses_all_nodes)

    @contextlib.contextmanager
    def killed(self, name: str) -> Iterator[None]:
        self.cluster.kill(name)
        yield
        self.cluster.start(name)

    @contextlib.contextmanager
    def stopped(self, name: str) -> Iterator[None]:
        self.cluster.stop(name)
        yield
        self.cluster.start(name)

    @contextlib.contextmanager
    def frozen(self, name: str) -> Iterator[None]:
        self.cluster.send_signal(signal.SIGSTOP, name)
        yield
        self.cluster.send_signal(signal.SIGCONT, name)
        self.cluster.await_peers()

    @contextlib.contextmanager
    def cut_off(self, *names: str) -> Iterator[None]:
        links = [link for ends, link in self._links.items() if set(names) & set(ends)]
        for link in links:
            link.cut()
        yield
        await_condition("the cut to take effect", lambda: not any(map(self.cluster.peers_of, names)))
        for link in links:
            link.heal()
        self.cluster.await_peers()

    @contextlib.contextmanager
    def silenced(self, _name: str) -> Iterator[None]:
        for entry in self._entries:
            entry.silence()
        yield
        for entry in self._entries:
            entry.heal()

    def _relay_peers(self) -> None:
        for name, peer in itertools.permutations(NAMES, 2):
            link = self._links[name, peer] = self._relay(0, self.cluster.nodes[peer].peer_port)
            self.cluster.settings.setdefault(name, []).append(f'routes.{peer} = "127.0.0.1:{link.port}"')

    def _relay(self, port: int, target: int) -> Proxy:
        relay = Proxy(port, target, Trap(), Trap(), None)
        self._resources.callback(relay.close)
        return relay


def is_ready(node: Node) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.probe_port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == http.HTTPStatus.OK


# Each lasts for its `with` block.
FAULTS: dict[str, Callable[[Stage, str], AbstractContextManager[None]]] = {
    "kill": Stage.killed,
    "freeze": Stage.frozen,
    "cut": Stage.cut_off,
    "restart": Stage.stopped,
    "silence": Stage.silenced,
}
