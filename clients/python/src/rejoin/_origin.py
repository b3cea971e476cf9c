"""The origin of the cluster that a client belongs to. Every request names it, and a node of another cluster refuses.

`_cluster` decides which origin that is.
"""

from __future__ import annotations

from dataclasses import dataclass

ORIGIN_HEADER = "rejoin-origin"


@dataclass
class Origin:
    """Shared by all nodes of a client. Empty until a node has named one; any node accepts that."""

    pinned: str = ""
