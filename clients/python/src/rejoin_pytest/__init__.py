"""The pytest plugin: the fixture `rejoin_cluster`, and its file of buckets.

Invariant: pytest loads this in every run, so it imports neither `rejoin` nor gRPC until a test uses the fixture.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from rejoin.testing import DevCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("rejoin_deploy", "The file of buckets that `rejoin_cluster` deploys, relative to this file.")


@pytest.fixture
def rejoin_deploy(pytestconfig: pytest.Config) -> Path | str | None:
    """The file of buckets that `rejoin_cluster` deploys. Override it, or set the ini option of the same name."""
    file: str = pytestconfig.getini("rejoin_deploy")
    folder = pytestconfig.inipath.parent if pytestconfig.inipath else pytestconfig.invocation_params.dir
    return folder / file if file else None


@pytest.fixture
def rejoin_cluster(rejoin_deploy: Path | str | None) -> Iterator["DevCluster"]:
    """Three new Rejoin nodes for this test, with `nodes`, `connect(node)`, `isolate(node)` and `heal()`."""
    from rejoin.testing import start_dev_cluster

    with start_dev_cluster(deploy=rejoin_deploy) as cluster:
        yield cluster
