"""Recognises a value that was copied before a save merged other writers' edits into the document."""

from __future__ import annotations

from rejoin._exact_json import Json
from rejoin._layout import Layout

_ABSENT: Json = object()


def undoes_merge(own: Json, merged: Json, edited: Json, layout: Layout) -> bool:
    """Whether `edited` is as `own` was in a place where `merged` differs from that."""
    if merged in (own, edited):
        return False
    if not (isinstance(own, dict | list) and type(own) is type(merged) is type(edited)):
        return bool(edited == own)
    before, after, now = (_members(part, layout) for part in (own, merged, edited))
    return any(
        undoes_merge(
            before.get(name, _ABSENT),
            after.get(name, _ABSENT),
            now.get(name, _ABSENT),
            layout.field(name) if isinstance(own, dict) else layout.items,
        )
        for name in before | after
    )


def _members(container: Json, layout: Layout) -> dict[str, Json]:
    if isinstance(container, dict):
        return container
    return {repr(item.get(layout.id_field, item) if isinstance(item, dict) else item): item for item in container}
