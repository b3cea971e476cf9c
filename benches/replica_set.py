"""Three members of MongoDB on loopback. Needs mongod on the PATH, and pymongo.

Invariant: the members end with their exit stack, and their folders are removed.
"""

import contextlib
import subprocess
import tempfile
from pathlib import Path

import pymongo  # type: ignore[import-not-found]
from local_cluster import PORT, cpu_seconds, wait_until

FIRST_PORT = PORT + 200


def connect(member: int) -> pymongo.MongoClient:
    return pymongo.MongoClient("127.0.0.1", FIRST_PORT + member, directConnection=True, w=3)


class ReplicaSet:
    """The first member is the primary. Each has MongoDB's smallest cache, about 256 MiB."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.folders: dict[int, Path] = {}
        for member in range(3):
            self.start_empty(member)
        self.primary = connect(0)
        members = [{"_id": n, "host": f"127.0.0.1:{FIRST_PORT + n}", "priority": int(n == 0)} for n in range(3)]
        self.primary.admin.command("replSetInitiate", {"_id": "bench", "members": members})
        wait_until(lambda: self.primary.admin.command("hello")["isWritablePrimary"])

    def start_empty(self, member: int) -> None:
        port = FIRST_PORT + member
        self.folders[member] = Path(self.stack.enter_context(tempfile.TemporaryDirectory(dir=".")))
        options = f"--replSet bench --port {port} --nounixsocket --oplogSize 200 --wiredTigerCacheSizeGB 0.256"
        command = ["mongod", "--dbpath", str(self.folders[member]), *options.split()]
        process = self.stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        self.stack.callback(process.kill)
        self.processes[member] = process
        if connect(member).admin.command("serverStatus")["pid"] != process.pid:
            raise SystemExit(f"port {port} is taken; REJOIN_PORT selects others")

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.processes.values())
