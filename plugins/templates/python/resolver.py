"""The resolver `stock-count`, for a bucket with edits. Its documents look like this:

    {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}

The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.

Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.
"""

import json

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports.about import Description, Laws, Sample
from wit_world.exports.resolver import Resolution, Resolution_KeepSiblings, Resolution_Merged
from wit_world.imports.types import Extra, Sibling

# Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins.
LAYOUT = {
    "fields": {
        "items": {"by": "id", "items": {"fields": {"qty": "sum"}, "others": "latest"}},
        "minimum": "single",
        "total": "whole",
    },
    "others": "latest",
}


class Finisher(exports.Finisher):
    def finish(self, key: bytes, merged: bytes, stored: bytes, base: bytes, to: bytes, params: bytes) -> bytes:
        """Returns the document to store, or raises the reason for refusing the save."""
        document = json.loads(merged)
        quantities = [item.get("qty") for item in document.get("items") or []]
        if not all(map(is_quantity, quantities)):
            raise Err("each item needs a qty, a whole number from 0 to 9999")
        return json.dumps({**document, "total": sum(quantities)}, ensure_ascii=False).encode()


class Resolver(exports.Resolver):
    def resolve(self, key: bytes, siblings: list[Sibling], extras: list[Extra], params: bytes) -> Resolution:
        """If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
        leaves open, and takes only those fields from the answer.
        """
        try:
            minimums = [json.loads(sibling.value)["minimum"] for sibling in siblings]
        except (KeyError, TypeError, ValueError, RecursionError):
            minimums = [None]
        if not all(map(is_quantity, minimums)):
            return Resolution_KeepSiblings("stock-count merges only a minimum from 0 to 9999")
        return Resolution_Merged(json.dumps({"minimum": max(minimums)}).encode())


def is_quantity(value: object) -> bool:
    return type(value) is int and 0 <= value <= 9999


class About(exports.About):
    def describe(self) -> Description:
        return Description(
            name="stock-count",
            version="0.1.0",
            laws=Laws.COMMUTATIVE | Laws.ASSOCIATIVE | Laws.IDEMPOTENT,
            # The law check starts from these siblings.
            samples=[sample(b'{"minimum":12}', b'{"minimum":5}')],
            extras=[Extra("fields", json.dumps(LAYOUT).encode())],
        )

    def check_params(self, params: bytes) -> None:
        if params:
            raise Err("stock-count takes no params; bind the bucket with empty params")


def sample(*values: bytes) -> Sample:
    siblings = [Sibling(value, "application/json", [], 1_700_000_000_000, []) for value in values]
    return Sample(b"shop", siblings, b"")
