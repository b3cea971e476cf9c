//! What a change of a bucket's properties does to the safety of its data.
//!
//! Invariant: a change that weakens a protection says so, in its reply and in the log.

use crate::node::Node;
use crate::reason::{Outcome, Reason};
use crate::status;
use rejoin_core::bucket::zones::zone_sizes;
use rejoin_core::bucket::{Ack, Properties};
use rejoin_core::membership::copies;
use rejoin_core::names::BucketName;
use rejoin_core::ring::member::Member;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::refill::Holding;
use std::collections::BTreeSet;
use tonic::{Code, Status};

/// A listing that finds no key proves nothing about writes that only absent nodes have acknowledged.
pub fn check_no_hidden_keys(node: &Node, bucket: &BucketName) -> Result<(), Status> {
    let snapshot = node.snapshot();
    let away: BTreeSet<_> = snapshot
        .placement
        .nodes()
        .iter()
        .filter(|peer| *peer != node.id() && !node.reachability.reaches(peer))
        .cloned()
        .collect();
    let misses_a_founder = snapshot
        .catalog
        .unheard_members()
        .any(|peer| away.contains(peer));
    if !misses_a_founder
        && !copies::may_hide_writes(&snapshot.catalog, &snapshot.placement, bucket, &away)
    {
        return Ok(());
    }
    let error = format!(
        "{:?} cannot be reached, and may hold keys of the bucket {bucket} that no other node has; start them, or force the removal",
        Vec::from_iter(away)
    );
    Err(status::new(
        Code::Unavailable,
        Reason::NoWholeReplica,
        Some(Outcome::NotStored),
        error,
    ))
}

/// Added replicas count as whole once they have copied the others, so those must be whole first.
pub fn check_refills(
    placement: &Placement,
    before: &Properties,
    after: &Properties,
) -> Result<(), Status> {
    let n = before.replicas();
    let lacking = placement.refills().keys().find(|node| {
        placement
            .partitions()
            .all()
            .any(|partition| placement.holding(partition, n, node) == Holding::Emptied)
    });
    let Some(node) = lacking.filter(|_| before.chosen_replicas() != after.chosen_replicas()) else {
        return Ok(());
    };
    let error = format!(
        "{node} has not been refilled with this bucket, so its replicas cannot change yet; see `rejoin cluster members`"
    );
    Err(status::new(
        Code::FailedPrecondition,
        Reason::Refilling,
        Some(Outcome::NotStored),
        error,
    ))
}

/// Logs and returns the protections that a change has weakened.
pub fn report(
    bucket: &BucketName,
    members: &[Member],
    before: &Properties,
    after: &Properties,
) -> Vec<String> {
    let mut warnings: Vec<String> =
        std::iter::zip(measures(before, members), measures(after, members))
            .filter(|((_, before), (_, after))| after < before)
            .map(|((what, before), (_, after))| format!("{what} drop from {before} to {after}"))
            .collect();
    let overlaps = |bucket: &Properties| bucket.r + bucket.w > bucket.n;
    if overlaps(before) && !overlaps(after) {
        warnings
            .push("R + W no longer exceeds N, so a read may miss an acknowledged write".to_owned());
    }
    for warning in &warnings {
        tracing::warn!(%bucket, "{warning}");
    }
    warnings
}

fn measures(bucket: &Properties, members: &[Member]) -> [(&'static str, usize); 6] {
    let bucket = Properties {
        transition: None,
        ..bucket.clone()
    };
    let acknowledging = bucket.least_acknowledging(zone_sizes(members).len());
    let syncing = bucket.dw.map_or(
        if bucket.ack == Ack::Durable {
            acknowledging
        } else {
            0
        },
        usize::from,
    );
    [
        (
            "the copies of each key",
            copies::count(bucket.chosen_replicas(), members),
        ),
        ("the nodes that acknowledge a write", acknowledging),
        (
            "the disks that sync a write before it is acknowledged",
            syncing,
        ),
        ("the primaries that acknowledge a write", bucket.pw.into()),
        ("the primaries that answer a read", bucket.pr.into()),
        (
            "the zones that acknowledge a write",
            bucket.zoning.write_zones.max(1).into(),
        ),
    ]
}
