"""A WSGI application that connects when it is imported, for gunicorn's gevent workers."""

import asyncio
import importlib
import os
from collections.abc import Callable

import rejoin

TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])
client = rejoin.connect(os.environ["REJOIN_NODES"], tls=TLS, timeout=30)
counters = client.counter(os.environ["BUCKET"])
counters.get("warm")


def application(_: object, start_response: Callable[[str, list[object]], object]) -> list[bytes]:
    gevent = importlib.import_module("gevent")
    with counters.bucket.watch("k") as watch:
        # The others can only write if this one's wait suspends nothing else.
        watcher = gevent.spawn(next, watch)
        gevent.sleep(0)
        gevent.joinall([gevent.spawn(counters.increment, "k") for _ in range(20)], raise_error=True)
        watcher.get()
    with counters.bucket.watch("silent") as watch, gevent.Timeout(0.01, False):
        next(watch)
    # Django refuses to use its database in a thread that runs an event loop.
    assert asyncio._get_running_loop() is None
    start_response("200 OK", [])
    return [str(counters.get("k")).encode()]
