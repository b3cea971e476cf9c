"""An application's test with the fixture: each side of a partition takes a cart, and they merge after it."""

import time

import pytest
from rejoin.testing import DevCluster, DevClusterError


def test_carts_merge_after_a_partition(rejoin_cluster: DevCluster) -> None:
    with rejoin_cluster.connect("n1", timeout=30) as first, rejoin_cluster.connect("n3", timeout=30) as third:
        first.create_bucket("carts", resolver="shopping-cart", edits=False, r=1, w=1)
        left, right = first.bucket("carts"), third.bucket("carts")
        left.put("ready", '{"items":{}}', w=3)
        with pytest.raises(DevClusterError, match="no such node"):
            rejoin_cluster.isolate("n4")
        rejoin_cluster.isolate("n3")
        right.put("anna", '{"items":{"eggs":12}}')
        left.put("anna", '{"items":{"bread":2}}', w=2)
        assert left.get("anna", r=2).value == b'{"items":{"bread":2}}'
        assert right.get("anna").value == b'{"items":{"eggs":12}}'
        rejoin_cluster.heal()
        deadline = time.monotonic() + 120
        while any(side.get("anna").value != b'{"items":{"bread":2,"eggs":12}}' for side in (left, right)):
            assert time.monotonic() < deadline
            time.sleep(0.1)
