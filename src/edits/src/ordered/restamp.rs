//! Gives a document's stamps another value, and keeps those of all that stays.
//!
//! Invariant: afterwards each field has one value, and an item has the additions that it had before, wherever it has moved.

use super::lifted::ItemKey;
use crate::layout::Layout;
use crate::node::{Addition, FieldNode, FieldValue, GROUND, Stamp, dots};
use crate::seen::SaveDot;
use crate::split::Name;
use rejoin_json::Json;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The stamps of the movable items, which are then no longer among the children of their lists.
pub type ItemNodes<'l, 'a> = BTreeMap<ItemKey<'l, 'a>, FieldNode<'a>>;

pub struct Restamp<'l, 'a> {
    /// The save, and its time.
    pub stamp: (SaveDot, u64),
    pub items: ItemNodes<'l, 'a>,
    /// New parts are known to all who know their container, as those are that an upgrade makes. Otherwise the save has added them.
    pub inherits: bool,
}

impl<'l, 'a> Restamp<'l, 'a> {
    pub fn run(mut self, root: &mut FieldNode<'a>, document: &Json<'a>, layout: &'l Layout) {
        // A new value may hold an old item.
        let opens_all = self.inherits || !self.items.is_empty();
        self.restamp(root, document, layout, (GROUND, &[]), opens_all);
    }

    /// The container is given by its value and its additions.
    fn restamp(
        &mut self,
        node: &mut FieldNode<'a>,
        json: &Json<'a>,
        layout: &'l Layout,
        (container, around): (SaveDot, &[Stamp<Addition>]),
        opens_all: bool,
    ) {
        if node.additions.is_empty() && self.inherits {
            node.additions = around.to_vec();
        }
        if node.additions.is_empty() {
            node.additions
                .push(new_stamp(self.stamp, Addition::Written));
        }
        for addition in &mut node.additions {
            rest_on(addition, &[container]);
        }
        (node.moved, node.choice) = (None, None);
        let split = layout.split().filter(|split| split.has_kind_of(json));
        let is_kept = |value: &Stamp<FieldValue>| match &value.content {
            FieldValue::Whole(own) if split.is_none() => own == json,
            FieldValue::Whole(own) => own.is_identical(json) && self.items.is_empty(),
            FieldValue::Parts(_) => false,
        };
        let kept = node.values.iter().position(is_kept);
        let members = split
            .filter(|_| kept.is_none() && (opens_all || !node.values.is_empty()))
            .and_then(|split| Some((split.members(json)?, split)));
        let mut value = match (kept, &members) {
            (Some(index), _) => node.values.swap_remove(index),
            (None, None) => new_stamp(self.stamp, FieldValue::Whole(json.clone())),
            (None, Some((_, split))) => {
                node.open(split, |_| true);
                let mut values = node.values.drain(..);
                let old = values.find(|value| value.content.split() == Some(split));
                old.unwrap_or_else(|| new_stamp(self.stamp, FieldValue::Parts(split.clone())))
            }
        };
        rest_on(&mut value, &dots(&node.additions));
        let mut children = OldChildren::new(std::mem::take(&mut node.children));
        for (name, member) in members.into_iter().flat_map(|(members, _)| members) {
            let old = match layout {
                Layout::Movable(movable) => self.items.remove(&(&*movable.name, name.clone())),
                _ => None,
            };
            let mut child = old.or_else(|| children.take(&name)).unwrap_or_default();
            let container = (value.dot, &node.additions[..]);
            self.restamp(
                &mut child,
                member,
                layout.child(&name),
                container,
                opens_all,
            );
            child.name = name;
            node.children.push(child);
        }
        node.values.clear();
        node.values.push(value);
    }
}

/// Finds children by name, without a search as long as they are asked for in their order.
struct OldChildren<'a> {
    in_order: std::iter::Peekable<std::vec::IntoIter<FieldNode<'a>>>,
    by_name: BTreeMap<Name<'a>, FieldNode<'a>>,
}

impl<'a> OldChildren<'a> {
    fn new(children: Vec<FieldNode<'a>>) -> Self {
        Self {
            in_order: children.into_iter().peekable(),
            by_name: BTreeMap::new(),
        }
    }

    fn take(&mut self, name: &Name<'a>) -> Option<FieldNode<'a>> {
        (self.in_order.next_if(|child| child.name == *name)).or_else(|| {
            let rest = self.in_order.by_ref();
            self.by_name.extend(rest.map(|it| (it.name.clone(), it)));
            self.by_name.remove(name)
        })
    }
}

pub fn take_items<'l, 'a>(root: &mut FieldNode<'a>, layout: &'l Layout) -> ItemNodes<'l, 'a> {
    fn take<'l, 'a>(node: &mut FieldNode<'a>, layout: &'l Layout, items: &mut ItemNodes<'l, 'a>) {
        let Some(split) = layout.split().filter(|_| !layout.is_undeclared()) else {
            return;
        };
        node.open(&split, |_| true);
        for child in &mut node.children {
            take(child, layout.child(&child.name), items);
        }
        if let Layout::Movable(movable) = layout {
            let children = node.children.drain(..);
            items.extend(children.map(|child| ((&*movable.name, child.name.clone()), child)));
        }
    }
    let mut items = ItemNodes::new();
    if layout.has_movable() {
        take(root, layout, &mut items);
    }
    items
}

pub fn new_stamp<T>((dot, at_ms): (SaveDot, u64), content: T) -> Stamp<T> {
    Stamp {
        dot,
        at_ms,
        rests_on: Rc::default(),
        is_waiting: false,
        ceded: None,
        content,
    }
}

fn rest_on<T>(stamp: &mut Stamp<T>, dots: &[SaveDot]) {
    if *stamp.rests_on != *dots {
        stamp.rests_on = dots.into();
    }
    stamp.ceded = None;
}
