"""One fault cell: a fault strikes each node in turn under a client's traffic. README.md lists what must hold.

Invariant: an acknowledged write is stored once, and any other at most once.
"""

from __future__ import annotations

import contextlib
from concurrent.futures import ThreadPoolExecutor

from adapter_process import Adapter, Mismatch, await_condition
from cluster import NAMES
from stage import FAULTS, Stage
from traffic import BUCKET, CLIENT, COUNTERS, PLAIN_CLIENT, Traffic
from witness import Witness

# No request reaches it, or half of it, so only a client that leaves a node by itself gets on.
CLIENT_TIMEOUT_MS = 600_000
# Of each caller: before a fault, so that the client has measured its round trips and shares a stream, and during it.
REQUESTS = 15
# The writes of the witness for which a fault lasts at least: until nodes and proxies have noticed it.
FAULT_WRITES = 45
# Without tokens, a writer can lose the put in flight, and one more before the client or the proxy has noticed.
LOST_MAX = 2
CHECKERS = 3


def run_cell(command: list[str], fault: str, route: str) -> str:
    """Returns the counts, or raises what went wrong."""
    with contextlib.ExitStack() as resources:
        stage = Stage(resources, fault, route)
        stage.cluster.create_bucket(BUCKET, "--changes", "1h", "--write-tokens", "true")
        stage.cluster.create_bucket(COUNTERS, "--type", "counter", "--write-tokens", "true")
        witness = resources.enter_context(contextlib.closing(Witness(stage.cluster)))
        adapter = resources.enter_context(contextlib.closing(Adapter(command)))
        stage.await_ready()
        connect(adapter, CLIENT, stage.urls)
        connect(adapter, PLAIN_CLIENT, stage.urls, write_tokens=False)
        traffic = resources.enter_context(contextlib.closing(Traffic(adapter, witness)))
        traffic.start()
        # Nothing tells at which node the feed waits, so each has its turn.
        for name in NAMES[:1] if fault == "silence" else NAMES:
            try:
                strike(stage, traffic, witness, fault, route, name)
            except Mismatch as error:
                raise Mismatch(f"{error} (in the turn of {name})") from None
        traffic.finish()
        witness.close()
        check_lost(traffic, 0, 0 if fault == "restart" else len(traffic.lost))
        connect(adapter, "checker", stage.urls)
        check_stored(adapter, traffic)
        reads = sum(count for caller, count in traffic.finished.items() if caller.startswith(("get", "scan")))
        return (
            f"{len(traffic.acknowledged)} puts, {traffic.increments.total()} increments, {len(traffic.deleted)} deletes"
            f" and {reads} reads, overtaken by at most {traffic.overtaken}; {len(traffic.lost)} lost without a token"
        )


def connect(adapter: Adapter, client: str, urls: list[str], **options: bool) -> None:
    reply = adapter.call({"op": "connect", "client": client, "nodes": urls, "timeout_ms": CLIENT_TIMEOUT_MS, **options})
    if "error" in reply:
        raise Mismatch(f"the client did not connect: {reply}")


def strike(stage: Stage, traffic: Traffic, witness: Witness, fault: str, route: str, name: str) -> None:
    lost_before = len(traffic.lost)
    stage.await_ready()
    traffic.await_requests(REQUESTS)
    traffic.await_feed()
    witness.avoid(name)
    with FAULTS[fault](stage, name):
        end = witness.count + FAULT_WRITES
        traffic.await_requests(REQUESTS)
        # nginx cannot end a call at a frozen node before its timeout, and other nodes answer the client's probes.
        traffic.await_feed(may_wait=(fault, route) == ("freeze", "nginx"))
        traffic.until("the witness", lambda: witness.count >= end)
        # So that no request that is waiting now is saved by the end of the fault.
        traffic.await_requests(1)
    check_lost(traffic, lost_before, 0 if fault == "restart" else LOST_MAX)


def check_lost(traffic: Traffic, since: int, count_max: int) -> None:
    lost = list(traffic.lost.items())[since:]
    replies = {key: reply.result() if reply.done() else {} for key, reply in lost}
    for key, reply in replies.items():
        if reply.get("error", "unknown-outcome") != "unknown-outcome":
            raise Mismatch(f"{key} failed with an error that a retry should have hidden: {reply}")
    if len(lost) > count_max:
        key, reply = next(iter(replies.items()))
        example = f"{key}: {reply or 'no reply'}"
        raise Mismatch(f"{len(lost)} puts without a token failed or waited, and {count_max} may; {example}")


def check_stored(adapter: Adapter, traffic: Traffic) -> None:
    def check(bucket: str, key: str, *allowed: list[str]) -> None:
        request = {"op": "get", "client": "checker", "bucket": bucket, "key": key, "r": len(NAMES)}

        def is_read() -> bool:
            values = adapter.call({**request, "raw": bucket == BUCKET}).get("values")
            if values not in (None, *allowed):
                raise Mismatch(f"{key} is stored in {bucket} as {values}, expected {allowed[0]}")
            return values is not None

        await_condition(f"all replicas of {key}", is_read)

    unknown = {key for key, reply in traffic.lost.items() if "error" in reply.result()}
    with ThreadPoolExecutor(CHECKERS) as pool:
        checks = [pool.submit(check, BUCKET, key, [key]) for key in {*traffic.acknowledged, *traffic.lost} - unknown]
        checks += [pool.submit(check, BUCKET, key, [key], []) for key in unknown]
        checks += [pool.submit(check, COUNTERS, key, [str(count)]) for key, count in traffic.increments.items()]
        checks += [pool.submit(check, bucket, key, []) for bucket, key in traffic.deleted]
        try:
            for done in checks:
                done.result()
        finally:
            pool.shutdown(cancel_futures=True)
