"""The validator `owner-only`: each value names its owner, and only the owner may change or delete it."""

import json

from rejoin_validator import Action, Refused, Write, about_export, validator_export

# The level. Without it, a node shows no caller, no previous value and no deletes.
VALIDATES = "stored"


def validate(write: Write) -> None:
    # These two come from the cluster itself, so there is no caller to check.
    if write.action in (Action.MERGE, Action.CHECK):
        return
    if not write.caller:
        raise Refused("no-caller", "this bucket needs an authenticated caller")
    if write.is_document:
        raise Refused("not-json", "a binary document cannot name an owner")
    previous, new = write.previous, write.next
    if previous and text_field(previous.data, "owner") != write.caller:
        raise Refused("not-owner", "only the owner may change this key")
    if new is None:
        return  # The owner deletes the key.
    if text_field(new.data, "owner") != write.caller:
        raise Refused("wrong-owner", "the value must be JSON whose `owner` is the caller")

    # The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too.
    closed = text_field(write.params, "closed")
    if closed and write.key.startswith(closed.encode()):
        raise Refused("closed", "keys with this prefix take no new values")
    if len(write.operation) > 500:
        raise Refused("large-operation", "an operation may have 500 bytes")
    keeps_expiry = previous and previous.expires_at_ms == new.expires_at_ms
    if not keeps_expiry and new.expires_at_ms and new.expires_at_ms < write.now_ms + 60_000:
        raise Refused("short-life", "a new expiry must be at least a minute away")
    if previous and previous.content_type != new.content_type:
        raise Refused("content-type", "the content type may not change")
    if previous and previous.metadata.get("origin") != new.metadata.get("origin"):
        raise Refused("origin", "the metadata `origin` may not change")


def check_params(params: bytes) -> str | None:
    """Runs when the validator is bound to a bucket, and says what is wrong with the params."""
    if params and not text_field(params, "closed"):
        return "the params must be empty, or JSON with a key prefix in the field `closed`"
    return None


def text_field(data: bytes, name: str) -> str:
    """A string field of a JSON object. Empty if there is no such field, or the value is not JSON."""
    try:
        # `int` fails on NaN and Infinity, which are not JSON.
        field = json.loads(data.decode(), parse_constant=int)[name]
    except (ValueError, KeyError, TypeError):
        return ""
    return field if isinstance(field, str) else ""


About = about_export("owner-only", "0.1.0", VALIDATES, check_params)
Validator = validator_export(validate)
