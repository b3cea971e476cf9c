"""The order of members, in a ring of the largest size."""

from rejoin._routing import Route, Routing
from rejoin.v1.cluster_pb2 import Member, Owners, RingResponse


def test_a_request_tries_three_nodes_of_its_zone_and_then_the_other_owners() -> None:
    members = [Member(node=f"{zone}{number}", zone=zone) for zone in "ab" for number in range(1024)]
    owners = Owners(nodes=["a1", "b1"], zone_nodes=["a2", "b2", "a3", "b3"])
    ring = RingResponse(members=members, partitions=[owners] * 8192)
    per_zone = Route("notes", b"k", is_per_zone=True)
    order = Routing(ring, "b").order(per_zone)
    assert (order[:2], order[2][0], order[3:5]) == (["b2", "b3"], "b", ["a2", "a3"]) and len(order) < 40
    assert Routing(ring, "b").order(Route("notes", b"k"))[0] == "b1"
    assert Routing(ring, "unknown").order(per_zone)[:4] == list(owners.zone_nodes)
    assert "".join(name[0] for name in Routing(ring, "b").order(None)).startswith("bbba")
