//! A shard's estimate of the load on its peers, used to choose where to forward a put.
//!
//! Dynamo 5: any of the first N nodes may coordinate a put, so that load is shared; one that read the key just now comes first.
//! No extra measurement is needed: a slow node has unanswered forwarded puts, and an overloaded node reports it.
//!
//! Invariant: every node of the list stays in it; load affects only the order.

use crate::limits::{BUSY_MS, FALLBACK_AFTER_MS};
use crate::names::{Millis, NodeId, RequestId};
use std::collections::BTreeMap;

/// The difference in unanswered puts at which the less loaded node gets the next put; smaller differences are noise.
const PASSED_ON_CLASS: usize = 8;

/// How one shard sees the others.
#[derive(Debug, Default)]
pub struct PeerLoad {
    /// Each node's unanswered forwarded puts, with their start times. Request ids count up, so the first is the oldest.
    passed: BTreeMap<NodeId, BTreeMap<RequestId, Millis>>,
    /// The nodes that reported overload, and when each report expires.
    busy: BTreeMap<NodeId, Millis>,
}

impl PeerLoad {
    pub fn on_passed(&mut self, to: NodeId, request_id: RequestId, now: Millis) {
        self.passed.entry(to).or_default().insert(request_id, now);
    }

    /// The put was answered, or is not waited for any more.
    pub fn on_over(&mut self, to: &NodeId, request_id: RequestId) {
        if let Some(open) = self.passed.get_mut(to) {
            open.remove(&request_id);
            if open.is_empty() {
                self.passed.remove(to);
            }
        }
    }

    /// Records that a node is overloaded. The entry expires soon, so that the node is tried again.
    pub fn on_busy(&mut self, node: NodeId, now: Millis) {
        self.busy.retain(|_, until| *until > now);
        self.busy.insert(node, now.after(BUSY_MS));
    }

    pub fn is_busy(&self, node: &NodeId, now: Millis) -> bool {
        self.busy.get(node).is_some_and(|until| *until > now)
    }

    /// The same nodes, those that will answer soonest first. Among equals `fastest` comes first, then the input order.
    pub fn order(
        &self,
        mut nodes: Vec<NodeId>,
        fastest: Option<&NodeId>,
        now: Millis,
    ) -> Vec<NodeId> {
        nodes.sort_by_cached_key(|node| {
            let open = self.passed.get(node);
            let oldest = open.and_then(|open| open.values().next());
            let is_late = oldest.is_some_and(|at| now.since(*at) >= FALLBACK_AFTER_MS);
            let class = open.map_or(0, BTreeMap::len) / PASSED_ON_CLASS;
            (
                is_late || self.is_busy(node, now),
                class,
                Some(node) != fastest,
            )
        });
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn request_id(count: u64) -> RequestId {
        RequestId { life: 1, count }
    }

    fn order(pressure: &PeerLoad, fastest: Option<&str>, now: u64) -> String {
        let nodes = ["a", "b", "c"].map(node).to_vec();
        let fastest = fastest.map(node);
        let ordered = pressure.order(nodes, fastest.as_ref(), Millis(now));
        ordered.iter().map(NodeId::as_str).collect()
    }

    #[test]
    fn without_pressure_the_fastest_comes_first_and_the_list_stays_as_it_is() {
        let pressure = PeerLoad::default();
        assert_eq!(order(&pressure, None, 0), "abc");
        assert_eq!(order(&pressure, Some("c"), 0), "cab");
        assert_eq!(order(&pressure, Some("x"), 0), "abc");
    }

    #[test]
    fn a_node_that_does_not_answer_comes_last_until_it_does() {
        let mut pressure = PeerLoad::default();
        pressure.on_passed(node("a"), request_id(1), Millis(0));
        assert_eq!(order(&pressure, Some("a"), FALLBACK_AFTER_MS - 1), "abc");
        assert_eq!(order(&pressure, Some("a"), FALLBACK_AFTER_MS), "bca");
        pressure.on_over(&node("a"), request_id(1));
        assert_eq!(order(&pressure, Some("a"), FALLBACK_AFTER_MS), "abc");
        assert!(pressure.passed.is_empty());
    }

    #[test]
    fn puts_are_shared_out_before_anybody_is_late() {
        let mut pressure = PeerLoad::default();
        let mut firsts = BTreeMap::new();
        for count in 0..3 * PASSED_ON_CLASS as u64 {
            let first = order(&pressure, None, 0).remove(0).to_string();
            pressure.on_passed(node(&first), request_id(count), Millis(0));
            *firsts.entry(first).or_insert(0) += 1;
        }
        assert!(
            firsts.values().all(|puts| *puts == PASSED_ON_CLASS),
            "{firsts:?}"
        );
    }

    #[test]
    fn a_node_that_is_busy_comes_last_for_a_moment() {
        let mut pressure = PeerLoad::default();
        pressure.on_busy(node("a"), Millis(0));
        assert_eq!(order(&pressure, Some("a"), BUSY_MS - 1), "bca");
        assert_eq!(order(&pressure, Some("a"), BUSY_MS), "abc");
    }
}
