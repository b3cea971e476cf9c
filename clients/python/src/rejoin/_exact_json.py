"""JSON whose numbers survive being read and written again.

Invariant: a number that the application has not replaced keeps all of its digits.
"""

import json
from typing import Any


class _ReadFloat(float):
    literal: str


def decode(document: bytes) -> dict[str, Any]:
    value: dict[str, Any] = json.loads(document, parse_float=_read_float)
    return value


def encode(value: object) -> bytes:
    if isinstance(value, _ReadFloat):
        return value.literal.encode()
    if isinstance(value, dict):
        if not all(isinstance(name, str) for name in value):
            raise TypeError("the names of a document's fields must be strings")
        return b"{%b}" % b",".join(encode(name) + b":" + encode(item) for name, item in value.items())
    if isinstance(value, list | tuple):
        return b"[%b]" % b",".join(map(encode, value))
    # A lone surrogate becomes the escape that it was read from.
    return json.dumps(value, ensure_ascii=False, allow_nan=False).encode(errors="backslashreplace")


def _read_float(literal: str) -> float:
    number = _ReadFloat(literal)
    number.literal = literal
    return number
