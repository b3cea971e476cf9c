//! Automatic membership changes, and the node that makes them (Dynamo 4.8.1; assisted membership).
//!
//! One node acts at a time: the first member by name that the others do not suspect. Should two act at once, their catalogs merge
//! and one change wins. Commits nothing itself.
//!
//! Invariant: nothing happens while the policy is paused; no node is given up by fewer than two observers, nor by a minority.

use super::opinions::Opinions;
use super::plan::Wish;
use crate::limits::REPLACE_AFTER_MS_MIN;
use crate::metadata::catalog::Catalog;
use crate::metadata::facts::MembershipPolicy;
use crate::names::{Millis, NodeId};
use crate::ring::change::RingChange;
use crate::ring::member;
use crate::ring::placement::Placement;
use std::collections::BTreeSet;

/// Fewer observers than this prove nothing: it may be their own link.
const OBSERVERS_MIN: usize = 2;

/// The inputs of a policy decision.
pub struct PolicyView<'a> {
    pub me: &'a NodeId,
    pub catalog: &'a Catalog,
    pub placement: &'a Placement,
    pub opinions: &'a Opinions,
    /// The peers that this node cannot reach.
    pub suspects: &'a BTreeSet<NodeId>,
    /// Nodes that want to join, have been known for long enough, and were in contact recently.
    pub ready: &'a BTreeSet<NodeId>,
    /// More newcomers are likely to follow.
    pub is_gathering: bool,
    pub now: Millis,
}

/// What this node has to commit now, if anything.
pub fn decide(view: &PolicyView<'_>) -> Option<Wish> {
    let policy = view.catalog.policy();
    let change = view.catalog.change()?;
    if policy.paused || !view.is_first() {
        return None;
    }
    if let Some(gone) = view.given_up(change, &policy) {
        return view.without(change, gone);
    }
    let may_join = policy.auto_join && !view.is_gathering && view.placement.is_settled();
    // In a full ring the plan for one more says why it is refused.
    let space = view
        .placement
        .partitions()
        .members_max()
        .saturating_sub(change.members.len())
        .max(1);
    (may_join && !view.ready.is_empty())
        .then(|| Wish::Join(view.ready.iter().take(space).cloned().collect()))
}

impl PolicyView<'_> {
    /// Whether this node is the one that acts.
    pub fn is_first(&self) -> bool {
        let present = self.placement.members().iter().map(|member| &member.id);
        let mut present = present.filter(|id| !self.suspects.contains(*id));
        present.next() == Some(self.me)
    }

    fn given_up(&self, change: &RingChange, policy: &MembershipPolicy) -> Option<NodeId> {
        // A row may hold a value below the minimum that an operator may set.
        let window_ms = policy.replace_after_ms?.max(REPLACE_AFTER_MS_MIN);
        let members = &change.members;
        let is_member = |id: &NodeId| member::position(members, id).is_some();
        let gone = members.iter().map(|member| &member.id).find(|suspect| {
            let observers = self.opinions.observers(suspect, window_ms, self.now);
            let observers = observers.into_iter();
            let count = observers
                .filter(|id| is_member(id) && id != suspect)
                .count();
            let others = members.len() - 1;
            count >= OBSERVERS_MIN && 2 * count > others
        });
        gone.cloned()
    }

    /// A newcomer takes the place of a dead member, preferably one of its zone. Without one its copies go to the others, if enough
    /// are left.
    fn without(&self, change: &RingChange, gone: NodeId) -> Option<Wish> {
        let zone =
            member::position(&change.members, &gone).map(|index| &change.members[index].zone);
        let is_in_zone = |node: &&NodeId| self.catalog.node(node).map(|facts| &facts.zone) == zone;
        if let Some(new) = self
            .ready
            .iter()
            .find(is_in_zone)
            .or(self.ready.first())
            .cloned()
        {
            return Some(Wish::Replace { gone, new });
        }
        let left = change.members.len() - 1;
        let mut buckets = self.catalog.buckets();
        let is_enough = buckets.all(|(_, properties)| usize::from(properties.n) <= left);
        is_enough.then_some(Wish::Remove([gone].into()))
    }
}
