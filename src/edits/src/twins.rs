//! Makes one field of a field that several saves have added, in a key whose saves have one order.
//!
//! A validator sees only what the document shows. So stamps that change nothing there must not come between a writer and its field.
//!
//! Invariant: a save that has seen any addition of a field acts on all of it.

use crate::layout::Layout;
use crate::node::{Addition, FieldNode, FieldValue, dots, find, has, supports};
use crate::seen::{SaveDot, SeenSaves};
use crate::split::Split;
use rejoin_json::Json;

/// What the layout says about a field.
#[derive(Clone, Copy)]
pub struct FieldKind<'l> {
    layout: &'l Layout,
    is_collection: bool,
}

impl<'l> FieldKind<'l> {
    pub fn of_document(layout: &'l Layout) -> Self {
        Self {
            layout,
            is_collection: false,
        }
    }

    pub fn child(self, name: &str) -> Self {
        Self {
            layout: self.layout.child(name),
            is_collection: self.layout.has_collection(name),
        }
    }
}

fn is_known(node: &FieldNode, seen: &SeenSaves) -> bool {
    node.additions.iter().any(|it| seen.covers(it.dot))
}

/// Lets the new value of the save `dot` replace all that equals its `from`, whoever has written that.
pub fn take_over(node: &mut FieldNode, (dot, seen): (SaveDot, &SeenSaves), from: &[&Json]) {
    if !is_known(node, seen) {
        return;
    }
    let additions = node.additions.iter();
    let written = dots(additions.filter(|it| it.content == Addition::Written)).into();
    node.values.retain_mut(|value| {
        if value.dot == dot {
            value.also_rest_on(&written);
            return true;
        }
        seen.covers(value.dot)
            || !matches!(&value.content, FieldValue::Whole(json) if from.contains(&json))
    });
}

/// If the save `dot` writes a container where there is one already, the two merge.
pub fn unite_containers(node: &mut FieldNode, dot: SaveDot, split: &Split) {
    let is_container = |value: &FieldValue| match value {
        FieldValue::Whole(json) => split.members(json).is_some(),
        FieldValue::Parts(own) => own == split,
    };
    if find(&node.values, dot).is_some_and(|own| is_container(&own.content))
        && (node.shown_values()).any(|other| other.dot != dot && is_container(&other.content))
    {
        node.open(split, |_| true);
    }
}

/// Removes a field that the writer knows. Only the members that it does not know stay, with their collection.
pub fn remove(node: &mut FieldNode, kind: FieldKind, seen: &SeenSaves) {
    let holders = remove_members(node, kind, seen);
    node.additions.retain(|it| has(&holders, it.dot));
}

/// Carries out the save `dot`, which sets a field, on the field's containers. Returns those of the `shown` values that it still has
/// to replace.
pub fn replace(
    node: &mut FieldNode,
    kind: FieldKind,
    (dot, seen): (SaveDot, &SeenSaves),
    shown: &[SaveDot],
) -> Vec<SaveDot> {
    let has_parts = |dot| find(&node.values, dot).is_some_and(|it| it.content.split().is_some());
    let (containers, others): (Vec<_>, Vec<_>) = shown.iter().partition(|dot| has_parts(**dot));
    let is_united = has_parts(dot);
    if !is_united && !containers.is_empty() {
        let holders = remove_members(node, kind, seen);
        (node.values).retain(|it| it.content.split().is_none() || has(&holders, it.dot));
    }
    others
}

/// Returns the additions of a collection that still hold a member.
fn remove_members(node: &mut FieldNode, kind: FieldKind, seen: &SeenSaves) -> Vec<SaveDot> {
    for child in &mut node.children {
        if is_known(child, seen) {
            remove(child, kind.child(&child.name), seen);
        }
    }
    let needed = supports(node.children.iter().flat_map(|child| &child.additions));
    let is_whole = |dot| find(&node.values, dot).is_some_and(|it| it.content.split().is_none());
    dots(node.additions.iter().filter(|it| {
        let holds_member = match it.content {
            Addition::Implied => has(&needed, it.dot) || is_whole(it.dot),
            Addition::Written => has(&needed, it.dot) && kind.is_collection,
        };
        holds_member && !seen.covers(it.dot)
    }))
}
