"""Uses buckets with collections and replicas per zone through the Python client of the latest release.

usage: PYTHONPATH=SOURCES_OF_THAT_CLIENT released_client.py NEW_BINARY

It also uses data types, scans and documents. rolling.py has its write tokens.
"""

import os
import sys
import tempfile
from pathlib import Path

import rejoin
from nodes import CheckError, Cluster, require

KEYS = [f"{user}/{item:02}" for user in ("anna", "ben", "carla", "dev") for item in range(10)]


def use(feed: rejoin.Bucket) -> None:
    singles, batched = KEYS[::2], KEYS[1::2]
    for key in singles:
        feed.put(key, key, condition="if-absent")
    results = feed.batch_put([rejoin.Item(key, key) for key in batched])
    require(all(isinstance(result, rejoin.Written) for result in results), f"the batch gives {results}")
    for key in KEYS:
        feed.update(key, lambda value: (value or b"missing") + b"!")
    reads = feed.batch_get(KEYS)
    values = [read.value if isinstance(read, rejoin.Read) else read for read in reads]
    require(values == [f"{key}!".encode() for key in KEYS], f"the keys read {values}")
    feed.delete(KEYS[0], context=feed.get(KEYS[0]).context)
    listed = sorted(map(bytes.decode, feed.keys()))
    require(listed == KEYS[1:], f"the listing has {listed}")


def use_types(client: rejoin.Client, cluster: Cluster) -> None:
    client.create_bucket("votes", type="counter", exact=True, replicas_per_zone=2, collection_separator="/")
    client.create_bucket("carts", type="cart")
    cluster.settle()
    votes = client.counter("votes")
    counts = [votes.increment(KEYS[0], 2, request_id="once", write_zones=2) for _ in range(2)]
    require(counts == [2, 2], f"an increment and its retry give {counts}")
    results = votes.bucket.batch_apply([rejoin.Operation(key, {"increment": 1}) for key in KEYS[:3]])
    scanned = [entry.value for entry in votes.bucket.scan("anna/", reverse=True, page_size=2)]
    require(scanned == [b"1", b"1", b"3"], f"after {results}, the scan has {scanned}")
    client.cart("carts").add("anna", "milk", 2, require_first_primary=True)
    cart = client.cart("carts").get("anna")
    require(cart == {"milk": 2}, f"the cart is {cart}")
    print("the released Python client applied operations, and scanned their views")


def use_documents(client: rejoin.Client, cluster: Cluster) -> None:
    client.create_bucket("lists", edits=True, write_tokens=True)
    cluster.settle()
    lists = client.bucket("lists")
    lists.put("family", '{"milk": 1}', w=3)
    anna, ben = lists.open("family"), lists.open("family")
    del anna.value["milk"]
    anna.save()
    ben.value["jam"] = 1
    ben.save()
    require(ben.value == {"jam": 1}, f"two concurrent saves give {ben.value}")


def main(new: Path) -> None:
    require(
        Path(rejoin.__file__).is_relative_to(Path(os.environ["PYTHONPATH"]).absolute()),
        f"{rejoin.__file__} is not the released client",
    )
    with tempfile.TemporaryDirectory(prefix="rejoin-client-") as folder, Cluster(Path(folder), 6, new) as cluster:
        cluster.configure("sled", zones=2)
        cluster.start(new)
        first = cluster.nodes[0]
        first.lines("bucket create feed --collection-separator / --pr 2 --pw 2")
        first.lines("bucket create zoned --replicas-per-zone 2")
        cluster.settle()
        with rejoin.connect(f"http://{first.client}", timeout=60) as client:
            use(client.bucket("feed"))
            use(client.bucket("zoned"))
            use_types(client, cluster)
            use_documents(client, cluster)
        # Reads one range from the collection's replicas, so it finds only what was stored in the right place.
        scanned = [item["key"] for item in first.lines("scan feed --prefix anna/") if "key" in item]
        require(scanned == KEYS[1:10], f"the collection has {scanned}")
        for node in cluster.nodes[:2]:
            for key in KEYS[1:]:
                read = node.texts("zoned", key, "--quorum local --r 2")
                require(read == [f"{key}!"], f"in the zone of {node.name}, {key} reads {read}")
    print(f"the released Python client wrote and read {len(KEYS)} keys of collections, and as many in zones")


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).resolve())
    except CheckError as error:
        sys.exit(str(error))
