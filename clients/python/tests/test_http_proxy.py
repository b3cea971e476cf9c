"""The proxy that the environment names, played by a server on loopback."""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Iterator
from typing import Any, Literal

import pytest

import rejoin
from rejoin.testing import DevCluster, start_dev_cluster


class Proxy(socketserver.ThreadingTCPServer):
    """Tunnels to the port that is asked for, always on loopback."""

    daemon_threads = True
    mood: Literal["tunnels", "refuses", "hangs"] = "tunnels"
    connections = 0

    def finish_request(self, request: Any, client_address: object) -> None:
        self.connections += 1
        port = int(request.recv(65536).split()[1].rpartition(b":")[2])
        if self.mood == "hangs":
            request.recv(1)
        if self.mood != "tunnels":
            return
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as node:
            request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while data := (source := select.select([request, node], [], [])[0][0]).recv(65536):
                (node if source is request else request).sendall(data)


@pytest.fixture(scope="module")
def cluster() -> Iterator[DevCluster]:
    with start_dev_cluster() as cluster:
        yield cluster


@pytest.fixture(params=["http_proxy", "https_proxy", "grpc_proxy"])
def proxy(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    for variable in ("http_proxy", "https_proxy", "grpc_proxy", "no_proxy", "no_grpc_proxy"):
        monkeypatch.delenv(variable, raising=False)
    with Proxy(("127.0.0.1", 0), socketserver.BaseRequestHandler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv(request.param, f"http://user:secret@127.0.0.1:{proxy.server_address[1]}")
        yield proxy
        proxy.shutdown()


def remote(cluster: DevCluster) -> str:
    """An address of the first node that does not count as loopback."""
    return cluster.nodes[0].replace("127.0.0.1", "0.0.0.0")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_loopback_goes_to_no_proxy(cluster: DevCluster, proxy: Proxy, host: str) -> None:
    rejoin.connect(cluster.nodes[0].replace("127.0.0.1", host), timeout=30).close()
    assert proxy.connections == 0


def test_a_token_in_plain_text_goes_to_no_proxy(
    cluster: DevCluster, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(rejoin.RefusedError, match="could read the token") as refused:
        rejoin.connect(remote(cluster), token="token", plain_text="private-network", timeout=30)
    assert "secret" not in str(refused.value)
    monkeypatch.setenv("no_proxy", "0.0.0.0")
    rejoin.connect(remote(cluster), token="token", plain_text="private-network", timeout=30).close()
    assert proxy.connections == 0


def test_a_remote_node_is_reached_through_the_proxy(cluster: DevCluster, proxy: Proxy) -> None:
    rejoin.connect(remote(cluster), timeout=30).close()
    assert proxy.connections > 0


@pytest.mark.parametrize("mood", ["refuses", "hangs"])
def test_an_error_names_the_proxy(cluster: DevCluster, proxy: Proxy, mood: Literal["refuses", "hangs"]) -> None:
    proxy.mood = mood
    with pytest.raises(rejoin.UnavailableError, match=f"the proxy 127.0.0.1:{proxy.server_address[1]}") as raised:
        rejoin.connect(remote(cluster), timeout=0.3)
    assert "secret" not in str(raised.value) and "certificates" not in str(raised.value)
