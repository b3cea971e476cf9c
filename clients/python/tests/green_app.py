"""A WSGI application that connects when it is imported, for gunicorn's gevent workers."""

import asyncio
import importlib
import os
from collections.abc import Callable

import rejoin

TLS = rejoin.Tls(os.environ["REJOIN_CA"], os.environ["REJOIN_CERT"], os.environ["REJOIN_KEY"])
client = rejoin.connect(os.environ["REJOIN_NODES"], tls=TLS, timeout=30)
counters = client.counter(os.environ["BUCKET"])
notes = client.bucket(os.environ["BUCKET"] + "-notes")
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
    # The function runs in this greenlet, so it can use the program's connections and the client.
    notes.update("k", lambda _: f"{id(gevent.getcurrent())} {counters.get('k')}")
    assert notes.get("k").value == f"{id(gevent.getcurrent())} {counters.get('k')}".encode()
    # Django refuses to use its database in a thread that runs an event loop.
    assert asyncio._get_running_loop() is None
    start_response("200 OK", [])
    return [str(counters.get("k")).encode()]
