"""Reads the hash trees in the summary that a node saves at a clean stop. docs/formats.md describes the file.

Invariant: it knows only format 1, and only nodes with one shard.
"""

import dataclasses
import io
from pathlib import Path

from nodes import require

FORMAT = 1
ENVELOPE_BYTES = 10
HASH_BYTES = 16
LEAVES = 256
REPLICAS_BYTES = 2


@dataclasses.dataclass
class Summary:
    # The hash of all that the trees depend on besides the records.
    settings: bytes
    # The leaves of each tree that has records, by partition and number of replicas.
    trees: dict[tuple[int, bytes], bytes]


class Reader(io.BytesIO):
    def number(self) -> int:
        byte = self.read(1)[0]
        return byte if byte < 0x80 else byte - 0x80 + (self.number() << 7)


def read_summary(data: Path) -> Summary:
    require((data / "summary").exists(), f"{data.name} has saved no summary")
    reader = Reader((data / "summary").read_bytes()[ENVELOPE_BYTES:])
    require(reader.number() == 1, f"the summary of {data.name} is not that of one shard")
    _length = reader.number()
    require(reader.read(1)[0] == FORMAT, f"the summary of {data.name} has a new format; add it to summaries.py")
    summary = Summary(reader.read(HASH_BYTES), {})
    _saved_at_ms = reader.number()
    for _ in range(reader.number()):
        partition, _trusted_ms, _records = (reader.number() for _ in range(3))
        for _ in range(reader.number()):
            replicas, records, leaves = reader.read(REPLICAS_BYTES), reader.number(), reader.read(LEAVES * HASH_BYTES)
            if records:
                summary.trees[partition, replicas] = leaves
        require(reader.number() == 0, f"partition {partition} of {data.name} is large enough for several key ranges")
        for _ in range(reader.number()):
            reader.read(REPLICAS_BYTES)
            reader.read(reader.number() * HASH_BYTES)
    return summary
