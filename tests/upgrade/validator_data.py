"""The data of the archive `validators`, which releases have from 0.5.0 on: a validator of each of its five levels.

Invariant: those that saw the write now refuse all that `stored` does, and still know their request ids.
"""

import dataclasses
import json

from nodes import Node, require, require_equal
from script_data import QUORUMS
from typed_data import Data, Held, Scenario

# Each level refuses what the ones before it do.
LEVELS = ("bytes", "views", "writes", "outcomes", "stored")
# The command and its value, the lowest level that refuses it, and part of the refusal.
WRITES = (
    ("put {} new", '{"items":{"milk":1', "bytes", "JSON"),
    ("put {} new", '{"items":{"milk":51}}', "views", "too large"),
    ("put {} kept --replace", '{"items":{"milk":1}}', "writes", "never falls"),
    ("put {} expiring --replace --ttl 1h", '{"items":{"milk":9}}', "writes", "never deleted"),
    ("put {} exact", '{"items":{"milk":9}' + " " * 5000 + "}", "writes", "inexact"),
)
LIMIT = 'if (next.items.milk > 50) throw new Error("too large");'
OF_VALUES = f"export function validate(next) {{ {LIMIT} }}\n"
OF_WRITES = f"""export function validate(next, {{ previous, action }}) {{
  if (action === "delete") throw new Error("never deleted");
  {LIMIT}
  if (previous && next.items.milk < previous.items.milk) throw new Error("the quantity never falls");
}}
"""
STORED = '{"items":{"milk":5}}'


@dataclasses.dataclass
class Level(Data):
    """The bucket and its script have the name of the level. No script has the level `bytes`."""

    name: str

    def records(self) -> list[str]:
        return [f"{self.name} kept"]

    def create(self, node: Node) -> None:
        if self.name == "bytes":
            plugin = "cart-validator"
        else:
            plugin, function = self.name, OF_VALUES if self.name == "views" else OF_WRITES
            node.push(plugin, f"export const validates = {json.dumps(self.name)};\n{function}")
        node.lines(f"bucket create {self.name} {QUORUMS} --validator {plugin} --validator-limit wall=2s")

    def write_more(self, node: Node, held: Held) -> None:
        for key in ("kept", "expiring"):
            node.http(f"{self.name}/keys/{key}", put=STORED.encode(), request_id="once")

    def check(self, node: Node, held: Held) -> None:
        level = json.loads(node.http(self.name))["bucket"]["validator_level"]
        expected = "views" if self.name in ("bytes", "views") else "stored"
        require_equal(f"the level of the bucket {self.name}", level, expected)
        # At the level `stored`, a request id belongs to its caller.
        retry = node.request("PUT", f"{self.name}/keys/kept", STORED.encode(), idempotency_key="once")
        require(retry.headers["Idempotent-Replayed"], f"{self.name}/kept has forgotten its request id")
        for line, value, lowest, reason in WRITES:
            if LEVELS.index(self.name) >= LEVELS.index(lowest):
                node.require_refused(line.format(self.name), value, "REFUSED_BY_VALIDATOR", reason)
            else:
                node.lines(line.format(self.name), value)


# Few nodes, because each compiles every script.
VALIDATORS = Scenario("validators", 2, [Level(name) for name in LEVELS], restored=("sled",))
