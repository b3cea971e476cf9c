//! A shard that has too much to do says so at once, and turns to others where they have (Dynamo 5, 6).
//!
//! Invariant: what was begun is finished: only what is new is turned away, and what this shard asks itself never is.

use super::router::Machine;
use crate::coordinator::quorum::Needed;
use crate::coordinator::request::PutRequest;
use crate::limits::{CONVERSATIONS_MAX, SHARD_WAITING_MAX};
use crate::names::NodeId;
use crate::replica::storage::Storage;
use crate::ring::placement::PreferenceList;

impl<S: Storage> Machine<S> {
    /// The limit beyond which this shard is, if it is beyond one.
    pub(super) fn overload(&self) -> Option<usize> {
        match (
            self.requests.is_full(),
            self.requests.waiting >= SHARD_WAITING_MAX,
        ) {
            (true, _) => Some(CONVERSATIONS_MAX),
            (false, true) => Some(SHARD_WAITING_MAX),
            (false, false) => None,
        }
    }

    /// Whether a node that asks for a copy has to ask another.
    pub(super) fn turns_away(&self, from: &NodeId) -> bool {
        *from != self.me && self.requests.waiting >= SHARD_WAITING_MAX
    }

    /// The others of these nodes that can be reached, those that will answer soonest first.
    pub(super) fn in_order(&self, request: &PutRequest, nodes: Vec<NodeId>) -> Vec<NodeId> {
        let others = nodes.into_iter();
        let others = others.filter(|node| *node != self.me && !self.detector.is_down(node));
        let fastest = request.context.fastest.as_ref();
        let now = self.requests.now.monotonic;
        self.pressure.order(others.collect(), fastest, now)
    }

    /// Whether so many nodes have lately turned something away that what is stored here would not get to enough others:
    /// better to say so before anything is stored than to leave the outcome open.
    pub(super) fn are_too_many_busy(
        &self,
        preference_list: &PreferenceList,
        needed: Needed,
    ) -> bool {
        let now = self.requests.now.monotonic;
        let is_free = |node: &&NodeId| {
            **node == self.me || (!self.pressure.is_busy(node, now) && !self.detector.is_down(node))
        };
        let is_any_busy = |nodes: &[NodeId]| nodes.iter().any(|n| self.pressure.is_busy(n, now));
        let free = preference_list
            .primaries
            .iter()
            .chain(&preference_list.fallbacks)
            .filter(is_free);
        let has_busy =
            is_any_busy(&preference_list.primaries) || is_any_busy(&preference_list.fallbacks);
        has_busy && free.count() < usize::from(needed.answers)
    }
}
