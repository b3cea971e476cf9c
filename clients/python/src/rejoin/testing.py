"""Starts a throw-away cluster for tests and demonstrations, with `rejoin dev`. Needs no test framework.

Invariant: the cluster and its data go away when this process ends, even if it is killed.
"""

import atexit
import contextlib
import importlib.metadata
import json
import os
import selectors
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Sequence
from typing import Any, Self

from rejoin._blocking import Client, connect

__all__ = ["DevCluster", "DevClusterError", "start_dev_cluster"]

# Longer than `rejoin dev` itself waits for nodes that hang.
_TIMEOUT_SECONDS = 120.0
# Nodes test each script of a deploy, for as long as the client waits for an upload.
_DEPLOY_SECONDS = 600.0
# Enough for the error at the end of a report.
_REPORT_BYTES_MAX = 65536
# Far more than three addresses need.
_ANSWER_BYTES_MAX = 65536
_ADVICE = "set REJOIN to the path of the binary, or install the file rejoin_server-*.whl that deploy/release makes"
# Takes a process and a folder, and removes both when its input closes, which this process's end causes.
_WATCHDOG = """PATH=$PATH:/usr/bin:/bin; read -r line; kill "$1"
for second in 1 2 3 4 5 6 7 8 9 10; do sleep 1; kill -0 "$1" || exec rm -rf "$2"; done
kill -9 "$1"; sleep 1; rm -rf "$2"
"""


class DevClusterError(RuntimeError):
    """The cluster did not start, has ended, or refused a command."""


class DevCluster:
    """Three running nodes, from `start_dev_cluster`. The end of a `with` block stops them."""

    nodes: list[str]
    """The URLs of `n1`, `n2` and `n3`."""

    def __init__(self, binary: str, environment: dict[str, str], timeout: float, deploy: str | None = None) -> None:
        self._timeout = timeout
        self._owner = os.getpid()
        self._lock = threading.Lock()
        with contextlib.ExitStack() as cleanup:
            # The watchdog is dismissed last.
            watchdog = cleanup.enter_context(contextlib.ExitStack())
            folder = tempfile.mkdtemp(prefix="rejoin-dev-")
            cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
            command = [binary, "dev", "--faults", "--json", "--data", folder]
            report = None
            if deploy is not None:
                command.append(f"--deploy={deploy}")
                report = _Report()
            with report.input if report else contextlib.nullcontext() as errors:
                pipe = subprocess.PIPE
                self._process = cleanup.enter_context(
                    subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, stderr=errors, env=environment)
                )
            cleanup.callback(self._end_process)
            watchdog.callback(watchdog.enter_context(_start_watchdog(self._process.pid, folder)).kill)
            try:
                self.nodes = self._read_answer()["urls"]
            except EOFError:
                if report is None:
                    raise
                raise DevClusterError(f"`{binary} dev --deploy {deploy}` failed: {report.error()}") from None
            self._cleanup = cleanup.pop_all()
        atexit.register(self.stop)

    def connect(self, node: str, **options: Any) -> Client:
        """A client that sends everything to `n1`, `n2` or `n3`, and so stays on one side of a partition.

        Takes the options of `rejoin.connect`, whose own clients choose a node for each key. The caller closes it.
        """
        urls = {f"n{number}": url for number, url in enumerate(self.nodes, start=1)}
        if node not in urls:
            raise DevClusterError(f"connect {node}: no such node; the nodes are {', '.join(urls)}")
        return connect(urls[node], addresses=dict.fromkeys(urls, urls[node]), **options)

    def isolate(self, node: str) -> None:
        """Cuts `n1`, `n2` or `n3` off from the other nodes. Clients still reach it."""
        self._inject(" ".join(["isolate", *node.split()]))

    def heal(self) -> None:
        """Restores all links. The nodes reconnect soon after."""
        self._inject("heal")

    def stop(self) -> None:
        """Ends the nodes and removes their data. Does nothing the second time, or in a forked child."""
        if os.getpid() == self._owner:
            atexit.unregister(self.stop)
            self._cleanup.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _inject(self, command: str) -> None:
        assert self._process.stdin
        with self._lock:
            if self._process.stdin.closed:
                raise DevClusterError(f"{command}: the cluster has ended")
            try:
                self._process.stdin.write(f"{command}\n".encode())
                answer = self._read_answer()
            except (OSError, EOFError) as error:
                self.stop()
                raise DevClusterError(f"{command}: the cluster has ended ({error})") from error
        if "error" in answer:
            raise DevClusterError(f"{command}: {answer['error']}")

    def _read_answer(self) -> Any:
        assert self._process.stdout
        deadline = time.monotonic() + self._timeout
        line = b""
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            while b"\n" not in line and len(line) < _ANSWER_BYTES_MAX:
                if not selector.select(deadline - time.monotonic()):
                    self._process.kill()
                    raise TimeoutError(f"no answer within {self._timeout:g} s")
                if not (chunk := self._process.stdout.read(_ANSWER_BYTES_MAX)):
                    raise EOFError("it exited; see its standard error")
                line += chunk
        return json.loads(line)

    def _end_process(self) -> None:
        self._process.terminate()
        try:
            self._process.wait(self._timeout)
        except subprocess.TimeoutExpired:
            self._process.kill()


class _Report:
    """Passes on what a process writes to its standard error, and keeps the end of it."""

    def __init__(self) -> None:
        output, input = os.pipe()
        self.input = os.fdopen(input, "wb")
        self._end = b""
        self._copying = threading.Thread(target=self._copy, args=(output,), name="rejoin-dev", daemon=True)
        self._copying.start()

    def error(self) -> str:
        """The message with which the process has exited, or else the end of what it wrote."""
        self._copying.join(_TIMEOUT_SECONDS)
        end = self._end.decode(errors="replace").strip()
        for line in reversed(end.splitlines()):
            with contextlib.suppress(ValueError, KeyError, TypeError):
                if (failure := json.loads(line))["error"]:
                    return str(failure["message"])
        return end

    def _copy(self, output: int) -> None:
        # Unlike a bare read, a selector lets gevent's other greenlets run.
        with os.fdopen(output, "rb", buffering=0) as pipe, selectors.DefaultSelector() as selector:
            selector.register(pipe, selectors.EVENT_READ)
            while selector.select() and (chunk := pipe.read(_REPORT_BYTES_MAX)):
                self._end = (self._end + chunk)[-_REPORT_BYTES_MAX:]
                with contextlib.suppress(OSError):
                    os.write(2, chunk)


def start_dev_cluster(
    *,
    binary: str | os.PathLike[str] | None = None,
    cors_origins: Sequence[str] = (),
    deploy: str | os.PathLike[str] | None = None,
    timeout: float | None = None,
) -> DevCluster:
    """Starts three nodes on free ports, and waits until they are ready.

    `binary` defaults to `$REJOIN`, or `rejoin` on the PATH, or the binary of the server's wheel. `cors_origins` are the
    origins of pages that may call the nodes. `deploy` is a file of buckets, as for `rejoin deploy`; its buckets exist
    when this returns. `timeout`, in seconds, limits the start, each fault and the stop. After it, the cluster is
    killed. The default is 120, or 720 with `deploy`.
    """
    binary = binary or os.environ.get("REJOIN") or shutil.which("rejoin") or _packaged_binary()
    environment = dict(os.environ)
    if cors_origins:
        environment["REJOIN_CORS_ORIGINS"] = ",".join(cors_origins)
    if timeout is None:
        timeout = _TIMEOUT_SECONDS + (0 if deploy is None else _DEPLOY_SECONDS)
    try:
        return DevCluster(os.fspath(binary), environment, timeout, None if deploy is None else os.fspath(deploy))
    except (OSError, EOFError, ValueError, KeyError) as error:
        raise DevClusterError(f"`{binary} dev` did not start ({error}); {_ADVICE}") from error


def _packaged_binary() -> str:
    for package in importlib.metadata.distributions(name="rejoin-server"):
        recorded = [str(file) for file in package.files or () if file.name == "rejoin"]
        # `pip install --target` moves the binary without recording it.
        for path in ("bin/rejoin", *recorded):
            if binary := shutil.which(str(package.locate_file(path))):
                return binary
    raise DevClusterError(f"there is no `rejoin` on the PATH or in this Python environment; {_ADVICE}")


def _start_watchdog(pid: int, folder: str) -> subprocess.Popen[bytes]:
    # In its own session, to outlive a signal to the whole process group.
    return subprocess.Popen(
        ["/bin/sh", "-c", _WATCHDOG, "rejoin-watchdog", str(pid), folder],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
