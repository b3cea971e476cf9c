//! Completes departures: which nodes have left and are ignored, and how a node that left starts over (4.8.1, law 9).
//!
//! A node that leaves alive hands over its remaining data (misplaced replicas, hints), says that it is done, and its folder gets
//! a new disk id: only then does tombstone collection resume, and the node may join again. A node that stays silent is given up
//! by most of the members. A node that was removed or replaced has departed as soon as its change is over.
//!
//! Invariant: a node with a departed disk is sent the member list, and nothing that it sends is accepted.

use super::gossip::Reply;
use super::node::MembershipNode;
use super::opinions::Suspicion;
use super::snapshot::{MembershipEffect, Snapshot};
use crate::limits::{DRAINING_SILENCE_MS, GOSSIP_INTERVAL_MS};
use crate::metadata::catalog::Catalog;
use crate::metadata::departure::{Departure, DiskId};
use crate::metadata::row::{Fact, Subject};
use crate::names::{NodeId, Now};
use crate::ring::placement::Placement;

impl MembershipNode {
    /// Whether this node has left and still has to hand over what it holds, or has departed with it.
    pub fn has_left(&self) -> bool {
        let (me, snapshot) = (&self.identity.me, &self.snapshot);
        let departure = snapshot.catalog.departure(me, self.identity.facts.disk);
        departure.is_some_and(|departure| {
            let is_in_ring = snapshot.placement.nodes().contains(me);
            !is_in_ring || (departure.is_complete && snapshot.departed(me).is_some())
        })
    }

    pub(super) fn is_draining(&self) -> bool {
        let (me, snapshot) = (&self.identity.me, &self.snapshot);
        let departure = snapshot.catalog.departure(me, self.identity.facts.disk);
        self.has_left() && departure.is_some_and(|departure| !departure.is_complete)
    }

    /// This node has left, and holds neither copies nor hints: its folder starts over with a new disk id.
    pub fn on_empty(&mut self, now: Now, effects: &mut Vec<MembershipEffect>) {
        if !self.has_left() {
            return;
        }
        self.now = now;
        let (me, disk) = (self.identity.me.clone(), self.identity.facts.disk);
        let mut catalog = Catalog::clone(&self.snapshot.catalog);
        let Some(departure) = catalog.departure(&me, disk).cloned() else {
            return;
        };
        let was_draining = !departure.is_complete;
        let is_complete = true;
        let departure = Departure {
            is_complete,
            ..departure
        };
        catalog.note_departure(me.clone(), disk, departure);
        self.identity.facts.disk = self.another_disk();
        self.member_under = None;
        let wants_to_join = catalog.node(&me).is_some_and(|facts| facts.wants_to_join);
        let mut facts = self.identity.facts.clone();
        facts.wants_to_join = wants_to_join;
        let subjects = [
            Subject::Node(me.clone()),
            Subject::Departure(me.clone(), disk),
        ];
        if let Err(error) = catalog.edit(subjects[0].clone(), Fact::Node(facts), me) {
            return effects.push(MembershipEffect::Tell(format!(
                "cannot announce that the data folder was reset: {error}"
            )));
        }
        effects.push(MembershipEffect::Rename(self.identity.facts.disk));
        self.adopt(catalog, effects);
        self.tell_everybody(&subjects, effects);
        effects.push(MembershipEffect::Tell(
            "this node has left the cluster and no longer holds any of its data; it can join again"
                .to_owned(),
        ));
        // A node that was given up, and whose folder was empty when it came back, was started to join.
        self.is_done = was_draining && !wants_to_join;
    }

    /// The process of a node that left alive is needed until a member knows that all is handed over, and that one tells
    /// the others. A node that is to join again meanwhile goes on.
    pub(super) fn tell_end(&mut self, effects: &mut Vec<MembershipEffect>) {
        let Snapshot {
            placement, hash, ..
        } = &*self.snapshot;
        if !self.is_done {
            return;
        }
        let knows =
            |node: &NodeId| matches!(self.heard.get(node), Some((theirs, _)) if theirs == hash);
        if placement.nodes().contains(&self.identity.me) {
            self.is_done = false;
        } else if placement.nodes().iter().any(knows) {
            self.is_done = false;
            effects.push(MembershipEffect::Left);
        }
    }

    fn another_disk(&mut self) -> DiskId {
        loop {
            let disk = DiskId(self.roll());
            if disk != DiskId::default() {
                return disk;
            }
        }
    }

    /// Handles gossip from a departed disk: informs the sender of its departure and ignores the message.
    pub fn on_departed(
        &mut self,
        now: Now,
        from: NodeId,
        disk: DiskId,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.now = now;
        let catalog = &self.snapshot.catalog;
        let Some(departure) = catalog.departed(&from, disk) else {
            return;
        };
        // A departed node that does not know this one refuses each answer, and each refusal would be answered again.
        let answered = self.returned.get(&(from.clone(), disk));
        if answered.is_some_and(|at| now.monotonic.since(*at) < GOSSIP_INTERVAL_MS) {
            return;
        }
        let how = departure.to_string();
        let progress = catalog.progress().into_keys().map(Subject::Progress);
        let mut subjects: Vec<Subject> = progress.collect();
        subjects.extend([
            Subject::Change,
            Subject::Overruled,
            Subject::Departure(from.clone(), disk),
            // A member on an earlier folder must learn that its membership belongs to a later one (`Catalog::departed`).
            Subject::Node(from.clone()),
        ]);
        let gossip = self.rows(Some(&subjects), Reply::Nothing);
        let to = from.clone();
        effects.push(MembershipEffect::Send { to, gossip });
        if self
            .returned
            .insert((from.clone(), disk), now.monotonic)
            .is_none()
        {
            effects.push(MembershipEffect::Warn(format!(
                "{from} left the cluster by {how} and is back with its old data (disk {disk}): it \
                 is ignored until it rejoins with an empty data folder"
            )));
        }
    }

    /// A node records that its earlier disk has departed when it meets that disk's row. If the row of its new disk wins a tie, it
    /// would never meet it: so whoever is about to drop the earlier row sends it to that node.
    pub(super) fn settle_rival_disks(
        &mut self,
        incoming: &Catalog,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let me = self.identity.me.clone();
        let catalog = &self.snapshot.catalog;
        for to in incoming.rival_disks(catalog) {
            if to != me {
                let gossip = self.rows(Some(&[Subject::Node(to.clone())]), Reply::Nothing);
                effects.push(MembershipEffect::Send { to, gossip });
            }
        }
        let disk = self.identity.facts.disk;
        if !catalog.rival_disks(incoming).contains(&me) || self.snapshot.departed(&me).is_some() {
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
        if let Err(error) = self.edit(self.now, rows, effects) {
            effects.push(MembershipEffect::Tell(format!(
                "this node cannot record that its earlier disk has departed: {error}"
            )));
        }
    }

    /// Records the nodes that left by a completed change, and this node if others saw it leave with an earlier disk.
    pub(super) fn note_departures(&mut self, catalog: &mut Catalog, placement: &Placement) -> bool {
        let mut is_changed = catalog.note_departures(placement);
        let (me, disk) = (self.identity.me.clone(), self.identity.facts.disk);
        if placement.nodes().contains(&me) {
            self.member_under = catalog.change().map(|change| change.version);
            return is_changed;
        }
        // The node left after it took part with this disk; a member of an overruled change has not left by any change.
        let later = |departure: &Departure| {
            self.member_under
                .is_some_and(|version| departure.version > version)
        };
        let missed = catalog
            .departures_of(&me)
            .find(|(_, departure)| departure.is_complete && later(departure))
            .map(|(_, departure)| departure.clone());
        if let Some(departure) = missed.filter(|_| placement.is_settled())
            && catalog.departure(&me, disk).is_none()
        {
            catalog.note_departure(me, disk, departure);
            is_changed = true;
        }
        is_changed
    }

    pub(super) fn tell_departure(&self, effects: &mut Vec<MembershipEffect>) {
        if let Some(departure) = self.snapshot.departed(&self.identity.me) {
            effects.push(MembershipEffect::Warn(format!(
                "this node left the cluster by {departure}: it hands over nothing and answers nobody, and its data is kept. `rejoin cluster departed` lists what it holds; to merge that into the cluster, `rejoin backup create` here and `rejoin backup restore` at a member; to join again, start this node with an empty data folder"
            )));
        }
    }

    /// A node that has left, and is started again, does not come back by itself.
    pub(super) fn tell_outside(&self, effects: &mut Vec<MembershipEffect>) {
        let (me, snapshot) = (&self.identity.me, &self.snapshot);
        let departures = snapshot.catalog.departures_of(me);
        let last = departures.max_by_key(|(_, departure)| departure.version);
        if let Some((_, departure)) = last
            && self.has_cluster()
            && !snapshot.placement.nodes().contains(me)
        {
            effects.push(MembershipEffect::Tell(format!(
                "this node left the cluster by {departure}, and waits to be let in again: `rejoin cluster join {me}` at a member"
            )));
        }
    }

    /// Nodes that left alive, still had to hand something over when they were last heard of, and are silent.
    pub(super) fn silent_leavers(&self) -> Vec<Suspicion> {
        let now = self.now.monotonic;
        let draining = self.snapshot.catalog.draining_nodes().into_iter();
        let others = draining.filter(|node| *node != self.identity.me);
        let silent = others.map(|node| {
            let heard = self.heard.get(&node).map_or(self.since, |(_, at)| *at);
            let silent_ms = now.since(heard.max(self.since));
            (node, silent_ms)
        });
        silent
            .filter(|(_, silent_ms)| *silent_ms >= DRAINING_SILENCE_MS)
            .collect()
    }

    /// Gives up departing nodes that most members cannot reach; they will hand off nothing more.
    pub(super) fn give_up_silent_leavers(&mut self, effects: &mut Vec<MembershipEffect>) {
        let silent = self.silent_leavers();
        let me = self.identity.me.clone();
        if silent.is_empty() || self.snapshot.catalog.policy().paused {
            return;
        }
        let mine = self.suspects.iter().map(|(node, ms)| (node.clone(), *ms));
        let all: Vec<Suspicion> = mine.chain(silent.iter().cloned()).collect();
        self.opinions.note(me, all, self.now.monotonic);
        let mut catalog = Catalog::clone(&self.snapshot.catalog);
        let members = catalog.change().map_or(0, |change| change.members.len());
        let mut told = Vec::new();
        for (node, _) in silent {
            let observers = self
                .opinions
                .observers(&node, DRAINING_SILENCE_MS, self.now.monotonic);
            let placement = &self.snapshot.placement;
            let observers = observers.into_iter();
            let count = observers
                .filter(|observer| placement.members().iter().any(|m| m.id == **observer))
                .count();
            if 2 * count <= members {
                continue;
            }
            let departures = catalog.departures_of(&node);
            let open: Vec<(DiskId, Departure)> = departures
                .filter(|(_, departure)| !departure.is_complete)
                .map(|(disk, departure)| (disk, departure.clone()))
                .collect();
            for (disk, departure) in open {
                let is_complete = true;
                let departure = Departure {
                    is_complete,
                    ..departure
                };
                catalog.note_departure(node.clone(), disk, departure);
                told.push(Subject::Departure(node.clone(), disk));
            }
            effects.push(MembershipEffect::Warn(format!(
                "{node} left the cluster and has not been heard of since; what it had not handed over stays with it"
            )));
        }
        if !told.is_empty() {
            self.adopt(catalog, effects);
            self.tell_everybody(&told, effects);
        }
    }
}
