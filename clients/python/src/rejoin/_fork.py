"""What a process knows about its forks.

gRPC's core does not survive `fork`: its threads are gone in the child, and every call there hangs. So a child whose
parent has used it gets other connections (`_forked_channel`).

Invariant: a child never uses, closes or frees a connection of its parent. The sockets are shared.
"""

import ctypes
import os
import weakref

# Otherwise gRPC restarts some of its threads in a child, and they abort it over the calls that the parent had in
# flight. gRPC reads this when it is imported.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

_owners: weakref.WeakSet[object] = weakref.WeakSet()
_generation = 0
_is_grpc_started = False
_is_grpc_usable = True


def generation() -> int:
    """A number that differs between a process and its child."""
    return _generation


def start_grpc() -> bool:
    """Whether this process may use gRPC's core. If it does, its children may not."""
    global _is_grpc_started
    _is_grpc_started = True
    return _is_grpc_usable


def protect(owner: object) -> None:
    """Keeps a child from ever freeing what the attributes of `owner` refer to at the time of the fork."""
    _owners.add(owner)


def _in_child() -> None:
    global _generation, _is_grpc_usable
    _generation += 1
    _is_grpc_usable = not _is_grpc_started
    # A reference that even the interpreter's exit does not drop.
    ctypes.pythonapi.Py_IncRef(ctypes.py_object([dict(vars(owner)) for owner in _owners]))


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)
