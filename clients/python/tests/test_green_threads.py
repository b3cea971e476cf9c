"""gevent and eventlet, each in a process of its own, against the cluster that `cluster.py --tls` has started."""

import contextlib
import http.client
import os
import socket
import subprocess
import sys
from pathlib import Path
from uuid import uuid4

import pytest

import rejoin

NODES = os.environ["REJOIN_NODES"]
TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])
HANG_S = 60


def run(program: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=HANG_S)


# With `--preload`, the parent connects before gevent patches anything, unless its configuration does that.
@pytest.mark.parametrize(("preloads", "patches_parent"), [(False, False), (True, False), (True, True)])
def test_gunicorns_gevent_workers_serve_requests(preloads: bool, patches_parent: bool, tmp_path: Path) -> None:
    name = uuid4().hex
    with rejoin.connect(NODES, tls=TLS, timeout=30) as client:
        client.create_bucket(name, type="counter")
        client.create_bucket(f"{name}-notes")
    settings = tmp_path / "settings.py"
    patch = "from gevent import monkey; monkey.patch_all()\n" if patches_parent else ""
    settings.write_text(f"{patch}preload_app = {preloads}\ncontrol_socket_disable = True\ngraceful_timeout = 1\n")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        options = ["-c", str(settings), "-k", "gevent", "-b", f"fd://{listener.fileno()}"]
        with subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *options, "green_app:application"],
            cwd=Path(__file__).parent,
            env=os.environ | {"BUCKET": name},
            pass_fds=[listener.fileno()],
        ) as server:
            try:
                for count in (b"20", b"40"):
                    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, HANG_S)) as page:
                        page.request("GET", "/")
                        assert page.getresponse().read() == count
            finally:
                server.terminate()


@pytest.mark.parametrize("patches_threads", [True, False])
def test_a_gevent_program_looks_up_a_name_and_exits(patches_threads: bool) -> None:
    ended = run(f"""
from gevent import monkey; monkey.patch_all(thread={patches_threads})
import rejoin, rejoin.testing
with rejoin.testing.start_dev_cluster() as cluster:
    client = rejoin.connect(cluster.nodes[0].replace("127.0.0.1", "localhost"), timeout=30)
    client.create_bucket("b", type="counter")
    print(client.counter("b").increment("k"))
""")
    assert (ended.returncode, ended.stdout) == (0, "1\n"), ended.stderr


def test_eventlet_is_refused_by_name() -> None:
    ended = run(f"import eventlet; eventlet.monkey_patch(); import rejoin; rejoin.connect({NODES.split('//')[-1]!r})")
    assert "RuntimeError: the blocking client cannot run on eventlet's green threads" in ended.stderr
