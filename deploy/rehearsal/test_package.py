"""The Debian package, installed by dpkg in an overlay of this machine, and its unit."""

import collections
import functools
import re
import shlex
import socket
import unittest

from artifacts import WAIT_SECONDS_MAX, new_folder, release_file, run
from containers import ClusterTest, Container, Credentials, add_host, copy_owned, overlay

UNIT = "lib/systemd/system/rejoin.service"
# On the scale of `systemd-analyze security`, from 0 to 100.
EXPOSURE_MAX = 20


def install():
    root = overlay("/")
    run("mount", "--bind", "/dev", root / "dev")
    (root / "rejoin.deb").write_bytes(release_file(".deb").read_bytes())
    run("chroot", root, "dpkg", "--no-triggers", "--install", "/rejoin.deb")
    return root


installed = functools.cache(install)


def settings_of(unit):
    settings = collections.defaultdict(list)
    for name, value in re.findall(r"^(\w+)=(.*)$", unit.read_text(), re.MULTILINE):
        settings[name].append(value)
    return settings


@functools.cache
def system_calls(name):
    """The calls of one of systemd's groups, or the one call of that name."""
    if not name.startswith("@"):
        return {name}
    members = re.findall(r"^\s+([@\w-]+)$", run("systemd-analyze", "syscall-filter", name), re.MULTILINE)
    return set().union(*map(system_calls, members))


def seccomp_of(settings):
    """The unit's filters. They kill where systemd would return an error, so that no refused call goes unnoticed."""
    allowed = set(system_calls("@default"))
    for line in settings["SystemCallFilter"]:
        calls = set().union(*map(system_calls, line.removeprefix("~").split()))
        allowed = allowed - calls if line.startswith("~") else allowed | calls
    families = [getattr(socket, family) for family in settings["RestrictAddressFamilies"][0].split()]
    return {
        "defaultAction": "SCMP_ACT_KILL_PROCESS",
        "syscalls": [
            {"names": sorted(allowed - {"socket"}), "action": "SCMP_ACT_ALLOW"},
            *(
                {"names": ["socket"], "action": "SCMP_ACT_ALLOW", "args": [{"index": 0, "op": "SCMP_CMP_EQ", "value": family}]}
                for family in families
            ),
        ],
    }


class Package(unittest.TestCase):
    def test_systemd_accepts_the_unit_and_finds_it_confined(self):
        root = installed()
        # An unknown setting is only a warning.
        self.assertNotIn("rejoin", run("chroot", root, "sh", "-c", f"systemd-analyze verify --man=no /{UNIT} 2>&1"))
        run("systemd-analyze", "security", "--offline=true", f"--threshold={EXPOSURE_MAX}", root / UNIT)

    def test_the_installed_binary_runs_the_demo(self) -> None:
        root = install()
        run("mount", "-t", "proc", "proc", root / "proc")
        run("ip", "link", "set", "dev", "lo", "up")
        demo = ["env", "--ignore-environment", "--chdir=/tmp", "/usr/bin/rejoin", "dev", "--demo"]
        self.assertIn("Demo finished.", run("chroot", "--userspec=rejoin:rejoin", root, *demo))

    def test_an_upgrade_keeps_the_configuration_and_a_purge_keeps_the_data(self):
        root = install()
        configuration, data = root / "etc/rejoin/rejoin.toml", root / "var/lib/rejoin/data"
        configuration.write_text("changed")
        data.touch()
        run("chroot", root, "dpkg", "--no-triggers", "--install", "/rejoin.deb")
        self.assertEqual(configuration.read_text(), "changed")
        run("chroot", root, "dpkg", "--no-triggers", "--purge", "rejoin")
        self.assertEqual([file.exists() for file in (root / "usr/bin/rejoin", configuration, data)], [False, False, True])


class ServiceTest(ClusterTest):
    # All tests share one file of host names.
    domain = "example"

    def start_service(self, name, credentials, **variables):
        root, machine = installed(), new_folder()
        settings = settings_of(root / UNIT)
        user = tuple(int(run("chroot", root, "id", option, settings["User"][0])) for option in ("-u", "-g"))
        state = f"/var/lib/{settings['StateDirectory'][0]}"
        run("cp", "--archive", f"{root}{state}", machine / "state")
        configure(machine / "etc", name, self.domain, credentials, user)

        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
            notify.bind(str(machine / "notify"))
            notify.settimeout(WAIT_SECONDS_MAX)
            (machine / "notify").chmod(0o666)
            node = self.start(Container(
                root=root,
                network=add_host(f"{name}.{self.domain}"),
                arguments=shlex.split(settings["ExecStart"][0]),
                environment={"PATH": "/usr/local/bin:/usr/bin", "NOTIFY_SOCKET": "/run/notify"} | variables,
                user=user,
                mounts={state: (machine / "state", "rw"), "/etc/rejoin": (machine / "etc", "ro"), "/run": (machine, "ro")},
                seccomp=seccomp_of(settings),
            ))
            while (message := notify.recv(512)).startswith(b"STATUS=opening"):
                pass
            self.assertEqual(message, b"READY=1\n")
        return node


class Service(ServiceTest):
    def test_three_nodes_run_with_the_command_the_user_and_the_filters_of_the_unit(self):
        credentials = Credentials()
        nodes = [self.start_service(name, credentials) for name in ("n1", "n2", "n3")]
        self.check_merge(credentials.client("n1.example"), credentials.client("n3.example"))
        for node in nodes:
            node.stop()


def configure(folder, name, domain, credentials, user):
    """Fills a copy of /etc/rejoin: only the node's own name changes in the configuration of the package."""
    template = (installed() / "etc/rejoin/rejoin.toml").read_text().replace(".example", f".{domain}")
    files = new_folder()
    lines = (line if "{ node" in line else line.replace("n1", name) for line in template.splitlines())
    (files / "rejoin.toml").write_text("\n".join(lines))
    (files / "access.toml").write_text(credentials.access)
    (files / "join-token").write_text(credentials.join_token)
    (files / "join-token").chmod(0o600)
    credentials.of_node(name, f"{name}.{domain}").rename(files / "tls")
    copy_owned(files, folder, user)
