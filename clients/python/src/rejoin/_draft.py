"""The JSON that stands behind the application's value.

Invariant: a draft differs from the stored document only by changes that the application has made.
"""

from __future__ import annotations

import contextlib
import functools
import json
from dataclasses import dataclass, field, replace
from typing import Any

from rejoin._codecs import UNTYPED, Codec
from rejoin._concealed import Concealed, check_stored, find_concealed
from rejoin._defaults import find_defaults
from rejoin._exact_json import Json, Path, at, read_exact, write_exact
from rejoin._layout import Layout
from rejoin._patch import Patch
from rejoin._records import Holdings, Objects, find_objects


@dataclass(frozen=True)
class Draft:
    """A document, and how the application's type wrote it when the two last agreed."""

    codec: Codec[Any]
    text: bytes
    seen: Json
    objects: Objects = field(default_factory=dict)
    """Those behind `seen`."""
    concealed: Concealed = field(default_factory=Concealed)
    """What the value had, and `seen` lacks."""
    trees: tuple[Json, Json] = (None, None)
    """The exact trees of the draft that a typed one was made from, and of its own text."""

    @classmethod
    def new(cls, codec: Codec[Any], text: bytes, encoded: Json, value: Any, *, is_copy: bool = False) -> Draft:
        # An untyped value is its own tree, which the application goes on changing. The text says as much.
        if codec is UNTYPED:
            return cls(codec, text, None)
        objects = {} if is_copy else find_objects(value, encoded)
        return cls(codec, text, encoded, objects, find_concealed(value) if codec.conceals else Concealed())

    def with_changes(self, value: Any, layout: Layout, *, is_copy: bool = False) -> Draft:
        edited = self.codec.encode(value)
        draft = Draft.new(self.codec, self.text, edited, value, is_copy=is_copy)
        objects = self.objects | draft.objects
        stored = read_exact(self.text)
        seen = self.tree

        def patched(patch: Patch) -> Json:
            return patch.document(stored, seen, edited, layout)

        if self.codec is UNTYPED:
            return replace(draft, text=write_exact(patched(Patch(True, objects))))
        holdings = Holdings(value, edited)
        removed: set[Path] = set()

        def is_held(path: Path) -> bool:
            return path not in removed and holdings.has_container(path)

        for respells in (True, False):
            new_patch = functools.partial(Patch, False, objects, respells=respells, is_held=is_held)
            text = write_exact(tree := patched(patch := new_patch()))
            # A type may also leave out what is not empty, such as a default. Each round gives up a path for good.
            while wrong := self._not_omitted(text, patch.emptied):
                removed.update(wrong)
                text = write_exact(tree := patched(patch := new_patch()))
            if filled_in := set(patch.filled_in):
                # The default of a whole object, such as `{"a": 1}` for a dict, is gone once a part of it is stored.
                partial = self._shown(text)
                whole = self._shown(write_exact(patched(new_patch(filled_in))))
                if lost := {path for path in filled_in if at(partial, path) != at(whole, path)}:
                    text = write_exact(tree := patched(patch := new_patch(lost)))
            # Neither dataclasses nor models check an assignment, and a document that does not fit could not be opened.
            result = self.codec.decode(text)
            if self.codec.conceals:
                check_stored(self.concealed, draft.concealed, find_concealed(result))
            if not (refusal := patch.lost_change(functools.partial(self.codec.encode, result))):
                return replace(draft, text=text, trees=(stored, tree))
        assert refusal is not None
        raise refusal

    def defaults(self, start: bytes, earlier: Draft, layout: Layout) -> bytes | None:
        """The `defaults` of the save from `start` to this draft, which was made from `earlier`."""
        if self.codec is UNTYPED:
            return None
        stored, tree = self.trees
        return find_defaults(stored if start == earlier.text else read_exact(start), tree, layout, self._shown)

    @property
    def tree(self) -> Json:
        """As the application's type has written it."""
        return json.loads(self.text) if self.seen is None else self.seen

    def value_as_seen(self) -> Any:
        """Decodes the text, and takes from `seen` the defaults that the type would generate anew, such as an id."""
        value = self.codec.decode(self.text)
        if self.seen is not None and (fresh := self.codec.encode(value)) != self.seen:
            # Another version of the type may have written `seen`.
            with contextlib.suppress(ValueError):
                return self.codec.decode(write_exact(_with_defaults(read_exact(self.text), fresh, self.seen)))
        return value

    def _not_omitted(self, text: bytes, emptied: list[Path]) -> list[Path]:
        """The innermost of these paths that the type still shows. They may be all that is wrong with the others."""
        shown = self._shown(text) if emptied else None
        wrong = [path for path in emptied if shown is None or at(shown, path) is not None]
        depth = max(map(len, wrong), default=0)
        return [path for path in wrong if len(path) == depth]

    def _shown(self, text: bytes) -> Json:
        try:
            return self.codec.encode(self.codec.decode(text))
        # The text is our own trial, and a type's validators may fail in any way on a field that it lacks.
        except Exception:
            return None


def _with_defaults(stored: Json, fresh: Json, seen: Json) -> Json:
    if fresh == seen or not (type(stored) is type(fresh) is type(seen)):
        return stored
    if isinstance(stored, dict):
        return stored | {
            name: _with_defaults(stored[name], item, seen[name]) if name in stored else seen[name]
            for name, item in fresh.items()
            if seen.get(name, item) != item
        }
    if isinstance(stored, list) and len(stored) == len(fresh) == len(seen):
        return list(map(_with_defaults, stored, fresh, seen))
    return stored
