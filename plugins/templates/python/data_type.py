"""The data type `vote-count`: a poll. The operation is `{"vote": "tea"}`, and the view is `{"tea":2}`.

Invariant: only one actor changes each entry of the state, so merging keeps the newer of two entries.
"""

# The build generates the modules of the contract.
# mypy: disable-error-code="import-not-found, misc"

import json

from componentize_py_types import Err
from wit_world import exports
from wit_world.exports.about import Description, Laws
from wit_world.exports.resolver import Resolution, Resolution_KeepSiblings, Resolution_Merged
from wit_world.exports.updater import Applied, Refusal, Shown, Writer
from wit_world.imports.types import Extra, Sibling

# For each choice and actor: the counter of the actor's last vote, and the number of its votes.
State = dict[tuple[str, str], tuple[int, int]]


class Updater(exports.Updater):
    def apply(self, key: bytes, state: bytes | None, operation: bytes, by: Writer, params: bytes) -> Applied:
        match parse(operation):
            case {"vote": str(choice), **rest} if not rest:
                counter, votes = decode(state or b"[]").get((choice, by.actor), (0, 0))
            case _:
                raise Err(Refusal("unknown-operation", 'the only operation is {"vote": "CHOICE"}'))
        # A retry of an operation that the state already holds must change nothing.
        entry = (by.counter, votes + 1) if by.counter > counter else (counter, votes)
        # A vote does not depend on other actors' votes. An operation that removes them would.
        return Applied(encode({(choice, by.actor): entry}), needs_latest=False)

    def view(self, key: bytes, state: bytes, params: bytes) -> Shown:
        totals: dict[str, int] = {}
        for (choice, _), (_, votes) in decode(state).items():
            totals[choice] = totals.get(choice, 0) + votes
        return Shown(to_json(totals), "application/json")

    def operations(self, params: bytes) -> list[bytes]:
        return [b'{"vote":"tea"}', b'{"vote":"coffee"}']


class Resolver(exports.Resolver):
    def resolve(self, key: bytes, siblings: list[Sibling], extras: list[Extra], params: bytes) -> Resolution:
        try:
            states = [decode(sibling.value) for sibling in siblings]
        except Err as error:
            return Resolution_KeepSiblings(error.value.message)
        merged: State = {}
        for state in states:
            for name, entry in state.items():
                merged[name] = max(entry, merged.get(name, entry))
        return Resolution_Merged(encode(merged))


class About(exports.About):
    def describe(self) -> Description:
        return Description(
            name="vote-count",
            version="0.1.0",
            laws=Laws.COMMUTATIVE | Laws.ASSOCIATIVE | Laws.IDEMPOTENT,
            # The law check makes its states from `operations`.
            samples=[],
            extras=[],
        )

    def check_params(self, params: bytes) -> None:
        if params:
            raise Err("vote-count takes no params; bind the bucket with empty params")


def decode(data: bytes) -> State:
    invalid = Err(Refusal("invalid-state", "this is not the state of a poll"))
    rows = parse(data)
    if not isinstance(rows, list):
        raise invalid
    state: State = {}
    for row in rows:
        # By exact type, because `True` is an `int` that equals 1 but is written otherwise.
        if not isinstance(row, list) or [type(part) for part in row] != [str, str, int, int]:
            raise invalid
        state[row[0], row[1]] = (row[2], row[3])
    return state


def encode(state: State) -> bytes:
    return to_json([[*name, *entry] for name, entry in sorted(state.items())])


def parse(data: bytes) -> object:
    try:
        return json.loads(data)
    except (ValueError, RecursionError):
        return None


def to_json(value: object) -> bytes:
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()
