//! The save of a key whose writes are in one order: a three-way merge of the stored document, `from` and `to`.
//!
//! Invariant: a save applies the whole difference between `from` and `to` once, says what it has left out, or is refused.

pub mod lifted;
mod restamp;
mod sum;
mod text;
mod three_way;

use crate::cautions::{Caution, CautionKind, repeating_set};
use crate::defaults::SuppliedField;
use crate::difference::{DocumentError, checked};
use crate::layout::Layout;
use crate::losses::Losses;
use crate::node::FieldNode;
use crate::saved::Saved;
use crate::seen::{SaveDot, SeenSaves};
use crate::split::Name;
use lifted::{Lifted, LiftedItem, LiftedItems, clash, path_text, too_deep};
use rejoin_json::{DEPTH_MAX, Json};
use restamp::{ItemNodes, Restamp, take_items};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
pub use three_way::MergeScratch;
use three_way::ThreeWay;

/// What a writer did. All documents are in the current format.
#[derive(Debug, Clone, Copy)]
pub struct OrderedEdit<'e, 'a> {
    /// What a get shows, and what the writer has started from. None creates the document.
    pub stored_and_from: Option<[&'e Json<'a>; 2]>,
    pub to: &'e Json<'a>,
    /// The writer has found no document, and `from` has its defaults.
    pub is_from_defaults: bool,
    pub supplied: &'e [SuppliedField<'e, 'a>],
}

/// `seen` is none if the writer has seen all saves.
pub fn save<'a>(
    root: &mut FieldNode<'a>,
    stamp: (SaveDot, u64),
    seen: Option<&SeenSaves>,
    edit: OrderedEdit<'_, 'a>,
    layout: &Layout,
    scratch: &'a MergeScratch,
) -> Result<(Saved, Option<Json<'a>>), DocumentError> {
    let to = fitted(edit.to, layout)?;
    let repeats = repeating_set(edit.to, layout).map(|path| Caution {
        kind: CautionKind::RepeatedMember,
        paths: vec![path],
    });
    let mut saved = Saved::default();
    match edit.stored_and_from {
        None => *root = FieldNode::default(),
        Some([_, from]) if !matches!(from, Json::Object(_)) => {
            return Err(DocumentError::NotAnObject);
        }
        Some([stored, _]) => {
            root.open_concurrent(layout);
            Restamp {
                stamp,
                items: take_items(root, layout),
                inherits: true,
            }
            .run(root, stored, layout);
        }
    }
    let mut items = take_items(root, layout);
    let is_stale = |[stored, from]: &[&Json; 2]| seen.is_some() || !stored.is_identical(from);
    let (mut merged, mut rival) = (to, None);
    if let Some([stored, from]) = edit.stored_and_from.filter(is_stale) {
        let sides = [stored, from, &merged];
        let supplied = supplied_paths(edit.supplied, layout);
        let mut run = |prefers_stored| {
            let mut merge = ThreeWay {
                stamp,
                seen: seen.filter(|_| !edit.is_from_defaults),
                supplied: &supplied,
                scratch,
                prefers_stored,
                has_open_field: false,
                path: Vec::new(),
                voided: BTreeSet::new(),
                saved: Saved::default(),
                losses: Losses::default(),
            };
            let nodes = (&mut *root, &mut items);
            let result = merge_documents(&mut merge, nodes, sides, edit.is_from_defaults, layout)?;
            merge.saved.lost = merge.losses.changes;
            Ok((result, merge.saved, merge.has_open_field))
        };
        let (result, notes, has_open_field) = run(false)?;
        rival = has_open_field
            .then(|| run(true))
            .transpose()?
            .map(|it| it.0);
        (merged, saved) = (result, notes);
    }
    saved.cautions.extend(repeats);
    Restamp {
        stamp,
        items,
        inherits: false,
    }
    .run(root, &merged, layout);
    Ok((saved, rival))
}

pub fn amend<'a>(
    root: &mut FieldNode<'a>,
    stamp: (SaveDot, u64),
    result: &Json<'a>,
    layout: &Layout,
) -> Result<(), DocumentError> {
    let result = fitted(result, layout)?;
    let items = take_items(root, layout);
    Restamp {
        stamp,
        items,
        inherits: false,
    }
    .run(root, &result, layout);
    Ok(())
}

/// A document with each member of a set once. Fails if a list in it could not be merged.
fn fitted<'a>(document: &Json<'a>, layout: &Layout) -> Result<Json<'a>, DocumentError> {
    if !matches!(document, Json::Object(_)) {
        return Err(DocumentError::NotAnObject);
    }
    let document = checked(document, layout)?;
    if layout.has_movable() {
        Lifted::new(&document, layout)?;
    }
    Ok(document)
}

fn merge_documents<'l, 'a>(
    merge: &mut ThreeWay<'_, 'a>,
    (root, nodes): (&mut FieldNode<'a>, &mut ItemNodes<'l, 'a>),
    sides: [&Json<'a>; 3],
    claims_all: bool,
    layout: &'l Layout,
) -> Result<Json<'a>, DocumentError> {
    let lift = |document| -> Result<(Cow<Json>, LiftedItems), DocumentError> {
        if !layout.has_movable() {
            return Ok((Cow::Borrowed(document), LiftedItems::new()));
        }
        let lifted = Lifted::new(document, layout).map_err(|error| match error {
            DocumentError::RepeatedId { path, .. } => DocumentError::Clash {
                path,
                why: "had an id that another list had too, so only a writer who is up to date can change the document",
            },
            other => other,
        })?;
        Ok((Cow::Owned(lifted.root), lifted.items))
    };
    let [(stored, old), (from, start), (to, new)] =
        [lift(sides[0])?, lift(sides[1])?, lift(sides[2])?];
    if claims_all {
        merge.claim_all(root, &to, layout);
    }
    let result = merge.merge(root, [&*stored, &*from, &*to].map(Some), layout, false)?;
    let mut merged = Lifted {
        root: result.unwrap_or_else(|| stored.into_owned()),
        items: LiftedItems::new(),
    };
    if !layout.has_movable() {
        return Ok(merged.root);
    }
    let mut kept_by_both = Vec::new();
    let mut outer_first = Vec::from_iter(&new);
    outer_first.sort_by_key(|(_, item)| item.path.len());
    outer_first.extend(old.iter().filter(|(key, _)| !new.contains_key(key)));
    for (key, item) in outer_first {
        let [stored, from, mut to] = [&old, &start, &new].map(|items| items.get(key));
        merge.path = [&item.path[..], std::slice::from_ref(&key.1)].concat();
        // An item that was added to something removed must not add to another of its id.
        if let [Some(_), None, Some(added)] = [stored, from, to]
            && added.containers().any(|path| merge.voided.contains(path))
        {
            merge.void(Some(&added.value));
            to = None;
        }
        let sides = [stored, from, to].map(|item| item.map(|item| &item.value));
        let mut missing = FieldNode::default();
        let node = nodes.get_mut(key).unwrap_or(&mut missing);
        let is_live = from.is_none() || (stored.is_some() && merge.knows(node));
        let has_moved = to.is_some_and(|to| from.is_none_or(|from| from.place != to.place));
        if claims_all && to.is_some() {
            merge.claim_all(node, &item.value, item.layout);
        }
        if has_moved && !is_live && sides[1] == sides[2] {
            merge.void(sides[2]);
        }
        if let [Some(stored), Some(from), None] = [stored, from, to]
            && is_live
            && stored.place != from.place
            && stored.value == from.value
        {
            merge.take_along(node, sides[0]);
        }
        merge.note_twin(sides);
        let value = merge.merge(node, sides, item.layout, false)?;
        let placed = if has_moved && is_live { to } else { stored };
        if let Some((value, placed)) = value.zip(placed) {
            if let [Some(stored), Some(from), Some(to)] = [stored, from, to]
                && (has_moved || stored.place != from.place)
                && [stored, to]
                    .iter()
                    .all(|it| it.place != from.place || !it.value.is_identical(&from.value))
            {
                let places = [
                    ("stored", stored),
                    ("from", from),
                    ("to", to),
                    ("result", placed),
                ];
                let places = places.map(|(label, item)| (label, path_text(&item.path)));
                (merge.saved.steps).note_texts(path_text(&merge.path), "movable", places);
            }
            let item = LiftedItem {
                value,
                layout: item.layout,
                place: placed.place.clone(),
                path: item.path.clone(),
            };
            merged.items.insert(key.clone(), item);
        }
        kept_by_both.extend((is_live && stored.and(to).is_some()).then_some(key));
    }
    let document = merged.lower(layout)?;
    if let Some((key, item)) = (kept_by_both.iter()).find_map(|key| merged.items.get_key_value(key))
    {
        let path = [&item.path[..], std::slice::from_ref(&key.1)].concat();
        let why = "would be inside itself, or inside something that was removed, after the moves of both saves";
        return Err(clash(&path, why));
    }
    if document.depth() > DEPTH_MAX {
        return Err(too_deep());
    }
    Ok(document)
}

fn supplied_paths<'e, 'a>(
    fields: &[SuppliedField<'e, 'a>],
    layout: &Layout,
) -> BTreeMap<Vec<Name<'a>>, Option<&'e Json<'a>>> {
    let names = |field: &SuppliedField<'e, 'a>| {
        let mut layout = layout;
        let name = |step| {
            let name = layout.split()?.name_of_step(step)?;
            layout = layout.child(&name);
            Some(name)
        };
        Some((
            field.path.iter().map(name).collect::<Option<_>>()?,
            field.default,
        ))
    };
    fields.iter().filter_map(names).collect()
}
