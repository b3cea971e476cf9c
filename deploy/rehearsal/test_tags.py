"""The platforms and versions that deploy/pack gives to binaries which this machine does not build."""

import runpy
import unittest

from artifacts import DEPLOY

PACK = runpy.run_path(str(DEPLOY / "pack"))
LINUX = "file format elf64-littleaarch64\n NEEDED libc.so.6\n GLIBC_2.9\n GLIBC_2.28\n"
MACOS = "file format mach-o arm64\n name /usr/lib/libSystem.B.dylib (offset 24)\n sdk 15.0\n"


class Tags(unittest.TestCase):
    def test_a_wheel_claims_no_more_than_its_binary_allows(self) -> None:
        for headers, tag in {
            LINUX: "manylinux_2_28_aarch64",
            LINUX + " GLIBC_ABI_DT_RELR": "manylinux_2_36_aarch64",
            LINUX + " NEEDED libstdc++.so.6": "linux_aarch64",
            MACOS + " minos 11.0": "macosx_11_0_arm64",
            MACOS + " minos 13.3": "macosx_14_0_arm64",
        }.items():
            self.assertEqual(PACK["read_platform"](headers).wheel_tag, tag)

    def test_a_release_that_needs_more_than_the_oldest_glibc_fails(self) -> None:
        for headers in (LINUX, MACOS + " minos 11.0"):
            PACK["check_floor"](PACK["read_platform"](headers), "fail")
        for more, needed in {
            " GLIBC_2.29": "glibc 2.29",
            " GLIBC_ABI_DT_RELR": "glibc 2.36",
            " NEEDED libstdc++.so.6": "libraries other than",
        }.items():
            with self.assertRaisesRegex(SystemExit, needed):
                PACK["check_floor"](PACK["read_platform"](LINUX + more), "fail")

    def test_a_library_that_macos_lacks_is_refused(self) -> None:
        with self.assertRaisesRegex(SystemExit, "liblzma"):
            PACK["read_platform"](MACOS + " minos 11.0\n name /opt/homebrew/lib/liblzma.5.dylib (offset 24)")

    def test_a_pre_release_stays_one_for_pip(self) -> None:
        versions = map(PACK["python_version"], ["1.2.3", "1.2.3-rc.1", "1.2.3-beta", "1.2.3-my-try"])
        self.assertEqual(list(versions), ["1.2.3", "1.2.3rc1", "1.2.3b0", "1.2.3.dev0+my.try"])
