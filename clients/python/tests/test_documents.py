"""What open documents send and show, against a store in memory that merges nothing."""

import asyncio
import copy
import enum
import json
import random
from collections import OrderedDict
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID, uuid4

import pydantic
import pytest

import rejoin
from rejoin._codecs import Codec, codec_for
from rejoin._document import Document
from rejoin._layout import Layout

BY_ID = {"fields": {"items": {"by": "id"}}}


class Store:
    """Answers a save with its `to`, or with `merged` once. `errors` are raised by the next saves."""

    name = "lists"

    def __init__(self, stored: str | None) -> None:
        self.stored = stored
        self.saves: list[tuple[str, dict[str, Any]]] = []
        self.merged: str | None = None
        self.errors: list[Exception] = []

    def read(self) -> rejoin.Read:
        values = [rejoin.Value(text.encode(), "", {}, datetime.now(UTC), None) for text in [self.stored] if text]
        return rejoin.Read(tuple(values), b"read", False, "")

    async def get(self, key: bytes, **_: Any) -> rejoin.Read:
        return self.read()

    async def apply(self, key: bytes, operation: bytes, **options: Any) -> rejoin.Applied:
        self.saves.append((operation.decode(), options))
        if self.errors:
            raise self.errors.pop(0)
        self.stored, self.merged = self.merged or self.to, None
        return rejoin.Applied(None if options["omit_value"] else self.stored.encode(), b"saved", False)

    async def delete(self, key: bytes, **_: Any) -> rejoin.Written:
        raise NotImplementedError

    @property
    def to(self) -> str:
        return self.saves[-1][0].rpartition(',"to":')[2][:-1].partition(',"defaults":')[0]


def opened(stored: str | None, model: Any = None, layout: object = "auto") -> tuple[Document[Any], Store]:
    store = Store(stored)
    codec = model if isinstance(model, Codec) else codec_for(model)
    return Document._opened(store, b"k", codec, Layout(layout), store.read()), store


def save(document: Document[Any]) -> None:
    asyncio.run(document.save())


@dataclass
class Address:
    city: str = ""
    zip: str = ""


@dataclass
class Item:
    id: int
    name: str = ""
    at: datetime | None = None


@dataclass
class Plain:
    title: str = ""
    address: Address = field(default_factory=Address)
    items: list[Item] = field(default_factory=list)
    slots: set[datetime] = field(default_factory=set)
    limits: dict[str, int] = field(default_factory=lambda: {"a": 1})
    ratio: float = 0.5


class PydanticItem(pydantic.BaseModel):
    id: int
    name: str = ""
    at: datetime | None = None


class Pydantic(pydantic.BaseModel):
    title: str = ""
    address: Address = Address()
    items: list[PydanticItem] = []
    slots: set[datetime] = set()
    limits: dict[str, int] = {"a": 1}
    ratio: float = 0.5


typed = pytest.mark.parametrize("model", [Plain, Pydantic])


def lossy(traits: set[str]) -> Codec[Any]:
    def record(fields: dict[str, Any]) -> dict[str, Any]:
        if "drops" in traits:
            fields.pop("hidden", None)
        if "fills" in traits:
            fields.setdefault("colour", "red")
            fields["box"] = {"width": 1, "height": 2} | fields.get("box", {})
        if "respells" in traits:
            fields["at"] = datetime.fromisoformat(fields["at"]).astimezone(UTC).isoformat()
        if "rounds" in traits:
            fields["price"] = round(fields["price"], 1)
        if "omits" in traits:
            fields = {name: value for name, value in fields.items() if value != 0}
        return fields

    def decode(document: bytes) -> Any:
        value = record(json.loads(document))
        value["items"] = [record(item) for item in value["items"] if "filters" not in traits or item["id"] % 5]
        if "sorts" in traits:
            value["items"].sort(key=lambda item: item["price"])
        return value

    return Codec(decode, copy.deepcopy)


@pytest.mark.parametrize("seed", range(400))
def test_one_edit_changes_one_stored_path(seed: int) -> None:
    draw = random.Random(seed)

    def record(number: int) -> dict[str, Any]:
        at = f"2026-01-0{draw.randint(1, 3)}T09:00:00.000+01:00"
        price = draw.uniform(1, 9)
        return {"id": 2**60 + number, "at": at, "price": price, "count": draw.randint(0, 1), "hidden": draw.random()}

    names = ["drops", "fills", "respells", "rounds", "omits", "sorts", "filters"]
    traits = {name for name in names if draw.random() < 0.5}
    expected: dict[str, Any] = record(0) | {"items": [record(number) for number in range(1, draw.randint(4, 9))]}
    document, store = opened(json.dumps(expected), lossy(traits), draw.choice(["auto", BY_ID]))
    for step in range(3):
        before, items = store.stored, document.value["items"]
        shown = draw.choice([document.value, *items])
        stored = next(item for item in [expected, *expected["items"]] if item["id"] == shown["id"])
        match draw.choice(["set", "nest", "unset", "remove", "append"]):
            case "nest" if "box" in shown:
                shown["box"]["width"] = stored.setdefault("box", {})["width"] = 10 + step
            case "unset" if "count" in shown:
                del shown["count"], stored["count"]
            case "remove" if shown is not document.value:
                items.remove(shown)
                expected["items"].remove(stored)
            case "append":
                items.append(record(100 + 5 * step))
                expected["items"].append(copy.deepcopy(items[-1]))
            case _:
                shown["count"] = stored["count"] = 10 + step
        save(document)
        assert store.saves[-1][0].startswith(f'{{"from":{before},')
        assert json.loads(store.to) == expected, traits


@pytest.mark.parametrize("seed", range(200))
def test_an_untyped_save_stores_the_value_and_shows_the_merged_one(seed: int) -> None:
    draw = random.Random(seed)

    def items() -> list[Any]:
        choices: list[Any] = [0, 1, True, 1.0, 2.5, "%", None, [1], [True], {"id": 1}, {"id": 1, "n": 2}, {"id": 2}]
        return copy.deepcopy([copy.copy(draw.choice(choices)) for _ in range(draw.randint(0, 6))])

    stored, edited, merged = (json.dumps({"items": items()}, separators=(",", ":")) for _ in range(3))
    document, store = opened(stored, None, draw.choice(["auto", BY_ID, {"fields": {"items": "set"}}]))
    document.value["items"][:] = json.loads(edited)["items"]
    store.merged = merged
    save(document)
    assert (store.to, json.dumps(document.value, separators=(",", ":"))) == (edited, merged)


def test_untouched_numbers_keep_their_spelling_though_the_value_has_plain_floats() -> None:
    document, store = opened('{"a":[1.50,1e400,-0,0.1234567890123456789012],"b":{"c":1E2,"d":1},"e":"\\ud800 %b"}')
    assert {type(number) for number in document.value["a"]} == {float, int}
    document.value["a"].insert(1, 7)
    document.value["b"] = OrderedDict(d=True, c=100.0)
    save(document)
    assert store.to == '{"a":[1.50,7,1e400,-0,0.1234567890123456789012],"b":{"c":1E2,"d":true},"e":"\\ud800 %b"}'


@pytest.mark.parametrize("bad", [{1}, b"1", float("nan"), {1: 2}, [{"a": {None: 2}}], object()])
def test_what_json_cannot_hold_is_not_sent(bad: object) -> None:
    for name in ("object", "list", "new"):
        document, store = opened('{"object":{},"list":[{}]}')
        document.value[name] = bad
        with pytest.raises((TypeError, ValueError)):
            save(document)
        assert not store.saves


@typed
def test_a_typed_value_that_json_cannot_hold_is_not_sent(model: type) -> None:
    document, store = opened('{"ratio":1}', model)
    document.value.ratio = float("nan")
    with pytest.raises(ValueError, match="JSON"):
        save(document)
    assert not store.saves


@typed
def test_a_value_that_its_type_could_not_open_is_not_sent(model: type) -> None:
    document, store = opened('{"items":[{"id":1}]}', model)
    document.value.items[0].id = "one"
    with pytest.raises(ValueError, match="id"):
        save(document)
    assert not store.saves


@typed
def test_a_member_is_removed_though_the_type_respells_and_reorders(model: type) -> None:
    slots = [f"2026-01-0{day}T09:00:00.000+01:00" for day in (5, 3, 9, 1, 3)]
    document, store = opened(json.dumps({"slots": slots, "new": 1}), model)
    document.value.slots.remove(datetime.fromisoformat(slots[1]))
    save(document)
    assert json.loads(store.to) == {"slots": [slots[0], slots[2], slots[3]], "new": 1}


@typed
def test_a_filled_in_object_stores_only_what_it_needs(model: type) -> None:
    document, store = opened("{}", model)
    document.value.address.city = "Oslo"
    document.value.limits["b"] = 2
    save(document)
    assert json.loads(store.to) == {"address": {"city": "Oslo"}, "limits": {"a": 1, "b": 2}}


@typed
def test_a_removal_with_a_change_is_unclear_only_if_nothing_tells_the_items_apart(model: type) -> None:
    lossless = '{"items":[{"id":1,"name":"","at":null},{"id":2,"name":"","at":null}]}'
    lossy = '{"items":[{"id":1,"shop":"x"},{"id":2,"shop":"y"}]}'
    for stored, layout, expected in (
        (lossless, "auto", '{"items":[{"id":2,"name":"tea","at":null}]}'),
        (lossy, BY_ID, '{"items":[{"id":2,"shop":"y","name":"tea"}]}'),
    ):
        document, store = opened(stored, model, layout)
        del document.value.items[0]
        document.value.items[0].name = "tea"
        save(document)
        assert store.to == expected
    unclear, store = opened(lossy, model)
    unclear.value = document.value
    unclear.value.items[0].id = 3
    with pytest.raises(rejoin.RefusedError, match=r"value\['items'\].*byId.*UNCLEAR_EDIT"):
        save(unclear)
    assert not store.saves


def test_a_type_that_rounds_and_sorts_is_not_paired_by_position() -> None:
    codec = Codec(lambda text: {"a": sorted(map(round, json.loads(text)["a"]))}, copy.deepcopy)
    document, store = opened('{"a":[2.4,1.2]}', codec)
    document.value["a"].append(3)
    save(document)
    assert store.to == '{"a":[2.4,1.2,3]}'
    del document.value["a"][0]
    with pytest.raises(rejoin.RefusedError, match="UNCLEAR_EDIT"):
        save(document)


@typed
def test_a_missing_key_is_saved_from_its_defaults_or_without_them_at_an_old_node(model: type) -> None:
    document, store = opened(None, model)
    document.value.title = "mine"
    store.errors = [rejoin.RefusedError("gone", "DOCUMENT_GONE")]
    save(document)
    (first, options), (second, other_options) = ((json.loads(sent), options) for sent, options in store.saves)
    assert first["to"] == second["to"] == first["from"] | {"title": "mine"}
    assert (first["from"]["address"], second["from"]) == ({"city": "", "zip": ""}, None)
    assert options["request_id"] != other_options["request_id"]


@pytest.mark.parametrize("model", [Item, PydanticItem])
def test_a_missing_key_has_no_value_if_the_type_has_required_fields(model: Any) -> None:
    document, store = opened(None, model)
    with pytest.raises(LookupError, match="assign `value`"):
        save(document)
    document.value = model(id=1)
    save(document)
    assert store.saves[0][0] == '{"from":{},"to":{"id":1,"name":"","at":null},"defaults":[["name"],["at"]]}'


def test_a_save_takes_no_other_condition() -> None:
    document, store = opened("{}")
    with pytest.raises(ValueError, match="if-context"):
        asyncio.run(document.save(condition="if-absent"))  # type: ignore[arg-type]
    assert not store.saves


def test_a_generated_default_is_no_edit() -> None:
    document, store = opened('{"a":1}', make_dataclass("Stamped", [("id", UUID, field(default_factory=uuid4))]))
    for _ in range(2):
        save(document)
        assert store.to == '{"a":1}'


@pytest.mark.parametrize("model", [None, Plain, Pydantic])
@pytest.mark.parametrize("layout", ["auto", BY_ID])
def test_kept_references_follow_the_merged_document(model: Any, layout: object) -> None:
    def fields(value: Any) -> Any:
        return value if model is None else vars(value)

    document, store = opened('{"items":[{"id":1,"name":"milk"},{"id":2},{"id":3,"name":"tea"}]}', model, layout)
    kept = document.value
    items = fields(kept)["items"]
    tea = items[2]
    store.merged = '{"items":[{"id":2},{"id":3,"name":"green tea"},{"id":4,"name":"jam"}]}'
    save(document)
    assert document.value is kept and fields(kept)["items"] is items and fields(tea)["name"] == "green tea"
    fields(tea)["name"] = "black tea"
    save(document)
    assert store.to == '{"items":[{"id":2},{"id":3,"name":"black tea"},{"id":4,"name":"jam"}]}'


def test_an_object_at_two_places_does_not_spread_another_writers_edit() -> None:
    document, store = opened("{}")
    document.value["home"] = document.value["work"] = {"city": "Oslo"}
    store.merged = merged = '{"home":{"city":"Oslo"},"work":{"city":"Turku"}}'
    save(document)
    save(document)
    assert store.to == merged


def test_a_change_that_equality_overlooks_is_shown() -> None:
    document, store = opened('{"items":[{"id":1,"at":"2026-01-01T09:00:00+01:00"}]}', Plain)
    kept = document.value.items[0]
    store.stored = '{"items":[{"id":1,"at":"2026-01-01T08:00:00Z"}]}'
    asyncio.run(document.reload())
    assert kept.at.hour == 8


def test_frozen_parts_are_replaced() -> None:
    point = make_dataclass("Point", [("x", int)], frozen=True)
    document, store = opened('{"at":{"x":1}}', make_dataclass("Shape", [("at", point)]))
    kept, old = document.value, document.value.at
    store.stored = '{"at":{"x":2}}'
    asyncio.run(document.reload())
    assert (kept.at.x, old.x) == (2, 1)


@typed
def test_a_merged_document_that_does_not_fit_fails_no_save(model: type) -> None:
    document, store = opened("{}", model)
    document.value.title = "mine"
    store.merged = '{"title":"mine","items":7}'
    save(document)
    assert "does not fit" in document.warnings[0] and document.value.items == []
    assert store.saves[-1][1]["omit_value"]


def test_a_copy_from_before_a_merge_is_refused_but_a_copy_of_the_merged_value_is_not() -> None:
    document, store = opened('{"items":["milk"]}')
    state = copy.deepcopy(document.value)
    store.merged = '{"items":["jam"]}'
    save(document)
    document.value = state | {"title": "two"}
    with pytest.raises(rejoin.RefusedError, match="STALE_VALUE"):
        save(document)
    assert len(store.saves) == 1

    document, store = opened('{"items":["milk"]}')
    kept = document.value
    store.merged = '{"items":["jam"]}'
    save(document)
    document.value = kept | {"title": "two"}
    store.merged = '{"items":["jam","tea"],"title":"two"}'
    save(document)
    document.value = document.value | {"items": ["jam"]}
    save(document)
    assert store.to == '{"items":["jam"],"title":"two"}'


@dataclass
class Task:
    id: int
    name: str
    done: bool = False


@dataclass
class Board:
    owner: str
    items: list[Task]
    size: int = 12


def test_defaults_beside_required_fields_are_named_except_to_a_node_that_does_not_know_of_them() -> None:
    document, store = opened(None, Board, BY_ID)
    document.value = Board("anna", [Task(1, "milk"), Task(2, "tea", True)])
    store.errors = [rejoin.RefusedError("unknown field", "OPERATION_REFUSED")]
    save(document)
    named, plain = (json.loads(operation).get("defaults") for operation, _ in store.saves)
    assert (sorted(named, key=len), plain) == ([["size"], ["items", 1, "done"]], None)

    items = [{"id": number, "name": "milk"} for number in range(9_000)]
    document, store = opened(json.dumps({"owner": "anna", "items": items}), Board, BY_ID)
    document.value.items.append(Task(2**63, "jam"))
    save(document)
    assert json.loads(store.saves[0][0])["defaults"] == [["items", 2**63, "done"]]


def test_a_copy_goes_on_from_its_own_document() -> None:
    document, store = opened('{"n":1.0}')
    for title in ("one", "two"):
        store.merged = '{"theirs":1}'
        asyncio.run(document.save_copy({"n": 1.0, "title": title}))
    operation, options = store.saves[-1]
    assert operation == '{"from":{"n":1.0,"title":"one"},"to":{"n":1.0,"title":"two"}}'
    assert (options["context"], options["omit_value"], document.value["title"]) == (b"saved", True, "two")


@typed
def test_a_refused_removal_can_be_taken_back(model: type) -> None:
    document, store = opened(stored := '{"items":[{"id":1,"shop":"x"}]}', model)
    item = document.value.items.pop()
    store.errors = [rejoin.RefusedError("no", "REFUSED_BY_VALIDATOR")]
    with pytest.raises(rejoin.RefusedError):
        save(document)
    document.value.items.append(item)
    save(document)
    assert store.to == stored


@pytest.mark.parametrize("stored", [None, '{"items": [{"id": 9007199254740993, "shop": 1.50}]}'])
@pytest.mark.parametrize("restored_as", [None, Plain, Pydantic])
def test_a_restored_document_repeats_its_pending_save(stored: str | None, restored_as: Any) -> None:
    document, store = opened(stored, Plain)
    document.value.title = "sent"
    store.errors = [rejoin.UnknownOutcomeError("lost")]
    with pytest.raises(rejoin.UnknownOutcomeError):
        save(document)
    document.value.title = "unsaved"
    save(Document._restored(store, codec_for(restored_as), document.dump()))
    (lost, lost_options), (repeat, repeat_options), (last, _) = store.saves
    assert (repeat, repeat_options["request_id"]) == (lost, lost_options["request_id"])
    assert json.loads(last) == {"from": (sent := json.loads(lost)["to"]), "to": sent | {"title": "unsaved"}}


def test_a_damaged_or_foreign_dump_is_refused() -> None:
    document, store = opened('{"a":1}')
    dump = document.dump()
    for bad, message in (("", "damaged"), (dump[:-1], "damaged"), (dump.replace(" 1 ", " 2 ", 1), "format 2")):
        with pytest.raises(ValueError, match=message):
            Document._restored(store, codec_for(None), bad)
    store.name = "other"
    with pytest.raises(ValueError, match="bucket lists, not other"):
        Document._restored(store, codec_for(None), dump)


class Colour(enum.Enum):
    RED = "red"


@dataclass(slots=True)
class Tree:
    kind: Literal["leaf", "fork"]
    colour: Colour
    price: Decimal
    pair: tuple[int, str]
    children: "list[Tree]"
    note: Any = None


def test_a_dataclass_is_read_and_written_by_its_annotations() -> None:
    leaf = {"kind": "leaf", "colour": "red", "price": "1.10", "pair": [1, "a"], "children": [], "note": {"a": [1]}}
    codec, tree = codec_for(Tree), leaf | {"children": [leaf]}
    value = codec.decode(json.dumps(tree).encode())
    assert value.children == [Tree("leaf", Colour.RED, Decimal("1.10"), (1, "a"), [], {"a": [1]})]
    assert codec.encode(value) == tree
    with pytest.raises(ValueError, match=r"Tree\.children: Tree\.pair: expected int, but the document has True"):
        codec.decode(json.dumps(leaf | {"children": [leaf | {"pair": [True, "a"]}]}).encode())
    for unfit in (dict, make_dataclass("Blob", [("data", bytes)])):
        with pytest.raises(TypeError, match="pydantic"):
            codec_for(unfit)


def test_a_models_aliases_and_computed_fields_are_respected() -> None:
    class User(pydantic.BaseModel, strict=True):
        first_name: str = pydantic.Field(alias="firstName")
        born: datetime

        @pydantic.computed_field
        def initial(self) -> str:
            return self.first_name[0]

    document, store = opened('{"firstName":"Ann","born":"2000-01-01T00:00:00.000Z"}', User)
    document.value.first_name = "Ben"
    save(document)
    assert store.to == '{"firstName":"Ben","born":"2000-01-01T00:00:00.000Z"}'


class Row(pydantic.BaseModel):
    name: str
    done: bool = False


class Rows(pydantic.BaseModel):
    rows: list[Row] = []
    groups: "list[Rows]" = []


ROWS = '{"rows":[{"name":"a","x":1},{"name":"b","x":2},{"name":"c","x":3}]}'


@pytest.mark.parametrize("model", [None, Rows])
@pytest.mark.parametrize(
    ("merged", "place"),
    [([{"name": "a"}, {"name": "n"}, {"name": "b", "done": True}], 2), ([{"name": "a"}, {"name": "jam"}], None)],
)
def test_a_kept_item_never_becomes_another(model: Any, merged: list[Any], place: int | None) -> None:
    document, store = opened('{"rows":[{"name":"a"},{"name":"b"}]}', model)
    rows = document.value.rows if model else document.value["rows"]
    kept = rows[1]
    store.merged = json.dumps({"rows": merged})
    save(document)
    assert next((index for index, row in enumerate(rows) if row is kept), None) == place


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("is_nested", [False, True])
def test_a_new_item_inherits_no_hidden_fields(count: int, is_nested: bool) -> None:
    document, store = opened(f'{{"groups":[{ROWS}]}}' if is_nested else ROWS, Rows)
    rows = (document.value.groups[0] if is_nested else document.value).rows
    rows[-count:] = [Row(name=f"new {number}") for number in range(count)]
    with pytest.raises(rejoin.RefusedError, match="UNCLEAR_EDIT"):
        save(document)
    assert not store.saves


@pytest.mark.parametrize("is_copy", [False, True])
def test_moved_and_changed_items_keep_their_own_hidden_fields(is_copy: bool) -> None:
    document, store = opened(ROWS, Rows)
    value = copy.deepcopy(document.value) if is_copy else document.value
    value.rows.reverse()
    for row in value.rows:
        row.done = True
    asyncio.run(document.save_copy(value) if is_copy else document.save())
    assert json.loads(store.to)["rows"] == [row | {"done": True} for row in json.loads(ROWS)["rows"][::-1]]


def test_one_save_changes_an_item_and_appends_another() -> None:
    document, store = opened('{"rows":[{"name":"a"},{"name":"b"}]}', Rows)
    document.value.rows[0].done = True
    document.value.rows.append(Row(name="c"))
    save(document)
    assert store.to == '{"rows":[{"name":"a","done":true},{"name":"b"},{"name":"c","done":false}]}'


def test_removing_one_of_two_items_that_only_look_equal_is_unclear_in_a_copy() -> None:
    document, store = opened('{"rows":[{"name":"a","x":1},{"name":"a","x":2}]}', Rows)
    with pytest.raises(rejoin.RefusedError, match="look equal"):
        asyncio.run(document.save_copy(Rows(rows=[Row(name="a")])))
    del document.value.rows[0]
    save(document)
    assert store.to == '{"rows":[{"name":"a","x":2}]}'
    document.value.rows.clear()
    save(document)
    assert store.to == '{"rows":[]}'


class Respelled(pydantic.BaseModel, populate_by_name=True):
    slots: dict[datetime, str] = {}
    rows: dict[UUID, Row] = {}
    font_size: int = pydantic.Field(1, alias="fontSize")
    line_height: int = 1
    tags: set[Annotated[str, pydantic.StringConstraints(to_lower=True)]] = set()
    codes: dict[Annotated[str, pydantic.AfterValidator(lambda code: code[:2])], int] = {}


def test_an_edit_takes_effect_on_a_name_that_the_type_respells() -> None:
    key = "AAAAAAAA-AAAA-4AAA-8AAA-AAAAAAAAAAAA"
    stored = {"slots": {"2027-01-01T09:00:00.000Z": "anna"}, "rows": {key: {"name": "a", "x": 1}}, "font_size": 3}
    document, store = opened(json.dumps(stored), Respelled)
    document.value.slots.clear()
    document.value.rows[UUID(key)].done = True
    document.value.font_size = 5
    save(document)
    assert json.loads(store.to) == {"slots": {}, "rows": {key: {"name": "a", "x": 1, "done": True}}, "font_size": 5}


def test_an_unknown_field_with_a_similar_name_stays() -> None:
    document, store = opened('{"lineHeight":3}', Respelled)
    document.value.line_height = 5
    save(document)
    assert store.to == '{"lineHeight":3,"line_height":5}'


@pytest.mark.parametrize("stored", ['{"tags":["Red","red","blue"]}', '{"codes":{"en-GB":1}}'])
def test_a_removal_that_would_have_no_effect_is_refused(stored: str) -> None:
    document, store = opened(stored, Respelled)
    document.value.tags.discard("red")
    document.value.codes.clear()
    with pytest.raises(rejoin.RefusedError, match=r"no effect.*UNCLEAR_EDIT"):
        save(document)
    assert not store.saves


def test_a_generated_default_is_no_edit_of_a_copy_after_a_restore() -> None:
    class Stamped(pydantic.BaseModel):
        token: UUID = pydantic.Field(default_factory=uuid4)
        title: str = ""
        parts: "list[Stamped]" = []

    document, store = opened('{"parts":[{}]}', Stamped)
    state = copy.deepcopy(document.value)
    restored = Document._restored(store, codec_for(Stamped), document.dump())
    assert restored.value == state
    state.title = "mine"
    asyncio.run(restored.save_copy(state))
    assert store.to == '{"parts":[{}],"title":"mine"}'


@pytest.mark.parametrize("method", ["reload", "save"])
def test_the_programs_copy_is_never_changed(method: str) -> None:
    document, store = opened('{"items":[1]}')
    state = {"items": [1, 2]}
    asyncio.run(document.save_copy(state))
    store.stored = store.merged = '{"items":[1,2,3]}'
    asyncio.run(getattr(document, method)())
    assert (state, document.value) == ({"items": [1, 2]}, {"items": [1, 2, 3]})


class Login(pydantic.BaseModel):
    title: str = ""
    password: pydantic.SecretStr | None = None
    hidden: int = pydantic.Field(0, exclude=True)


@pytest.mark.parametrize("stored", ["{}", '{"password":"old","hidden":1}'])
@pytest.mark.parametrize(("name", "new"), [("password", pydantic.SecretStr("hunter2")), ("hidden", 2)])
def test_a_change_that_the_type_does_not_write_is_an_error(stored: str, name: str, new: object) -> None:
    document, store = opened(f'{{"logins":[{stored}]}}', pydantic.create_model("Logins", logins=(list[Login], [])))
    document.value.logins[0].title = "mine"
    save(document)
    assert json.loads(store.to) == {"logins": [json.loads(stored) | {"title": "mine"}]}
    setattr(document.value.logins[0], name, new)
    with pytest.raises(ValueError, match=f"{name} cannot be stored") as raised:
        save(document)
    assert len(store.saves) == 1 and "hunter2" not in str(raised.value)


def test_a_secret_that_the_type_reveals_is_stored() -> None:
    class Revealing(Login):
        @pydantic.field_serializer("password")
        def reveal(self, password: pydantic.SecretStr) -> str:
            return password.get_secret_value()

    document, store = opened('{"password":"old"}', Revealing)
    document.value.password = pydantic.SecretStr("new")
    save(document)
    assert store.to == '{"password":"new"}'


def test_a_mask_is_not_stored_in_the_place_of_a_secret() -> None:
    class Keyed(pydantic.BaseModel):
        key: pydantic.SecretStr = pydantic.SecretStr("default")

    document, store = opened(None, Keyed)
    with pytest.raises(ValueError, match="key cannot be stored"):
        save(document)
    assert not store.saves


class Omitting(pydantic.BaseModel):
    """Leaves out what is empty, and writes an empty `votes` as null."""

    cart: dict[str, int] = {}
    tags: list[str] = []
    votes: dict[str, int] = {}
    limits: dict[str, int] = {"a": 1}
    rooms: "dict[int, Omitting]" = {}
    inner: "Omitting | None" = None
    owner: PydanticItem | None = None

    @pydantic.model_serializer(mode="wrap")
    def omit(self, write: Any) -> dict[str, Any]:
        return {name: item or None for name, item in write(self).items() if item or name == "votes"}

    @pydantic.field_validator("votes", mode="before")
    @classmethod
    def read_null(cls, votes: Any) -> Any:
        return votes or {}


@pytest.mark.parametrize(
    ("stored", "edit", "wanted"),
    [
        ('{"cart":{"milk":1}}', lambda value: value.cart.clear(), '{"cart":{}}'),
        ('{"tags":["a"]}', lambda value: value.tags.clear(), '{"tags":[]}'),
        ('{"votes":{"a":1}}', lambda value: value.votes.clear(), '{"votes":{}}'),
        ("{}", lambda value: value.limits.clear(), '{"limits":{}}'),
        ('{"rooms":{"7":{"tags":["a"]}}}', lambda value: value.rooms[7].tags.clear(), '{"rooms":{"7":{"tags":[]}}}'),
        ('{"rooms":{"7":{"tags":["a"]}}}', lambda value: value.rooms.clear(), '{"rooms":{}}'),
        ('{"inner":{"cart":{"milk":1}}}', lambda value: setattr(value, "inner", None), "{}"),
        ('{"tags":["a"],"owner":{"id":1}}', lambda value: vars(value).update(tags=[], owner=None), '{"tags":[]}'),
    ],
)
def test_emptying_what_the_type_omits_removes_only_its_members(stored: str, edit: Any, wanted: str) -> None:
    document, store = opened(stored, Omitting)
    edit(document.value)
    save(document)
    assert store.to == wanted


def test_an_object_that_the_type_omits_although_it_is_not_empty_is_removed() -> None:
    class Sparse(pydantic.BaseModel):
        limits: dict[str, int] = {"a": 1}

        @pydantic.model_serializer
        def omit_default(self) -> dict[str, Any]:
            return {} if self.limits == {"a": 1} else {"limits": self.limits}

    document, store = opened('{"limits":{"a":2}}', Sparse)
    document.value.limits["a"] = 1
    save(document)
    assert store.to == "{}"


def test_adding_to_a_list_that_the_type_omits_keeps_the_items_that_it_hides() -> None:
    class Short(Omitting):
        tags: Annotated[list[str], pydantic.AfterValidator(lambda tags: [tag for tag in tags if len(tag) < 3])] = []

    document, store = opened('{"tags":["hidden"]}', Short)
    document.value.tags.append("a")
    save(document)
    assert store.to == '{"tags":["hidden","a"]}'


class Member(pydantic.BaseModel):
    name: str
    role: str


class Team(pydantic.BaseModel):
    rows: list[Member]


TEAM = '{"rows":[{"name":"anna","role":"admin","token":"annas"},{"name":"ben","role":"user","token":"bens"}]}'


@pytest.mark.parametrize("is_copy", [False, True])
@pytest.mark.parametrize("bens_role", ["user", "guest"])
def test_a_new_item_inherits_nothing_from_one_that_shares_a_value(is_copy: bool, bens_role: str) -> None:
    document, store = opened(TEAM, Team)
    value = copy.deepcopy(document.value) if is_copy else document.value
    value.rows.pop(0)
    value.rows[0].role = bens_role
    value.rows.append(Member(name="carl", role="admin"))
    with pytest.raises(rejoin.RefusedError, match="UNCLEAR_EDIT"):
        asyncio.run(document.save_copy(value) if is_copy else document.save())
    assert not store.saves


def test_an_object_keeps_its_own_hidden_fields_even_if_it_comes_to_equal_a_removed_one() -> None:
    document, store = opened(TEAM, Team)
    vars(document.value.rows[0]).update(vars(document.value.rows.pop(1)))
    save(document)
    assert store.to == '{"rows":[{"name":"ben","role":"user","token":"annas"}]}'


@pytest.mark.parametrize("model", [None, Team])
def test_a_change_to_a_kept_item_that_may_have_been_replaced_is_refused(model: Any) -> None:
    document, store = opened('{"rows":[{"name":"anna","role":"admin"}]}', model)
    rows = document.value.rows if model else document.value["rows"]
    anna = rows[0]
    fields = vars(anna) if model else anna
    store.merged = merged = '{"rows":[{"name":"carl","role":"admin"}]}'
    save(document)
    fields["role"] = "guest"
    with pytest.raises(rejoin.RefusedError, match="STALE_VALUE"):
        save(document)
    save(document)
    assert store.to == merged
    fields["role"] = "user"
    rows.append(anna)
    save(document)
    assert store.to == '{"rows":[{"name":"carl","role":"admin"},{"name":"anna","role":"user"}]}'


def test_a_kept_model_does_not_become_one_with_other_extra_fields() -> None:
    loose = pydantic.create_model("Loose", __config__=pydantic.ConfigDict(extra="allow"), role=(str, ""))
    rows = pydantic.create_model("LooseRows", rows=(list[loose], []))  # type: ignore[valid-type]
    document, store = opened('{"rows":[{"name":"anna","role":"admin"}]}', rows)
    anna = document.value.rows[0]
    store.merged = '{"rows":[{"name":"carl","role":"admin"}]}'
    save(document)
    assert (anna.name, document.value.rows[0].name) == ("anna", "carl")


LONG = "0.12345678901234567890123"


@pytest.mark.parametrize(
    ("stored", "edit", "wanted"),
    [
        ('{"a":{"p":N},"b":{}}', lambda value: value["b"].update(value.pop("a")), '{"b":{"p":N}}'),
        ('{"a":[N],"b":[1]}', lambda value: value["b"].append(value["a"].pop()), '{"a":[],"b":[1,N]}'),
        ('{"a":N,"b":0.5}', lambda value: value.update(a=value["b"], b=value["a"]), '{"a":0.5,"b":N}'),
    ],
)
@pytest.mark.parametrize("number", [LONG, "1.00000000000000000001", "1e400"])
def test_a_moved_number_keeps_its_digits(stored: str, edit: Any, wanted: str, number: str) -> None:
    document, store = opened(stored.replace("N", number))
    edit(document.value)
    save(document)
    assert store.to == wanted.replace("N", number)


def test_a_new_number_takes_no_digits_from_one_that_stays_or_is_ambiguous() -> None:
    document, store = opened('{"a":1.00000000000000000001,"b":2}')
    document.value["b"] = 1.0
    save(document)
    assert store.to == '{"a":1.00000000000000000001,"b":1.0}'
    document, store = opened(f'{{"a":[{LONG},{LONG}4]}}')
    document.value["b"] = document.value.pop("a")
    with pytest.raises(rejoin.RefusedError, match="UNCLEAR_EDIT"):
        save(document)


class Anything(pydantic.BaseModel, extra="allow"):
    part: Any = None
    inner: "Anything | None" = None


@pytest.mark.parametrize("stored", ["{}", '{"part":1,"extra":1}'])
@pytest.mark.parametrize("number", [float("inf"), float("nan")])
def test_a_number_that_pydantic_would_write_as_null_is_not_sent(stored: str, number: float) -> None:
    for name, new in (("part", number), ("part", {"a": [number]}), ("extra", number), ("inner", Anything(part=number))):
        document, store = opened(stored, Anything)
        setattr(document.value, name, new)
        with pytest.raises(ValueError, match="JSON"):
            save(document)
        assert not store.saves


class Holder(pydantic.BaseModel):
    parts: dict[str, list[Any]] = {}


class Extras(pydantic.BaseModel, extra="allow"):
    pass


@pytest.mark.parametrize("number", [float("inf"), float("nan")])
def test_nor_is_such_a_number_of_a_model_inside_an_untyped_field(number: float) -> None:
    held = (Anything(part=number), Anything(part=(None, number)), Extras.model_validate({"extra": {number}}))
    for inner in (*held, pydantic.RootModel[Any]([number])):
        for model, name, new in (
            (Anything, "part", inner),
            (Extras, "extra", inner),
            (Holder, "parts", {"a": [inner]}),
        ):
            document, store = opened('{"part":{"part":null,"inner":null}}', model)
            setattr(document.value, name, new)
            with pytest.raises(ValueError, match="JSON"):
                save(document)
            assert not store.saves
    document, store = opened("{}", Anything)
    document.value.part = Anything(part=[None, 0.5])
    save(document)
    assert store.to == '{"part":{"part":[null,0.5],"inner":null}}'


@dataclass
class Prices:
    a: float = 0.5
    b: float = 0.5
    history: list[float] = field(default_factory=list)


class PydanticPrices(pydantic.BaseModel):
    a: float = 0.5
    b: float = 0.5
    history: list[float] = []


@pytest.mark.parametrize("model", [None, Prices, PydanticPrices])
@pytest.mark.parametrize("number", [LONG, "1.00000000000000000001"])
def test_a_copied_number_keeps_its_digits_but_an_equal_new_one_takes_none(model: Any, number: str) -> None:
    document, store = opened(f'{{"a":{number},"b":2,"history":[{number}4]}}', model)
    fields = vars(document.value) if model else document.value
    fields["b"] = fields["a"]
    fields["history"] += [fields["history"][0], float(number)]
    save(document)
    assert store.to == f'{{"a":{number},"b":{number},"history":[{number}4,{number}4,{float(number)}]}}'
