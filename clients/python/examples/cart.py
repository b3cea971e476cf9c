"""A shopping cart that two devices change at the same time, with the asyncio client.

Start a cluster with `rejoin dev`, then run `python cart.py`. REJOIN_NODES names other nodes.
"""

import asyncio
import json
import os
from uuid import uuid4

import rejoin
from rejoin import aio


def add(cart: bytes | None, item: str, count: int) -> str:
    items = json.loads(cart)["items"] if cart else {}
    return json.dumps({"items": items | {item: items.get(item, 0) + count}}, sort_keys=True)


async def main() -> None:
    async with await aio.connect(os.environ.get("REJOIN_NODES", "http://127.0.0.1:7001")) as client:
        await client.create_bucket("carts", resolver="shopping-cart", edits=False, exist_ok=True)
        carts, key = client.bucket("carts"), f"cart-{uuid4()}"
        await carts.update(key, lambda cart: add(cart, "milk", 1))

        # Each device has a session. Both read the cart before either writes, so neither write replaces the other.
        phone, laptop = client.session().bucket("carts"), client.session().bucket("carts")
        on_phone, on_laptop = await phone.get(key), await laptop.get(key)
        async with await carts.watch() as changes:
            await phone.put(key, add(on_phone.value, "bread", 2))
            await laptop.put(key, add(on_laptop.value, "eggs", 12))
            async for change in changes:
                if isinstance(change, rejoin.Resync) or change.key == key.encode():
                    print("the cart has changed")
                    break

        merged = await carts.get(key)
        print("merged:", json.loads(merged.value or "null"))
        await carts.delete(key, context=merged.context)


if __name__ == "__main__":
    asyncio.run(main())
