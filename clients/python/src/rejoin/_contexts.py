"""The latest context of each key that a session has used (Dynamo 4.1).

Invariant: holds at most `CONTEXTS_MAX` keys. A forgotten context causes a sibling, never a lost write.
"""

from collections import OrderedDict

# 16 MiB if each is as long as a context can be.
CONTEXTS_MAX = 1024


class Contexts:
    """Contexts by bucket and key. With a capacity of 0 it remembers nothing, as a client without a session must."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._contexts: OrderedDict[tuple[str, bytes], bytes] = OrderedDict()

    def get(self, bucket: str, key: bytes) -> bytes:
        return self._contexts.get((bucket, key), b"")

    def put(self, bucket: str, key: bytes, context: bytes) -> None:
        self._contexts[bucket, key] = context
        self._contexts.move_to_end((bucket, key))
        if len(self._contexts) > self._capacity:
            self._contexts.popitem(last=False)
