//! Each node's opinion of which peers are unreachable (Dynamo 4.8.3: there is no global view of failures).
//!
//! Opinions are exchanged with the gossip. Nothing about requests follows from them; only the policy that
//! replaces a dead member asks whether several observers agree.
//!
//! Invariant: an opinion counts only while its observer keeps repeating it.

use crate::limits::{OPINION_LIFE_MS, SUSPECTS_MAX};
use crate::names::{Millis, NodeId};
use std::collections::BTreeMap;

/// A node that an observer cannot reach, and for how many milliseconds.
pub type Suspicion = (NodeId, u64);

/// Each node's latest report of unreachable peers.
#[derive(Debug, Default)]
pub struct Opinions {
    by_observer: BTreeMap<NodeId, Opinion>,
}

#[derive(Debug)]
struct Opinion {
    heard_at: Millis,
    suspects: Vec<Suspicion>,
}

impl Opinions {
    /// Replaces an observer's previous report.
    pub fn note(&mut self, observer: NodeId, mut suspects: Vec<Suspicion>, now: Millis) {
        suspects.truncate(SUSPECTS_MAX);
        let heard_at = now;
        self.by_observer
            .insert(observer, Opinion { heard_at, suspects });
    }

    /// Handles a pause of this process: the pause does not age the reports.
    pub fn on_standstill(&mut self, late_ms: u64, now: Millis) {
        for opinion in self.by_observer.values_mut() {
            opinion.heard_at = opinion.heard_at.after(late_ms).min(now);
        }
    }

    /// The observers that currently report `node` as unreachable for at least `window_ms`.
    pub fn observers(&self, node: &NodeId, window_ms: u64, now: Millis) -> Vec<&NodeId> {
        let agrees = |opinion: &Opinion| {
            let heard_ms = now.since(opinion.heard_at);
            let found = opinion.suspects.iter().find(|(suspect, _)| suspect == node);
            heard_ms <= OPINION_LIFE_MS
                && found.is_some_and(|(_, down_ms)| down_ms.saturating_add(heard_ms) >= window_ms)
        };
        let observers = self.by_observer.iter();
        let agreeing = observers.filter(|(_, opinion)| agrees(opinion));
        agreeing.map(|(observer, _)| observer).collect()
    }

    /// All currently suspected nodes, each with its observers and the milliseconds without contact.
    pub fn all(&self, now: Millis) -> BTreeMap<NodeId, Vec<Suspicion>> {
        let mut all: BTreeMap<NodeId, Vec<Suspicion>> = BTreeMap::new();
        for (observer, opinion) in &self.by_observer {
            let heard_ms = now.since(opinion.heard_at);
            if heard_ms > OPINION_LIFE_MS {
                continue;
            }
            for (suspect, down_ms) in &opinion.suspects {
                let missed_ms = down_ms.saturating_add(heard_ms);
                let observers = all.entry(suspect.clone()).or_default();
                observers.push((observer.clone(), missed_ms));
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    #[test]
    fn an_opinion_that_is_not_repeated_is_forgotten() {
        let mut opinions = Opinions::default();
        opinions.note(node("a"), vec![(node("c"), 9_000)], Millis(0));
        let observers = |now| opinions.observers(&node("c"), 9_000, Millis(now)).len();
        assert_eq!(observers(OPINION_LIFE_MS), 1);
        assert_eq!(observers(OPINION_LIFE_MS + 1), 0);
    }

    #[test]
    fn a_node_that_is_reached_again_is_no_suspect() {
        let mut opinions = Opinions::default();
        opinions.note(node("a"), vec![(node("c"), 9_000)], Millis(0));
        opinions.note(node("a"), Vec::new(), Millis(1));
        assert!(opinions.observers(&node("c"), 0, Millis(1)).is_empty());
    }
}
