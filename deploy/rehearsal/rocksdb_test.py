"""RocksDB in the files of a release. Only `.ci/run release` compiles it, so discovery must not match this name."""

import re

from artifacts import eventually, image, new_folder, run
from containers import Client, Container, Credentials, add_host
from test_package import ServiceTest, installed

STORAGE = {"REJOIN_STORAGE": "rocksdb"}


class Rocksdb(ServiceTest):
    def test_the_binary_needs_only_glibc_and_libgcc(self) -> None:
        headers = run("objdump", "--private-headers", installed() / "usr/bin/rejoin")
        libraries = set(re.findall(r"NEEDED\s+(?!ld-)(\S+)\.so", headers))
        # Before glibc 2.34, these parts of it were libraries of their own.
        parts = {"libm", "libdl", "libpthread", "librt"}
        self.assertEqual(libraries - parts, {"libc", "libgcc_s"})
        self.assertLessEqual(max(map(int, re.findall(r"GLIBC_2\.(\d+)", headers))), 28)
        self.assertNotRegex(headers, "RPATH|RUNPATH")

    def test_the_package_runs_it_under_the_filters_of_the_unit(self) -> None:
        credentials = Credentials()
        self.domain = "rocksdb.example"
        nodes = [self.start_service(name, credentials, **STORAGE) for name in ("n1", "n2", "n3")]
        self.check_merge(credentials.client(f"n1.{self.domain}"), credentials.client(f"n3.{self.domain}"))
        for node in nodes:
            node.execute("test", "-f", "/var/lib/rejoin/data/rocksdb/CURRENT")
            node.stop()

    def test_the_image_keeps_a_write_through_a_restart(self) -> None:
        volume = new_folder()
        run("chown", image()[1]["User"], volume)
        environment = STORAGE | {
            "REJOIN_NODE": "n1",
            "REJOIN_MEMBERS": "n1=127.0.0.1:7101",
            "REJOIN_PLAIN_TEXT": "private-network",
            "REJOIN_CLIENT": "0.0.0.0:7001",
            "REJOIN_ADVERTISE_CLIENT": "rocksdb:7001",
        }
        container = Container.of_image(add_host("rocksdb"), None, environment, {"/var/lib/rejoin": (volume, "rw")})
        client = Client("http://rocksdb:7001")
        node = self.start(container)
        eventually(lambda: client("bucket", "create", "notes", "--n", 1, "--r", 1, "--w", 1))
        client("put", "notes", "anna", "milk")
        node.stop()
        self.assertTrue((volume / "data/rocksdb/CURRENT").exists())
        node = self.start(container)
        self.assertEqual(eventually(lambda: client("get", "notes", "anna")).strip(), "milk")
        node.stop()
