#!/usr/bin/env python3
"""Keeps a SQLite full-text index of a bucket's text keys and values up to date. It needs only the standard library.

usage: index.py URL BUCKET DATABASE [--once]

Invariant: a key that cannot be read or indexed keeps its last text, and holds up no other key.
"""

import json
import sqlite3
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import urlopen

# `keys` has a row for each value. `doubts` has the keys that the feed asks us to read ourselves.
SCHEMA = """
CREATE TABLE IF NOT EXISTS keys (id INTEGER PRIMARY KEY, key TEXT, part INT, stale INT, expires_at_ms INT);
CREATE INDEX IF NOT EXISTS keys_by_key ON keys (key);
CREATE INDEX IF NOT EXISTS keys_by_part ON keys (part);
CREATE INDEX IF NOT EXISTS keys_by_expiry ON keys (expires_at_ms);
CREATE VIRTUAL TABLE IF NOT EXISTS texts USING fts5(text);
CREATE TRIGGER IF NOT EXISTS gone AFTER DELETE ON keys BEGIN DELETE FROM texts WHERE rowid = old.id; END;
CREATE TABLE IF NOT EXISTS doubts (key TEXT PRIMARY KEY, part INT, due_ms INT);
CREATE TABLE IF NOT EXISTS feed AS SELECT '' AS cursor;
"""
REREAD_MS = 60_000


def fetch_page(url: str, body: bytes) -> Any:
    """Returns None if it is worth trying again. A refusal of the feed ends the program."""
    try:
        with urlopen(url, body, timeout=60) as response:
            return json.load(response)
    except (OSError, HTTPException, ValueError) as error:
        if isinstance(error, HTTPError) and error.code < 500 and error.code != 429:
            sys.exit(error.read().decode())
        print(f"will try again: {error!r}", file=sys.stderr)
        return None


@contextmanager
def isolated(db: sqlite3.Connection, key: str) -> Iterator[None]:
    """Undoes and reports a failure of one key. One of the database, such as a full disk, ends the program."""
    db.execute("SAVEPOINT one_key")
    try:
        yield
    except Exception as error:
        if type(error) in (sqlite3.OperationalError, sqlite3.DatabaseError):
            raise
        db.execute("ROLLBACK TO one_key")
        print(f"will read {key!r} again: {error}", file=sys.stderr)
    db.execute("RELEASE one_key")


def store(db: sqlite3.Connection, key: str, part: int, item: Any) -> None:
    if "error" in item:
        raise ValueError(item["error"])
    db.execute("DELETE FROM keys WHERE key = ?", [key])
    for value in item.get("values", [item]):
        if "value" in value:
            row = db.execute("INSERT INTO keys VALUES (NULL, ?, ?, 0, ?)", [key, part, value.get("expires_at_ms")])
            db.execute("INSERT INTO texts (rowid, text) VALUES (?, ?)", [row.lastrowid, value["value"]])


def apply(db: sqlite3.Connection, page: Any) -> None:
    db.executemany("UPDATE keys SET stale = 1 WHERE part = ?", zip(page.get("resets", [])))
    db.executemany("DELETE FROM doubts WHERE part = ?", zip(page.get("resets", [])))
    # Bytes that are not text come as `key_base64` or `value_base64`, and are not indexed.
    for change in (change for change in page["changes"] if "key" in change):
        key, part = change["key"], change["partition"]
        # These two stand if the change cannot be applied.
        db.execute("UPDATE keys SET stale = 0 WHERE key = ?", [key])
        db.execute("REPLACE INTO doubts VALUES (?, ?, 0)", [key, part])
        with isolated(db, key):
            store(db, key, part, change)
            if "stale_at_ms" in change:
                db.execute("UPDATE doubts SET due_ms = ? WHERE key = ?", [change["stale_at_ms"], key])
            else:
                db.execute("DELETE FROM doubts WHERE key = ?", [key])
    db.executemany("DELETE FROM keys WHERE part = ? AND stale", zip(page.get("resets_done", [])))
    db.execute("UPDATE feed SET cursor = ?", [page["cursor"]])


def catch_up_with_time(db: sqlite3.Connection, url: str) -> None:
    """A scan of one key answers in the shape of a change."""
    now_ms = time.time() * 1000
    for key, part in db.execute("SELECT key, part FROM doubts WHERE due_ms <= ?", [now_ms]).fetchall():
        db.execute("UPDATE doubts SET due_ms = ? WHERE key = ?", [now_ms + REREAD_MS, key])
        query = urlencode({"prefix": key, "values": "true", "page_size": 1, "allow_failed_views": "true"})
        with isolated(db, key), urlopen(f"{url}/keys?{query}", timeout=60) as response:
            store(db, key, part, next((item for item in json.load(response)["keys"] if item.get("key") == key), {}))
    db.execute("DELETE FROM keys WHERE expires_at_ms <= ?", [now_ms])


def follow(url: str, file: str, is_once: bool) -> None:
    db = sqlite3.connect(file)
    db.executescript(SCHEMA)
    while True:
        (cursor,) = db.execute("SELECT cursor FROM feed").fetchone()
        page = fetch_page(f"{url}/changes", json.dumps({"cursor": cursor, "wait": "0" if is_once else "5s"}).encode())
        if page is None:
            time.sleep(1)
            continue
        with db:  # The page and its cursor are one transaction.
            apply(db, page)
            catch_up_with_time(db, url)
        if is_once and page["caught_up"]:
            return


if __name__ == "__main__":
    if len(sys.argv) < 4 or sys.argv[4:] not in ([], ["--once"]):
        sys.exit(__doc__)
    follow(f"{sys.argv[1]}/v1/buckets/{sys.argv[2]}", sys.argv[3], is_once=len(sys.argv) > 4)
