//! A member's part in the proofs of tombstone collection (law 9).
//!
//! Invariant: a node does not attest a key of which it has had a hint, an open put or another record since the first round. It
//! attests nothing while the owners change, or while a member is given up without a majority.

use super::hints::HintDelivery;
use crate::machine::context::ShardContext;
use crate::machine::requests::ClientRequests;
use crate::names::{Key, NodeId};
use crate::repair::inquiry::{AttestStep, Attestation, TreeAnswer, TreeRefusal};
use crate::replica::attestations::ProofId;
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;

pub fn is_stable(placement: &Placement) -> bool {
    placement.may_reap() && placement.is_complete()
}

/// Whether this node has completed the same ring change as the collector. Ends the watches of earlier changes.
pub fn agrees_with(
    cx: &mut ShardContext,
    hints: &HintDelivery,
    collector: &NodeId,
    change: ChangeId,
) -> bool {
    let placement = cx.view.placement();
    cx.store.attestations().set_change(placement.change());
    change == placement.change()
        && is_stable(placement)
        && hints.is_indexed()
        && placement.nodes().binary_search(collector).is_ok()
}

pub fn answer(
    cx: &mut ShardContext,
    requests: &ClientRequests,
    collector: &NodeId,
    partition: PartitionId,
    proof: ProofId,
    step: AttestStep,
) -> TreeAnswer {
    if step == AttestStep::Open {
        cx.store
            .attestations()
            .open(partition, collector, proof, cx.now);
    }
    let is_here = |key: &Key| cx.view.partition_of(key) == partition;
    for (key, sent) in requests.open_writes().filter(|(key, _)| is_here(key)) {
        cx.store.attestations().on_busy(partition, key, sent);
    }
    let accepted = cx.store.votes().accepted().iter();
    let accepted = accepted.filter(|(_, it)| it.partition == partition);
    for (key, accepted) in Vec::from_iter(accepted.map(|(key, it)| (key.clone(), it.clone()))) {
        let proposed = Some(&accepted.proposal.written.object);
        cx.store.attestations().on_busy(partition, &key, proposed);
    }
    for key in cx.disk_queue.written_keys().filter(|key| is_here(key)) {
        cx.store.attestations().strike(partition, key);
    }
    let watched_ms = cx
        .store
        .attestations()
        .renew(partition, proof, cx.now.monotonic);
    match step {
        AttestStep::Keys(_) if watched_ms.is_none() => TreeAnswer::Refused(TreeRefusal::NotKept),
        AttestStep::Keys(keys) => {
            let granted = keys.iter().map(|(key, fingerprint)| {
                cx.view.partition_of(key) == partition
                    && cx.view.n_of(key).is_some_and(|n| {
                        cx.store.attest(
                            partition,
                            proof,
                            (key, *fingerprint),
                            cx.view.is_primary(partition, n),
                            cx.now,
                        )
                    })
            });
            TreeAnswer::Granted(granted.collect())
        }
        _ => TreeAnswer::Attested(Attestation {
            wall_ms: cx.now.wall_ms,
            watched_ms,
            is_holder: step == AttestStep::Close
                && (cx
                    .view
                    .for_transfers()
                    .counts
                    .iter()
                    .any(|n| cx.view.is_primary(partition, *n))
                    || cx.store.has_held_any(partition, proof)),
        }),
    }
}

/// Removes what was attested. Returns for each key whether that is done; a node that is no primary has nothing to remove.
pub fn reap(cx: &mut ShardContext, partition: PartitionId, keys: &[(Key, u128)]) -> Vec<bool> {
    let before = cx.store.counters().tombstones_reaped;
    let done = keys.iter().map(|(key, fingerprint)| {
        !cx.view
            .is_primary(partition, cx.view.n_of(key).unwrap_or_default())
            || cx
                .store
                .reap(partition, key, *fingerprint, cx.now)
                .unwrap_or(false)
    });
    let done = done.collect();
    cx.dead_keys
        .on_removed(partition, cx.store.counters().tombstones_reaped - before);
    done
}
