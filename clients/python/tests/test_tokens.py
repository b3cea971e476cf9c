"""Which writes get a token, and what is in it."""

import random
import struct
from functools import partial
from typing import Any

import pytest

from rejoin._descriptions import Description
from rejoin._routing import Routing, partition_of
from rejoin._tokens import Tokens
from rejoin.v1.cluster_pb2 import Member, Owners, RingResponse
from rejoin.v1.kv_pb2 import QUORUM_GLOBAL, QUORUM_LOCAL, PutRequest

with_tokens = partial(Description, uses_write_tokens=True)
LOCAL = with_tokens(replicas_per_zone=3, quorum=QUORUM_LOCAL)


def tokens(zone: str = "", time_ms: int = 1000) -> Tokens:
    """The processes of zone a are 1 to 4, and those of zone b 5 to 8. The key `k` has owners, and no other."""
    members = [Member(node=str(number), zone="ab"[number > 4], process=number) for number in range(1, 9)]
    partitions = [Owners()] * 64
    partitions[partition_of("b", b"k", 64)] = Owners(nodes=list("3814"), zone_nodes=list("21563748"))
    ring = RingResponse(members=members, partitions=partitions, token_time_ms=time_ms)
    addresses = {"1": "in a", "5": "in b", "2": "proxy", "6": "proxy", "7": "proxy"}
    return Tokens(ring, Routing(ring, zone), addresses)


def deciders(token: bytes) -> tuple[int, ...]:
    return struct.unpack(">5Q", token)[2:] if token else ()


@pytest.mark.parametrize(
    ("bucket", "fields", "address", "expected"),
    [
        (Description(), {}, "", ()),
        (with_tokens(), {}, "", (3, 8, 1)),
        (with_tokens(n=4, w=2), {}, "", (3, 8, 1)),
        (with_tokens(separator=b"/"), {"key": b"k/7"}, "", (3, 8, 1)),
        (with_tokens(n=2), {}, "", ()),
        (with_tokens(w=1), {}, "", ()),
        (with_tokens(w=1), {"w": 2}, "", (3, 8, 1)),
        (with_tokens(w=2), {"w": 1}, "", ()),
        (with_tokens(replicas_per_zone=2), {}, "in b", (2, 1, 5)),
        (with_tokens(replicas_per_zone=1), {}, "in b", ()),
        (with_tokens(replicas_per_zone=2), {"quorum": QUORUM_LOCAL}, "in b", ()),
        (LOCAL, {}, "in a", (2, 1, 3)),
        (LOCAL, {}, "in b", (5, 6, 7)),
        (LOCAL, {"quorum": QUORUM_GLOBAL}, "in b", (2, 1, 5)),
        (LOCAL, {"require_first_primary": True}, "in b", (2, 1, 5)),
    ],
)
def test_a_token_names_the_deciders(
    bucket: Description, fields: dict[str, Any], address: str, expected: tuple[int, ...]
) -> None:
    request = PutRequest(**{"bucket": "b", "key": b"k", **fields})
    assert deciders(tokens().issue(request, bucket, address)) == expected


@pytest.mark.parametrize(("zone", "expected"), [("", (2, 1, 3)), ("b", (5, 6, 7))])
def test_behind_a_proxy_the_local_zone_is_that_of_the_first_owner_tried(zone: str, expected: tuple[int, ...]) -> None:
    assert deciders(tokens(zone).issue(PutRequest(bucket="b", key=b"k"), LOCAL, "proxy")) == expected


def test_a_ring_without_a_time_gives_no_token() -> None:
    assert not tokens(time_ms=0).issue(PutRequest(bucket="b", key=b"k"), with_tokens(), "")


def test_tokens_count_from_the_time_of_the_ring_and_differ_despite_a_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.monotonic", lambda: 50)
    source = tokens()
    monkeypatch.setattr("time.monotonic", lambda: 52.5)
    issued = set()
    for _ in range(2):
        random.seed(1)
        issued.add(source.issue(PutRequest(bucket="b", key=b"k"), with_tokens(), ""))
    random.seed()
    assert [int.from_bytes(token[:8]) for token in issued] == [3500, 3500]
