"""20,000 small items over one connection of grpcio, in each way that there is, beside a watch.

Stops at the first item that is not answered, or is refused without a reason and an outcome.

Usage: small_items.py HOST:PORT     an address of a node; ./run starts one
"""

import importlib
import sys
import tempfile
import threading
from pathlib import Path

import grpc
from grpc_tools import protoc

ROOT = Path(__file__).resolve().parents[2]
ITEMS = 20_000
BATCHES = 8
AT_ONCE = 300
DEADLINE_S = 300
PUT_DEADLINE_S = 10


def generate_stubs(folder):
    files = sorted(str(path) for path in (ROOT / "proto" / "rejoin" / "v1").glob("*.proto"))
    # grpcio-tools carries Google's own files, such as the field mask, beside its compiler.
    google = Path(protoc.__file__).parent / "_proto"
    arguments = ["protoc", f"-I{ROOT / 'proto'}", f"-I{google}", f"--python_out={folder}", f"--grpc_python_out={folder}"]
    if protoc.main(arguments + files) != 0:
        sys.exit("protoc refused the .proto files")
    sys.path.insert(0, folder)


def check(what, found, expected):
    if found != expected:
        sys.exit(f"{what}: found {found!r}, expected {expected!r}")
    print(f"ok  {what}", flush=True)


def main():
    with tempfile.TemporaryDirectory() as folder:
        generate_stubs(folder)
        kv = importlib.import_module("rejoin.v1.kv_pb2")
        kv_grpc = importlib.import_module("rejoin.v1.kv_pb2_grpc")
        buckets = importlib.import_module("rejoin.v1.buckets_pb2")
        buckets_grpc = importlib.import_module("rejoin.v1.buckets_pb2_grpc")
        with grpc.insecure_channel(sys.argv[1]) as channel:
            properties = buckets.Properties(n=1, r=1, w=1, ack=kv.ACK_BUFFERED)
            create = buckets.CreateBucketRequest(bucket="small", properties=properties)
            buckets_grpc.BucketsStub(channel).Create(create, timeout=PUT_DEADLINE_S)
            run(kv, kv_grpc.KvStub(channel))


def run(kv, stub):
    def put(key):
        return kv.PutRequest(bucket="small", key=key.encode(), value=b"v")

    def batch(name, items):
        puts = (put(f"{name}{item}") for item in range(items))
        replies = stub.BatchPut(puts, timeout=DEADLINE_S)
        return sum(reply.WhichOneof("outcome") == "response" for reply in replies)

    watch = stub.Watch(kv.WatchRequest(bucket="small"))
    check("one batch of small puts", batch("a", ITEMS), ITEMS)
    stored = []
    threads = [
        threading.Thread(target=lambda name=f"b{number}-": stored.append(batch(name, ITEMS // BATCHES)))
        for number in range(BATCHES)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    check("eight batches at once", sum(stored), ITEMS)
    gets = (kv.GetRequest(bucket="small", key=f"a{item}".encode()) for item in range(ITEMS))
    replies = stub.BatchGet(gets, timeout=DEADLINE_S)
    check("one batch of small gets", sum(reply.WhichOneof("outcome") == "response" for reply in replies), ITEMS)
    single, refused = 0, []
    for begin in range(0, ITEMS, AT_ONCE):
        calls = [stub.Put.future(put(f"c{item}"), timeout=PUT_DEADLINE_S) for item in range(begin, min(ITEMS, begin + AT_ONCE))]
        for call in calls:
            if call.exception() is None:
                single += 1
            elif not any(name == "grpc-status-details-bin" for name, _ in call.trailing_metadata()):
                refused.append(call.details())
    check("refusals without a reason", refused[:3], [])
    check("small puts, three hundred at once", single, ITEMS)
    check("the watch goes on", next(watch).WhichOneof("event") is not None, True)
    watch.cancel()


if __name__ == "__main__":
    main()
