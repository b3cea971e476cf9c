//! What happens when two nodes with one cluster name were founded with different `members`, or on different disks.
//!
//! Invariant: their catalogs are never merged. A node gives its ring up only if it has never had a bucket or a change, and only for a
//! ring that at least as many members have started with.

use super::context::MembershipContext;
use super::gossip::Reply;
use super::refill;
use super::snapshot::MembershipEffect;
use crate::metadata::catalog::Catalog;
use crate::metadata::origin;
use crate::metadata::row::Subject;
use crate::names::NodeId;
use crate::ring::member;

const ADVICE: &str = "stop the node with the wrong list, move its data folder aside, and start it with the cluster's `members` or `seeds`";

pub(super) fn is_foreign(own: &Catalog, incoming: &Catalog) -> bool {
    own.change()
        .zip(incoming.change())
        .is_some_and(|(own, theirs)| {
            own != theirs
                && own
                    .founding()
                    .zip(theirs.founding())
                    .is_some_and(|(own, theirs)| own != theirs)
        })
}

/// Handles rows of another ring, from a node whose whole catalog has the hash `theirs`.
pub(super) fn on_foreign(
    cx: &mut MembershipContext,
    from: &NodeId,
    incoming: &Catalog,
    theirs: u64,
    effects: &mut Vec<MembershipEffect>,
) {
    let own = &cx.snapshot().catalog;
    if incoming.hash() != theirs || yields(incoming, own) {
        // Only whole catalogs can be weighed.
        let gossip = cx.rows(None, Reply::Nothing);
        return effects.push(MembershipEffect::Send {
            to: from.clone(),
            gossip,
        });
    }
    let is_invited = incoming.change().is_some_and(|change| {
        change.partitions() == Ok(cx.identity().partitions)
            && (cx.snapshot().is_heard(from)
                || member::position(&change.members, cx.me()).is_some())
    });
    let mut adopted = incoming.clone();
    if !is_invited || !yields(own, incoming) {
        return effects.push(MembershipEffect::Stranger(format!(
            "{from} was founded with other `members` than this node, and is ignored; {ADVICE}"
        )));
    }
    if adopted.node(cx.me()).is_none() {
        adopted.add(&own.only(&[Subject::Node(cx.me().clone())]));
    }
    effects.push(MembershipEffect::Warn(format!(
        "the `members` of this node's configuration are not those that the cluster was founded with; it takes the ring of {from}"
    )));
    refill::on_merge(cx, incoming, &mut adopted, effects);
    cx.restart_journal();
    cx.adopt(adopted, effects);
}

/// Whether rows of the same ring may be merged, from a node whose whole catalog has the hash `theirs`. Streams are checked when they
/// open, but a node that was empty then may have taken a side since.
pub(super) fn accepts(
    cx: &MembershipContext,
    from: &NodeId,
    incoming: &Catalog,
    theirs: u64,
    effects: &mut Vec<MembershipEffect>,
) -> bool {
    let own = &cx.snapshot().catalog;
    if !origin::is_doubtful(own, incoming) {
        return true;
    }
    if incoming.hash() != theirs {
        effects.push(MembershipEffect::Send {
            to: from.clone(),
            gossip: cx.rows(None, Reply::Rows),
        });
        return false;
    }
    origin::check_whole(own, incoming)
        .map_err(|why| {
            effects.push(MembershipEffect::Stranger(format!(
                "{from} is ignored: it and this node {why}"
            )))
        })
        .is_ok()
}

fn yields(one: &Catalog, other: &Catalog) -> bool {
    let is_unused =
        !one.has_had_buckets() && one.change().is_some_and(|change| change.version == 1);
    let weight = |catalog: &Catalog, rival| {
        (
            started(catalog),
            catalog.has_had_buckets(),
            catalog.has_later_change(rival),
        )
    };
    is_unused && weight(one, other) < weight(other, one)
}

/// The members that have been heard of.
fn started(catalog: &Catalog) -> usize {
    let members = catalog
        .change()
        .into_iter()
        .flat_map(|change| &change.members);
    members
        .filter(|member| catalog.node(&member.id).is_some())
        .count()
}
