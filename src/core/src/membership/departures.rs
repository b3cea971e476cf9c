//! Completes departures: which nodes have left and are ignored, and how a node that left starts over (4.8.1, law 9).
//!
//! A node that leaves alive hands over its remaining data (misplaced replicas, hints), says that it is done, and its folder gets
//! a new disk id: only then does tombstone collection resume, and the node may join again. A node that stays silent is given up
//! by most of the members. A node that was removed or replaced has departed as soon as its change is over.
//!
//! A node that loses its disk while it leaves is not silent, so it ends that departure itself. Its new disk may have accepted
//! writes before it heard of the change: it therefore leaves like the lost one, and completes both departures once it is empty.
//!
//! Invariant: a node with a departed disk is sent the member list, and nothing that it sends is accepted.

use super::context::MembershipContext;
use super::failures::Failures;
use super::gossip::Reply;
use super::open_departures::complete;
use super::snapshot::{MembershipEffect, Snapshot};
use crate::limits::{DRAINING_SILENCE_MS, GOSSIP_INTERVAL_MS};
use crate::metadata::catalog::Catalog;
use crate::metadata::departure::DiskId;
use crate::metadata::row::{Fact, Subject};
use crate::names::{Millis, NodeId};
use std::collections::BTreeMap;

/// The end of this node's own departure, and the departed disks that came back.
#[derive(Debug, Default)]
pub struct Departures {
    /// Departed disks that were reported as having returned, and when each was last answered.
    returned: BTreeMap<(NodeId, DiskId), Millis>,
    /// This node has left the cluster alive in this life of the process, and holds nothing of it any more.
    is_done: bool,
}

impl Departures {
    /// This node has left, and holds neither copies nor hints: its folder starts over with a new disk id.
    pub fn on_empty(&mut self, cx: &mut MembershipContext, effects: &mut Vec<MembershipEffect>) {
        if !has_left(cx) {
            return;
        }
        let (me, disk) = (cx.me().clone(), cx.identity().facts.disk);
        let mut catalog = Catalog::clone(&cx.snapshot().catalog);
        let Some(departure) = catalog.departure(&me, disk) else {
            return;
        };
        let was_draining = !departure.is_complete;
        let mut subjects = vec![
            Subject::Node(me.clone()),
            Subject::Departure(me.clone(), disk),
        ];
        complete(&mut catalog, &me, |open, _| open == disk);
        // During a pause the operator may still bring an earlier disk back.
        if !catalog.policy().paused {
            subjects.extend(complete(&mut catalog, &me, |_, _| true));
        }
        cx.renew_disk();
        let wants_to_join = catalog.node(&me).is_some_and(|facts| facts.wants_to_join);
        let mut facts = cx.identity().facts.clone();
        facts.wants_to_join = wants_to_join;
        if let Err(error) = catalog.edit(subjects[0].clone(), Fact::Node(facts), me) {
            return effects.push(MembershipEffect::Tell(format!(
                "cannot announce that the data folder was reset: {error}"
            )));
        }
        effects.push(MembershipEffect::Rename(cx.identity().facts.disk));
        cx.adopt(catalog, effects);
        cx.tell_neighbours(&subjects, effects);
        effects.push(MembershipEffect::Tell(
            "this node has left the cluster and no longer holds any of its data; it can join again"
                .to_owned(),
        ));
        // A node that was given up, and whose folder was empty when it came back, was started to join.
        self.is_done = was_draining && !wants_to_join;
    }

    /// The process of a node that left alive is needed until a member knows that all is handed over, and that one tells
    /// the others. A node that is to join again meanwhile goes on.
    pub fn tell_end(&mut self, cx: &MembershipContext, effects: &mut Vec<MembershipEffect>) {
        let Snapshot {
            placement, hash, ..
        } = &**cx.snapshot();
        if !self.is_done {
            return;
        }
        let knows = |node: &NodeId| cx.heard().has(node, *hash);
        if placement.nodes().contains(cx.me()) {
            self.is_done = false;
        } else if placement.nodes().iter().any(knows) {
            self.is_done = false;
            effects.push(MembershipEffect::Left);
        }
    }

    /// Handles gossip from a departed disk: informs the sender of its departure and ignores the message.
    pub fn on_departed(
        &mut self,
        cx: &MembershipContext,
        from: NodeId,
        disk: DiskId,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let catalog = &cx.snapshot().catalog;
        let Some(departure) = catalog.departed(&from, disk) else {
            return;
        };
        // A departed node that does not know this one refuses each answer, and each refusal would be answered again.
        let answered = self.returned.get(&(from.clone(), disk));
        if answered.is_some_and(|at| cx.now().monotonic.since(*at) < GOSSIP_INTERVAL_MS) {
            return;
        }
        let how = catalog.departure_cause(&from, departure);
        let progress = catalog.progress().into_keys().map(Subject::Progress);
        let mut subjects: Vec<Subject> = progress.collect();
        subjects.extend([
            Subject::Change,
            Subject::Overruled,
            Subject::Departure(from.clone(), disk),
            // A member on an earlier folder must learn that its membership belongs to a later one (`Catalog::departed`).
            Subject::Node(from.clone()),
        ]);
        let gossip = cx.rows(Some(&subjects), Reply::Nothing);
        let to = from.clone();
        effects.push(MembershipEffect::Send { to, gossip });
        if self
            .returned
            .insert((from.clone(), disk), cx.now().monotonic)
            .is_none()
        {
            effects.push(MembershipEffect::Warn(format!(
                "{from} left the cluster by {how} and is back with its old data (disk {disk}): it \
                 is ignored until it rejoins with an empty data folder"
            )));
        }
    }
}

/// Whether this node has left and still has to hand over what it holds, or has departed with it.
pub fn has_left(cx: &MembershipContext) -> bool {
    let (me, snapshot) = (cx.me(), cx.snapshot());
    let departure = snapshot.catalog.departure(me, cx.identity().facts.disk);
    departure.is_some_and(|departure| {
        let is_in_ring = snapshot.placement.nodes().contains(me);
        !is_in_ring || (departure.is_complete && snapshot.departed(me).is_some())
    })
}

pub fn is_draining(cx: &MembershipContext) -> bool {
    let (me, snapshot) = (cx.me(), cx.snapshot());
    let departure = snapshot.catalog.departure(me, cx.identity().facts.disk);
    has_left(cx) && departure.is_some_and(|departure| !departure.is_complete)
}

/// Gives up departing nodes that most members cannot reach; they will hand off nothing more.
pub fn give_up_silent_leavers(
    cx: &mut MembershipContext,
    failures: &mut Failures,
    effects: &mut Vec<MembershipEffect>,
) {
    let silent = failures.silent_leavers(cx);
    let me = cx.me().clone();
    if silent.is_empty() || cx.snapshot().catalog.policy().paused {
        return;
    }
    failures.on_opinion(cx, me, failures.own_opinion(cx));
    let mut catalog = Catalog::clone(&cx.snapshot().catalog);
    let members = catalog.change().map_or(0, |change| change.members.len());
    let mut told = Vec::new();
    for (node, _) in silent {
        let observers =
            failures
                .opinions()
                .observers(&node, DRAINING_SILENCE_MS, cx.now().monotonic);
        let placement = &cx.snapshot().placement;
        let observers = observers.into_iter();
        let count = observers
            .filter(|observer| placement.members().iter().any(|m| m.id == **observer))
            .count();
        if 2 * count <= members {
            continue;
        }
        told.extend(complete(&mut catalog, &node, |_, _| true));
        effects.push(MembershipEffect::Warn(format!(
                "{node} left the cluster and has not been heard of since; what it had not handed over stays with it"
            )));
    }
    if !told.is_empty() {
        cx.adopt(catalog, effects);
        cx.tell_neighbours(&told, effects);
    }
}
