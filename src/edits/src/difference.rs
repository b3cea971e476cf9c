//! Compares the two documents of a save, and notes each difference as an intent with the save's new stamps.
//!
//! `deferral` carries the intents out.
//!
//! Invariant: where the two documents are equal, nothing is noted.

use crate::layout::Layout;
use crate::node::{Addition, FieldNode, FieldValue, Intent, MemberMove, Stamp, insert};
use crate::order;
use crate::resplit;
use crate::seen::{SaveDot, SeenSaves};
use crate::split::{Members, Name, Split, is_blank_id};
use crate::twins;
use rejoin_json::Json;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// What a writer did.
#[derive(Debug, Clone, Copy)]
pub struct DocumentEdit<'e, 'a> {
    /// What it started from: nothing, a document, or the siblings that it settles.
    pub from: &'e [Json<'a>],
    /// None deletes the document.
    pub to: Option<&'e Json<'a>>,
    /// What a reader gets now, if the rule leaves a field undecided. Otherwise it is empty.
    pub siblings: &'e [Json<'a>],
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    #[error("a document must be a JSON object")]
    NotAnObject,
    #[error(
        "each item of {path:.200} must be an object with a field `{id}`, and no two may have the same"
    )]
    Ids { path: String, id: String },
    #[error(
        "an item of the list {path:.200} has a null or empty `{id}`, so it could not be told from another writer's item; give it an id of its own"
    )]
    BlankId { path: String, id: String },
    #[error(
        "the bucket's rule has changed how {path:.200} is merged, and another save has changed it since you read it"
    )]
    Resplit { path: String },
    #[error(
        "{path:.200} has concurrent values that no rule decides, and this save would replace one that its `from` lacks"
    )]
    Undecided { path: String },
    #[error(
        "the id {id:.100} is in {path:.200} and in another list that shares its ids; a move must remove it from the old one"
    )]
    RepeatedId { path: String, id: String },
    #[error("{path:.200} {why}")]
    Clash { path: String, why: &'static str },
}

pub struct SaveDifference<'s> {
    pub dot: SaveDot,
    pub at_ms: u64,
    pub seen: &'s SeenSaves,
    /// The writer has seen exactly the saves that the document has.
    pub is_current: bool,
    pub has_rule_changed: bool,
    pub is_ordered: bool,
    /// Set once a member has been moved, which leaves no intent.
    pub has_moved: Cell<bool>,
}

/// Where a value stands in its container.
#[derive(Clone, Copy)]
struct Position<'l> {
    layout: &'l Layout,
    is_member: bool,
    /// Not so the document, or an item, which would come back without its id.
    is_collection: bool,
}

impl SaveDifference<'_> {
    pub fn note<'a>(
        &self,
        root: &mut FieldNode<'a>,
        edit: DocumentEdit<'_, 'a>,
        layout: &Layout,
    ) -> Result<(), DocumentError> {
        if !edit
            .from
            .iter()
            .chain(edit.to)
            .all(|document| matches!(document, Json::Object(_)))
        {
            return Err(DocumentError::NotAnObject);
        }
        let position = Position {
            layout,
            is_member: false,
            is_collection: false,
        };
        self.compare(root, &Vec::from_iter(edit.from), edit.to, position)
            .map(drop)
    }

    /// Returns whether the node has got an addition.
    fn compare<'a>(
        &self,
        node: &mut FieldNode<'a>,
        from: &[&Json<'a>],
        to: Option<&Json<'a>>,
        position: Position,
    ) -> Result<bool, DocumentError> {
        let Some(to) = to.filter(|_| !from.is_empty()) else {
            node.intents
                .insert(self.dot, to.map_or(Intent::Remove, |_| Intent::Add));
            if let Some(to) = to {
                self.add(
                    node,
                    Addition::Written,
                    FieldValue::Whole(checked(to, position.layout)?),
                    position,
                );
            }
            return Ok(to.is_some());
        };
        if from.iter().all(|old| old.is_identical(to)) {
            return Ok(false);
        }
        let split = position.layout.split().filter(|it| it.has_kind_of(to));
        let is_conversion = resplit::needs_conversion(node, to, split.as_ref());
        if !is_conversion
            && let Some(split) = split
            && let Some(new) = split.members(to)
        {
            let old = Vec::from_iter(from.iter().filter_map(|old| split.members(old)));
            if !old.is_empty() && self.can_enter(node, &split) {
                let is_implied =
                    self.compare_members(node, &old, &new, position)? && position.is_collection;
                let is_in_vain = || match split {
                    Split::Fields => resplit::misses_replaced_object(node, self.dot, self.seen),
                    _ => resplit::misses_conversion(node, &split, self.dot, self.seen),
                };
                if self.has_rule_changed && is_in_vain() {
                    return Err(DocumentError::resplit());
                }
                if is_implied {
                    self.add(
                        node,
                        Addition::Implied,
                        FieldValue::Parts(split.clone()),
                        position,
                    );
                }
                if old.len() < from.len()
                    || node
                        .children
                        .iter()
                        .any(|child| child.intents.contains_key(&self.dot))
                {
                    node.intents.insert(self.dot, Intent::Enter(split));
                }
                return Ok(is_implied);
            }
        }
        let text = to.canonical();
        if from.iter().all(|old| old.canonical() == text) {
            return Ok(false);
        }
        let value = FieldValue::Whole(checked(to, position.layout)?);
        if is_conversion {
            if !self.is_current && !resplit::has_seen_all(node, from[0], self.seen, position.layout)
            {
                return Err(DocumentError::resplit());
            }
            resplit::begin_conversion(node);
        }
        node.intents.insert(self.dot, Intent::Replace);
        // A collection that takes the place of null has new members like any other.
        let is_implied = position.is_collection
            && !is_conversion
            && position
                .layout
                .split()
                .and_then(|split| split.members(to))
                .is_some_and(|members| !members.is_empty());
        if is_implied {
            self.add(node, Addition::Implied, value.clone(), position);
        }
        insert(&mut node.values, self.stamp(value));
        if self.is_ordered {
            twins::take_over(node, (self.dot, self.seen), from);
            if let Some(split) = position.layout.split().filter(|_| !is_conversion) {
                twins::unite_containers(node, self.dot, &split);
            }
        }
        Ok(is_implied)
    }

    /// Not if the resolver has made the container up. A writer who is up to date can replace it without undoing anything.
    fn can_enter(&self, node: &mut FieldNode, split: &Split) -> bool {
        node.open(split, |dot| self.seen.covers(dot));
        !self.is_current
            || node
                .values
                .iter()
                .any(|value| value.content.split() == Some(split))
    }

    fn compare_members<'a>(
        &self,
        node: &mut FieldNode<'a>,
        old: &[Members<'_, 'a>],
        new: &Members<'_, 'a>,
        position: Position,
    ) -> Result<bool, DocumentError> {
        let (old_names, mut froms) = distinct(old);
        let new_names = Vec::from_iter(new.iter().map(|(name, _)| name));
        node.place(&old_names);
        let mut indices = node.place(&new_names);
        if position.layout.split() != Some(Split::Fields) {
            self.apply_order(node, &mut indices, &order::moved_members(&old[0], new));
        }
        let mut tos = vec![None; node.children.len()];
        for (index, (_, value)) in indices.into_iter().zip(new) {
            tos[index] = Some(*value);
        }
        let owners = node.place(&old_names);
        for (index, _) in &mut froms {
            *index = owners[*index];
        }
        froms.sort_by_key(|(index, _)| *index);
        let mut froms = froms.into_iter().peekable();
        let mut from = Vec::new();
        let mut has_added = false;
        for (index, (child, to)) in node.children.iter_mut().zip(tos).enumerate() {
            from.clear();
            while let Some((_, value)) = froms.next_if(|(owner, _)| *owner == index) {
                from.push(value);
            }
            if from.is_empty() && to.is_none() {
                continue;
            }
            // A stored item with such an id may stay as it is, or be removed.
            if to.is_some_and(|to| !from.iter().any(|old| old.is_identical(to))) {
                check_id(position.layout, &child.name)?;
            }
            let layout = position.layout.child(&child.name);
            let inner = Position {
                layout,
                is_member: position.is_collection,
                is_collection: position.layout.has_collection(&child.name),
            };
            has_added |= self
                .compare(child, &from, to, inner)
                .map_err(|error| error.within(&child.name))?;
        }
        Ok(has_added)
    }

    fn apply_order(&self, list: &mut FieldNode, indices: &mut [usize], moved: &[bool]) {
        order::follow_save(list, indices, moved, self.seen);
        if self.is_current && !indices.is_sorted() {
            list.reorder(indices);
        }
        for (index, _) in indices.iter().zip(moved).filter(|(_, moved)| **moved) {
            list.children[*index].moved = Some(MemberMove {
                at_ms: self.at_ms,
                dot: self.dot,
            });
            self.has_moved.set(true);
        }
    }

    fn add<'a>(
        &self,
        node: &mut FieldNode<'a>,
        addition: Addition,
        value: FieldValue<'a>,
        position: Position,
    ) {
        let stamp = self.stamp(addition);
        insert(&mut node.values, stamp.carrying(value));
        insert(
            &mut node.additions,
            if position.is_member {
                stamp.carrying(addition)
            } else {
                stamp
            },
        );
    }

    /// One that will rest on what the writer has seen.
    fn stamp<T>(&self, content: T) -> Stamp<T> {
        Stamp {
            dot: self.dot,
            at_ms: self.at_ms,
            rests_on: Rc::default(),
            is_waiting: true,
            ceded: None,
            content,
        }
    }
}

impl DocumentError {
    fn resplit() -> Self {
        Self::Resplit {
            path: String::new(),
        }
    }

    /// The same error, as seen from the container that has this field or member.
    pub fn within(mut self, name: &str) -> Self {
        if let Self::Ids { path, .. } | Self::BlankId { path, .. } | Self::Resplit { path } =
            &mut self
        {
            *path = format!("/{name}{path}");
        }
        self
    }
}

/// The names that any of the siblings has, and each of their members with the index of its name.
///
/// Placing one sibling after another would cost their number times that of all names.
fn distinct<'m, 'j, 'a>(
    siblings: &'m [Members<'j, 'a>],
) -> (Vec<&'m Name<'a>>, Vec<(usize, &'j Json<'a>)>) {
    let mut names = Vec::new();
    let mut known = BTreeMap::new();
    let mut members = Vec::new();
    for (name, member) in siblings.iter().flatten() {
        let index = match siblings {
            [_] => names.len(),
            _ => *known.entry(name).or_insert(names.len()),
        };
        if index == names.len() {
            names.push(name);
        }
        members.push((index, *member));
    }
    (names, members)
}

/// A new value, with each member of a set once. Fails if a list in it could not be merged.
pub fn checked<'a>(value: &Json<'a>, layout: &Layout) -> Result<Json<'a>, DocumentError> {
    let Some(split) = layout.split() else {
        return Ok(value.clone());
    };
    match (split.members(value), &split, value) {
        (Some(members), ..) => {
            let members = members.into_iter().map(|(name, member)| {
                check_id(layout, &name)?;
                let member =
                    checked(member, layout.child(&name)).map_err(|error| error.within(&name))?;
                Ok((name, member))
            });
            Ok(split.assemble(members.collect::<Result<Vec<_>, _>>()?))
        }
        (None, Split::Keyed(id), Json::Array(_)) => Err(DocumentError::Ids {
            path: String::new(),
            id: id.to_string(),
        }),
        _ => Ok(value.clone()),
    }
}

fn check_id(list: &Layout, name: &str) -> Result<(), DocumentError> {
    match list.unmovable() {
        Layout::Keyed(id, _) if is_blank_id(name) => Err(DocumentError::BlankId {
            path: String::new(),
            id: id.to_string(),
        }),
        _ => Ok(()),
    }
}
