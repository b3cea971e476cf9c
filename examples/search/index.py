#!/usr/bin/env python3
"""Keeps a SQLite full-text index of a bucket's text keys and values up to date. It needs only the standard library.

usage: index.py URL BUCKET DATABASE [--once]
"""

import json
import sqlite3
import sys
import time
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


def fetch(url: str, body: bytes | None = None) -> Any:
    """Returns None if it is worth trying again. A refusal of the request ends the program."""
    try:
        with urlopen(url, body, timeout=60) as response:
            return json.load(response)
    except (OSError, HTTPException, ValueError) as error:
        if isinstance(error, HTTPError) and error.code < 500 and error.code != 429:
            sys.exit(error.read().decode())
        print(f"will try again: {error!r}", file=sys.stderr)
        return None


def store(db: sqlite3.Connection, key: str, part: int, item: Any) -> None:
    db.execute("DELETE FROM keys WHERE key = ?", [key])
    for value in item.get("values", [item]):
        if "value" in value:
            row = db.execute("INSERT INTO keys VALUES (NULL, ?, ?, 0, ?)", [key, part, value.get("expires_at_ms")])
            db.execute("INSERT INTO texts (rowid, text) VALUES (?, ?)", [row.lastrowid, value["value"]])


def apply(db: sqlite3.Connection, page: Any) -> None:
    db.executemany("UPDATE keys SET stale = 1 WHERE part = ?", zip(page.get("resets", [])))
    for change in (change for change in page["changes"] if "key" in change):
        key = change["key"]
        db.execute("DELETE FROM doubts WHERE key = ?", [key])
        if "error" in change:
            print(f"{key}: {change['error']}", file=sys.stderr)
            db.execute("UPDATE keys SET stale = 0 WHERE key = ?", [key])
        else:
            store(db, key, change["partition"], change)
        if "error" in change or "stale_at_ms" in change:
            db.execute("INSERT INTO doubts VALUES (?, ?, ?)", [key, change["partition"], change.get("stale_at_ms", 0)])
    db.executemany("DELETE FROM keys WHERE part = ? AND stale", zip(page.get("resets_done", [])))
    db.execute("UPDATE feed SET cursor = ?", [page["cursor"]])


def catch_up_with_time(db: sqlite3.Connection, url: str) -> None:
    """A scan of one key answers in the shape of a change."""
    now_ms = time.time() * 1000
    for key, part in db.execute("SELECT key, part FROM doubts WHERE due_ms <= ?", [now_ms]).fetchall():
        db.execute("UPDATE doubts SET due_ms = ? WHERE key = ?", [now_ms + REREAD_MS, key])
        if found := fetch(f"{url}/keys?{urlencode({'prefix': key, 'values': 'true', 'page_size': 1})}"):
            store(db, key, part, next((item for item in found["keys"] if item.get("key") == key), {}))
    db.execute("DELETE FROM keys WHERE expires_at_ms <= ?", [now_ms])


def follow(url: str, file: str, is_once: bool) -> None:
    db = sqlite3.connect(file)
    db.executescript(SCHEMA)
    while True:
        (cursor,) = db.execute("SELECT cursor FROM feed").fetchone()
        page = fetch(f"{url}/changes", json.dumps({"cursor": cursor, "wait": "0" if is_once else "5s"}).encode())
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
