"""The files that deploy/release makes: their checksums, the archive, and the form of the image."""

import json
import os
import unittest

from artifacts import DEPLOY, REPOSITORY, build_release, image, new_folder, release, release_file, run, version


class Release(unittest.TestCase):
    def test_a_second_build_has_the_same_bytes(self):
        again = build_release(umask=0o077, cwd="/")
        checked = run("sha256sum", "--check", release() / "SHA256SUMS", cwd=again)
        self.assertEqual(checked.count(": OK"), 5)

    def test_the_archive_has_a_binary_that_runs_and_what_belongs_to_it(self):
        prefix = new_folder()
        run("tar", "--extract", "--file", release_file(".tar.gz"), "--strip-components=1", "--directory", prefix)
        run(prefix / "bin/rejoin", "plugin", "inspect", prefix / "share/rejoin/plugins/max.wasm")
        run("sha256sum", "--check", "SHA256SUMS", cwd=prefix / "share/rejoin/plugins")
        completion = prefix / "share/bash-completion/completions/rejoin"
        self.assertIn("rejoin", run("bash", "-c", f"source {completion} && complete -p rejoin"))
        self.assertIn(".TH", run("zcat", prefix / "share/man/man1/rejoin-serve.1.gz"))
        for packed, source in {
            "share/doc/rejoin/LICENSE-MIT": REPOSITORY / "LICENSE-MIT",
            "share/doc/rejoin/LICENSE-APACHE": REPOSITORY / "LICENSE-APACHE",
            "lib/systemd/system/rejoin.service": DEPLOY / "systemd/rejoin.service",
        }.items():
            self.assertEqual((prefix / packed).read_text(), source.read_text())
        (prefix / "etc").mkdir()
        run("systemd-sysusers", "--root", prefix, prefix / "lib/sysusers.d/rejoin.conf")
        self.assertIn("rejoin:", (prefix / "etc/passwd").read_text())

    def test_the_image_has_one_program_and_does_not_run_as_root(self):
        root, config = image()
        programs = [file for file in root.rglob("*") if file.is_file() and os.access(file, os.X_OK) and ".so" not in file.name]
        self.assertEqual(programs, [root / "usr/bin/rejoin"])
        self.assertEqual(config["User"], "65532:65532")
        self.assertIn("BEGIN CERTIFICATE", (root / "etc/ssl/certs/ca-certificates.crt").read_text())

    def test_the_image_is_also_an_archive_of_docker(self):
        archive = f"docker-archive:{release_file('.oci.tar')}:rejoin:{version()}"
        self.assertEqual(json.loads(run("skopeo", "inspect", "--config", archive))["config"], image()[1])
