"""The records of the benchmarks with real data: JSON orders of about 950 bytes, each with six of 50,000 articles."""

import hashlib
import json
import random
from collections.abc import Iterator


def key(number: int) -> str:
    return hashlib.blake2b(str(number).encode(), digest_size=12).hexdigest()


def lines() -> Iterator[str]:
    """The same orders in every run, without end. The field `_id` of each is the `key` of its number."""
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
    number = 0
    while True:
        items = "},{".join(map(",".join, zip(rng.choices(articles, k=6), rng.choices(amounts, k=6), strict=True)))
        yield (
            f'{{"_id":"{key(number)}","customer":"customer-{rng.randrange(10**6)}@example.com",'
            f'"status":"{rng.choice(["placed", "paid", "shipped", "delivered"])}",'
            f'"placed_at_ms":{1_790_000_000_000 + rng.randrange(10**10)},"items":[{{{items}}}]}}\n'
        )
        number += 1
