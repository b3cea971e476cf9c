"""Converts between dataclasses and trees of JSON, by the annotations of their fields.

Unknown fields are ignored, and missing ones get their defaults. Times, UUIDs and decimals are strings.

Invariant: a value that does not fit its annotation is an error that names its field.
"""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import functools
import inspect
import operator
import types
import typing
from collections import abc
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

from rejoin._exact_json import Json

Reader = Callable[[Json], Any]

_SCALARS = frozenset({str, int, float, bool, types.NoneType})
_FROM_TEXT: dict[object, Reader] = {
    datetime: datetime.fromisoformat,
    date: date.fromisoformat,
    time: time.fromisoformat,
    UUID: UUID,
}
_COLLECTIONS = {list: list, abc.Sequence: list, tuple: tuple, set: set, frozenset: frozenset}
# Programs have far fewer types, unless they make them as they run.
_TYPES_MAX = 1024


def reader(hint: Any, outer: dict[type, Reader] | None = None) -> Reader:
    """Raises `TypeError` for an annotation that JSON cannot hold. `outer` has the readers that are being built."""
    if outer is None:
        return _cached_reader(hint)
    kind, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if hint in (Any, object):
        return lambda tree: tree
    if isinstance(hint, typing.NewType):
        return reader(hint.__supertype__, outer)
    if kind in (typing.Union, types.UnionType):
        return functools.partial(_read_union, hint, [reader(argument, outer) for argument in arguments])
    if kind is typing.Literal:
        return lambda tree: tree if tree in arguments else _misfit(tree, hint)
    if kind in _SCALARS:
        return lambda tree: tree if type(tree) is kind else _read_number(tree, kind)
    if kind in _FROM_TEXT:
        return lambda tree: _FROM_TEXT[kind](_expect(tree, str))
    if kind is Decimal:
        return _read_decimal
    if kind is tuple and arguments and arguments[-1] is not ...:
        parts = [reader(argument, outer) for argument in arguments]
        return lambda tree: tuple(read(item) for read, item in zip(parts, _expect(tree, list), strict=True))
    if kind in _COLLECTIONS:
        read_item = reader(arguments[0] if arguments else Any, outer)
        read_all = read_item.read_all if isinstance(read_item, _RecordReader) else functools.partial(map, read_item)
        return lambda tree: _COLLECTIONS[kind](read_all(_expect(tree, list)))
    if kind in (dict, abc.Mapping) and arguments[:1] in ((), (str,)):
        read_value = reader(arguments[1] if arguments else Any, outer)
        return lambda tree: {name: read_value(item) for name, item in _expect(tree, dict).items()}
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return kind
    if isinstance(kind, type) and dataclasses.is_dataclass(kind):
        return outer.get(kind) or _RecordReader(kind, outer)
    raise TypeError(f"a dataclass with a field of the type {hint!r} cannot be a document; use a pydantic model")


def write(value: Any) -> Json:
    if type(value) in _SCALARS:
        return value
    if (names := _field_names(type(value))) is not None:  # type: ignore[arg-type]
        return {name: item if type(item := getattr(value, name)) in _SCALARS else write(item) for name in names}
    if isinstance(value, list | tuple):
        return _write_items(value)
    if isinstance(value, abc.Mapping):
        return {name: write(item) for name, item in value.items()}
    if isinstance(value, set | frozenset):
        return sorted(map(write, value), key=repr)
    if isinstance(value, enum.Enum):
        return write(value.value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    raise TypeError(f"a document cannot hold a {type(value).__name__}")


def _write_items(items: abc.Sequence[Any]) -> Json:
    kinds = set(map(type, items))
    if kinds <= _SCALARS:
        return list(items)
    if len(kinds) > 1 or not (names := _field_names(*kinds)):
        return list(map(write, items))
    # Records of one class go field by field, which leaves most loops to native code.
    rows: list[Json] = [{} for _ in items]
    for name in names:
        for row, item in zip(rows, _write_items(list(map(operator.attrgetter(name), items))), strict=True):
            row[name] = item
    return rows


@functools.lru_cache(_TYPES_MAX)
def _cached_reader(kind: type) -> Reader:
    return reader(kind, {})


@functools.lru_cache(_TYPES_MAX)
def _field_names(kind: type) -> tuple[str, ...] | None:
    """Without those that the constructor does not take: the class computes them."""
    if not dataclasses.is_dataclass(kind):
        return None
    return tuple(field.name for field in dataclasses.fields(kind) if field.init)


class _RecordReader:
    def __init__(self, kind: type, outer: dict[type, Reader]) -> None:
        outer[kind] = self
        hints, names = typing.get_type_hints(kind), _field_names(kind) or ()
        self._kind = kind
        self._readers = {name: reader(hints[name], outer) for name in names}
        self._scalars = {name: hints[name] for name in names if hints[name] in (str, int, float, bool)}
        parameters = inspect.signature(kind).parameters.values()
        self._is_positional = names == tuple(one.name for one in parameters if one.kind is one.POSITIONAL_OR_KEYWORD)

    def __call__(self, tree: Json) -> Any:
        given = {}
        for name, item in _expect(tree, dict).items():
            if name in self._readers:
                given[name] = item if type(item) is self._scalars.get(name) else self._column(name, [item])[0]
        try:
            return self._kind(**given)
        except TypeError as error:
            raise ValueError(f"the document does not fit {self._kind.__name__}: {error}") from error

    def read_all(self, trees: list[Json]) -> list[Any]:
        """Complete records go field by field, which leaves most loops to native code."""
        if self._is_positional and self._readers:
            with contextlib.suppress(KeyError, TypeError):
                columns = [list(map(operator.itemgetter(name), trees)) for name in self._readers]
                return list(map(self._kind, *map(self._column, self._readers, columns)))
        return list(map(self, trees))

    def _column(self, name: str, items: list[Json]) -> list[Any]:
        if set(map(type, items)) == {self._scalars.get(name)}:
            return items
        try:
            return list(map(self._readers[name], items))
        except ValueError as error:
            raise ValueError(f"{self._kind.__name__}.{name}: {error}") from None


def _read_union(hint: object, readers: list[Reader], tree: Json) -> Any:
    if tree is None and types.NoneType in typing.get_args(hint):
        return None
    for read in readers:
        with contextlib.suppress(ValueError):
            return read(tree)
    _misfit(tree, hint)


def _read_number(tree: Json, kind: type) -> Any:
    """JSON has one kind of number, so other languages may write `1` for `1.0`, or the reverse."""
    if (kind, type(tree)) == (float, int) or ((kind, type(tree)) == (int, float) and tree.is_integer()):
        return kind(tree)
    _misfit(tree, kind.__name__)


def _read_decimal(tree: Json) -> Decimal:
    with contextlib.suppress(ArithmeticError):
        return Decimal(str(tree))
    _misfit(tree, "Decimal")


def _expect(tree: Json, kind: type) -> Json:
    return tree if type(tree) is kind else _misfit(tree, kind.__name__)


def _misfit(tree: Json, expected: object) -> typing.NoReturn:
    raise ValueError(f"expected {expected}, but the document has {tree!r:.60}")
