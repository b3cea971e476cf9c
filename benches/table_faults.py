"""The slowest requests at a fixed rate, and the failed ones, while a store loses a node.

Invariant: a row counts only if its fault took effect and no other node ended. A failed request ranks as the slowest.
"""

import contextlib
import enum
import math
import signal
import sys
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import stores
from local_cluster import PORT
from machine import stat
from networks import NODES, RoutedNetwork
from pages import Blocks, Row, table
from plan import APPLICATIONS, Plan
from programs import Programs

WITH_TOKENS = "Rejoin"
OURS = (WITH_TOKENS, "Rejoin without write tokens")
STORES = (*OURS, "etcd", "MongoDB")
KINDS = ("get", "put")
# Only Rejoin gets these.
OTHER_KINDS = ("increment", "delete", "scan")
DEADLINE_S = 5
# How long an election may go on after the load has ended.
ELECTION_S = 60
NO_LEADER = -1
# Between two restarts: longer than a node takes to connect to its peers.
RESTART_PAUSE_S = 3


class Fault(enum.Enum):
    NONE = "undisturbed"
    KILL = "killed"
    FREEZE = "frozen"
    CUT = "cut off"
    RESTART = "restarted, as is each other in turn"


@dataclass
class Sample:
    kind: str
    due: float
    seconds: float
    error: str


def run(programs: Programs, plan: Plan, name: str, fault: Fault) -> list[Sample]:
    with contextlib.ExitStack() as stack:
        network = RoutedNetwork(stack, PORT)
        store = stores.start(stack, programs, "Rejoin" if name in OURS else name, network)
        sizes = {"keys": plan.keys, "rate": plan.rate, "seconds": plan.fault_seconds}
        election = 0 if fault is Fault.NONE else ELECTION_S
        options = {"deadline": DEADLINE_S, "election": election, "applications": APPLICATIONS, "allKinds": True}
        load = store.load(programs, "schedule", writeTokens=name == WITH_TOKENS, **options, **sizes)
        stack.callback(load.close)
        leader = next(load)
        if leader == NO_LEADER and name not in OURS:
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
            case Fault.RESTART:
                for node in range(NODES):
                    store.restart(stack, node)
                    time.sleep(RESTART_PAUSE_S)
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


def pooled(runs: list[list[Sample]]) -> list[Sample]:
    return [sample for samples in runs for sample in samples]


def of_kind(samples: list[Sample], *kinds: str) -> list[Sample]:
    return [sample for sample in samples if sample.kind in kinds]


def percentile(samples: list[Sample], per_mille: int) -> str:
    ordered = sorted(math.inf if sample.error else sample.seconds * 1e3 for sample in samples)
    ms = ordered[math.ceil(len(ordered) * per_mille / 1000) - 1]
    return "failed" if ms == math.inf else f"{ms:,.{int(ms < 10)}f}"


def failed(samples: list[Sample]) -> list[Sample]:
    return [sample for sample in samples if sample.error]


def failures(runs: list[list[Sample]], *kinds: str) -> str:
    """The median of the runs, and their range."""
    counts = [len(failed(of_kind(samples, *kinds))) for samples in runs]
    spread = f" ({min(counts):,} to {max(counts):,})" if min(counts) < max(counts) else ""
    return f"{median(counts):,.0f}{spread}"


def summary(runs: list[list[Sample]]) -> str:
    """The failures, and the highest percentile that does not fall among them."""
    text = f"{failures(runs, *KINDS)} failed"
    for per_mille in (999, 990):
        if (ms := percentile(of_kind(pooled(runs), *KINDS), per_mille)) != "failed":
            return f"{text}; p{per_mille / 10:g} {ms} ms"
    return text


def log(case: str, samples: list[Sample]) -> None:
    print(f"{case}: {summary([samples])}", file=sys.stderr)
    if lost := sorted(sample.due for sample in failed(samples)):
        print(f"  due from {lost[0]:.2f} to {lost[-1]:.2f} s", file=sys.stderr)
    for error, count in Counter(f"{sample.kind}: {sample.error[:160]}" for sample in failed(samples)).most_common(3):
        print(f"  {count} of {error}", file=sys.stderr)


def measure(programs: Programs, plan: Plan, names: tuple[str, ...] = STORES) -> Blocks:
    cells = [(fault, name) for fault in Fault for name in names if name in OURS or fault is not Fault.RESTART]
    runs: dict[tuple[Fault, str], list[list[Sample]]] = {cell: [] for cell in cells}
    for fault, name in cells * plan.fault_runs:
        runs[fault, name].append(run(programs, plan, name, fault))
        log(f"{name}, {fault.value}", runs[fault, name][-1])
    rows: list[Row] = []
    others: list[Row] = []
    for (fault, name), own in runs.items():
        samples = pooled(own)
        latencies = [percentile(of_kind(samples, *KINDS), per_mille) for per_mille in (500, 990)]
        latencies += [percentile(of_kind(samples, kind), 999) for kind in KINDS]
        rows.append([fault.value, name, *latencies, *(failures(own, kind) for kind in KINDS)])
        if name in OURS:
            slowest = [percentile(of_kind(samples, kind), 999) for kind in OTHER_KINDS]
            counts = [failures(own, kind) for kind in OTHER_KINDS]
            tokens = "yes" if name == WITH_TOKENS else "no"
            others.append([fault.value, tokens, *slowest, *counts, percentile(of_kind(samples, "feed"), 1000)])
    head = ["A node is", "Store", "p50, ms", "p99", "p99.9 of gets", "of puts", "Failed gets", "Failed puts"]
    others_head = ["A node is", "Write tokens", "p99.9 of increments, ms", "of deletes", "of scans"]
    others_head += [*(f"Failed {kind}s" for kind in OTHER_KINDS), "Latest change in a feed, ms"]
    corner = f"Of {plan.rate * plan.fault_seconds:,.0f} requests, when a node is"
    losses = [fault for fault in Fault if fault is not Fault.RESTART]
    headlines = [[fault.value, *(summary(runs[fault, name]) for name in names)] for fault in losses]
    return {
        "faults": table(head, rows),
        "faults-readers": table(others_head, others),
        "faults-headline": table([corner, *names], headlines),
    }
