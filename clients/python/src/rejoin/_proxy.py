"""Whether a connection goes through the HTTP proxy that the environment names.

Invariant: no connection to loopback does, and a token in plain text never does.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
from dataclasses import dataclass
from urllib.parse import urlsplit

# In the order in which gRPC's core looks at them.
_VARIABLES = ("grpc_proxy", "https_proxy", "http_proxy")
_EXCEPTIONS = ("no_grpc_proxy", "no_proxy")
_DIRECT = (("grpc.enable_http_proxy", 0), ("grpc.address_http_proxy_enabled_addresses", ""))


@dataclass(frozen=True)
class ProxyChoice:
    """The channel options for one address, and what to add to the error if it cannot be reached."""

    options: tuple[tuple[str, int | str], ...] = ()
    advice: str = ""
    refusal: str = ""
    """Why no request may be sent to the address."""


def choose_proxy(address: str, *, has_plain_token: bool, can_tunnel: bool) -> ProxyChoice:
    host = urlsplit(f"//{address}").hostname or ""
    if _is_this_machine(host):
        return ProxyChoice(_DIRECT)
    proxy = _proxy_for(host)
    if not can_tunnel:
        return ProxyChoice(_DIRECT, proxy and f"{proxy} was not used, because a forked or gevent process cannot")
    if has_plain_token and proxy:
        refusal = f"{proxy} could read the token on its way to {address}; pass `tls`, or add {host} to no_proxy"
        return ProxyChoice(refusal=refusal)
    return ProxyChoice((), proxy and f"check {proxy}, or add {host} to no_proxy")


def _is_this_machine(host: str) -> bool:
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return f".{host}".removesuffix(".").endswith(".localhost")
    return (getattr(ip, "ipv4_mapped", None) or ip).is_loopback


def _proxy_for(host: str) -> str:
    """Names the proxy that gRPC's core would use, without its password. Empty if there is none."""
    variable, url = _first_set(_VARIABLES)
    exceptions = _first_set(_EXCEPTIONS)[1].lower().split(",")
    if not url.startswith("http://") or any(_covers(entry.strip(), host) for entry in exceptions):
        return ""
    return f"the proxy {url.removeprefix('http://').rpartition('@')[2].rstrip('/')} (from {variable})"


def _first_set(variables: tuple[str, ...]) -> tuple[str, str]:
    return next(((name, os.environ[name]) for name in variables if name in os.environ), ("", ""))


def _covers(entry: str, host: str) -> bool:
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    return bool(entry) and host.endswith(entry)
