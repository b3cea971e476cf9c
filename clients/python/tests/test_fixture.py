"""`rejoin.testing` and its pytest plugin, with the binary in `$REJOIN`."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from rejoin.testing import DevClusterError, start_dev_cluster

TEST = """
def test_likes(rejoin_cluster):
    with rejoin_cluster.connect("n1", timeout=30) as client:
        assert client.counter("likes").increment("post") == 1
"""


def test_pytest_deploys_the_file_of_its_ini_option_and_ignores_rejoin_data(tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").write_text("[pytest]\nrejoin_deploy = buckets.toml\n")
    (tmp_path / "buckets.toml").write_text('[likes]\ntype = "counter"\n')
    tests, data = tmp_path / "tests", tmp_path / "data"
    tests.mkdir()
    data.mkdir()
    (tests / "test_likes.py").write_text(TEST)
    settings = {"REJOIN_DATA": str(data), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "rejoin_pytest"], cwd=tests, env=os.environ | settings, check=True
    )
    assert list(data.iterdir()) == []


def test_a_deploy_that_fails_raises_its_error(tmp_path: Path) -> None:
    file = tmp_path / "buckets.toml"
    file.write_text('[likes]\ntpye = "counter"\n')
    with pytest.raises(DevClusterError, match="tpye") as raised:
        start_dev_cluster(deploy=file)
    assert '"message"' not in str(raised.value)
