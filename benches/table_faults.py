"""The slowest requests at a fixed rate, and the failed ones, while a store loses a node.

Invariant: a row counts only if its fault took effect and no other node ended. A failed request ranks as the slowest.
"""

import contextlib
import enum
import math
import signal
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import stores
from local_cluster import PORT
from machine import stat
from networks import RoutedNetwork
from pages import Blocks, Row, table
from plan import Plan
from programs import Programs

STORES = ("Rejoin", "etcd", "MongoDB")
KINDS = ("get", "put")
DEADLINE_S = 5
# How long an election may go on after the load has ended.
ELECTION_S = 60
NO_LEADER = -1


class Fault(enum.Enum):
    NONE = "undisturbed"
    KILL = "killed"
    FREEZE = "frozen"
    CUT = "cut off"


@dataclass
class Sample:
    kind: str
    due: float
    seconds: float
    error: str


def run(programs: Programs, plan: Plan, name: str, fault: Fault) -> list[Sample]:
    with contextlib.ExitStack() as stack:
        network = RoutedNetwork(stack, PORT)
        store = stores.start(stack, programs, name, network)
        sizes = {"keys": plan.keys, "rate": plan.rate, "seconds": plan.fault_seconds}
        election = 0 if fault is Fault.NONE else ELECTION_S
        load = store.load(programs, "schedule", deadline=DEADLINE_S, election=election, **sizes)
        stack.callback(load.close)
        leader = next(load)
        if leader == NO_LEADER and name != "Rejoin":
            raise SystemExit(f"{name} had no leader to lose")
        node = max(leader, 0)
        victim = store.processes[node]
        match fault:
            case Fault.KILL:
                victim.kill()
            case Fault.FREEZE:
                victim.send_signal(signal.SIGSTOP)
            case Fault.CUT:
                network.cut(node)
        samples, successor = load

        ended = [process for process in store.processes if process.poll() is not None]
        if ended != ([victim] if fault is Fault.KILL else []):
            raise SystemExit(f"{name}, {fault.value}: {len(ended)} nodes ended")
        if fault is Fault.FREEZE and stat(Path(f"/proc/{victim.pid}"))[0] != "T":
            raise SystemExit(f"the node of {name} was not frozen")
        if fault is Fault.CUT and not network.is_cut(node):
            raise SystemExit(f"the node of {name} was not cut off")
        if leader != NO_LEADER and fault is not Fault.NONE and successor == NO_LEADER:
            raise SystemExit(f"{name}, {fault.value}: no new leader was elected")
    return [Sample(**sample) for sample in samples]


def percentile(samples: list[Sample], per_mille: int) -> str:
    ordered = sorted(math.inf if sample.error else sample.seconds * 1e3 for sample in samples)
    ms = ordered[math.ceil(len(ordered) * per_mille / 1000) - 1]
    return "failed" if ms == math.inf else f"{ms:,.{int(ms < 10)}f}"


def failed(samples: list[Sample]) -> list[Sample]:
    return [sample for sample in samples if sample.error]


def summary(samples: list[Sample]) -> str:
    """The failures, and the highest percentile that does not fall among them."""
    failures = f"{len(failed(samples)):,} failed"
    for per_mille in (999, 990):
        if (ms := percentile(samples, per_mille)) != "failed":
            return f"{failures}; p{per_mille / 10:g} {ms} ms"
    return failures


def log(case: str, samples: list[Sample]) -> None:
    print(f"{case}: {summary(samples)}", file=sys.stderr)
    if failures := failed(samples):
        print(f"  due from {failures[0].due:.2f} to {failures[-1].due:.2f} s", file=sys.stderr)
    for error, count in Counter(f"{sample.kind}: {sample.error[:160]}" for sample in failures).most_common(3):
        print(f"  {count} of {error}", file=sys.stderr)


def measure(programs: Programs, plan: Plan) -> Blocks:
    rows: list[Row] = []
    headlines = {fault: [fault.value] for fault in Fault}
    for fault in Fault:
        for name in STORES:
            samples = run(programs, plan, name, fault)
            log(f"{name}, {fault.value}", samples)
            kinds = [[sample for sample in samples if sample.kind == kind] for kind in KINDS]
            latencies = [percentile(samples, per_mille) for per_mille in (500, 990, 999)]
            latencies += [percentile(kind, 999) for kind in kinds]
            rows.append([fault.value, name, *latencies, *(len(failed(kind)) for kind in kinds)])
            headlines[fault].append(summary(samples))
    head = ["A node is", "Store", "p50, ms", "p99", "p99.9", "p99.9 of gets", "of puts", "Failed gets", "Failed puts"]
    return {
        "faults": table(head, rows),
        "faults-headline": table([f"Of {len(samples):,} requests, when a node is", *STORES], headlines.values()),
    }
