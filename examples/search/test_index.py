"""One bad key must not stop the index.

usage: REJOIN=path/to/rejoin python3 test_index.py
"""

import io
import json
import os
import sqlite3
import subprocess
import tempfile
import time
import unittest
from contextlib import closing, redirect_stderr
from email.message import Message
from typing import Any
from unittest import mock
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import index

TIMEOUT_S = 120


def put(url: str, body: bytes) -> None:
    """Repeats the request until the node has the bucket and its plugin."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return urlopen(Request(url, body, method="PUT"), timeout=TIMEOUT_S).close()
        except HTTPError as error:
            assert error.code in (404, 503, 504) and time.monotonic() < deadline, error.read()
            time.sleep(0.1)


def yjs_update(text: bytes) -> bytes:
    """The first edit of client 7. No document can hold two different ones."""
    return b"\1\1\7\0\4\1\1t" + bytes([len(text)]) + text + b"\0"


class BadKeys(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.db = self.enterContext(closing(sqlite3.connect(f"{self.folder}/index")))
        self.db.executescript(index.SCHEMA)
        self.enterContext(redirect_stderr(io.StringIO()))

    def apply(self, *changes: Any, **page: Any) -> None:
        index.apply(self.db, {"changes": [{"partition": 0, **change} for change in changes], "cursor": "", **page})

    def reread(self, answer: Any) -> None:
        reply = answer if isinstance(answer, Exception) else io.StringIO(json.dumps(answer))
        with mock.patch("index.urlopen", side_effect=[reply]), mock.patch("index.REREAD_MS", -1000):
            index.catch_up_with_time(self.db, "")

    def texts(self) -> dict[str, str]:
        return dict(self.db.execute("SELECT key, text FROM keys JOIN texts ON id = texts.rowid"))

    def doubts(self) -> list[str]:
        return [key for (key,) in self.db.execute("SELECT key FROM doubts")]

    def test_a_yjs_key_without_a_view_does_not_end_the_program(self) -> None:
        command = [os.environ.get("REJOIN", "rejoin"), "dev", "--faults", "--json", "--data", f"{self.folder}/data"]
        dev = self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        self.addCleanup(dev.terminate)
        urls = [f"{url}/v1/buckets/docs" for url in json.loads(dev.stdout.readline())["urls"]]
        put(urls[0], b'{"type": "yjs", "changes": "1h", "w": 1}')
        for url in urls:
            put(f"{url}/keys/good?w=3", yjs_update(b"fine"))
        print("isolate n1", file=dev.stdin, flush=True)
        dev.stdout.readline()
        put(f"{urls[0]}/keys/bad", yjs_update(b"one"))
        put(f"{urls[1]}/keys/bad", yjs_update(b"two"))
        print("heal", file=dev.stdin, flush=True)
        deadline = time.monotonic() + TIMEOUT_S
        while self.doubts() != ["bad"]:
            self.assertLess(time.monotonic(), deadline)
            index.follow(urls[0], f"{self.folder}/index", is_once=True)
        self.assertNotEqual(self.db.execute("SELECT cursor FROM feed").fetchone(), ("",))

    def test_a_bad_change_keeps_the_last_text(self) -> None:
        for bad in [{"error": "no view"}, {"value": {}}, {"values": None}, {"value": "x", "expires_at_ms": 2**63}]:
            with self.subTest(bad):
                self.apply({"key": "a", "value": "old"})
                self.apply({"key": "a", **bad}, {"key": "b", "value": "new"}, resets=[0], resets_done=[0])
                self.assertEqual((self.texts(), self.doubts()), ({"a": "old", "b": "new"}, ["a"]))

    def test_a_failed_reread_keeps_the_last_text_and_is_repeated(self) -> None:
        self.apply({"key": "a", "value": "old", "stale_at_ms": 1})
        refusal = HTTPError("", 400, "", Message(), io.BytesIO())
        for answer in [refusal, TimeoutError(), {"keys": [{"key": "a", "error": "no view"}]}, [1]]:
            self.reread(answer)
            self.assertEqual(self.texts(), {"a": "old"})
        self.reread({"keys": [{"key": "ab", "error": "of a neighbour"}]})
        self.assertEqual(self.texts(), {})

    def test_bytes_are_not_indexed(self) -> None:
        self.apply({"key": "a", "value": "old"})
        self.apply({"key_base64": "/w==", "value": "x"}, {"key": "a", "value_base64": "/w=="})
        self.assertEqual((self.texts(), self.doubts()), ({}, []))

    def test_deleted_keys_and_siblings_are_reread_until_a_reset(self) -> None:
        for change in [{"deleted": True}, {"values": [{"value": "x"}, {"value": "y"}]}]:
            self.apply({"key": "a", "stale_at_ms": 1, **change})
            self.reread({"keys": [{"key": "a", "value": "merged"}]})
            self.assertEqual(self.texts(), {"a": "merged"})
        self.apply(resets=[0], resets_done=[0])
        self.assertEqual((self.texts(), self.doubts()), ({}, []))


if __name__ == "__main__":
    unittest.main()
