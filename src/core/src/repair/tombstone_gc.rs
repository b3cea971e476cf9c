//! Tombstone garbage collection: proves that a tombstone or an unused actor can be removed (law 9).
//!
//! Not in the paper. The first primary of a partition walks over its records. It asks every node of the cluster twice, at least a
//! horizon apart, whether all that it knows of a key is one and the same object. The horizon is longer than any message sent
//! before the first answer can be in flight, and each attesting node watches the key in between, so after the second round
//! nothing older is left anywhere. Knows nothing of disks.
//!
//! Invariant: a key is released for removal only after all nodes have attested it in both rounds, under one placement.

use crate::limits::links::PROOF_REQUESTS_MAX;
use crate::limits::{
    ATTESTATION_TIMEOUT_MS, KEYS_KNOWN_BYTES_MAX, REAP_BATCH_MAX, REAPS_PENDING_MAX,
};
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::replica::key_table::KeyTable;
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Statistics of tombstone garbage collection since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reaping {
    pub walks_finished: u64,
    pub is_walking: bool,
    /// Keys that are being attested, or that wait for the end of the horizon.
    pub pending: usize,
    /// Keys that every node attested twice.
    pub granted: u64,
    /// Keys that a node did not attest or did not remove.
    pub refused: u64,
}

/// Keys of one partition that pass through the rounds together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReapBatch {
    pub partition: PartitionId,
    /// The latest expiry time in these keys; 0: none of their values expires.
    pub expired_at_ms: u64,
    pub keys: Vec<(Key, u128)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Round {
    First,
    Second,
    Removal,
}

/// A round that is in progress.
#[derive(Debug)]
struct Asked {
    round: Round,
    batch: ReapBatch,
    /// For each key, whether all answers so far have attested it.
    granted: Vec<bool>,
    waiting: BTreeSet<NodeId>,
    until: Millis,
}

/// The scan over the partitions.
#[derive(Debug, Default)]
struct Walk {
    /// 0: only on command.
    interval_ms: u64,
    next_at: Option<Millis>,
    todo: VecDeque<PartitionId>,
    /// Where to continue in the first of them.
    from: Option<Bytes>,
    /// What was found there and fills no batch yet: keys without and with an expiry time.
    gathered: [Option<ReapBatch>; 2],
    seed: u64,
    begun: u64,
}

/// The tombstone garbage collection that one shard coordinates.
#[derive(Debug)]
pub struct Reaper {
    walk: Walk,
    horizon_ms: u64,
    /// The membership change that the attestations belong to; none before the first check.
    change: Option<ChangeId>,
    asked: BTreeMap<RequestId, Asked>,
    /// Batches that wait for the end of the horizon, in the order of their times.
    resting: VecDeque<(Millis, ReapBatch)>,
    pending: KeyTable<()>,
    status: Reaping,
}

impl Reaper {
    /// Scans start at different times on shards with different seeds.
    pub fn new(seed: u64) -> Self {
        Self {
            walk: Walk {
                seed,
                ..Walk::default()
            },
            horizon_ms: 0,
            change: None,
            asked: BTreeMap::new(),
            resting: VecDeque::new(),
            pending: KeyTable::with_room(REAPS_PENDING_MAX, KEYS_KNOWN_BYTES_MAX),
            status: Reaping::default(),
        }
    }

    /// Sets the milliseconds between two scans (0: only on command) and between the two attestation rounds.
    pub fn set(&mut self, now: Millis, interval_ms: u64, horizon_ms: u64) {
        self.walk.interval_ms = interval_ms;
        self.walk.next_at = None;
        self.horizon_ms = horizon_ms.max(1);
        self.walk.arm(now);
    }

    pub fn horizon_ms(&self) -> u64 {
        self.horizon_ms
    }

    pub fn status(&self) -> Reaping {
        Reaping {
            is_walking: !self.walk.todo.is_empty(),
            pending: self.pending.len(),
            ..self.status
        }
    }

    /// Sets the current membership change. Requests made under another one are void, even if both have the same version.
    pub fn set_change(&mut self, change: ChangeId) {
        if self.change != Some(change) {
            self.change = Some(change);
            self.walk.todo.clear();
            self.walk.from = None;
            self.walk.gathered = Default::default();
            self.asked.clear();
            self.resting.clear();
            self.pending.clear();
        }
    }

    /// When the next walk begins; none while one is in progress.
    pub fn next_walk_at(&self) -> Option<Millis> {
        let is_over = self.walk.todo.is_empty();
        self.walk.next_at.filter(|_| is_over)
    }

    /// Whether a walk is to begin.
    pub fn is_due(&self, now: Millis) -> bool {
        self.next_walk_at().is_some_and(|at| at <= now)
    }

    /// Walks over these partitions, from the beginning.
    pub fn begin(&mut self, now: Millis, partitions: impl Iterator<Item = PartitionId>) {
        self.walk.begun += 1;
        self.walk.todo = partitions.collect();
        self.walk.gathered = Default::default();
        self.walk.from = None;
        self.walk.next_at = None;
        self.walk.arm(now);
        if self.walk.todo.is_empty() {
            self.status.walks_finished += 1;
        }
    }

    /// Where to look next; nowhere while too many keys are pending, or too many requests unanswered.
    pub fn place(&self) -> Option<(PartitionId, Option<Bytes>)> {
        let partition = self.walk.todo.front()?;
        let unanswered: usize = self.asked.values().map(|asked| asked.waiting.len()).sum();
        let has_room = !self.pending.is_full() && unanswered < PROOF_REQUESTS_MAX;
        has_room.then(|| (*partition, self.walk.from.clone()))
    }

    /// Advances the scan of the partition to `next`.
    pub fn on_looked(&mut self, next: Option<Bytes>) {
        if next.is_none() {
            self.walk.todo.pop_front();
            self.status.walks_finished += u64::from(self.walk.todo.is_empty());
        }
        self.walk.from = next;
    }

    /// Takes what the last slice had, after `on_looked`, and returns the batches to ask for: full ones, and the rest at the end of
    /// the partition. A batch costs two requests to every node, however few keys it has.
    pub fn gather(&mut self, found: [ReapBatch; 2]) -> Vec<ReapBatch> {
        let mut ready = Vec::new();
        for (gathered, mut batch) in self.walk.gathered.iter_mut().zip(found) {
            if let Some(earlier) = gathered.take() {
                batch.expired_at_ms = batch.expired_at_ms.max(earlier.expired_at_ms);
                batch.keys.splice(..0, earlier.keys);
            }
            while batch.keys.len() >= REAP_BATCH_MAX {
                let keys = batch.keys.drain(..REAP_BATCH_MAX).collect();
                ready.push(ReapBatch { keys, ..batch });
            }
            *gathered = Some(batch).filter(|rest| !rest.keys.is_empty());
            if self.walk.from.is_none() {
                ready.extend(gathered.take());
            }
        }
        ready
    }

    /// Whether a key is already being collected.
    pub fn is_pending(&self, key: &Key) -> bool {
        self.pending.contains(key)
    }

    /// Counts keys that some node could not attest in any case.
    pub fn refuse(&mut self, keys: usize) {
        self.status.refused += keys as u64;
    }

    /// Starts the first attestation round on all nodes.
    pub fn ask(&mut self, now: Millis, request_id: RequestId, batch: ReapBatch, nodes: &[NodeId]) {
        for (key, _) in &batch.keys {
            self.pending.insert(key.clone(), ());
        }
        self.open(now, request_id, Round::First, batch, nodes);
    }

    /// A batch whose horizon has passed; every node has to be asked `again`.
    pub fn rested(&mut self, now: Millis) -> Option<ReapBatch> {
        let (at, _) = self.resting.front()?;
        match *at <= now {
            true => self.resting.pop_front().map(|(_, batch)| batch),
            false => None,
        }
    }

    /// Starts the second attestation round on all nodes.
    pub fn again(
        &mut self,
        now: Millis,
        request_id: RequestId,
        batch: ReapBatch,
        nodes: &[NodeId],
    ) {
        self.open(now, request_id, Round::Second, batch, nodes);
    }

    /// The owners are told to remove a batch that `on_answer` released.
    pub fn remove(
        &mut self,
        now: Millis,
        request_id: RequestId,
        batch: ReapBatch,
        nodes: &[NodeId],
    ) {
        self.open(now, request_id, Round::Removal, batch, nodes);
    }

    fn open(
        &mut self,
        now: Millis,
        request_id: RequestId,
        round: Round,
        batch: ReapBatch,
        nodes: &[NodeId],
    ) {
        let asked = Asked {
            round,
            granted: vec![true; batch.keys.len()],
            batch,
            waiting: nodes.iter().cloned().collect(),
            until: now.after(ATTESTATION_TIMEOUT_MS),
        };
        self.asked.insert(request_id, asked);
    }

    /// Whether an answer is to one of these questions.
    pub fn has_asked(&self, request_id: RequestId) -> bool {
        self.asked.contains_key(&request_id)
    }

    /// Handles an answer or a failure. Returns the keys that can now be removed.
    pub fn on_answer(
        &mut self,
        now: Millis,
        request_id: RequestId,
        from: &NodeId,
        granted: Option<&[bool]>,
    ) -> Option<ReapBatch> {
        let asked = self.asked.get_mut(&request_id)?;
        if !asked.waiting.remove(from) {
            return None;
        }
        match granted.filter(|granted| granted.len() == asked.granted.len()) {
            Some(granted) => {
                let both = asked.granted.iter_mut().zip(granted);
                both.for_each(|(so_far, granted)| *so_far &= granted);
            }
            None => asked.granted.fill(false),
        }
        let is_lost = !asked.granted.contains(&true) && asked.round != Round::Removal;
        if !asked.waiting.is_empty() && !is_lost {
            return None;
        }
        let asked = self.asked.remove(&request_id)?;
        self.end(now, asked)
    }

    /// Treats requests that timed out as refused.
    pub fn on_time(&mut self, now: Millis) {
        let late = self.asked.iter().filter(|(_, asked)| asked.until <= now);
        let late: Vec<RequestId> = late.map(|(request_id, _)| *request_id).collect();
        for request_id in late {
            if let Some(mut asked) = self.asked.remove(&request_id) {
                asked.granted.fill(false);
                self.end(now, asked);
            }
        }
    }

    fn end(&mut self, now: Millis, asked: Asked) -> Option<ReapBatch> {
        let Asked {
            round,
            mut batch,
            granted,
            ..
        } = asked;
        let mut granted = granted.into_iter();
        let pending = &mut self.pending;
        let refused = &mut self.status.refused;
        batch.keys.retain(|(key, _)| {
            let is_granted = granted.next() == Some(true);
            if !is_granted {
                pending.remove(key);
                *refused += 1;
            }
            is_granted
        });
        if batch.keys.is_empty() {
            return None;
        }
        match round {
            Round::First => {
                // An attesting node measures the horizon as well, by a clock that may be a little slower.
                let rest_ms = self.horizon_ms + self.horizon_ms / 256 + 1;
                self.resting.push_back((now.after(rest_ms), batch));
                None
            }
            Round::Second => {
                self.status.granted += batch.keys.len() as u64;
                Some(batch)
            }
            Round::Removal => {
                for (key, _) in &batch.keys {
                    self.pending.remove(key);
                }
                None
            }
        }
    }

    /// When there is something to do; at once while the walk goes on.
    pub fn wakes_at(&self, now: Millis) -> Option<Millis> {
        let walk = match self.walk.todo.is_empty() {
            true => self.next_walk_at(),
            false => self.place().map(|_| now),
        };
        let asked = self.asked.values().map(|asked| asked.until);
        let rested = self.resting.front().map(|(at, _)| *at);
        asked.chain(walk).chain(rested).min()
    }
}

impl Walk {
    /// Sets the time of the next walk if there is none, at random in the second half of the interval.
    fn arm(&mut self, now: Millis) {
        if self.next_at.is_none() && self.interval_ms > 0 {
            let half = self.interval_ms.div_ceil(2);
            let rng = xxh3_64_with_seed(&self.begun.to_be_bytes(), self.seed);
            self.next_at = Some(now.after(half + rng % half));
        }
    }
}
