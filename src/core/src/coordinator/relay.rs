//! One stored write on its way to other zones, or from the node that received it to the rest of its zone (Dynamo 4.6).
//!
//! Each leg needs one of its nodes to acknowledge. They are tried in turn, so the value normally crosses to a zone once.
//!
//! Invariant: a leg ends with an acknowledgement, or names the node for which a hint has to be stored.

use crate::names::{Millis, NodeId};
use std::collections::VecDeque;

/// The legs of one write that no node has acknowledged yet.
#[derive(Debug)]
pub struct Relay {
    legs: Vec<Leg>,
    /// How long a node may be silent before the next one of its leg is asked too.
    wait_ms: u64,
    /// Silent nodes are waited for until then at least.
    open_until: Millis,
}

#[derive(Debug)]
struct Leg {
    home: NodeId,
    untried: VecDeque<NodeId>,
    silent: Vec<NodeId>,
    late_at: Millis,
}

/// What the router has to do next.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RelayStep {
    pub send_to: Vec<NodeId>,
    pub hint_for: Vec<NodeId>,
    /// These did not answer in time.
    pub late: Vec<NodeId>,
}

impl Relay {
    pub fn new(wait_ms: u64, open_until: Millis) -> Self {
        Self {
            legs: Vec::new(),
            wait_ms: wait_ms.max(1),
            open_until,
        }
    }

    /// Adds a leg. If none of the candidates takes the write, it becomes a hint for `home`.
    pub fn add_leg(&mut self, home: NodeId, candidates: Vec<NodeId>) {
        self.legs.push(Leg {
            home,
            untried: candidates.into(),
            silent: Vec::new(),
            late_at: Millis(0),
        });
    }

    /// Returns whether this ends a leg.
    pub fn on_ack(&mut self, from: &NodeId) -> bool {
        let is_awaited = self.waits_for(from);
        self.legs.retain(|leg| !leg.silent.contains(from));
        is_awaited
    }

    pub fn on_failure(&mut self, from: &NodeId) {
        for leg in &mut self.legs {
            leg.silent.retain(|node| node != from);
        }
    }

    /// Gives a node more time. With `is_last`, no other node of its leg is tried, and a hint is kept for this one.
    pub fn wait_for(&mut self, node: &NodeId, until: Millis, is_last: bool) {
        for leg in self.legs.iter_mut().filter(|leg| leg.silent.contains(node)) {
            leg.late_at = leg.late_at.max(until);
            if is_last {
                leg.untried.clear();
                leg.home = node.clone();
            }
        }
    }

    /// Makes the next step end all legs.
    pub fn give_up(&mut self) {
        for leg in &mut self.legs {
            leg.untried.clear();
            leg.silent.clear();
        }
    }

    pub fn advance(&mut self, now: Millis) -> RelayStep {
        let mut step = RelayStep::default();
        self.legs.retain_mut(|leg| {
            if !leg.silent.is_empty() && now < leg.late_at {
                return true;
            }
            step.late.extend(leg.silent.iter().cloned());
            if let Some(next) = leg.untried.pop_front() {
                step.send_to.push(next.clone());
                leg.silent.push(next);
                leg.late_at = now.after(self.wait_ms);
            } else if !leg.silent.is_empty() && now < self.open_until {
                leg.late_at = self.open_until;
            } else {
                step.hint_for.push(leg.home.clone());
                return false;
            }
            true
        });
        step
    }

    /// When `advance` is due; none once all legs have ended.
    pub fn wakes_at(&self) -> Option<Millis> {
        self.legs.iter().map(|leg| leg.late_at).min()
    }

    pub fn waits_for(&self, node: &NodeId) -> bool {
        self.legs.iter().any(|leg| leg.silent.contains(node))
    }

    /// One node of each open leg.
    pub fn homes(&self) -> impl Iterator<Item = &NodeId> {
        self.legs.iter().map(|leg| &leg.home)
    }
}
