"""The client of Rejoin, a leaderless key-value store whose conflicts are merged by WebAssembly that you upload.

`rejoin.connect` returns a blocking client; `rejoin.aio.connect` returns the same for asyncio. The generated messages
and stubs are in `rejoin.v1`.
"""

from rejoin._blocking import Bucket, Client, Session, Watch, connect
from rejoin._errors import RefusedError, RejoinError, SiblingsError, UnavailableError, UnknownOutcomeError
from rejoin._node import Tls
from rejoin._values import Change, Item, Plugin, Read, Resync, Value, Written

__all__ = [
    "Bucket",
    "Change",
    "Client",
    "Item",
    "Plugin",
    "Read",
    "RefusedError",
    "RejoinError",
    "Resync",
    "Session",
    "SiblingsError",
    "Tls",
    "UnavailableError",
    "UnknownOutcomeError",
    "Value",
    "Watch",
    "Written",
    "connect",
]
