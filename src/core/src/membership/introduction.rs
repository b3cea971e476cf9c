//! This node's own row: its addresses, and which of its disks is the current one.
//!
//! Invariant: only a node itself records that one of its disks took the place of another.

use super::context::MembershipContext;
use super::gossip::Reply;
use super::refill;
use super::snapshot::MembershipEffect;
use crate::metadata::catalog::{Catalog, EditError};
use crate::metadata::facts::NodeFacts;
use crate::metadata::row::{Fact, Subject};

/// Publishes this node's current address if the catalog has a different one.
pub fn introduce(
    cx: &mut MembershipContext,
    effects: &mut Vec<MembershipEffect>,
) -> Result<(), EditError> {
    if cx.snapshot().departed(cx.me()).is_some() {
        cx.tell_departure(effects);
        return Ok(());
    }
    tell_outside(cx, effects);
    let mine = NodeFacts {
        wants_to_join: false,
        ..cx.identity().facts.clone()
    };
    let known = cx.snapshot().catalog.node(cx.me());
    let is_known = known.is_some_and(|known| {
        NodeFacts {
            wants_to_join: false,
            ..known.clone()
        } == mine
    });
    if is_known || !cx.has_cluster() {
        return Ok(());
    }
    let me = cx.me();
    let catalog = &cx.snapshot().catalog;
    let replaced = catalog.replaced_disk(me, catalog.disk(me), mine.disk);
    let mut rows: Vec<(Subject, Fact)> = replaced.into_iter().collect();
    // A newcomer that is restarted with a corrected zone or address goes on waiting.
    let wants_to_join = known.is_some_and(|known| known.wants_to_join)
        && !cx.snapshot().placement.nodes().contains(me);
    let mine = NodeFacts {
        wants_to_join,
        ..mine
    };
    rows.push((Subject::Node(me.clone()), Fact::Node(mine)));
    cx.edit(rows, effects)
}

/// The row of a node that had this name, or this one before it lost its disk, may have been edited more often.
pub fn introduce_again(
    cx: &mut MembershipContext,
    effects: &mut Vec<MembershipEffect>,
) -> Result<(), EditError> {
    let facts = cx.snapshot().catalog.node(cx.me());
    let is_other = facts.is_some_and(|known| {
        let mine = &cx.identity().facts;
        known.disk != mine.disk || known.peer_address != mine.peer_address
    });
    match is_other && cx.snapshot().departed(cx.me()).is_none() {
        true => introduce(cx, effects),
        false => Ok(()),
    }
}

/// A node records that its earlier disk has departed when it meets that disk's row. If the row of its new disk wins a tie, it
/// would never meet it: so whoever is about to drop the earlier row sends it to that node.
pub fn settle_rival_disks(
    cx: &mut MembershipContext,
    incoming: &Catalog,
    effects: &mut Vec<MembershipEffect>,
) {
    let me = cx.me().clone();
    let catalog = &cx.snapshot().catalog;
    for to in incoming.rival_disks(catalog) {
        if to != me {
            let gossip = cx.rows(Some(&[Subject::Node(to.clone())]), Reply::Nothing);
            effects.push(MembershipEffect::Send { to, gossip });
        }
    }
    let disk = cx.identity().facts.disk;
    if !catalog.rival_disks(incoming).contains(&me) || cx.snapshot().departed(&me).is_some() {
        return;
    }
    let Some(facts) = catalog.node(&me).filter(|facts| facts.disk == disk) else {
        return;
    };
    let earlier = incoming.disk(&me);
    if incoming.departure(&me, disk).is_some() || incoming.departure(&me, earlier).is_some() {
        return;
    }
    let Some(replaced) = catalog.replaced_disk(&me, earlier, disk) else {
        return;
    };
    let rows = vec![replaced, (Subject::Node(me), Fact::Node(facts.clone()))];
    if let Err(error) = cx.edit(rows, effects) {
        effects.push(MembershipEffect::Tell(format!(
            "this node cannot record that its earlier disk has departed: {error}"
        )));
    }
    refill::on_earlier_disk(cx, effects);
}

/// A node that has left, and is started again, does not come back by itself.
fn tell_outside(cx: &MembershipContext, effects: &mut Vec<MembershipEffect>) {
    let (me, snapshot) = (cx.me(), cx.snapshot());
    let departures = snapshot.catalog.departures_of(me);
    let last = departures.max_by_key(|(_, departure)| departure.version);
    if let Some((_, departure)) = last
        && cx.has_cluster()
        && !snapshot.placement.nodes().contains(me)
    {
        let departure = snapshot.catalog.departure_cause(me, departure);
        effects.push(MembershipEffect::Tell(format!(
                "this node left the cluster by {departure}, and waits to be let in again: `rejoin cluster join {me}` at a member"
            )));
    }
}
