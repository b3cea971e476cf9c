//! Finds what a save does that its writer may not expect (invariant 20).
//!
//! It looks at the save's intents before they are carried out, and changes nothing.

use crate::layout::{Layout, Split};
use crate::node::{FieldNode, FieldValue, Intent, Stamp, find};
use crate::seen::{SaveDot, SeenSaves};
use rejoin_json::Json;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caution {
    pub kind: CautionKind,
    pub path: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CautionKind {
    /// Another save has changed the same array, and the layout does not say how to split it.
    WholeArray,
    /// The save edits a list that another save has replaced as a whole.
    ReplacedList,
    /// The save moves a member out of a list from which another save has taken it already.
    MovedTwice,
    RepeatedMember,
}

struct Search<'s> {
    dot: SaveDot,
    seen: &'s SeenSaves,
    /// The first path of each kind.
    found: BTreeMap<CautionKind, String>,
    /// The members of lists that the save adds, with their paths, and those that it removes in vain.
    added: Vec<(&'s str, String)>,
    gone: BTreeSet<&'s str>,
}

/// At most one of each kind.
pub fn cautions(
    root: &FieldNode,
    dot: SaveDot,
    seen: &SeenSaves,
    to: &Json,
    layout: &Layout,
) -> Vec<Caution> {
    let mut search = Search {
        dot,
        seen,
        found: BTreeMap::new(),
        added: Vec::new(),
        gone: BTreeSet::new(),
    };
    search.visit(root, layout, "");
    let moved = search
        .added
        .into_iter()
        .find(|(name, _)| search.gone.contains(name));
    search
        .found
        .extend(moved.map(|(_, path)| (CautionKind::MovedTwice, path)));
    search
        .found
        .extend(repeating_set(to, layout).map(|path| (CautionKind::RepeatedMember, path)));
    search
        .found
        .into_iter()
        .map(|(kind, path)| Caution { kind, path })
        .collect()
}

/// Whether the save stamps anew what the document has already. That need not show, yet it makes other writers' edits concurrent.
pub fn writes_again(node: &FieldNode, dot: SaveDot, seen: &SeenSaves, layout: &Layout) -> bool {
    let is_container = |value: &Stamp<FieldValue>| match &value.content {
        FieldValue::Parts(_) => true,
        FieldValue::Whole(json) => layout
            .split()
            .is_some_and(|split| split.members(json).is_some()),
    };
    match (node.intents.get(&dot), find(&node.values, dot)) {
        (Some(Intent::Add), _) => node.additions.len() > 1,
        (Some(Intent::Replace), Some(own)) => node
            .values
            .iter()
            .filter(|other| other.dot != dot)
            .any(|other| {
                if seen.covers(other.dot) {
                    other.content == own.content || (is_container(other) && is_container(own))
                } else {
                    is_container(other)
                }
            }),
        (Some(Intent::Enter(_)), _) => node
            .children
            .iter()
            .any(|child| writes_again(child, dot, seen, layout.child(&child.name))),
        _ => false,
    }
}

impl<'s> Search<'s> {
    fn visit(&mut self, node: &'s FieldNode, layout: &Layout, path: &str) {
        let is_list = matches!(
            node.intents.get(&self.dot),
            Some(Intent::Enter(Split::Set | Split::Keyed(_)))
        );
        if is_list && self.has_seen(&node.additions) && !self.has_seen(&node.values) {
            self.found
                .entry(CautionKind::ReplacedList)
                .or_insert_with(|| path.to_owned());
            return;
        }
        if matches!(layout, Layout::Auto | Layout::Latest) && self.has_rival_array(node) {
            self.found
                .entry(CautionKind::WholeArray)
                .or_insert_with(|| path.to_owned());
        }
        for child in &node.children {
            let Some(intent) = child.intents.get(&self.dot) else {
                continue;
            };
            let path = format!("{path:.200}/{:.100}", child.name);
            self.visit(child, layout.child(&child.name), &path);
            match intent {
                Intent::Add if is_list && child.additions.len() == 1 => {
                    self.added.push((&child.name, path))
                }
                Intent::Remove if is_list && !self.has_seen(&child.additions) => {
                    self.gone.insert(&child.name);
                }
                _ => {}
            }
        }
    }

    fn has_seen<T>(&self, stamps: &[Stamp<T>]) -> bool {
        stamps.iter().any(|stamp| self.seen.covers(stamp.dot))
    }

    fn has_rival_array(&self, node: &FieldNode) -> bool {
        let own = find(&node.values, self.dot)
            .filter(|own| matches!(own.content, FieldValue::Whole(Json::Array(_))));
        own.is_some_and(|own| {
            node.values
                .iter()
                .any(|other| !self.seen.covers(other.dot) && other.content != own.content)
        })
    }
}

impl fmt::Display for Caution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = &self.path;
        match self.kind {
            CautionKind::WholeArray => write!(
                f,
                "another save has changed the array {path:.200} too, and it counts as one value, so an added member can be lost or a removed one come back; declare it with `union` or `byId` in the bucket's rule"
            ),
            CautionKind::ReplacedList => write!(
                f,
                "another save has replaced the list {path:.200} as a whole, so your removals and changes in it have no effect; make them again in the merged document"
            ),
            CautionKind::MovedTwice => write!(
                f,
                "{path:.200} was added although another save had moved or removed that member, so it may now be in two lists; to prevent that, keep one list, and a field that says where each member belongs"
            ),
            CautionKind::RepeatedMember => write!(
                f,
                "{path:.200} is a set, so its repeated members are stored once; to keep them, give each an id, and use `byId`"
            ),
        }
    }
}

fn repeating_set(value: &Json, layout: &Layout) -> Option<String> {
    if matches!(layout, Layout::Auto | Layout::Latest) {
        return None;
    }
    let members = layout.split()?.members(value)?;
    if matches!(value, Json::Array(items) if items.len() > members.len()) {
        return Some(String::new());
    }
    members.iter().find_map(|(name, member)| {
        Some(format!(
            "/{name:.100}{}",
            repeating_set(member, layout.child(name))?
        ))
    })
}
