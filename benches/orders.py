"""The records of the benchmarks with real data: JSON orders of about 950 bytes, each with six of 50,000 articles."""

import contextlib
import functools
import hashlib
import json
import random
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from local_cluster import Cluster

# Orders share their contents, so that they cost almost nothing to generate. With this many, equal ones rarely meet in a
# page or block, where they would compress better than real data.
CONTENTS = 20_011
COMPRESSED_BYTES = 450
BACKUP_WRITER = ["cargo", "bench", "--quiet", "--bench", "orders_backup", "--"]


def key(number: int) -> str:
    return hashlib.blake2b(str(number).encode(), digest_size=12).hexdigest()


def line(number: int, revision: int = 0) -> bytes:
    """The same order in every run. Its field `_id` is the `key` of its number."""
    return b'{"_id":"%b",%b' % (key(number).encode(), contents()[(number + revision) % CONTENTS])


def documents(records: int) -> Iterator[dict[str, object]]:
    parsed = [json.loads(line(number)) for number in range(min(records, CONTENTS))]
    return (parsed[number % CONTENTS] | {"_id": key(number)} for number in range(records))


def data_bytes(records: int) -> float:
    return records * sum(len(line(number)) for number in range(CONTENTS)) / CONTENTS


def store(cluster: Cluster, numbers: range, revision: int = 0, interrupt: Callable[[], object] | None = None) -> None:
    """Imports into the bucket `orders`. `interrupt` is called while the last orders are in flight, and ends it."""
    command = cluster.command(f"import orders - --key-field _id {'--if-exists replace' if revision else ''}")
    process = subprocess.Popen(command, bufsize=1 << 16, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    with contextlib.suppress(BrokenPipeError), process:
        if process.stdin:
            process.stdin.writelines(line(number, revision) for number in numbers)
            process.stdin.flush()
        if interrupt and process.poll() is None:
            interrupt()
            process.kill()
            return
    if process.returncode != 0:
        raise SystemExit("the import failed")


def restore(cluster: Cluster, numbers: range) -> None:
    """Stores the same orders through a generated backup, which takes less time and more disk."""
    with tempfile.TemporaryDirectory(dir=".") as folder:
        keys, values, backup = (Path(folder, name).resolve() for name in ["keys", "contents", "orders.backup"])
        values.write_bytes(b"".join(contents()[number % CONTENTS] for number in numbers[:CONTENTS]))
        with keys.open("w+") as lines:
            lines.writelines(f"{key(number)}\n" for number in numbers)
            lines.seek(0)
            subprocess.run([*BACKUP_WRITER, values, backup], stdin=lines, cwd=Path(__file__).parent, check=True)
        cluster.run(f"backup restore {backup}")


@functools.cache
def contents() -> list[bytes]:
    """What follows the field `_id` in a line."""
    rng = random.Random(1)
    words = ["".join(rng.choices("aabcdeeefghiiklmnooprrssttuw", k=rng.randint(4, 9))) for _ in range(5000)]
    articles = [
        f'"sku":"SKU-{n:08}","title":"{" ".join(rng.choices(words, k=5))}","price":{rng.randint(99, 99999) / 100}'
        for n in range(50_000)
    ]
    amounts = [
        f'"currency":"EUR","quantity":{quantity},"is_gift":{json.dumps(tenth == 0)}'
        for quantity in range(1, 6)
        for tenth in range(10)
    ]
    found = []
    for _ in range(CONTENTS):
        items = "},{".join(map(",".join, zip(rng.choices(articles, k=6), rng.choices(amounts, k=6), strict=True)))
        found.append(
            f'"customer":"customer-{rng.randrange(10**6)}@example.com",'
            f'"status":"{rng.choice(["placed", "paid", "shipped", "delivered"])}",'
            f'"placed_at_ms":{1_790_000_000_000 + rng.randrange(10**10)},"items":[{{{items}}}]}}\n'
        )
    return [text.encode() for text in found]
