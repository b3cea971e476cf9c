"""How much benches/figures measures, and the values that every store gets. docs/performance.md states these sizes."""

import json
from dataclasses import dataclass

CLIENTS = 64
# The separate clients that share a load at a fixed rate.
APPLICATIONS = 4
VALUE_BYTES = 1024


@dataclass(frozen=True)
class Plan:
    keys: int = 2000
    rounds: int = 5
    seconds: float = 1.2
    rate: int = 500
    # MongoDB begins an election after 10 s of silence.
    fault_seconds: float = 15
    fault_runs: int = 5
    feature_rounds: int = 3
    feed_keys: int = 50_000
    set_members: tuple[int, ...] = (2_000, 20_000)
    merges: int = 200
    keystrokes: int = 10_000


FULL = Plan()
TRIAL = Plan(
    keys=200,
    rounds=1,
    seconds=0.3,
    rate=50,
    fault_seconds=3,
    fault_runs=1,
    feature_rounds=1,
    feed_keys=200,
    set_members=(100,),
    merges=5,
    keystrokes=100,
)


def cart(variant: int, padding: int = 0) -> bytes:
    """A value of `rejoin bench`."""
    names = ["sku-000000" + "x" * padding, *(f"sku-{number:06}" for number in range(1, 44))]
    items = {name: 100_000_000 + (number + variant) % 16 for number, name in enumerate(names)}
    return json.dumps({"items": items}, separators=(",", ":")).encode()


VALUES = [cart(variant, VALUE_BYTES - len(cart(0))) for variant in range(16)]
