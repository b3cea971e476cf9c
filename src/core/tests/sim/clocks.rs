//! Clocks that are a day ahead, beside values that expire and beside what merges replaced.
//!
//! Invariant: every value lives for longer than a run, so whatever a clock says, nothing acknowledged may be gone.

use super::history::Check;
use super::plan::{Manners, Plan};
use super::world::World;
use rejoin_core::bucket::Policy;
use rejoin_core::causality::dot::Dot;
use rejoin_core::machine::message::Message;
use rejoin_core::repair::inquiry::{TreeAnswer, TreeQuery};
use rejoin_sim::defects::DAY_MS;

const TTL_MS: u64 = 2 * 60 * 60 * 1_000;

/// A plan in which every value lives for two hours, and every other clock is a day ahead.
pub fn lasting(seed: u64) -> Plan {
    let mut plan = Plan::of(seed);
    plan.manners = Manners::Any;
    plan.reaping_ms = (5_000, 30_000);
    for properties in plan.buckets.values_mut() {
        (properties.pr, properties.pw) = (0, 0);
        properties.policy = Policy::Siblings;
        properties.merge_on_put = false;
        properties.validator = None;
        properties.ttl_ms = Some(TTL_MS);
    }
    put_ahead(&mut plan);
    plan
}

/// Every other clock is a day ahead.
pub fn put_ahead(plan: &mut Plan) {
    for (place, clock) in plan.clocks.iter_mut().enumerate() {
        clock.0 = if place.is_multiple_of(2) {
            0
        } else {
            DAY_MS as i64
        };
    }
}

/// The message, without what merges replaced, unless it is a put itself.
pub fn without_merges(mut message: Message) -> Message {
    match &mut message {
        Message::Repair { ask, .. } => {
            if let TreeQuery::Give { copies } = &mut **ask {
                copies
                    .iter_mut()
                    .for_each(|(_, copy)| copy.replaced.clear());
            }
        }
        Message::Repaired { answer, .. } => {
            if let TreeAnswer::Copies(copies) = &mut **answer {
                copies.iter_mut().for_each(|copy| copy.replaced.clear());
            }
        }
        _ => {}
    }
    message
}

impl World {
    /// What merges replaced is kept alike by all replicas of a key, each until its own clock says that the retention is over.
    pub fn check_merges(&mut self) {
        for key in 0..self.setup.plan.keys.len() {
            let name = self.setup.plan.keys[key].clone();
            let age_ms = self.setup.plan.buckets[name.bucket()].retention.age_ms;
            let mut kept: Vec<(u64, Vec<(Dot, u64)>)> = Vec::new();
            for node in self.setup.replicas(key) {
                let wall_ms = self.cluster.nodes[node].now(self.cluster.now_ms).wall_ms;
                let Some(machine) = self.cluster.nodes[node].machine.as_mut() else {
                    continue;
                };
                let (_, replaced) = machine.inspect(&name).expect("all disks are good");
                let ends = replaced
                    .iter()
                    .map(|merge| (merge.dot, merge.merged_at_ms + age_ms));
                kept.push((wall_ms, ends.collect()));
            }
            let mut all = kept.iter().flat_map(|(_, merges)| merges);
            if all.any(|merge| {
                kept.iter()
                    .any(|(wall_ms, merges)| *wall_ms <= merge.1 && !merges.contains(merge))
            }) {
                let what = format!("key {key}: merges are kept apart: {kept:?}");
                self.history.accuse(Check::Diverged, what);
            }
        }
    }
}
