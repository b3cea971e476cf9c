//! Merges the rows that another node sent, as far as that node is trusted.
//!
//! Invariant: a node that is known to have left changes no row but its own (law 13).

use super::context::MembershipContext;
use super::introduction::settle_rival_disks;
use super::refill;
use super::snapshot::{MembershipEffect, Snapshot, placement_of};
use crate::limits::OPINION_LIFE_MS;
use crate::metadata::catalog::Catalog;
use crate::metadata::row::Subject;
use crate::names::NodeId;
use std::sync::Arc;

/// Merges rows of a node whose whole catalog has the hash `theirs`. Returns whether the catalog changed.
pub fn merge(
    cx: &mut MembershipContext,
    from: &NodeId,
    incoming: Catalog,
    theirs: u64,
    effects: &mut Vec<MembershipEffect>,
) -> bool {
    let (mut incoming, beyond) = incoming.within_reach_of(&cx.snapshot().catalog);
    if let Some(subject) = beyond.first() {
        effects.push(MembershipEffect::Stranger(format!(
            "an update of {subject} from {from} was rejected: its edit count is implausibly \
                 high"
        )));
    }
    if is_ahead_of_buckets(&cx.snapshot().catalog, &incoming, theirs) {
        return false;
    }
    note_rival_disks(cx, &mut incoming);
    settle_rival_disks(cx, &incoming, effects);
    let catalog = Arc::clone(&cx.snapshot().catalog);
    let overruled = catalog.overruled_edits(&incoming, cx.me());
    let yielded = yielded(cx, from, &incoming, theirs);
    let merged = match yielded {
        Some(yielded) => {
            cx.restart_journal();
            Ok(Some(yielded).filter(|yielded| *yielded != *catalog))
        }
        None => catalog.merged(&incoming),
    };
    if let Err(error) = &merged {
        let what = format!("metadata rows from {from} were not merged: {error}");
        effects.push(MembershipEffect::Stranger(what));
    }
    let Ok(Some(mut catalog)) = merged else {
        return false;
    };
    for (subject, by) in overruled {
        let what = format!(
            "the edit of {subject} that was made here was overruled by one that {by} made \
                     at the same time; check the result and edit it again"
        );
        effects.push(MembershipEffect::Overruled(what));
    }
    refill::on_merge(cx, &incoming, &mut catalog, effects);
    cx.adopt(catalog, effects);
    true
}

/// Whether an excerpt brings a change to a node that has yet to hear of the buckets. It would find nothing to transfer, and say so.
fn is_ahead_of_buckets(known: &Catalog, incoming: &Catalog, theirs: u64) -> bool {
    !known.has_had_buckets()
        && !incoming.has_had_buckets()
        && incoming.fact(&Subject::FirstDisks).is_some()
        && incoming.has_later_change(known)
        && incoming.hash() != theirs
}

/// Of two rows of a node that were edited equally often, the merge may drop that of its earlier disk, and with it the only sign that
/// the node has lost data.
fn note_rival_disks(cx: &MembershipContext, incoming: &mut Catalog) {
    let snapshot = cx.snapshot();
    let known = &snapshot.catalog;
    for node in [known.rival_disks(incoming), incoming.rival_disks(known)].concat() {
        if known.refill(&node).is_none()
            && snapshot.is_heard(cx.me())
            && snapshot.placement.nodes().contains(&node)
        {
            incoming.note_rival_disks(node);
        }
    }
}

/// The rows accepted from a non-participating node: normally only its rows about itself.
///
/// All rows are accepted if this node may be the outdated one: they show the sender, which has presented the token, as a
/// member under a later change. That claim is trusted if the token alone would make it a member, or if all known nodes have
/// been silent for a while. A node known here to have left is never trusted to be back: the members will report that.
pub fn rows_of_outsider(cx: &MembershipContext, from: &NodeId, incoming: Catalog) -> Catalog {
    let Snapshot {
        catalog, placement, ..
    } = &**cx.snapshot();
    let members = incoming.change().map_or(&[][..], |change| &change.members);
    let is_member = members.iter().any(|member| member.id == *from);
    let is_later = is_member && incoming.has_later_change(catalog);
    let policy = catalog.policy();
    let joins_freely = policy.auto_join && !policy.paused;
    let may_be_back = !placement.has_departed(from) && (joins_freely || is_cut_off(cx));
    match is_later && may_be_back {
        true => incoming,
        false => {
            // With a disk of its own that has left: it brings nothing back.
            incoming.said_by(from, catalog)
        }
    }
}

/// If the members do not accept this node's edits: a member's catalog to replace the local one, keeping only this node's rows
/// about itself. Merged catalogs would differ for ever in the rows that the members reject. None: merge as usual.
fn yielded(
    cx: &MembershipContext,
    from: &NodeId,
    incoming: &Catalog,
    theirs: u64,
) -> Option<Catalog> {
    let Snapshot {
        catalog, placement, ..
    } = &**cx.snapshot();
    let me = cx.me();
    let is_of_member = placement.nodes().binary_search(from).is_ok();
    if cx.snapshot().is_heard(me) || !is_of_member || incoming.hash() != theirs {
        return None;
    }
    // An earlier change is accepted if this node is outside the cluster under it too: disks may have lost the later one, and
    // the members accept it only from each other. A catalog in which this node takes part, under an earlier change or with
    // less progress of the same one, may be out of date.
    if !incoming.has_later_change(catalog) && would_be_heard(cx, incoming) {
        return None;
    }
    let mut yielded = incoming.clone();
    yielded.merge(catalog.said_by(me, incoming)).ok()?;
    // Whatever the members accept, a disk never forgets that it has departed.
    let own = Subject::Departure(me.clone(), cx.identity().facts.disk);
    yielded.merge(catalog.only(&[own])).ok()?;
    Some(yielded)
}

/// Whether this node's messages would be accepted under another catalog.
fn would_be_heard(cx: &MembershipContext, catalog: &Catalog) -> bool {
    let placement = Arc::new(placement_of(catalog, cx.identity(), None, cx.memo()));
    let snapshot = Snapshot::of(catalog.clone(), placement, cx.identity().facts.disk);
    snapshot.is_heard(cx.me())
}

/// Whether all other participating nodes have been silent for the lifetime of an opinion.
fn is_cut_off(cx: &MembershipContext) -> bool {
    let now = cx.now().monotonic;
    let is_heard = |node: &NodeId| node != cx.me() && cx.heard().is_recent(node, now);
    cx.heard().running_ms(now) > OPINION_LIFE_MS
        && !cx.snapshot().placement.nodes().iter().any(is_heard)
}
