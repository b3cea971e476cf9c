"""The client of Rejoin, a leaderless key-value store whose conflicts are merged by WebAssembly that you upload.

`rejoin.connect` returns a blocking client; `rejoin.aio.connect` returns the same for asyncio. The generated messages
and stubs are in `rejoin.v1`.
"""

from rejoin import _fork  # noqa: F401 - it must come before anything imports gRPC
from rejoin._blocking import (
    Bucket,
    Cart,
    Client,
    Counter,
    Document,
    Extreme,
    Listing,
    Map,
    Session,
    Set,
    Watch,
    connect,
)
from rejoin._changes import ChangePage, FeedChange
from rejoin._connection import Tls
from rejoin._errors import RefusedError, RejoinError, SiblingsError, UnavailableError, UnknownOutcomeError
from rejoin._values import (
    Applied,
    AppliedView,
    Change,
    Entry,
    Item,
    Operation,
    Plugin,
    Read,
    ReadView,
    Resync,
    Value,
    Written,
)

__all__ = [
    "Applied",
    "AppliedView",
    "Bucket",
    "Cart",
    "Change",
    "ChangePage",
    "Client",
    "Counter",
    "Document",
    "Entry",
    "Extreme",
    "FeedChange",
    "Item",
    "Listing",
    "Map",
    "Operation",
    "Plugin",
    "Read",
    "ReadView",
    "RefusedError",
    "RejoinError",
    "Resync",
    "Session",
    "Set",
    "SiblingsError",
    "Tls",
    "UnavailableError",
    "UnknownOutcomeError",
    "Value",
    "Watch",
    "Written",
    "connect",
]
