//! Notices that this node's disk went backwards, and decides what becomes of it (invariant 9).
//!
//! One per node, beside the membership node. It advances the disk's mark, and exchanges ledgers with the other nodes: in every
//! handshake, and whenever the mark has moved. A disk that lost only writes is repaired. One that is older than a tombstone proof
//! talks to nobody, and is set aside once every partition is known to have a newer replica.
//!
//! In a large cluster only its successors hear of a node's writes, marks of proofs are spaced out, and a message has only the marks
//! of its two nodes. A process still shakes hands with all nodes when it starts, so one that remembers is enough.
//!
//! Invariant: an attestation counts only after every node has stored a mark of this disk that was made after it. So any copy of
//! the disk that may hold a value whose tombstone is gone has a lower mark than every node remembers.

use super::gossip::Gossip;
use super::mesh::{is_sparse, successors};
use super::snapshot::Snapshot;
use crate::bucket::Properties;
use crate::limits::disk::{
    MARK_INTERVAL_MS_MIN, MARK_INTERVAL_MS_PER_NODE, SET_ASIDE_DELAY_MS, STALE_REMINDER_MS,
};
use crate::limits::links::{MARK_TICKS_MAX, MARKS_PER_TICK, SUCCESSORS_WATCHED};
use crate::metadata::departure::DiskId;
use crate::metadata::ledger::{Ledger, Mark, Setback};
use crate::names::{Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// For [`RollbackEffect::Witnessed`]: all attestations count.
const ALWAYS: Millis = Millis(u64::MAX);

/// An action for the shell; actions are performed in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RollbackEffect {
    /// Store and sync the ledger, then use it in handshakes.
    Store(Arc<Ledger>),
    Send {
        to: NodeId,
        gossip: Gossip,
    },
    /// Tell the shards that attestations given before this time count.
    Witnessed(Millis),
    /// Log this as an error, and start anti-entropy.
    Repair(String),
    /// Log this as an error, end all streams, and serve nobody until `Release`.
    Hold(String),
    Release,
    /// Move the database aside for this reason, and start again with an empty one.
    SetAside(String),
    /// Stop with this error: the disk has the only copy of some data.
    Refuse(Setback, String),
}

/// What the data folder was when the process started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskAtStart {
    New,
    Known(Ledger),
    /// It has been in a cluster without a ledger, and may have taken part in proofs that nobody remembers.
    Unmarked,
    /// It is lost with the process, so it cannot go backwards.
    Volatile,
}

/// Whether the disk had records of a bucket with one copy when the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnlyCopies {
    None,
    Held,
    /// It had, and an operator has accepted that they lack the latest writes.
    Accepted,
}

/// The sums of the shards' counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskActivity {
    pub writes: u64,
    pub attestations: u64,
}

/// The rollback detection of one node.
#[derive(Debug)]
pub struct RollbackGuard {
    me: NodeId,
    is_volatile: bool,
    only_copies: OnlyCopies,
    ledger: Ledger,
    /// The ledger on the disk; the only one that other nodes see.
    stored: Arc<Ledger>,
    state: State,
    /// The mark of this disk that each node has stored, as far as this process has heard.
    confirmed: BTreeMap<NodeId, Mark>,
    /// Nodes that wait for the stored ledger.
    askers: BTreeSet<NodeId>,
    activity: DiskActivity,
    has_new_writes: bool,
    has_new_attestations: bool,
    writes_marked_at: Option<Millis>,
    /// When `proofs` last grew.
    proofs_marked_at: Millis,
    /// What the shards were last told.
    witnessed: Option<Millis>,
    /// Which part of a large cluster was sent the mark at the last tick.
    turn: usize,
}

#[derive(Debug)]
enum State {
    Sound,
    /// The disk is older than a proof.
    Stale {
        /// The era in which that was found.
        era: u64,
        since: Millis,
        reminded_at: Millis,
        /// Nodes that remember the proof, and still have the disk that this node knows them by.
        newer: BTreeSet<NodeId>,
    },
    /// The process is about to end.
    Ended,
}

impl RollbackGuard {
    pub fn new(me: NodeId, disk: DiskAtStart) -> Self {
        let is_volatile = disk == DiskAtStart::Volatile;
        let has_new_attestations = disk == DiskAtStart::Unmarked;
        let ledger = match disk {
            DiskAtStart::Known(ledger) => ledger,
            DiskAtStart::New | DiskAtStart::Unmarked | DiskAtStart::Volatile => Ledger::default(),
        };
        Self {
            me,
            is_volatile,
            only_copies: OnlyCopies::None,
            stored: Arc::new(ledger.clone()),
            ledger,
            state: State::Sound,
            confirmed: BTreeMap::new(),
            askers: BTreeSet::new(),
            activity: DiskActivity::default(),
            has_new_writes: false,
            has_new_attestations,
            writes_marked_at: None,
            proofs_marked_at: Millis(0),
            witnessed: None,
            turn: 0,
        }
    }

    pub fn holding(self, only_copies: OnlyCopies) -> Self {
        Self {
            only_copies,
            ..self
        }
    }

    /// The ledger for handshakes.
    pub fn stored(&self) -> &Arc<Ledger> {
        &self.stored
    }

    /// Whether the node must neither talk to other nodes nor serve clients.
    pub fn is_held(&self) -> bool {
        !matches!(self.state, State::Sound)
    }

    /// Handles the ledger of another node, from a handshake or from gossip. The caller has checked [`is_trusted`].
    pub fn on_ledger(
        &mut self,
        now: Millis,
        snapshot: &Snapshot,
        peer: &PeerLedger,
        effects: &mut Vec<RollbackEffect>,
    ) {
        let setback = self.ledger.setback(&peer.ledger, &self.me, snapshot.disk);
        match (&self.state, setback) {
            (State::Ended, _) => return,
            (State::Sound, Some(Setback::Writes)) if self.only_copies == OnlyCopies::Held => {
                return self.refuse(Setback::Writes, effects);
            }
            (_, Some(Setback::Proof)) => return self.on_stale(now, snapshot, peer, effects),
            (State::Stale { era, .. }, _) if peer.ledger.era() <= *era => return,
            (State::Stale { .. }, _) => {
                self.state = State::Sound;
                effects.push(RollbackEffect::Release);
            }
            (State::Sound, Some(Setback::Writes)) => {
                effects.push(RollbackEffect::Repair(format!(
                    "this node's disk went backwards: {} remembers a later state of it. No tombstone was removed in between, so it keeps its records, and the other replicas repair it",
                    peer.node
                )));
            }
            (State::Sound, None) => {}
        }
        let era = self.ledger.era();
        self.merge(&peer.ledger, snapshot);
        if self.ledger.era() != era {
            self.confirmed.clear();
            self.proofs_marked_at = Millis(0);
            self.has_new_attestations |= self.activity.attestations > 0;
        }
        if peer.ledger.era() == self.ledger.era() {
            let mark = peer.ledger.mark(&self.me, snapshot.disk);
            self.confirmed.insert(peer.node.clone(), mark);
        }
        if peer.wants_answer {
            self.askers.insert(peer.node.clone());
        }
    }

    /// Call it at the start, and then about once a second while the disk has room. It writes at most once per call.
    pub fn tick(
        &mut self,
        now: Millis,
        snapshot: &Snapshot,
        activity: DiskActivity,
        effects: &mut Vec<RollbackEffect>,
    ) {
        if snapshot.departed(&self.me).is_some() {
            return;
        }
        if self.is_held() {
            return self.tick_held(now, snapshot, effects);
        }
        let peers: Vec<&NodeId> = snapshot
            .placement
            .nodes()
            .iter()
            .filter(|node| **node != self.me)
            .collect();
        self.merge(&Ledger::default(), snapshot);
        if self.is_volatile {
            self.set_witnessed(ALWAYS, effects);
        } else {
            self.advance_mark(now, snapshot, &peers, effects);
        }
        // Only now, so that the mark which covers them is made at a later time than they were.
        self.has_new_attestations |= activity.attestations != self.activity.attestations;
        self.has_new_writes |= activity.writes != self.activity.writes;
        self.activity = activity;
        if self.ledger != *self.stored {
            self.stored = Arc::new(self.ledger.clone());
            effects.push(RollbackEffect::Store(Arc::clone(&self.stored)));
        }
        let own = self.ledger.mark(&self.me, snapshot.disk);
        let mut recipients: BTreeMap<NodeId, bool> = std::mem::take(&mut self.askers)
            .into_iter()
            .map(|node| (node, false))
            .collect();
        let is_sparse = is_sparse(snapshot);
        let turns = peers
            .len()
            .div_ceil(MARKS_PER_TICK)
            .clamp(1, MARK_TICKS_MAX);
        self.turn = (self.turn + 1) % turns;
        for (rank, peer) in successors(snapshot.placement.nodes(), &self.me).enumerate() {
            let follows_writes = !is_sparse || rank < SUCCESSORS_WATCHED;
            let is_current = self.confirmed.get(peer).is_some_and(|known| {
                known.proofs == own.proofs && (known.writes == own.writes || !follows_writes)
            });
            if !is_current && (follows_writes || rank % turns == self.turn) {
                recipients.insert(peer.clone(), true);
            }
        }
        for (to, wants_answer) in recipients {
            effects.push(self.message(to, is_sparse, wants_answer));
        }
    }

    /// Sends every node of a large cluster a message, whether or not a mark has moved.
    pub fn announce(&self, snapshot: &Snapshot, effects: &mut Vec<RollbackEffect>) {
        if is_sparse(snapshot) && !self.is_held() {
            let peers = successors(snapshot.placement.nodes(), &self.me);
            effects.extend(peers.map(|peer| self.message(peer.clone(), true, false)));
        }
    }

    fn message(&self, to: NodeId, is_excerpt: bool, wants_answer: bool) -> RollbackEffect {
        let ledger = if is_excerpt {
            Arc::new(self.stored.excerpt([&self.me, &to]))
        } else {
            Arc::clone(&self.stored)
        };
        let gossip = Gossip::Ledger {
            ledger,
            wants_answer,
        };
        RollbackEffect::Send { to, gossip }
    }

    /// A mark grows only after other nodes have confirmed the last one to this process. Otherwise a restored disk could count
    /// up while it is cut off, and pass the mark that they remember.
    fn advance_mark(
        &mut self,
        now: Millis,
        snapshot: &Snapshot,
        peers: &[&NodeId],
        effects: &mut Vec<RollbackEffect>,
    ) {
        let before = self.ledger.mark(&self.me, snapshot.disk);
        let mut mark = before;
        let all_confirm = peers.iter().all(|peer| {
            let confirmed = self.confirmed.get(*peer);
            confirmed.is_some_and(|confirmed| confirmed.proofs == mark.proofs)
        });
        let to_all_ms = MARK_INTERVAL_MS_MIN.max(MARK_INTERVAL_MS_PER_NODE * peers.len() as u64);
        let (proofs_interval_ms, writes_interval_ms) = if is_sparse(snapshot) {
            (to_all_ms, MARK_INTERVAL_MS_MIN)
        } else {
            (0, to_all_ms)
        };
        if all_confirm {
            self.set_witnessed(self.proofs_marked_at, effects);
            if now.since(self.proofs_marked_at) >= proofs_interval_ms
                && std::mem::take(&mut self.has_new_attestations)
            {
                mark.proofs = mark.proofs.saturating_add(1);
                self.proofs_marked_at = now;
            }
        } else if self.witnessed.is_none_or(|time| time == ALWAYS) {
            self.set_witnessed(Millis(0), effects);
        }
        let is_due = self
            .writes_marked_at
            .is_none_or(|at| now.since(at) >= writes_interval_ms);
        let is_confirmed = self
            .confirmed
            .values()
            .any(|known| known.writes == mark.writes);
        if is_due && is_confirmed && std::mem::take(&mut self.has_new_writes) {
            mark.writes = mark.writes.saturating_add(1);
            self.writes_marked_at = Some(now);
        }
        if mark != before {
            self.ledger.raise(&self.me, snapshot.disk, mark);
        }
    }

    fn refuse(&mut self, setback: Setback, effects: &mut Vec<RollbackEffect>) {
        self.state = State::Ended;
        let reason = "this node's disk went backwards: other nodes remember a later state of it. It holds the only copy of some data, so the node does not go on. Restore a newer copy of the folder, or run `rejoin storage accept-rollback` on it: buckets with one copy then go back to this older state, and all others are refilled from their replicas";
        effects.push(RollbackEffect::Refuse(setback, reason.to_owned()));
    }

    fn set_witnessed(&mut self, time: Millis, effects: &mut Vec<RollbackEffect>) {
        if self.witnessed.replace(time) != Some(time) {
            effects.push(RollbackEffect::Witnessed(time));
        }
    }

    fn merge(&mut self, other: &Ledger, snapshot: &Snapshot) {
        self.ledger.merge(other, |node, disk| {
            snapshot.catalog.departed(node, disk).is_some()
        });
    }

    /// A stale node learns nothing from the ledger: it must not pass for a newer replica with others that were restored too.
    fn on_stale(
        &mut self,
        now: Millis,
        snapshot: &Snapshot,
        peer: &PeerLedger,
        effects: &mut Vec<RollbackEffect>,
    ) {
        if !self.is_held() {
            self.state = State::Stale {
                era: peer.ledger.era(),
                since: now,
                reminded_at: now,
                newer: BTreeSet::new(),
            };
            effects.push(RollbackEffect::Hold(format!(
                "this node's disk went backwards: {} remembers a tombstone proof that it has forgotten, so it may hold deleted keys. It serves nobody, and will set its records aside",
                peer.node
            )));
        }
        // A node with another disk has started empty since, and may not have been refilled yet.
        if let State::Stale { newer, .. } = &mut self.state
            && snapshot
                .catalog
                .node(&peer.node)
                .is_none_or(|known| known.disk == peer.disk)
        {
            newer.insert(peer.node.clone());
        }
    }

    fn tick_held(&mut self, now: Millis, snapshot: &Snapshot, effects: &mut Vec<RollbackEffect>) {
        let State::Stale {
            since,
            reminded_at,
            newer,
            ..
        } = &mut self.state
        else {
            return;
        };
        let is_covered = replica_sets(snapshot, &self.me).all(|replicas| {
            replicas.len() == 1 || replicas.iter().any(|node| newer.contains(node))
        });
        if is_covered && now.since(*since) >= SET_ASIDE_DELAY_MS {
            if self.only_copies != OnlyCopies::None {
                return self.refuse(Setback::Proof, effects);
            }
            self.state = State::Ended;
            let reason =
                "it went backwards, and is older than a tombstone proof that it took part in";
            effects.push(RollbackEffect::SetAside(reason.to_owned()));
        } else if now.since(*reminded_at) >= STALE_REMINDER_MS {
            *reminded_at = now;
            effects.push(RollbackEffect::Hold(
                "this node's disk went backwards, and some of its partitions have no reachable replica that is known to be newer, so it waits. Start the other nodes. If the whole cluster was restored, stop one node, run `rejoin storage accept-rollback --whole-cluster` on its folder, and start it again; in any other case that would bring deleted keys back. To refill this node from the others anyway, move its data folder aside, and keep it".to_owned(),
            ));
        }
    }
}

/// A ledger as another node has sent it.
#[derive(Debug, Clone)]
pub struct PeerLedger {
    pub node: NodeId,
    pub disk: DiskId,
    pub ledger: Arc<Ledger>,
    pub wants_answer: bool,
}

/// Whether the ledger of a peer counts: outsiders change nothing, and a departed disk is already kept out (invariant 13).
pub fn is_trusted(snapshot: &Snapshot, me: &NodeId, peer: &PeerLedger) -> bool {
    peer.node != *me
        && snapshot.is_heard(&peer.node)
        && snapshot.catalog.departed(&peer.node, peer.disk).is_none()
        && snapshot.departed(me).is_none()
}

/// A stored ledger as a handshake shows it: without the disks that have departed, which the guard forgets only at its next tick.
///
/// A process on such a disk must hear of its departure. Its old mark would make it set its records aside, start empty, and take the
/// name from the member that has replaced it.
pub fn ledger_for_handshake(stored: &Ledger, snapshot: &Snapshot) -> Ledger {
    let mut shown = Ledger::default();
    shown.merge(stored, |node, disk| {
        snapshot.catalog.departed(node, disk).is_some()
    });
    shown
}

/// Whether some keys are kept by this node alone: it is the only member, or a bucket has N = 1.
pub fn has_only_copy(snapshot: &Snapshot, me: &NodeId) -> bool {
    snapshot.catalog.change().is_some() && replica_sets(snapshot, me).any(|nodes| nodes.len() == 1)
}

/// For each partition that this node keeps and each N in use, the nodes that keep it.
fn replica_sets(snapshot: &Snapshot, me: &NodeId) -> impl Iterator<Item = Vec<NodeId>> {
    let placement = &snapshot.placement;
    let mut counts: BTreeSet<_> = snapshot
        .catalog
        .buckets()
        .map(|(_, bucket)| bucket.chosen_replicas())
        .collect();
    if counts.is_empty() {
        counts.insert(Properties::default().replicas());
    }
    counts
        .into_iter()
        .flat_map(move |n| {
            let partitions = placement.partitions().all();
            partitions.map(move |partition| placement.primaries(partition, n))
        })
        .filter(move |nodes| nodes.contains(me))
}
