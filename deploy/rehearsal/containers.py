"""Runs nodes under runc, each with a network namespace and a host name of its own, on one bridge.

This takes the place of Docker, the kubelet and systemd: the tests translate their files into a `Container`.
"""

import dataclasses
import functools
import json
import os
import shutil
import subprocess
import unittest
from pathlib import Path

from artifacts import REJOIN, REPOSITORY, WAIT_SECONDS_MAX, eventually, image, new_folder, run

SUBNET = "10.70.0"
_hosts = []


@functools.cache
def hosts_file():
    """Creates the bridge, and the file of host names that the tests and all containers share."""
    file = new_folder() / "hosts"
    file.write_text("127.0.0.1 localhost\n")
    file.chmod(0o644)
    run("mount", "--bind", file, "/etc/hosts")
    run("ip", "link", "set", "dev", "lo", "up")
    run("ip", "link", "add", "name", "nodes", "up", "type", "bridge")
    run("ip", "address", "add", f"{SUBNET}.1/24", "dev", "nodes")
    return file


def add_host(*names):
    """A network namespace that is reached under these names; returns its file."""
    with hosts_file().open("a") as hosts:
        _hosts.append(names)
        address, link = f"{SUBNET}.{len(_hosts) + 1}", f"host{len(_hosts)}"
        print(address, *names, file=hosts)
    namespace = new_folder() / "net"
    namespace.touch()
    run("unshare", f"--net={namespace}", "true")
    run("ip", "link", "add", "name", link, "up", "master", "nodes", "type", "veth", "peer", "name", "eth0", "netns", namespace)
    commands = f"address add {address}/24 dev eth0\nlink set dev eth0 up\nlink set dev lo up\n"
    run("nsenter", f"--net={namespace}", "ip", "-batch", "-", input=commands)
    return namespace


def overlay(lower):
    """A writable view of a folder, which leaves the folder as it is."""
    folder = new_folder()
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", folder)
    for name in ("upper", "work", "root"):
        (folder / name).mkdir()
    run("mount", "-t", "overlay", "-o", f"lowerdir={lower},upperdir={folder}/upper,workdir={folder}/work", "overlay", folder / "root")
    return folder / "root"


@dataclasses.dataclass
class Container:
    """A process without capabilities or new privileges, in a read-only root."""

    root: Path
    network: Path
    arguments: list
    environment: dict
    user: tuple
    # Destination -> (source, "ro" or "rw")
    mounts: dict
    folder: str = "/"
    seccomp: dict = None

    @classmethod
    def of_image(cls, network, arguments, environment, mounts):
        """As an engine starts the image: the arguments replace its `Cmd`, and the variables add to its `Env`."""
        root, config = image()
        return cls(
            root=overlay(root),
            network=network,
            arguments=config["Entrypoint"] + (arguments or config["Cmd"]),
            environment=dict(variable.split("=", 1) for variable in config["Env"]) | environment,
            user=tuple(map(int, config["User"].split(":"))),
            mounts=mounts,
            folder=config["WorkingDir"],
        )

    def specification(self):
        mounts = self.mounts | {"/etc/hosts": (hosts_file(), "ro")}
        namespaces = [{"type": kind} for kind in ("pid", "mount", "ipc")] + [{"type": "network", "path": str(self.network)}]
        return {
            "ociVersion": "1.0.2",
            "root": {"path": str(self.root), "readonly": True},
            "process": {
                "args": self.arguments,
                "env": [f"{name}={value}" for name, value in self.environment.items()],
                "cwd": self.folder,
                "user": {"uid": self.user[0], "gid": self.user[1]},
                "capabilities": {},
                "noNewPrivileges": True,
            },
            "mounts": [
                {"destination": "/proc", "type": "proc", "source": "proc"},
                {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
                *(
                    {"destination": destination, "source": str(source), "options": ["bind", mode]}
                    for destination, (source, mode) in mounts.items()
                ),
            ],
            "linux": {"namespaces": namespaces, "seccomp": self.seccomp},
        }


class Running:
    """A container that was started."""

    def __init__(self, container):
        self.bundle = new_folder()
        self.name = f"rejoin-rehearsal-{self.bundle.name}"
        self.runc = ["runc", "--root", self.bundle / "state"]
        (self.bundle / "config.json").write_text(json.dumps(container.specification()))
        with (self.bundle / "log").open("w") as log:
            command = [*self.runc, "run", "--bundle", self.bundle, self.name]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def log(self):
        return (self.bundle / "log").read_text()

    def execute(self, *command):
        return run(*self.runc, "exec", self.name, *command)

    def wait(self):
        status = self.process.wait(WAIT_SECONDS_MAX)
        assert status == 0, f"exit status {status}\n{self.log()}"

    def stop(self):
        """Sends SIGTERM, after which a node must exit with status 0."""
        run(*self.runc, "kill", self.name, "TERM")
        self.wait()

    def remove(self):
        subprocess.run([*self.runc, "delete", "--force", self.name], capture_output=True, check=False)
        self.process.wait()


class Credentials:
    """Certificates, tokens and an access file, made as the operations guide makes them."""

    def __init__(self):
        self.folder = new_folder()
        self.authority = self.folder / "authority"
        run(REJOIN, "cert", "authority", "--out", self.authority)
        self.token = self.folder / "operator.token"
        entry = json.loads(run(REJOIN, "--json", "token", "new", "operator", "--out", self.token))
        self.access = f'[callers.operator]\nadmin = true\ntokens = [{{ sha256 = "{entry["sha256"]}" }}]\n'
        self.join_token = os.urandom(16).hex()

    def of_node(self, name, host):
        run(REJOIN, "cert", "node", name, "--host", host, "--authority", self.authority, "--out", self.folder / name)
        return self.folder / name

    def client(self, host):
        return Client(f"https://{host}:7001", "--ca", self.authority / "client-ca.crt", "--token-file", self.token)


class Client:
    """The command line, outside the containers."""

    def __init__(self, server, *options):
        self.command = [REJOIN, "--server", server, *options]

    def __call__(self, *arguments):
        return run(*self.command, *arguments)

    def json(self, *arguments):
        return json.loads(self("--json", *arguments))

    def wait_for_peers(self, count):
        def check():
            peers = self.json("cluster", "status")["peers"]
            assert sum(peer["is_connected"] for peer in peers) == count, peers

        eventually(check)


class ClusterTest(unittest.TestCase):
    """Removes the containers that a test started, and shows their logs if it failed."""

    def start(self, container):
        running = Running(container)
        self.addCleanup(running.remove)
        self.addCleanup(self._show_log, running)
        return running

    def _show_log(self, running):
        # A test that passes has stopped its containers.
        if running.process.poll() != 0:
            print(f"\n--- the end of the log of a container\n{running.log()[-3000:]}")

    def check_merge(self, writer, reader):
        """Needs all that confinement could break: the compiler process, executable memory, synced writes and the peers."""
        for client in (writer, reader):
            client.wait_for_peers(2)
        self.assertTrue(writer.json("cluster", "status")["durable_available"])
        writer("plugin", "push", REPOSITORY / "plugins/bin/max.wasm")
        writer("bucket", "create", "scores", "--resolver", "max", "--ack", "durable")
        for score in ("7", "3"):
            eventually(lambda score=score: writer("put", "scores", "anna", score))
        self.assertEqual(eventually(lambda: reader("get", "scores", "anna")).strip(), "7")


def copy_owned(source, destination, user):
    shutil.copytree(source, destination)
    run("chown", "--recursive", "{}:{}".format(*user), destination)
