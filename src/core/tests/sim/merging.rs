//! Runs in which many puts merge.

use super::guests::Guest;
use super::plan::{Fault, Manners, Plan};
use rejoin_core::bucket::Policy;
use std::collections::BTreeSet;

/// A plan in which every bucket merges on put by a lawful resolver, and links break so that several owners do so at once.
pub fn lawful(seed: u64) -> Plan {
    let mut plan = Plan::of(seed);
    plan.manners = Manners::Any;
    plan.faults = BTreeSet::from([Fault::Partition, Fault::Crash]);
    plan.anti_entropy_interval_ms = 5_000;
    plan.requests_per_client *= 2;
    for properties in plan.buckets.values_mut() {
        (properties.pr, properties.pw) = (0, 0);
        properties.policy = Policy::Resolver(Guest::Union.binding());
        properties.merge_on_put = true;
        properties.validator = None;
    }
    plan
}
