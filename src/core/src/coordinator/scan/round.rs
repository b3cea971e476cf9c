//! One round of a scan: reads the first keys of a span from R replicas of each partition, and syncs their objects key by key.
//!
//! Each partition has its own quorum, counted as for a get (Dynamo 4.5, 4.6). Where all is calm only R replicas are asked, and
//! only one of them for objects; the others send hashes. Repairs nothing and asks no resolver.
//!
//! Invariant: every replica that counts has reported all that it holds up to the last key of the result, tombstones included. So
//! no key is skipped, and a stale value meets the tombstone that covers it.

use super::query::ScanAnswer;
use crate::causality::object::{ClockHash, Object};
use crate::coordinator::quorum::{QuorumState, WaitRound};
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::replica_slot::{ReplicaRequest, Standing};
use crate::coordinator::request::GetError;
use crate::names::{Millis, NodeId};
use crate::replica::key_span::ScanSpan;
use crate::replica::span_read::{HeldCopy, SpanItems, SpanPart};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// A round in flight.
#[derive(Debug)]
pub struct ScanRound {
    span: ScanSpan,
    /// The partitions that have no quorum yet.
    open: BTreeMap<PartitionId, PartQuorum>,
    /// What the router has yet to ask each node.
    unsent: BTreeMap<NodeId, Vec<SpanPart>>,
    keys: BTreeMap<Bytes, GatheredKey>,
    /// The earliest key at which a replica stopped before the end of the span.
    frontier: Option<Bytes>,
    received_bytes: usize,
    wait: WaitRound,
    /// When the replicas beyond the quorum are asked; none: they have been.
    hedge_until: Option<Millis>,
    allows_partial: bool,
    is_partial: bool,
}

/// What a round has found.
#[derive(Debug, Default)]
pub struct RoundKeys {
    /// The first keys of the span in its order, deleted ones included.
    pub objects: VecDeque<(Bytes, Object)>,
    /// Whether the span has no other keys.
    pub is_last: bool,
    /// The replicas differ in the next key, so hashes will not do for it.
    pub needs_objects: bool,
    /// A partition was closed without its quorum.
    pub is_partial: bool,
}

/// The quorum of one partition.
#[derive(Debug)]
struct PartQuorum {
    tracker: QuorumTracker,
    /// Asked, and not heard from.
    awaited: Vec<NodeId>,
    held_back: Vec<ReplicaRequest>,
}

#[derive(Debug, Default)]
struct GatheredKey {
    object: Option<Object>,
    hashes: Vec<ClockHash>,
}

impl ScanRound {
    pub fn new(span: ScanSpan, wait: WaitRound, hedge_until: Millis, allows_partial: bool) -> Self {
        Self {
            span,
            open: BTreeMap::new(),
            unsent: BTreeMap::new(),
            keys: BTreeMap::new(),
            frontier: None,
            received_bytes: 0,
            wait,
            hedge_until: Some(hedge_until),
            allows_partial,
            is_partial: false,
        }
    }

    /// Asks all replicas of a partition for their objects.
    pub fn ask_all(&mut self, partition: PartitionId, tracker: QuorumTracker) {
        let requests = tracker.replica_requests();
        self.open_part(partition, tracker, Vec::new());
        self.ask(partition, requests, true);
    }

    /// Asks as few replicas as the quorum needs: `me` first, for the objects, and the others in turns by `turn`.
    pub fn ask_few(
        &mut self,
        partition: PartitionId,
        tracker: QuorumTracker,
        me: &NodeId,
        turn: usize,
    ) {
        let needed = tracker.needed();
        let mut requests = tracker.replica_requests();
        let count = requests.len();
        requests.rotate_left(turn % count.max(1));
        requests.sort_by_key(|request| request.to != *me);
        let quorum = usize::from(needed.answers.max(needed.primaries));
        let held_back = requests.split_off(quorum.min(count));
        let for_hashes = requests.split_off(requests.len().min(1));
        self.open_part(partition, tracker, held_back);
        self.ask(partition, requests, true);
        self.ask(partition, for_hashes, false);
    }

    fn open_part(
        &mut self,
        partition: PartitionId,
        tracker: QuorumTracker,
        held_back: Vec<ReplicaRequest>,
    ) {
        let quorum = PartQuorum {
            tracker,
            awaited: Vec::new(),
            held_back,
        };
        self.open.insert(partition, quorum);
    }

    fn ask(
        &mut self,
        partition: PartitionId,
        requests: impl IntoIterator<Item = ReplicaRequest>,
        with_objects: bool,
    ) {
        let Some(quorum) = self.open.get_mut(&partition) else {
            return;
        };
        for ReplicaRequest { to, hint_for } in requests {
            quorum.awaited.push(to.clone());
            self.unsent.entry(to).or_default().push(SpanPart {
                partition,
                hint_for,
                with_objects,
            });
        }
    }

    /// The partitions that the router must ask each node for.
    pub fn take_unsent(&mut self) -> BTreeMap<NodeId, Vec<SpanPart>> {
        std::mem::take(&mut self.unsent)
    }

    pub fn on_answer(&mut self, from: &NodeId, answer: ScanAnswer) {
        if !self.is_sound(&answer.found) {
            return self.on_failure(from, false);
        }
        let mut counts = false;
        for part in answer.parts {
            let Some(quorum) = self.open.get_mut(&part.partition) else {
                continue;
            };
            if !quorum.take_awaited(from) {
                continue; // The network delivered it twice.
            }
            counts |= part.is_read;
            if part.is_read && part.standing == Standing::Asked {
                // Only a primary can know all keys.
                quorum.tracker.on_answer(from, false);
                self.review(part.partition);
            } else if part.is_read && part.standing.is_as_asked() {
                quorum.tracker.on_read(from, part.standing, false);
                self.widen(part.partition, None);
            } else {
                let tracker = &mut quorum.tracker;
                let (_, request) = tracker.on_released(from, part.standing, part.is_read);
                self.widen(part.partition, request);
            }
        }
        if counts {
            self.gather(answer.found);
        }
    }

    /// A node will not answer for any partition.
    pub fn on_failure(&mut self, from: &NodeId, is_overloaded: bool) {
        for partition in self.partitions(|quorum| quorum.awaited.contains(from)) {
            let Some(quorum) = self.open.get_mut(&partition) else {
                continue;
            };
            quorum.take_awaited(from);
            let (_, request) = if is_overloaded {
                quorum.tracker.on_overloaded(from)
            } else {
                quorum.tracker.on_failure(from)
            };
            self.widen(partition, request);
        }
    }

    /// A node has fallen silent. It may still answer, but the replicas that were held back are asked too.
    pub fn on_doubt(&mut self, peer: &NodeId) {
        let waits = |it: &PartQuorum| !it.held_back.is_empty() && it.awaited.contains(peer);
        for partition in self.partitions(waits) {
            self.widen(partition, None);
        }
    }

    /// Handles the first contact with an awaited peer.
    pub fn on_met(&mut self, peer: &NodeId) {
        self.update_trackers(|tracker| Vec::from_iter(tracker.on_met(peer)));
    }

    /// Stops waiting for the first contact with a peer.
    pub fn on_given_up(&mut self, peer: &NodeId) {
        self.update_trackers(|tracker| {
            tracker.on_given_up(peer);
            Vec::new()
        });
    }

    /// When `on_timer` is due; none if only the deadline is left to wait for.
    pub fn wakes_at(&self) -> Option<Millis> {
        let matters = |quorum: &PartQuorum| quorum.tracker.is_worth_waking() || quorum.is_short();
        let round = self.open.values().any(matters).then(|| self.wait.ends_at());
        self.hedge_until.into_iter().chain(round).min()
    }

    /// Handles the end of the hedge or of a wait round. Returns the nodes that have been silent for a whole round.
    pub fn on_timer(&mut self, now: Millis) -> Result<Vec<NodeId>, GetError> {
        if self.hedge_until.take().is_some() {
            let held_back = self.partitions(|quorum| !quorum.held_back.is_empty());
            if !held_back.is_empty() {
                self.wait.restart(now);
            }
            for partition in held_back {
                self.widen(partition, None);
            }
        }
        if now < self.wait.ends_at() {
            return Ok(Vec::new());
        }
        for partition in self.partitions(PartQuorum::is_short) {
            self.close_if_partial(partition);
        }
        if let Some(quorum) = self.open.values().find(|quorum| quorum.is_short()) {
            return Err(GetError::too_few(&quorum.tracker));
        }
        self.wait.restart(now);
        let trackers = self.open.values().map(|quorum| &quorum.tracker);
        let mut silent: Vec<NodeId> = trackers.flat_map(QuorumTracker::silent).collect();
        silent.sort();
        silent.dedup();
        self.update_trackers(QuorumTracker::on_late);
        Ok(silent)
    }

    /// The error of a round that is still open at the client's deadline.
    pub fn deadline_error(&self) -> GetError {
        let short = self.open.values().find(|quorum| quorum.is_short());
        match (short, self.open.values().next()) {
            (Some(quorum), _) => GetError::too_few(&quorum.tracker),
            (None, Some(quorum)) => GetError::deadline(&quorum.tracker),
            (None, None) => GetError::NoAnswer,
        }
    }

    /// The result, once every partition has its quorum or one cannot get it.
    pub fn take_outcome(&mut self) -> Option<Result<RoundKeys, GetError>> {
        if self.open.is_empty() {
            return Some(Ok(self.conclude()));
        }
        // Silent replicas get one wait round, because the error tells the client how many have answered.
        let is_lost = |quorum: &&PartQuorum| quorum.is_short() && quorum.tracker.is_complete();
        let lost = self.open.values().find(is_lost)?;
        Some(Err(GetError::too_few(&lost.tracker)))
    }

    /// The bytes of the answers so far.
    pub fn received_bytes(&self) -> usize {
        self.received_bytes
    }

    fn partitions(&self, test: impl Fn(&PartQuorum) -> bool) -> Vec<PartitionId> {
        let open = self.open.iter().filter(|(_, quorum)| test(quorum));
        open.map(|(partition, _)| *partition).collect()
    }

    fn update_trackers(&mut self, update: impl Fn(&mut QuorumTracker) -> Vec<ReplicaRequest>) {
        for partition in self.partitions(|_| true) {
            if let Some(quorum) = self.open.get_mut(&partition) {
                let requests = update(&mut quorum.tracker);
                self.review(partition);
                self.ask(partition, requests, true);
            }
        }
    }

    /// After a setback in a partition, asks the replicas that were held back, and perhaps a fallback.
    fn widen(&mut self, partition: PartitionId, fallback: Option<ReplicaRequest>) {
        self.review(partition);
        if let Some(quorum) = self.open.get_mut(&partition) {
            let held_back = std::mem::take(&mut quorum.held_back);
            self.ask(partition, held_back.into_iter().chain(fallback), true);
        }
    }

    /// Acts on the verdict of a partition.
    fn review(&mut self, partition: PartitionId) {
        let Some(PartQuorum { tracker, .. }) = self.open.get_mut(&partition) else {
            return;
        };
        match tracker.verdict() {
            QuorumState::Reached => drop(self.open.remove(&partition)),
            QuorumState::Pending => {
                let requests = tracker.take_further_requests();
                self.ask(partition, requests, true);
            }
            QuorumState::Impossible if tracker.is_complete() => self.close_if_partial(partition),
            QuorumState::Impossible => {}
        }
    }

    /// An overloaded replica has its keys, so that is an error to retry.
    fn close_if_partial(&mut self, partition: PartitionId) {
        if self.allows_partial && !self.open[&partition].tracker.was_turned_away() {
            self.open.remove(&partition);
            self.is_partial = true;
        }
    }

    /// An answer that named no end, or keys out of order, would make a scan leave keys out or never end.
    fn is_sound(&self, found: &SpanItems) -> bool {
        let is_before = |a: &Bytes, b: &Bytes| self.span.order.compare(a, b).is_lt();
        found.items.is_sorted_by(|(a, _), (b, _)| is_before(a, b))
            && found.items.iter().all(|(key, _)| self.span.contains(key))
            && !(found.more && found.items.is_empty())
    }

    fn is_beyond_frontier(&self, key: &Bytes) -> bool {
        let frontier = self.frontier.as_ref();
        frontier.is_some_and(|frontier| self.span.order.compare(key, frontier).is_gt())
    }

    fn gather(&mut self, found: SpanItems) {
        self.received_bytes += found.size_bytes();
        if let Some((last, _)) = found.items.last()
            && found.more
            && !self.is_beyond_frontier(last)
        {
            self.frontier = Some(last.clone());
        }
        for (key, copy) in found.items {
            if self.is_beyond_frontier(&key) {
                break;
            }
            let gathered = self.keys.entry(key).or_default();
            match (copy, &mut gathered.object) {
                (HeldCopy::Hash(hash), _) => gathered.hashes.push(hash),
                (HeldCopy::Object(object), Some(known)) => known.sync(object),
                (HeldCopy::Object(object), unknown) => *unknown = Some(object),
            }
        }
    }

    fn conclude(&mut self) -> RoundKeys {
        let mut found = RoundKeys::default();
        let keys = std::mem::take(&mut self.keys);
        for (key, gathered) in self.span.order.arrange(keys.into_iter()) {
            if self.is_beyond_frontier(&key) {
                break;
            }
            let Some(object) = gathered.into_object() else {
                found.needs_objects = true;
                break;
            };
            found.objects.push_back((key, object));
        }
        found.is_partial = self.is_partial;
        found.is_last = self.frontier.is_none() && !found.needs_objects;
        found
    }
}

impl PartQuorum {
    /// Whether the node was awaited. It no longer is.
    fn take_awaited(&mut self, node: &NodeId) -> bool {
        let before = self.awaited.len();
        self.awaited.retain(|awaited| awaited != node);
        self.awaited.len() < before
    }

    /// Whether too few can answer.
    fn is_short(&self) -> bool {
        self.tracker.verdict() == QuorumState::Impossible
    }
}

impl GatheredKey {
    /// The synced object; none if a replica holds something else, of which it sent only the hash.
    fn into_object(self) -> Option<Object> {
        let object = self.object?;
        if self.hashes.is_empty() {
            return Some(object);
        }
        let own = object.clock_hash();
        self.hashes
            .iter()
            .all(|hash| *hash == own)
            .then_some(object)
    }
}
