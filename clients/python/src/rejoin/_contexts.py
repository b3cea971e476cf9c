"""The latest context of each key that a session has used (Dynamo 4.1).

Invariant: holds at most `CONTEXTS_MAX` keys. A forgotten context causes a sibling, never a lost write.
"""

from collections import OrderedDict

from rejoin._saves import Base

# 16 MiB if each is as long as a context can be.
CONTEXTS_MAX = 1024
# Of the documents that saves start from: as much again.
BASES_BYTES_MAX = 16 << 20


class Contexts:
    """Contexts by bucket and key. With a capacity of 0 it remembers nothing, as a client without a session must."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._contexts: OrderedDict[tuple[str, bytes], bytes] = OrderedDict()
        self._bases: OrderedDict[tuple[str, bytes], Base] = OrderedDict()
        self._bases_bytes = 0

    def get(self, bucket: str, key: bytes) -> bytes:
        return self._contexts.get((bucket, key), b"")

    def base(self, bucket: str, key: bytes) -> Base | None:
        return self._bases.get((bucket, key))

    def put(self, bucket: str, key: bytes, context: bytes, documents: list[bytes] | None = None) -> None:
        """`documents` are those that came with the context, in a bucket that may merge edits."""
        self._drop_base((bucket, key))
        if documents is not None:
            self._bases[bucket, key] = base = Base(context, documents)
            self._bases_bytes += base.size_bytes
        self._contexts[bucket, key] = context
        self._contexts.move_to_end((bucket, key))
        if len(self._contexts) > self._capacity:
            self._drop_base(self._contexts.popitem(last=False)[0])
        while self._bases_bytes > BASES_BYTES_MAX:
            self._drop_base(next(iter(self._bases)))

    def _drop_base(self, name: tuple[str, bytes]) -> None:
        if base := self._bases.pop(name, None):
            self._bases_bytes -= base.size_bytes
