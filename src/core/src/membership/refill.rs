//! Keeps this node's refill row: notices that the disk lacks data, and records what the shards have fetched (invariant 17).
//!
//! A founder with an empty folder cannot tell a new cluster from a lost disk. It finds out from the rows that bring it the buckets.
//!
//! Invariant: a refill begins in the same catalog in which the node learns that it needs one.

use super::context::MembershipContext;
use super::snapshot::MembershipEffect;
use crate::metadata::catalog::Catalog;
use crate::metadata::departure::DiskId;
use crate::metadata::row::{Fact, Subject};
use crate::names::NodeId;
use crate::ring::member;
use crate::ring::refill::{Refill, RefillCause, Refilled};
use std::collections::BTreeSet;

/// Begins a refill in `merged`, the local catalog with the `incoming` rows, if they show that one is needed.
pub fn on_merge(
    cx: &mut MembershipContext,
    incoming: &Catalog,
    merged: &mut Catalog,
    effects: &mut Vec<MembershipEffect>,
) {
    let me = cx.me().clone();
    let known = &cx.snapshot().catalog;
    if !may_own(merged, &me) {
        return;
    }
    let Some(cause) = cause(cx, incoming, merged) else {
        return;
    };
    // Transfers bring a newcomer everything. It only replaces the row of an earlier disk.
    let is_admitted = cx.has_cluster()
        && !may_own(known, &me)
        && merged.disk(&me) == cx.identity().facts.disk
        && merged
            .change()
            .is_some_and(|change| change.is_joining(&me) && !merged.has_reported(&me, change.id()));
    let refill = if is_admitted {
        Refill::finished(0, cx.identity().facts.disk.0, RefillCause::Late)
    } else {
        fresh(cx, cause, effects)
    };
    merged
        .edit(Subject::Refill(me.clone()), Fact::Refill(refill), me)
        .expect("no limit applies to a refill row");
}

fn cause(cx: &MembershipContext, incoming: &Catalog, merged: &Catalog) -> Option<RefillCause> {
    let me = cx.me();
    let disk = cx.identity().facts.disk;
    let known = &cx.snapshot().catalog;
    let own = known.refill(me).filter(|own| own.disk == disk.0);
    let row = merged.refill(me);
    let had_other_disk =
        known.learns_of_other_disk(incoming, me, disk) || row.is_some_and(|row| row.disk != disk.0);
    let is_replacement = had_other_disk || !cx.has_cluster();
    if (had_other_disk || is_replacement && disk != DiskId::VOLATILE)
        && own.is_none_or(|own| own.cause == RefillCause::Late)
    {
        return Some(RefillCause::Loss);
    }
    if let Some(own) = own {
        // The row of an earlier disk, or of this one before it went backwards, has been edited more often.
        let is_displaced =
            row.is_none_or(|row| row.id != own.id && (row.disk != own.disk || !own.is_over()));
        return is_displaced.then_some(own.cause);
    }
    let is_late = !known.has_had_buckets()
        && merged.has_had_buckets()
        && merged.nodes().any(|(node, _)| known.node(node).is_none());
    (is_replacement || is_late).then_some(RefillCause::Late)
}

fn may_own(catalog: &Catalog, node: &NodeId) -> bool {
    catalog.change().is_some_and(|change| {
        member::position(&change.members, node).is_some()
            || std::iter::once(change)
                .chain(change.chain().map(|last| &last.change))
                .any(|change| {
                    member::position(&change.members_before, node).is_some()
                        || change.before.nodes().contains(node)
                })
                && !catalog
                    .departures_of(node)
                    .any(|(_, departure)| departure.version == change.version)
    })
}

fn fresh(
    cx: &mut MembershipContext,
    cause: RefillCause,
    effects: &mut Vec<MembershipEffect>,
) -> Refill {
    effects.push(MembershipEffect::Tell(
        "this node lacks data, and is being refilled from the other replicas; `rejoin cluster members` shows the progress, and the setting `refill_rate_min` limits how far requests slow it down".to_owned(),
    ));
    Refill::finished(cx.roll(), cx.identity().facts.disk.0, cause).begun(cx.identity().partitions)
}

/// Begins a refill of a disk that went backwards.
pub fn begin(cx: &mut MembershipContext, cause: RefillCause, effects: &mut Vec<MembershipEffect>) {
    if cx.has_cluster() && cx.takes_part() {
        let refill = fresh(cx, cause, effects);
        write(cx, refill, effects);
    }
}

/// A node that took itself for a late founder has met the row of its earlier disk.
pub fn on_earlier_disk(cx: &mut MembershipContext, effects: &mut Vec<MembershipEffect>) {
    if cx
        .snapshot()
        .catalog
        .refill(cx.me())
        .is_some_and(|own| own.cause == RefillCause::Late)
    {
        begin(cx, RefillCause::Loss, effects);
    }
}

/// Writes the shards' reports into the row, and ends the refill of the partitions of which nothing is missing.
pub fn advance(
    cx: &mut MembershipContext,
    reports: &BTreeSet<Refilled>,
    effects: &mut Vec<MembershipEffect>,
) {
    let snapshot = cx.snapshot();
    let is_open = snapshot.placement.open_refills().contains_key(cx.me());
    let Some(before) = snapshot.catalog.refill(cx.me()).filter(|_| is_open) else {
        return;
    };
    let partitions = snapshot.placement.partitions();
    let mut refill = before.clone();
    for report in reports {
        refill.fill(partitions, report.partition, report.n);
    }
    // Nodes that have all lost their disks agree that there is no bucket.
    let knows_buckets = snapshot.placement.is_agreed()
        || (snapshot.catalog.has_had_buckets()
            && cx.heard().having(snapshot.hash).next().is_some());
    if knows_buckets {
        let missing = snapshot
            .catalog
            .missing_at(&snapshot.placement, cx.me(), &refill);
        refill.retain(partitions, |partition| missing.contains(&partition));
    }
    refill.is_closed = refill.is_over() && has_caught_up(cx, refill.id, reports);
    if refill.is_over() && !before.is_over() {
        effects.push(MembershipEffect::Tell(
            "this node has been refilled".to_owned(),
        ));
    }
    if refill != *before {
        write(cx, refill, effects);
    }
}

fn has_caught_up(cx: &MembershipContext, id: u64, reports: &BTreeSet<Refilled>) -> bool {
    let snapshot = cx.snapshot();
    let placement = &snapshot.placement;
    let kinds: BTreeSet<_> = snapshot
        .catalog
        .buckets()
        .map(|(_, bucket)| bucket.replicas())
        .collect();
    let is_done = |partition, n| {
        !placement.keeps(partition, n, cx.me())
            || reports.contains(&Refilled {
                id,
                partition,
                n,
                is_complete: true,
            })
    };
    placement.is_agreed()
        && cx.unreachable.is_empty()
        && placement
            .partitions()
            .all()
            .all(|partition| kinds.iter().all(|n| is_done(partition, *n)))
}

/// Lets the owners of lost partitions go on with what they have between them.
pub fn accept_loss(cx: &mut MembershipContext, effects: &mut Vec<MembershipEffect>) {
    let snapshot = cx.snapshot();
    let lost = snapshot.catalog.lost_partitions(&snapshot.placement);
    let mut rows = Vec::new();
    for (node, refill) in snapshot.placement.refills() {
        let missing = snapshot
            .catalog
            .missing_at(&snapshot.placement, node, refill);
        if refill.cause == RefillCause::Loss
            && lost
                .values()
                .flatten()
                .any(|partition| missing.contains(partition))
        {
            let mut accepted = refill.clone();
            accepted.cause = RefillCause::AcceptedLoss;
            rows.push((Subject::Refill(node.clone()), Fact::Refill(accepted)));
            effects.push(MembershipEffect::Warn(format!(
                "an operator has accepted that {node} has lost data which no other node has"
            )));
        }
    }
    if !rows.is_empty() {
        cx.edit(rows, effects)
            .expect("no limit applies to a refill row");
    }
}

fn write(cx: &mut MembershipContext, refill: Refill, effects: &mut Vec<MembershipEffect>) {
    let row = (Subject::Refill(cx.me().clone()), Fact::Refill(refill));
    cx.edit(vec![row], effects)
        .expect("no limit applies to a refill row");
}
