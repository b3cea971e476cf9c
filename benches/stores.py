"""Three nodes of Rejoin, etcd or MongoDB with default settings, and the load of each store's Go client.

Invariant: the processes and their folders go with the exit stack that they were started on.
"""

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from networks import Host, Network
from plan import CLIENTS, VALUES
from programs import Programs

# At full speed, a store may stall for some seconds.
PATIENCE_S = 30


@dataclass
class Store:
    name: str
    network: Network
    processes: list[subprocess.Popen[bytes]]

    def restart(self, stack: contextlib.ExitStack, node: int) -> None:
        """Stops a node of Rejoin in good order, and returns when it is ready again."""
        old = self.processes[node]
        old.terminate()
        old.wait()
        new = stack.enter_context(subprocess.Popen(old.args, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        stack.callback(new.kill)
        self.processes[node] = new
        if not (new.stdout and new.stdout.readline()):
            raise SystemExit(f"a node of {self.name} did not start again")

    def load(self, programs: Programs, mode: str, **options: float) -> Generator[Any, None, None]:
        """Yields what benches/go_load reports, as it comes."""
        job = {
            "store": self.name,
            "mode": mode,
            "nodes": [host.client for host in self.network.hosts],
            "values": [value.decode() for value in VALUES],
            "clients": CLIENTS,
            "deadline": PATIENCE_S,
            # MongoDB's driver opens the connections of its pool two at a time.
            "warmUp": 1 if self.name == "MongoDB" else 0.3,
        }
        command = [*self.network.enter, programs.load, json.dumps(job | options)]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                yield from map(json.loads, process.stdout or ())
                if process.wait() != 0:
                    raise SystemExit(f"the load `{mode}` failed on {self.name}")
            finally:
                process.kill()


def start(stack: contextlib.ExitStack, programs: Programs, name: str, network: Network) -> Store:
    """The first load waits until the nodes are ready."""
    program, options = {
        "Rejoin": (programs.rejoin, rejoin_options),
        "etcd": (programs.etcd, etcd_options),
        "MongoDB": (programs.mongod, mongodb_options),
    }[name]
    processes = []
    for host in network.hosts:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="."))).absolute()
        command = [*host.enter, program, *options(folder, host, network.hosts)]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        stack.callback(process.kill)
        processes.append(process)
    return Store(name, network, processes)


def rejoin_options(folder: Path, own: Host, hosts: list[Host]) -> list[str]:
    members = "".join(f'[[members]]\nnode = "n{index}"\npeer = "{host.peer}"\n' for index, host in enumerate(hosts))
    (folder / "node.toml").write_text(
        f'node = "n{hosts.index(own)}"\ndata = "{folder}/data"\nclient = "{own.client}"\npeer = "{own.peer}"\n'
        f'plain_text = "private-network"\n{members}'
    )
    return ["serve", f"--config={folder}/node.toml"]


def etcd_options(folder: Path, own: Host, hosts: list[Host]) -> list[str]:
    members = ",".join(f"n{index}=http://{host.peer}" for index, host in enumerate(hosts))
    options = [f"--name=n{hosts.index(own)}", f"--data-dir={folder}", f"--initial-cluster={members}"]
    options += [f"--{role}-client-urls=http://{own.client}" for role in ("listen", "advertise")]
    return options + [f"--{role}-peer-urls=http://{own.peer}" for role in ("listen", "initial-advertise")]


def mongodb_options(folder: Path, own: Host, hosts: list[Host]) -> list[str]:
    return [f"--dbpath={folder}", "--replSet=load", f"--bind_ip={own.ip}", f"--port={own.port}", "--nounixsocket"]
