//! Tells of the merges that a three-way resolver has made without an ancestor (invariant 20).
//!
//! The core does not know which resolvers take one, so the node that was asked decides.
//!
//! Invariant: no result depends on it.

use super::host::PluginHost;
use rejoin_core::causality::ancestry::lacks_ancestor;
use rejoin_core::coordinator::request::{GetReply, Resolved};
use rejoin_core::coordinator::warning::Warning;
use rejoin_core::names::Digest;
use std::sync::atomic::Ordering::Relaxed;

pub fn is_missed_by_get(host: &PluginHost, reply: &GetReply) -> bool {
    let Resolved::Merged {
        by: Some(resolver), ..
    } = reply.resolved
    else {
        return false;
    };
    let stored = reply.siblings.iter().map(|(_, version)| version);
    if stored.clone().all(|version| version.lineage.is_none()) {
        return false;
    }
    let wall_ms = host.node.clock.now().wall_ms;
    let live = Vec::from_iter(stored.filter(|version| version.is_live(wall_ms)).cloned());
    lacks_ancestor(&live) && takes_ancestor(host, resolver)
}

/// Drops the coordinator's warning if the resolver has no use for an ancestor. Returns whether there still is one.
pub fn confirm_warning(
    host: &PluginHost,
    resolved: &Resolved,
    warnings: &mut Vec<Warning>,
) -> bool {
    warnings.retain(|warning| *warning != Warning::NoAncestor || matches!(resolved, Resolved::Merged { by: Some(resolver), .. } if takes_ancestor(host, *resolver)));
    warnings.contains(&Warning::NoAncestor)
}

/// A plugin that this node has not loaded is assumed to, because its bucket retains ancestors.
pub fn takes_ancestor(host: &PluginHost, resolver: Digest) -> bool {
    host.checks()
        .loaded(resolver)
        .is_none_or(|plugin| plugin.description.is_three_way)
}

pub fn count_miss(host: &PluginHost) {
    host.guests
        .sampler
        .merges_without_ancestor
        .fetch_add(1, Relaxed);
}
