"""Makes the exports of a validator from the plugin's function `validate`. Holds no policy."""

# The build generates the modules of the contract.
# mypy: disable-error-code="import-not-found, misc"

import json
from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports.about import Description, Laws
from wit_world.exports.validator import Refusal
from wit_world.imports.types import Extra, Sibling


class Action(StrEnum):
    PUT = "put"
    DELETE = "delete"
    APPLY = "apply"
    MERGE = "merge"
    CHECK = "check"


@dataclass(frozen=True)
class Value:
    data: bytes
    content_type: str
    metadata: dict[str, str]
    # None if the value never expires.
    expires_at_ms: int | None


@dataclass(frozen=True)
class Write:
    key: bytes
    action: Action
    # The client's name. Empty without authentication, and for a merge or a check.
    caller: str
    # What a get will return after the write. Absent for a delete.
    next: Value | None
    # What a get returns now. Absent for a new key, a merge or a check.
    previous: Value | None
    # The operation on a data type. Empty for the other actions.
    operation: bytes
    # The time of the write, in milliseconds since 1970.
    now_ms: int
    # Whether the values and the operation are binary documents, such as those of Yjs.
    is_document: bool
    params: bytes


@dataclass
class Refused(Exception):
    """The code is for programs, and the message for people."""

    code: str
    message: str


def about_export(name: str, version: str, validates: str, check_params: Callable[[bytes], str | None]) -> type:
    class About(exports.About):
        def describe(self) -> Description:
            return Description(name, version, Laws(0), [], [Extra("validates", validates.encode())])

        def check_params(self, params: bytes) -> None:
            if message := check_params(params):
                raise Err(message)

    return About


def validator_export(validate: Callable[[Write], object]) -> type:
    class Validator(exports.Validator):
        def validate(self, key: bytes, incoming: Sibling, extras: list[Extra], params: bytes) -> None:
            write = _write(key, incoming.value, {extra.name: extra.value for extra in extras}, params)
            try:
                result = validate(write)
            except Refused as refused:
                raise Err(Refusal(refused.code, refused.message)) from None
            except Exception as error:
                raise Err(Refusal("error", repr(error))) from None
            # Otherwise `return False` or `async def` would accept every write.
            if result is not None:
                raise Err(Refusal("error", "validate must return None to accept a write, or raise Refused"))

    return Validator


def _write(key: bytes, data: bytes, extras: dict[str, bytes], params: bytes) -> Write:
    action = Action(extras.get("action", b"put").decode())
    return Write(
        key=key,
        action=action,
        caller=extras.get("caller", b"").decode(),
        next=None if action == Action.DELETE else _value(extras, "", data),
        previous=_value(extras, "previous-", extras["previous"]) if "previous" in extras else None,
        operation=extras.get("operation", b""),
        now_ms=int(extras.get("now-ms", 0)),
        is_document="document" in extras,
        params=params,
    )


def _value(extras: dict[str, bytes], prefix: str, data: bytes) -> Value:
    expiry = extras.get(f"{prefix}expires-at-ms")
    return Value(
        data=data,
        content_type=extras.get(f"{prefix}content-type", b"").decode(),
        metadata=json.loads(extras.get(f"{prefix}metadata", b"{}")),
        expires_at_ms=int(expiry) if expiry else None,
    )
