"""The third-party notices in each file of a release, compared with the binary beside them."""

import re
import unittest
from pathlib import Path

from artifacts import image, new_folder, release_file, run

# Panic messages name the source files of crates, also inside the embedded plugins.
CRATE_PATH = re.compile(rb"/registry/(?:src/[\w.-]+/)?([\w-]+?)-(\d+\.\d+\.\d+[\w.+-]*)/src/")


class Notices(unittest.TestCase):
    def test_the_archive_has_them(self) -> None:
        prefix = new_folder()
        run("tar", "--extract", "--file", release_file(".tar.gz"), "--strip-components=1", "--directory", prefix)
        self.check(prefix)

    def test_the_package_has_them(self) -> None:
        root = new_folder()
        run("dpkg-deb", "--extract", release_file(".deb"), root)
        self.check(root / "usr")

    def test_the_image_has_them(self) -> None:
        self.check(image()[0] / "usr")

    def check(self, prefix: Path) -> None:
        documents = prefix / "share/doc/rejoin"
        notices = (documents / "THIRD-PARTY-NOTICES").read_text()
        paths = CRATE_PATH.findall((prefix / "bin/rejoin").read_bytes())
        crates = {(name.decode(), version.decode()) for name, version in paths}
        self.assertLessEqual({"wasmtime", "im"}, {name for name, _ in crates})
        expected = [f"/crates/{name}/{version}\n  [" for name, version in sorted(crates)]
        expected += ["Mozilla Public License Version 2.0", "jemalloc/COPYING", "LICENSE-BoringSSL"]
        expected += ["rocksdb/LICENSE.Apache", "The LevelDB Authors", "rocksdb/util/xxhash.h"]
        self.assertEqual([text for text in expected if text not in notices], [])
        self.assertIn("dlmalloc", (documents / "THIRD-PARTY-RUST.html").read_text())
