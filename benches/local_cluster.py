"""What the benchmark scripts share: nodes on this machine, `rejoin bench` against them, and tables.

Invariant: the nodes of a cluster end with its `with` block, and their folder is removed.
"""

import contextlib
import http.client
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

from footprint import folder_bytes

REJOIN = os.environ.get("REJOIN", "rejoin")
PORT = int(os.environ.get("REJOIN_PORT", "17001"))
MIB = 1024 * 1024


class Cluster:
    """Nodes without certificates on loopback; `settings` are fields of their configuration."""

    def __init__(self, nodes, port=PORT, weights=None, binary=None, **settings):
        self.binary = binary
        self.folder = tempfile.TemporaryDirectory(dir=".")
        self.urls = [f"http://127.0.0.1:{port + place}" for place in range(nodes)]
        self.processes = {}
        peer = lambda place: f"127.0.0.1:{port + 100 + place}"
        weights = weights or [1] * nodes
        members = "".join(f'[[members]]\nnode = "n{place}"\npeer = "{peer(place)}"\nweight = {weights[place]}\n' for place in range(nodes))
        for place, url in enumerate(self.urls):
            own = {"node": f"n{place}", "data": str(self.data(place)), "client": url.removeprefix("http://"), "peer": peer(place)}
            fields = own | {"insecure": True} | settings
            lines = "".join(f"{name} = {json.dumps(value)}\n" for name, value in fields.items())
            self.data(place).with_suffix(".toml").write_text(lines + members)

    def __enter__(self):
        try:
            for place in range(len(self.urls)):
                self.start(place)
            self.wait_until_connected()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for place in list(self.processes):
            self.kill(place)
        self.folder.cleanup()

    def data(self, place):
        return Path(self.folder.name, f"n{place}").resolve()

    def start(self, place):
        """Returns the seconds until the node is ready."""
        begun = time.monotonic()
        command = [self.binary or REJOIN, "serve", "--config", self.data(place).with_suffix(".toml")]
        self.processes[place] = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        if not self.processes[place].stdout.readline():
            raise SystemExit(f"node {place} did not start; does this build have its engine, and is the port of {self.urls[place]} free? REJOIN_PORT selects others")
        return time.monotonic() - begun

    def stop(self, place):
        self.processes[place].terminate()
        self.processes.pop(place).communicate()

    def kill(self, place):
        self.processes[place].kill()
        self.processes.pop(place).communicate()

    def wait_until_connected(self):
        for place in self.processes:
            connected = lambda: sum(peer["is_connected"] and not peer["is_suspected"] for peer in self.run("cluster status", place)["peers"])
            wait_until(lambda: connected() == len(self.urls) - 1)

    def command(self, line, place=0):
        return [self.binary or REJOIN, "--json", "--server", self.urls[place], *line.split()]

    def run(self, line, place=0):
        """What a command prints."""
        ran = subprocess.run(self.command(line, place), capture_output=True, text=True)
        if ran.returncode != 0:
            raise SystemExit(f"rejoin {line}: {ran.stderr}")
        return json.loads(ran.stdout.splitlines()[-1])

    def bench(self, options):
        return self.run(f"bench --warm-up 300ms {options}")

    def http(self, method, path, body=None, place=0):
        """The body of the response."""
        with contextlib.closing(http.client.HTTPConnection(self.urls[place].removeprefix("http://"))) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            content = response.read()
        if response.status >= 400:
            raise SystemExit(f"{method} {path}: {response.status} {content.decode()}")
        return content

    def cpu_seconds(self):
        return cpu_seconds(self.processes.values())

    def memory_bytes(self, place=0):
        status = Path(f"/proc/{self.processes[place].pid}/status").read_text()
        return int(status.split("RssAnon:")[1].split()[0]) * 1024

    def disk_bytes(self, place=0):
        return folder_bytes(self.data(place))


def cpu_seconds(processes: Iterable[subprocess.Popen[bytes]]) -> float:
    """By Linux's CPU clock of each process, which also counts the threads that have ended."""
    return sum(time.clock_gettime(~process.pid << 3 | 2) for process in processes)


def wait_until(holds, seconds=120):
    end = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > end:
            raise SystemExit(f"the cluster did not get there within {seconds} s")
        time.sleep(0.1)


def number(figure):
    return f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}"


def print_table(title, columns, rows):
    """`rows` maps the name of each row to its figures. `print_row` adds more."""
    print(f"\n{title}\n\n| | {' | '.join(columns)} |\n{'|---' * (len(columns) + 1)}|", flush=True)
    for name, figures in rows.items():
        print_row(name, *figures)


def print_row(name: str, *figures: float) -> None:
    print(f"| {name} | {' | '.join(map(number, figures))} |", flush=True)
