//! Finds the concurrent values that have lost to what a reader is shown, and ends the conflicts that are old.
//!
//! Invariant: a conflict ends without a new stamp, so whoever has read its winner can still replace that.

use crate::layout::Layout;
use crate::losses::{LossCause, Losses};
use crate::node::{FieldNode, FieldValue, Stamp, dots, has, supports};
use crate::seen::SaveDot;
use crate::view::View;
use rejoin_json::Json;
use std::collections::BTreeMap;
use std::rc::Rc;

pub struct OverruledSearch {
    /// Finds only the conflicts whose values were all saved before this time, and ends them. None finds all, and changes nothing.
    pub ends_before_ms: Option<u64>,
    pub losses: Losses,
}

/// Whether the field has different whole values, all of which were saved before this time.
pub fn is_old_conflict(node: &FieldNode, before_ms: u64) -> bool {
    let is_old = |it: &Stamp<FieldValue>| it.at_ms < before_ms && it.content.split().is_none();
    let mut values = node.shown_values();
    node.values.len() > 1
        && node.shown_values().all(is_old)
        && (values.next()).is_some_and(|first| values.any(|other| other.content != first.content))
}

impl OverruledSearch {
    pub fn visit(
        &mut self,
        node: &mut FieldNode,
        containers: &[SaveDot],
        shown: &Json,
        layout: &Layout,
    ) {
        let values = node.values_within(containers).into_iter();
        let (winners, mut losers): (Vec<_>, Vec<_>) = values.partition(|it| match &it.content {
            FieldValue::Whole(json) => json == shown,
            FieldValue::Parts(split) => split.has_kind_of(shown),
        });
        // A value that the rule has computed needs all its inputs.
        let Some(winner) = winners.first() else {
            return;
        };
        let split = winner.content.split().cloned();
        // A reader unites these with the winner.
        losers.retain(|it| !split.iter().any(|own| it.content.is_split_otherwise(own)));
        if (self.ends_before_ms).is_some_and(|before_ms| !is_old_conflict(node, before_ms)) {
            losers.clear();
        }
        for loser in &losers {
            let alone = FieldNode {
                values: vec![(*loser).clone()],
                choice: None,
                ..node.clone()
            };
            if let Some(view) = View::new(&alone, containers, layout) {
                (self.losses).note(&view.variant(0).0, loser.at_ms, LossCause::Overruled);
            }
        }
        let served = supports(winners.iter().copied());
        let winners = dots(winners);
        let losers = dots(losers);
        if self.ends_before_ms.is_some() && !losers.is_empty() {
            end(node, &losers, &served);
        }
        let members = split.and_then(|split| split.members(shown));
        let members = BTreeMap::from_iter(members.unwrap_or_default());
        for child in &mut node.children {
            if (child.values.len() > 1 || !child.children.is_empty())
                && let Some(member) = members.get(&child.name)
            {
                let first = self.losses.changes.len();
                self.visit(child, &winners, member, layout.child(&child.name));
                self.losses.nest(first, &child.name);
            }
        }
    }
}

/// A loser stays as a spare if the winner does not rest on all its additions.
fn end(node: &mut FieldNode, losers: &[SaveDot], served: &[SaveDot]) {
    node.choice = None;
    node.values.retain_mut(|value| {
        if !has(losers, value.dot) {
            return true;
        }
        value.ceded.get_or_insert_with(Rc::default);
        !value.serves().all(|addition| has(served, *addition))
    });
}
