"""The resolver `line-union`: the union of the lines of all siblings, sorted, each once.
If the bucket retains ancestors, a line that one sibling has removed stays removed.

Invariant: the answer depends on the values alone, never on the order of the siblings. There is no clock
and no randomness here, and `set` must not be iterated before it is sorted.
"""

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports.about import Description, Laws, Sample
from wit_world.exports.resolver import Resolution, Resolution_Merged
from wit_world.imports.types import Extra, Sibling


class Resolver(exports.Resolver):
    def resolve(
        self, key: bytes, siblings: list[Sibling], extras: list[Extra], params: bytes
    ) -> Resolution:
        ancestor = next((extra.value for extra in extras if extra.name == "ancestor"), b"")
        lists = [lines(sibling.value) for sibling in siblings]
        removed = lines(ancestor) - set.intersection(*lists)
        return Resolution_Merged(b"\n".join(sorted(set.union(*lists) - removed)))


def lines(value: bytes) -> set[bytes]:
    """An empty line is no line, so an empty value is an empty list."""
    return set(value.split(b"\n")) - {b""}


class About(exports.About):
    def describe(self) -> Description:
        return Description(
            name="line-union",
            version="0.1.0",
            laws=Laws.COMMUTATIVE | Laws.ASSOCIATIVE | Laws.IDEMPOTENT,
            # Calls that the server tries the laws on, in canonical order: by value.
            samples=[sample(b"apple\npear", b"pear\nplum"), sample(b"", b"apple", b"quince")],
            # Asks for the ancestor. Remove it if your rule does not use one.
            extras=[Extra("three-way", b"")],
        )

    def check_params(self, params: bytes) -> None:
        if params:
            raise Err("line-union takes no params; bind the bucket with empty params")


def sample(*values: bytes) -> Sample:
    siblings = [Sibling(value, "text/plain", [], 1_700_000_000_000, []) for value in values]
    return Sample(b"list", siblings, b"")
