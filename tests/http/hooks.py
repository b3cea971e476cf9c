"""Tells schemathesis how to write the two media types of the API that it does not know."""

import json

import schemathesis


@schemathesis.serializer("application/x-ndjson")
def one_line(_context, value):
    return value if isinstance(value, bytes) else json.dumps(value).encode() + b"\n"


@schemathesis.serializer("application/wasm")
def module(_context, value):
    return b"\0asm\1\0\0\0" + str(value).encode(errors="replace")
