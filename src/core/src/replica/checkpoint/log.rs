//! The stored checkpoints of a shard, and the numbered slots that hold their deltas.
//!
//! A new checkpoint has a new generation, and its deltas overwrite the slots from the first on. So steady writes leave no
//! tombstones in the engine. Every batch of the shard passes through here.
//!
//! Invariant: a batch that changes a partition's records or merge logs has the next delta, or deletes the checkpoint.

use super::delta::Delta;
use crate::causality::dot::Incarnation;
use crate::codec::{Reader, Writer};
use crate::limits::SLICE_ITEMS_MAX;
use crate::limits::checkpoints::{DELTA_BYTES_MIN, DELTA_EXCESS_BYTES_MAX, DELTAS_PER_CHECKPOINT};
use crate::replica::layout::{behind, checkpoint_key, counted_partition, delta_key};
use crate::replica::storage::{Batch, Mutation, Storage, StorageError};
use crate::replica::walk::walk;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// A checkpoint and each of its deltas begin with its generation.
const GENERATION_BYTES: usize = 8;

/// What a shard knows of its stored checkpoints.
#[derive(Debug)]
pub struct CheckpointLog {
    partitions: BTreeMap<PartitionId, PartitionLog>,
    /// Found at the start, and kept current until the buckets are known.
    found: BTreeMap<PartitionId, FoundCheckpoint>,
    /// Partitions whose deltas have exceeded their budget.
    overdue: BTreeSet<PartitionId>,
    incarnation: Incarnation,
    generations: u64,
    /// A batch with an unknown outcome may still appear after a restart, so this process writes no further checkpoint.
    has_failed: bool,
}

/// A checkpoint with all its deltas, in order.
#[derive(Debug)]
pub struct FoundCheckpoint {
    pub content: Bytes,
    deltas: Vec<Bytes>,
}

/// What a batch does to the log once it is applied.
#[derive(Debug)]
pub enum LogChange {
    Appended(Bytes),
    Replaced(Option<Generation>),
    /// So many slots remain.
    Trimmed(u32),
}

/// A valid checkpoint.
#[derive(Debug)]
pub struct Generation {
    id: u64,
    digest: u128,
    deltas: u32,
    delta_bytes: usize,
    budget_bytes: usize,
}

#[derive(Debug, Default)]
struct PartitionLog {
    state: LogState,
    slots: u32,
    /// The slots that were written since the last trim.
    recent_slots: u32,
}

#[derive(Debug, Default)]
enum LogState {
    /// There may be a checkpoint, which has to be deleted.
    #[default]
    Doubted,
    Absent,
    Valid(Generation),
}

impl CheckpointLog {
    pub fn new(incarnation: Incarnation) -> Self {
        Self {
            partitions: BTreeMap::new(),
            found: BTreeMap::new(),
            overdue: BTreeSet::new(),
            incarnation,
            generations: 0,
            has_failed: false,
        }
    }

    /// Reads a partition's checkpoint and slots. After a gap, damage or a failed read, the checkpoint is not used.
    pub fn load(&mut self, storage: &(impl Storage + ?Sized), partition: PartitionId) {
        let mut slots = 0;
        let state = self
            .read(storage, partition, &mut slots)
            .unwrap_or_default();
        self.partitions.insert(
            partition,
            PartitionLog {
                state,
                slots,
                recent_slots: 0,
            },
        );
    }

    pub fn take_found(&mut self) -> BTreeMap<PartitionId, FoundCheckpoint> {
        std::mem::take(&mut self.found)
    }

    pub fn is_valid(&self, partition: PartitionId) -> bool {
        self.generation(partition).is_some()
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub fn next_overdue(&self) -> Option<PartitionId> {
        self.overdue.first().copied()
    }

    /// The checkpoint may be wrong. The next write deletes it.
    pub fn doubt(&mut self, partition: PartitionId) {
        self.set_state(partition, LogState::Doubted);
    }

    pub(super) fn append(&self, batch: &mut Batch, partition: PartitionId, delta: &Delta) {
        if let Some(generation) = self.generation(partition)
            && generation.has_room()
        {
            let mut writer = Writer::with_capacity(96 + delta.key.bytes().len());
            writer.fixed(generation.id);
            delta.write(&mut writer);
            batch.put(delta_key(partition, generation.deltas), writer.finish());
        }
    }

    /// Makes a batch keep the invariant. Its delta, if it has one, is its last change.
    pub fn complete(&self, batch: &mut Batch) -> Vec<(PartitionId, LogChange)> {
        let mut changes: Vec<(PartitionId, LogChange)> = Vec::new();
        for mutation in &batch.changes {
            let (Mutation::Put { key, .. } | Mutation::Delete { key }) = mutation;
            if let Some(partition) = counted_partition(key)
                && !self.is_absent(partition)
                && changes.iter().all(|(known, _)| *known != partition)
            {
                let change = match (self.generation(partition), batch.changes.last()) {
                    (Some(generation), Some(Mutation::Put { key, value }))
                        if *key == delta_key(partition, generation.deltas) =>
                    {
                        LogChange::Appended(value.clone())
                    }
                    _ => LogChange::Replaced(None),
                };
                changes.push((partition, change));
            }
        }
        for (partition, change) in &changes {
            if matches!(change, LogChange::Replaced(None)) {
                batch.delete(checkpoint_key(*partition));
            }
        }
        changes
    }

    /// The batch that replaces or deletes a checkpoint; empty if it is current. `trims` also deletes the slots that have not been
    /// written since the last trim.
    pub fn replace(
        &mut self,
        partition: PartitionId,
        content: Option<&[u8]>,
        trims: bool,
    ) -> (Batch, Vec<(PartitionId, LogChange)>) {
        let mut batch = Batch::default();
        let mut changes = Vec::new();
        match (
            content.filter(|_| !self.has_failed),
            self.generation(partition),
        ) {
            (Some(content), Some(stored))
                if stored.deltas == 0 && stored.digest == xxh3_128(content) => {}
            (Some(content), _) => {
                self.generations += 1;
                let id = xxh3_64(&self.incarnation.0.to_be_bytes()).wrapping_add(self.generations);
                batch.put(
                    checkpoint_key(partition),
                    [&id.to_be_bytes()[..], content].concat().into(),
                );
                changes.push((
                    partition,
                    LogChange::Replaced(Some(Generation::new(id, content))),
                ));
            }
            (None, _) if self.is_absent(partition) => {}
            (None, _) => {
                batch.delete(checkpoint_key(partition));
                changes.push((partition, LogChange::Replaced(None)));
            }
        }
        if trims && let Some(log) = self.partitions.get(&partition) {
            for slot in log.recent_slots..log.slots {
                batch.delete(delta_key(partition, slot));
            }
            changes.push((partition, LogChange::Trimmed(log.recent_slots)));
        }
        (batch, changes)
    }

    pub fn on_applied(&mut self, changes: Vec<(PartitionId, LogChange)>) {
        for (partition, change) in changes {
            match change {
                LogChange::Appended(delta) => self.on_appended(partition, delta),
                LogChange::Replaced(generation) => {
                    self.set_state(
                        partition,
                        generation.map_or(LogState::Absent, LogState::Valid),
                    );
                }
                LogChange::Trimmed(slots) => {
                    let log = self.partitions.entry(partition).or_default();
                    log.slots = slots;
                    log.recent_slots = 0;
                }
            }
        }
    }

    pub fn on_error(&mut self, error: &StorageError) {
        if error.is_in_doubt() {
            self.has_failed = true;
            self.partitions.clear();
            self.found.clear();
            self.overdue.clear();
        }
    }

    fn on_appended(&mut self, partition: PartitionId, delta: Bytes) {
        let log = self.partitions.entry(partition).or_default();
        let LogState::Valid(generation) = &mut log.state else {
            return;
        };
        generation.count(&delta);
        log.slots = log.slots.max(generation.deltas);
        log.recent_slots = log.recent_slots.max(generation.deltas);
        if generation.delta_bytes > generation.budget_bytes {
            self.overdue.insert(partition);
        }
        if let Some(found) = self.found.get_mut(&partition) {
            found.deltas.push(delta);
        }
    }

    /// Also counts the slots, which must be trimmed whatever becomes of the checkpoint.
    fn read(
        &mut self,
        storage: &(impl Storage + ?Sized),
        partition: PartitionId,
        slots: &mut u32,
    ) -> Result<LogState, StorageError> {
        let stored = storage.get(&checkpoint_key(partition));
        let bytes = stored.clone().ok().flatten().unwrap_or_default();
        let mut generation = bytes
            .split_first_chunk::<GENERATION_BYTES>()
            .map(|(id, content)| Generation::new(u64::from_be_bytes(*id), content));
        let mut deltas = Vec::new();
        let mut is_whole = true;
        let mut range = delta_key(partition, 0)..delta_key(partition, u32::MAX);
        let mut is_last = false;
        while !is_last {
            is_last = walk(storage, range.clone(), SLICE_ITEMS_MAX, |place, value| {
                range.start = behind(&place);
                let slot = place
                    .last_chunk::<4>()
                    .map_or(0, |slot| u32::from_be_bytes(*slot));
                // A stray number must not cause billions of deletes.
                *slots = slot
                    .min(slots.saturating_add(SLICE_ITEMS_MAX as u32))
                    .saturating_add(1);
                if let Some(generation) = &mut generation
                    && value.starts_with(&generation.id.to_be_bytes())
                {
                    is_whole &= slot == generation.deltas && generation.has_room();
                    if is_whole {
                        generation.count(&value);
                        deltas.push(value);
                    }
                }
            })?;
        }
        let Some(generation) = generation.filter(|_| is_whole) else {
            return Ok(stored?.map_or(LogState::Absent, |_| LogState::Doubted));
        };
        // A scan skips a damaged item, which may be the last delta.
        if let Err(error) = storage.get(&delta_key(partition, generation.deltas)) {
            *slots = (*slots).max(generation.deltas + 1);
            return Err(error);
        }
        let content = bytes.slice(GENERATION_BYTES..);
        self.found
            .insert(partition, FoundCheckpoint { content, deltas });
        Ok(LogState::Valid(generation))
    }

    fn set_state(&mut self, partition: PartitionId, state: LogState) {
        self.partitions.entry(partition).or_default().state = state;
        self.found.remove(&partition);
        self.overdue.remove(&partition);
    }

    fn generation(&self, partition: PartitionId) -> Option<&Generation> {
        match &self.partitions.get(&partition)?.state {
            LogState::Valid(generation) => Some(generation),
            LogState::Doubted | LogState::Absent => None,
        }
    }

    fn is_absent(&self, partition: PartitionId) -> bool {
        self.partitions
            .get(&partition)
            .is_some_and(|log| matches!(log.state, LogState::Absent))
    }
}

impl FoundCheckpoint {
    /// None if one does not decode.
    pub fn deltas(&self) -> Option<Vec<Delta>> {
        self.deltas
            .iter()
            .map(|bytes| Delta::read(Reader::new(bytes.slice(GENERATION_BYTES..))).ok())
            .collect()
    }
}

impl Generation {
    fn new(id: u64, content: &[u8]) -> Self {
        Self {
            id,
            digest: xxh3_128(content),
            deltas: 0,
            delta_bytes: 0,
            budget_bytes: (content.len() * DELTAS_PER_CHECKPOINT).max(DELTA_BYTES_MIN),
        }
    }

    fn count(&mut self, delta: &[u8]) {
        self.deltas += 1;
        self.delta_bytes += delta.len();
    }

    fn has_room(&self) -> bool {
        self.delta_bytes < self.budget_bytes + DELTA_EXCESS_BYTES_MAX
    }
}
