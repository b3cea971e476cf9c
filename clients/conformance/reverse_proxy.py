"""HAProxy or nginx in front of nodes, with the configuration that docs/proxies.md shows.

Invariant: it listens on loopback only, and no process or file outlives `close`.
"""

from __future__ import annotations

import abc
import contextlib
import csv
import functools
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import ClassVar

from adapter_process import await_condition
from cluster import NAMES, Node, free_ports

ROOT = Path(__file__).resolve().parents[2]
UNAVAILABLE = 77


class ReverseProxy(abc.ABC):
    """A running proxy, for nodes that have probes.

    `settings` are further lines for its listener, and `main_settings` for the whole process. `tls` is the path of a
    node's certificate and key, without the suffix: the proxy shows that certificate, and connects with TLS itself.
    """

    name: ClassVar[str]
    packages: ClassVar[tuple[str, ...]]

    def __init__(
        self,
        nodes: Sequence[Node],
        *,
        port: int | None = None,
        settings: str = "",
        main_settings: str = "",
        tls: Path | None = None,
    ) -> None:
        self.port = port or free_ports(1)[0]
        self._program = self.install()
        self._folder = Path(tempfile.mkdtemp(prefix=f"rejoin-{self.name}-"))
        self._config = self._folder / "config"
        self._log = self._folder / "log"
        self._processes: list[subprocess.Popen[bytes]] = []
        try:
            documented = self._documented(nodes)
            self._config.write_text(self._configure(documented, settings, main_settings, tls))
            self._start()
            await_condition(f"{self.name} to listen", self._is_listening)
        except BaseException:
            self.close()
            raise

    @classmethod
    def install(cls) -> str:
        """The path of the program. Exits with status 77 if it cannot be had here."""
        return _install(cls.name, cls.packages)

    def close(self) -> None:
        for process in self._processes:
            # The group has nginx's workers too.
            with process, contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        shutil.rmtree(self._folder, ignore_errors=True)

    def log(self) -> str:
        """Its errors, and a line for each request that has ended, with the user agent and the path."""
        return self._log.read_text(errors="replace")

    def uses_all_nodes(self) -> bool:
        """Whether every node passes the proxy's health checks, if it has any."""
        return True

    @abc.abstractmethod
    def reload(self) -> None:
        """Starts new workers. The old ones send GOAWAY, and finish their requests."""

    @abc.abstractmethod
    def _configure(self, documented: str, settings: str, main_settings: str, tls: Path | None) -> str: ...

    @abc.abstractmethod
    def _start(self) -> None: ...

    def _documented(self, nodes: Sequence[Node]) -> str:
        config = documented_config("gRPC", self.name)
        return with_ports(config, self.port, [node.port for node in nodes], [node.probe_port for node in nodes])

    def _spawn(self, *arguments: str | Path) -> None:
        with self._log.open("ab") as log:
            command = [self._program, *arguments]
            self._processes.append(subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True))

    def _is_listening(self) -> bool:
        if self._processes[-1].poll() is not None:
            raise RuntimeError(f"{self.name} did not start:\n{self.log()}")
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


class HaProxy(ReverseProxy):
    name = "haproxy"
    packages = ("apt=haproxy",)

    def uses_all_nodes(self) -> bool:
        with socket.socket(socket.AF_UNIX) as admin:
            admin.connect(str(self._folder / "admin"))
            admin.sendall(b"show stat\n")
            with admin.makefile() as lines:
                rows = [row for row in csv.DictReader(lines) if row["svname"] in NAMES]
        return [(row["status"], row["check_status"]) for row in rows] == [("UP", "L7OK")] * len(NAMES)

    def reload(self) -> None:
        self._spawn("-f", self._config, "-x", self._folder / "admin", "-sf", str(self._processes[-1].pid))

    def _start(self) -> None:
        self._spawn("-f", self._config)

    def _configure(self, documented: str, settings: str, main_settings: str, tls: Path | None) -> str:
        if tls:
            pem = self._folder / "node.pem"
            pem.write_text(tls.with_suffix(".crt").read_text() + tls.with_suffix(".key").read_text())
            documented = documented.replace(f"{self.port} proto h2", f"{self.port} ssl crt {pem} alpn h2")
            secured = f"ssl ca-file {tls.parent}/client-ca.crt alpn h2 check"
            documented = documented.replace("proto h2 check", secured)
        return f"""
            global
                maxconn 1000
                stats socket {self._folder}/admin level admin expose-fd listeners
                {main_settings}
            {documented}
                log stdout format raw local0
                capture request header user-agent len 64
                log-format "%hr %HP %ST %ts"
                {settings}
        """.rstrip(" ")


class Nginx(ReverseProxy):
    name = "nginx"
    packages = ("conda=nginx=1.31.1", "apt=nginx-light")

    def reload(self) -> None:
        self._processes[0].send_signal(signal.SIGHUP)

    def _start(self) -> None:
        self._spawn("-e", self._log, "-c", self._config)

    def _configure(self, documented: str, settings: str, main_settings: str, tls: Path | None) -> str:
        if tls:
            documented = documented.replace(" http2;", " ssl http2;").replace("grpc://", "grpcs://")
            settings += f"ssl_certificate {tls}.crt; ssl_certificate_key {tls}.key;"
        # nginx refuses a directive that is given twice.
        if "client_max_body_size" in settings:
            documented = re.sub(r"client_max_body_size \w+;", "", documented)
        kinds = ("client_body", "proxy", "fastcgi", "scgi", "uwsgi")
        # Started by root, nginx looks up the group `nobody`, which Debian lacks.
        return f"""
            daemon off;
            pid {self._folder}/pid;
            {"user root root;" if os.geteuid() == 0 else ""}
            {main_settings}
            events {{}}
            http {{
                log_format brief "$http_user_agent $request_uri $status";
                access_log {self._log} brief;
                {" ".join(f"{kind}_temp_path {self._folder}/{kind};" for kind in kinds)}
                {documented.replace("location / ", f"{settings} location / ")}
            }}
        """


REVERSE_PROXIES: dict[str, type[ReverseProxy]] = {proxy.name: proxy for proxy in (HaProxy, Nginx)}


def documented_config(heading: str, program: str) -> str:
    """The configuration for a program in one section of the manual."""
    section = (ROOT / "docs/proxies.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    (config,) = re.findall(rf"```{program}\n(.*?)```", section, re.DOTALL)
    return str(config)


def with_ports(config: str, port: int, node_ports: Sequence[int], probe_ports: Sequence[int]) -> str:
    """Replaces the manual's ports. With one node, each of the three servers is that node."""
    ports = {"8080": port}
    for index in range(3):
        ports[f"700{index + 1}"] = node_ports[index % len(node_ports)]
        ports[f"900{index + 1}"] = probe_ports[index % len(probe_ports)]
    return re.sub(r"\b(8080|[79]00[123])\b", lambda found: str(ports[found[1]]), config)


@functools.cache
def _install(program: str, packages: tuple[str, ...]) -> str:
    command = [str(ROOT / ".ci/install"), program, *packages]
    installed = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if installed.returncode != 0:
        sys.exit(UNAVAILABLE)
    return installed.stdout.strip()
