"""Turns a document into the application's value, and that value into a tree of JSON.

Invariant: pydantic is used only through the application's own model, and is never imported.
"""

from __future__ import annotations

import dataclasses
import functools
import json
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from rejoin._concealed import may_conceal
from rejoin._dataclasses import reader, write
from rejoin._exact_json import Json
from rejoin._non_finite import has_untyped_part, with_non_finite

T = TypeVar("T")

# One for each type of document, of which a program has few.
_SERIALIZERS_MAX = 256


@dataclasses.dataclass(frozen=True)
class Codec(Generic[T]):
    """`decode` raises `ValueError` for a document that does not fit."""

    decode: Callable[[bytes], T]
    encode: Callable[[T], Json]
    conceals: bool = False
    """Whether `encode` may mask or leave out a part of the value."""


def _as_it_is(value: dict[str, Any]) -> Json:
    if not isinstance(value, dict):
        raise TypeError(f"a document must be a dict, not {type(value).__name__}")
    return value


UNTYPED = Codec(json.loads, _as_it_is)


@functools.lru_cache(_SERIALIZERS_MAX)
def _with_infinities(serializer: Any) -> Any:
    """pydantic writes `inf` and `nan` as null where it infers their type. A save must see them, to refuse them."""
    build, (schema, config, *rest) = serializer.__reduce__()
    return build(schema, (config or {}) | {"ser_json_inf_nan": "constants"}, *rest)


def codec_for(model: type[Any] | None) -> Codec[Any]:
    if model is None:
        return UNTYPED
    encode: Callable[[Any], Json]
    if isinstance(model, type) and hasattr(model, "__pydantic_validator__"):

        def decode(document: bytes) -> Any:
            return model.__pydantic_validator__.validate_json(document)

        def encode(value: Any) -> Json:
            serializer = _with_infinities(model.__pydantic_serializer__)
            tree = serializer.to_python(value, mode="json", by_alias=True, round_trip=True, warnings=False)
            return with_non_finite(value, tree) if has_untyped_part(model) else tree  # type: ignore[arg-type]

    elif isinstance(model, type) and dataclasses.is_dataclass(model):
        read, encode = reader(model), write

        def decode(document: bytes) -> Any:
            return read(json.loads(document))

    else:
        raise TypeError(f"a document's type must be a dataclass or a model of pydantic 2, not {model!r}")

    def encode_checked(value: Any) -> Json:
        if not isinstance(value, model):
            raise TypeError(f"the document must be a {model.__name__}, not {type(value).__name__}")
        return encode(value)

    return Codec(decode, encode_checked, may_conceal(model))
