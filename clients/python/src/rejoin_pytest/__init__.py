"""The pytest plugin: the fixture `rejoin_cluster`.

Invariant: pytest loads this in every run, so it imports neither `rejoin` nor gRPC until a test uses the fixture.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from rejoin.testing import DevCluster


@pytest.fixture
def rejoin_cluster() -> Iterator["DevCluster"]:
    """Three empty Rejoin nodes for this test, with `nodes`, `connect(node)`, `isolate(node)` and `heal()`."""
    from rejoin.testing import start_dev_cluster

    with start_dev_cluster() as cluster:
        yield cluster
