"""Items that move between lists: the table of clients/conformance/moves.json, which all clients share."""

import json
from pathlib import Path
from typing import Any

import pydantic
import pytest

from rejoin._codecs import codec_for
from rejoin._draft import Draft
from rejoin._layout import Layout

TABLE = json.loads((Path(__file__).parents[2] / "conformance/moves.json").read_text())


class Part(pydantic.BaseModel):
    """Has every field of the table but `hours`, and writes only those that are set."""

    id: int | None = None
    name: str | None = None
    todo: list["Part"] | None = None
    done: list["Part"] | None = None
    children: list["Part"] | None = None
    columns: list["Part"] | None = None
    cards: list["Part"] | None = None
    boards: dict[str, dict[str, list["Part"]]] | None = None
    other: list["Part"] | None = None
    plain: list["Part"] | None = None

    @pydantic.model_serializer(mode="wrap")
    def without_unset(self, write: pydantic.SerializerFunctionWrapHandler) -> dict[str, Any]:
        return {name: value for name, value in write(self).items() if value is not None}


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
def test_hidden_fields_follow_an_item_within_its_movable_lists(case: dict[str, Any]) -> None:
    codec, stored = codec_for(Part), json.dumps(case["stored"]).encode()
    value = codec.decode(stored)
    draft = Draft.new(codec, stored, codec.encode(value), value)
    saved = draft.with_changes(Part.model_validate(case["edited"]), Layout(TABLE["layout"]))
    assert json.loads(saved.text) == case["saved"]


def test_each_place_of_a_movable_list_has_its_layout() -> None:
    tags = {"movable": "tags"}
    layout = Layout({"fields": {"movable": tags, "list": {**tags, "list": "set"}}, "others": TABLE["layout"]})
    assert layout.field("movable").is_set
    assert layout.field("list").is_collection([])
    assert layout.field("board").field("done").items.field("children").items.field("children").id_field == "id"
