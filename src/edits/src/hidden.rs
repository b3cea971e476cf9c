//! Finds the changes of a save that need not show in the document, and that a validator therefore cannot judge.
//!
//! They matter because they change whose stamps a field has: another writer's next edit then meets a conflict, or rests on nothing.
//! It looks at the save's intents before they are carried out, and changes nothing.

use crate::layout::Layout;
use crate::node::{Addition, FieldNode, FieldValue, Intent, Stamp, find};
use crate::seen::{SaveDot, SeenSaves};
use std::collections::BTreeSet;

struct Search<'s> {
    dot: SaveDot,
    seen: &'s SeenSaves,
}

pub fn has_hidden_change(
    root: &FieldNode,
    dot: SaveDot,
    seen: &SeenSaves,
    layout: &Layout,
) -> bool {
    let search = Search { dot, seen };
    if !enters_whole_value(root, dot) {
        return search.visit(root, layout, false);
    }
    let mut opened = root.clone();
    open_entered(&mut opened, dot);
    search.visit(&opened, layout, false)
}

/// Another writer's value has no stamps for its parts until a save that has seen it changes one of them.
fn enters_whole_value(node: &FieldNode, dot: SaveDot) -> bool {
    matches!(node.intents.get(&dot), Some(Intent::Enter(_)))
        && (node
            .values
            .iter()
            .any(|value| value.content.split().is_none())
            || node
                .children
                .iter()
                .any(|child| enters_whole_value(child, dot)))
}

fn open_entered(node: &mut FieldNode, dot: SaveDot) {
    if let Some(Intent::Enter(split)) = node.intents.get(&dot).cloned() {
        node.open(&split, |_| true);
        for child in &mut node.children {
            open_entered(child, dot);
        }
    }
}

impl Search<'_> {
    fn visit(&self, node: &FieldNode, layout: &Layout, is_collection: bool) -> bool {
        match node.intents.get(&self.dot) {
            None => false,
            Some(Intent::Add | Intent::Replace)
                if is_collection && self.adds_only_members(node, layout) =>
            {
                false
            }
            Some(Intent::Add) => node.additions.len() > 1,
            Some(Intent::Remove) => self.removes_one_of_several(node),
            Some(Intent::Replace) => self.replaces_in_vain(node, layout),
            Some(Intent::Enter(_)) => node.children.iter().any(|child| {
                self.visit(
                    child,
                    layout.child(&child.name),
                    layout.has_collection(&child.name),
                )
            }),
        }
    }

    /// As when two writers each begin the same collection, with different members.
    fn adds_only_members(&self, node: &FieldNode, layout: &Layout) -> bool {
        let Some(split) = layout.split() else {
            return false;
        };
        let mut names = BTreeSet::from_iter(node.children.iter().map(|child| child.name.clone()));
        node.values.iter().all(|value| match &value.content {
            FieldValue::Parts(other) => *other == split,
            FieldValue::Whole(json) => split.members(json).is_some_and(|members| {
                (value.dot != self.dot || !members.is_empty())
                    && members.into_iter().all(|(name, _)| names.insert(name))
            }),
        })
    }

    /// The field was added twice, and stays.
    fn removes_one_of_several(&self, node: &FieldNode) -> bool {
        let (seen, unseen) = self.others(&node.additions);
        !seen.is_empty() && unseen.iter().any(|it| it.content == Addition::Written)
    }

    /// A value that the save has not seen is no reason by itself: if that one stays, the save leaves no stamp.
    fn replaces_in_vain(&self, node: &FieldNode, layout: &Layout) -> bool {
        let Some(own) = find(&node.values, self.dot) else {
            return false;
        };
        let is_container = |value: &&Stamp<FieldValue>| match &value.content {
            FieldValue::Parts(_) => true,
            FieldValue::Whole(json) => layout
                .split()
                .is_some_and(|split| split.members(json).is_some()),
        };
        let (seen, unseen) = self.others(&node.values);
        let is_shown = |value: &&Stamp<FieldValue>| !value.is_spare();
        seen.iter().any(|old| old.content == own.content)
            || (is_container(&own) && seen.iter().any(is_container))
            || unseen.iter().any(is_container)
            || (seen.iter().any(is_shown) && unseen.iter().any(is_shown))
    }

    /// The stamps of other saves: those that the writer has seen, and the rest.
    fn others<'n, T>(&self, stamps: &'n [Stamp<T>]) -> (Vec<&'n Stamp<T>>, Vec<&'n Stamp<T>>) {
        stamps
            .iter()
            .filter(|stamp| stamp.dot != self.dot)
            .partition(|stamp| self.seen.covers(stamp.dot))
    }
}
