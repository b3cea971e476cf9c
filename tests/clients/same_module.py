"""A downloaded resolver gives the node's bytes in Wasmtime for Python: 10,000 random sibling sets, an ancestor, an upcaster.

Stops at the first difference. Repeats what a busy node did not do, so that every set is compared.

Usage: same_module.py HOST:PORT     an address of a node; ./run starts one
"""

import json
import os
import random
import sys
import tempfile
import time

import grpc
from small_items import ROOT, check, generate_stubs

sys.path.insert(0, str(ROOT / "examples" / "local-resolver"))
with tempfile.TemporaryDirectory() as stubs:
    generate_stubs(stubs)
    from rejoin.v1 import buckets_pb2, buckets_pb2_grpc, kv_pb2, kv_pb2_grpc, plugins_pb2, plugins_pb2_grpc
    from resolver import Resolved, Resolver

SETS = 10_000
# Mostly small: Wasmtime for Python converts arguments one byte at a time.
SET_SIZES = [2, 2, 2, 2, 2, 2, 3, 4]
DEADLINE_S = 300
RETRY_PAUSE_S = 0.2
BUSY_REASONS = ("R003", "R006", "R009", "R010")
BUSY_CODES = [grpc.StatusCode[name].value[0] for name in ("DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "UNAVAILABLE")]
# The last two have one order in UTF-8 and the other in UTF-16.
SKUS = ["milk", "egg", "käse", "チーズ", 'a"b', "\\\n", "\uff5e", "\U0001f9c0"]
NOT_CARTS = [b"", b"\xff\x00", b"[]", b'{"items":', b'{"items":{"milk":-1}}']


def main():
    seed = int(os.environ.get("REJOIN_SEED") or random.getrandbits(32))
    print(f"REJOIN_SEED={seed}", flush=True)
    with grpc.insecure_channel(sys.argv[1]) as channel:
        random_sets_resolve_equally(channel, random.Random(seed))
        ancestor_reaches_a_three_way_resolver(channel)
        siblings_are_upgraded_before_the_merge(channel)


def random_sets_resolve_equally(channel, generator):
    bucket = Bucket(channel, "plugins/bin/shopping-cart.wasm")
    keys = [f"cart/{number}".encode() for number in range(SETS)]
    bucket.put([dict(key=key, value=random_value(generator)) for key in keys for _ in range(generator.choice(SET_SIZES))])
    results = bucket.compare(keys)
    kept = sum(len(values) > 1 for values in results)
    check(f"{SETS} sibling sets resolve to the node's bytes", len(results), SETS)
    check(f"most are merged, {kept} keep their siblings", 0 < kept < SETS / 2, True)


def ancestor_reaches_a_three_way_resolver(channel):
    bucket = Bucket(channel, "plugins/corpus/bin/three-way-lines.wasm", ancestors=2)
    [base] = bucket.put([dict(key=b"k", value=b"a\nb")])
    bucket.put([dict(key=b"k", value=value, context=base.context) for value in (b"b", b"a\nb\nc")])
    check("a three-way resolver gets the ancestor", bucket.compare([b"k"]), [[b"b\nc"]])


def siblings_are_upgraded_before_the_merge(channel):
    bucket = Bucket(channel, "plugins/corpus/bin/upgraded-tags.wasm")
    bucket.put([dict(key=b"k", value=value) for value in (b"v1:pear,apple", b"v2:plum")])
    check("siblings are upgraded before the merge", bucket.compare([b"k"]), [[b"v2:apple;pear;plum"]])


def random_value(generator):
    if generator.randrange(30) == 0:
        return generator.choice(NOT_CARTS)
    skus = generator.sample(SKUS, generator.randrange(3))
    items = {sku: generator.getrandbits(generator.choice([3, 32])) for sku in skus}
    return json.dumps({"items": items}, separators=(",", ":"), ensure_ascii=generator.randrange(4) == 0).encode()


class Bucket:
    """A new bucket that is named after its resolver and merges only on get."""

    def __init__(self, channel, plugin, **more_properties):
        self.name = (ROOT / plugin).stem
        self.kv = kv_pb2_grpc.KvStub(channel)
        properties = buckets_pb2.Properties(
            n=1,
            ack=kv_pb2.ACK_BUFFERED,
            edits=False,
            merge_on_put=False,
            resolver=dict(plugin=upload(channel, (ROOT / plugin).read_bytes())),
            resolver_limits=dict(wall_ms=2000, fuel_per_second=10**12),
            **more_properties,
        )
        create = buckets_pb2.CreateBucketRequest(bucket=self.name, properties=properties)
        buckets_pb2_grpc.BucketsStub(channel).Create(create, timeout=DEADLINE_S)
        self.resolver = Resolver.of_bucket(channel, self.name)

    def put(self, puts):
        return batch(self.kv.BatchPut, [kv_pb2.PutRequest(bucket=self.name, **put) for put in puts])

    def compare(self, keys):
        """The values of each key. Exits unless the client and the node agree on them, and on the reason for siblings."""
        gets = [kv_pb2.GetRequest(bucket=self.name, key=key, with_siblings=True) for key in keys]
        results = []
        for key, got in zip(keys, batch(self.kv.BatchGet, gets)):
            local = self.resolver.resolve(key, got.siblings, got.ancestor if got.HasField("ancestor") else None)
            if len(got.siblings) < 2 or local != Resolved([value.value for value in got.values], got.resolved.reason):
                sys.exit(f"{key}: the client has {local}, the node has\n{got}")
            results.append(local.values)
        return results


def upload(channel, wasm):
    parts = [plugins_pb2.PushRequest(start=dict(size_bytes=len(wasm))), plugins_pb2.PushRequest(chunk=wasm)]
    *_, last = plugins_pb2_grpc.PluginsStub(channel).Upload(iter(parts), timeout=DEADLINE_S)
    return last.pushed.plugin.digest


def batch(method, requests):
    """The responses in the order of the requests. A repeated put may add a sibling, which both sides then see."""
    responses = [None] * len(requests)
    deadline = time.monotonic() + DEADLINE_S
    while places := [place for place, response in enumerate(responses) if response is None]:
        busy = None
        for reply in method((requests[place] for place in places), timeout=DEADLINE_S):
            if reply.error.code in BUSY_CODES or reply.response.resolved.reason.startswith(BUSY_REASONS):
                busy = reply
            elif reply.HasField("error"):
                sys.exit(f"an item failed: {reply}")
            else:
                responses[places[reply.index]] = reply.response
        if None in responses:
            if time.monotonic() > deadline:
                sys.exit(f"the node is still busy after {DEADLINE_S} s: {busy}")
            time.sleep(RETRY_PAUSE_S)
    return responses


main()
