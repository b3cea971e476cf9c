//! A shard's storage, with reads that do not make the shard wait.
//!
//! Before work begins, a probe tries its reads. What is not in memory becomes a job for the shell, and the work waits. It is probed
//! again when those jobs have ended, and runs once nothing is missing. So the work itself is ordinary code that reads and writes
//! within one step.
//!
//! Invariant: a read returns what the engine would. A probe that forgets something costs time only: that read blocks, and is counted.

mod cache;
mod clocks;
pub mod jobs;
mod loaded;
mod recent;
pub mod waiter;
mod window;

use super::change_journal::read::{FeedItems, FeedRead};
use super::checkpoint::log::{CheckpointLog, LogChange};
use super::layout::is_merge_log;
use super::span_read::{SpanItems, SpanRead};
use super::storage::{Batch, Item, KeyOrder, Mutation, ReadLimit, Storage, StorageError};
use crate::causality::object::ClockHash;
use crate::limits::disk::SICK_AFTER_MS;
use crate::limits::reads::DISK_HUNG_MS;
use crate::names::Millis;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use jobs::{FinishedJob, ReadJob};
use loaded::LoadedData;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use waiter::{DiskWaiter, ReadClass};

/// How a shard reads an engine that may wait for a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadSettings {
    pub cache_bytes: usize,
    /// At least two.
    pub jobs_max: usize,
}

/// An engine, and what is in memory of it. Nobody else may write this shard's records.
#[derive(Debug)]
pub struct ShardDisk<S: ?Sized> {
    /// False for an engine that is in memory itself: all reads then go straight to it.
    is_async: bool,
    loaded: RefCell<LoadedData>,
    blocking_reads: Cell<u64>,
    checkpoints: Option<CheckpointLog>,
    engine: S,
}

impl<S: Storage + ?Sized> ShardDisk<S> {
    pub fn new(engine: S) -> Self
    where
        S: Sized,
    {
        Self {
            is_async: false,
            loaded: RefCell::default(),
            blocking_reads: Cell::default(),
            checkpoints: None,
            engine,
        }
    }

    pub fn read_asynchronously(&mut self, settings: ReadSettings) {
        self.is_async = true;
        self.loaded = LoadedData::new(settings.cache_bytes, settings.jobs_max).into();
    }

    pub fn engine(&self) -> &S {
        &self.engine
    }

    /// Whether all that `probe` reads is in memory until the next step. If not, the waiter is woken when there is more.
    pub fn is_loaded<T>(
        &self,
        waiter: &DiskWaiter,
        class: ReadClass,
        probe: impl FnOnce() -> T,
    ) -> bool {
        if !self.is_async {
            return true;
        }
        if !self.is_loading(waiter) && self.loaded.borrow_mut().begin_probe(waiter, class) {
            probe();
        }
        self.loaded.borrow_mut().end_probe(waiter)
    }

    pub fn is_loading(&self, waiter: &DiskWaiter) -> bool {
        self.loaded.borrow().missing(waiter) > Some(0)
    }

    /// Whether something is being read or kept for a waiter.
    pub fn has_begun(&self, waiter: &DiskWaiter) -> bool {
        self.loaded.borrow().missing(waiter).is_some()
    }

    pub fn held_bytes(&self, waiter: &DiskWaiter) -> usize {
        self.loaded.borrow().held_bytes(waiter)
    }

    pub fn release(&mut self, waiter: &DiskWaiter) {
        self.loaded.get_mut().release(waiter);
    }

    pub fn begin_step(&mut self, now: Millis) {
        self.loaded.get_mut().begin_step(now);
    }

    pub fn next_job(&mut self) -> Option<ReadJob> {
        let loaded = self.loaded.get_mut();
        loaded.jobs.next_job(loaded.now)
    }

    pub fn on_finished(&mut self, job: FinishedJob) {
        self.loaded.get_mut().on_finished(job);
    }

    /// The waiters whose reads have ended since the last call.
    pub fn take_woken(&mut self) -> Vec<DiskWaiter> {
        self.loaded.get_mut().take_woken()
    }

    pub fn on_damage(&mut self, key: &[u8]) {
        self.loaded.get_mut().on_damage(key);
    }

    /// Whether the record under this key is known to have the clock. Reads nothing.
    pub fn has_clock(&self, key: &[u8], clock: ClockHash) -> bool {
        self.loaded.borrow().clocks.contains(key, clock)
    }

    /// The record with this clock must have been read or written just now.
    pub fn remember_clock(&mut self, key: &[u8], clock: ClockHash) {
        self.loaded.get_mut().clocks.insert(key, clock);
    }

    pub fn jobs_running(&self) -> usize {
        self.loaded.borrow().jobs.running()
    }

    /// For how long the oldest read has been running.
    pub fn read_age_ms(&self, now: Millis) -> u64 {
        self.loaded
            .borrow()
            .jobs
            .running_since()
            .map_or(0, |since| now.since(since))
    }

    /// Whether a read has been running for longer than any client waits, and no other has ended meanwhile.
    pub fn is_hung(&self, now: Millis) -> bool {
        self.hangs_at().is_some_and(|at| at <= now)
    }

    /// When the running reads will have taken longer than they would on a healthy disk.
    pub fn stalls_at(&self) -> Option<Millis> {
        let since = self.loaded.borrow().jobs.short_running_since();
        let short = since.map(|since| since.after(SICK_AFTER_MS));
        short.into_iter().chain(self.hangs_at()).min()
    }

    fn hangs_at(&self) -> Option<Millis> {
        let jobs = &self.loaded.borrow().jobs;
        Some(
            jobs.running_since()?
                .max(jobs.finished_at)
                .after(DISK_HUNG_MS),
        )
    }

    pub fn cached_bytes(&self) -> usize {
        self.loaded.borrow().cache.bytes()
    }

    pub fn blocking_reads(&self) -> u64 {
        self.blocking_reads.get()
    }

    pub fn read_span(&self, span: &SpanRead) -> Result<SpanItems, StorageError> {
        self.read(|loaded| loaded.span(span), || span.run(&self.engine))
    }

    pub fn read_feed(&self, feed: &FeedRead) -> Result<FeedItems, StorageError> {
        self.read(|loaded| loaded.feed(feed), || feed.run(&self.engine))
    }

    /// From now on, every batch keeps these checkpoints true.
    pub fn keep_checkpoints(&mut self, log: CheckpointLog) {
        self.checkpoints = Some(log);
    }

    pub fn checkpoints(&self) -> Option<&CheckpointLog> {
        self.checkpoints.as_ref()
    }

    pub fn checkpoints_mut(&mut self) -> Option<&mut CheckpointLog> {
        self.checkpoints.as_mut()
    }

    /// See [`CheckpointLog::replace`].
    pub fn replace_checkpoint(
        &mut self,
        partition: PartitionId,
        content: Option<&[u8]>,
        trims: bool,
    ) -> Result<(), StorageError> {
        let Some(log) = &mut self.checkpoints else {
            return Ok(());
        };
        let (batch, changes) = log.replace(partition, content, trims);
        self.write_logged(batch, changes)
    }

    fn write_logged(
        &mut self,
        batch: Batch,
        changes: Vec<(PartitionId, LogChange)>,
    ) -> Result<(), StorageError> {
        let applied = if batch.changes.is_empty() {
            Ok(())
        } else {
            self.write(batch)
        };
        if let Some(log) = &mut self.checkpoints {
            match &applied {
                Ok(()) => log.on_applied(changes),
                Err(error) => log.on_error(error),
            }
        }
        applied
    }

    fn write(&mut self, batch: Batch) -> Result<(), StorageError> {
        if !self.is_async {
            return self.engine.apply(batch);
        }
        let applied = self.engine.apply(batch.clone());
        let loaded = self.loaded.get_mut();
        for change in &batch.changes {
            let (key, value) = match change {
                Mutation::Put { key, value } => (key, Some(value)),
                Mutation::Delete { key } => (key, None),
            };
            match &applied {
                Ok(()) => loaded.on_write(key, value),
                Err(error) if error.is_in_doubt() => loaded.on_doubt(key),
                Err(_) => {}
            }
        }
        applied
    }

    fn read<T>(
        &self,
        in_memory: impl FnOnce(&mut LoadedData) -> Result<T, StorageError>,
        on_disk: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if self.is_async {
            let mut loaded = self.loaded.borrow_mut();
            match in_memory(&mut loaded) {
                Err(StorageError::NotLoaded) if !loaded.is_probing() => {
                    self.blocking_reads.update(|count| count + 1)
                }
                found => return found,
            }
        }
        on_disk()
    }
}

impl<S: Storage + ?Sized> Storage for ShardDisk<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.read(|loaded| loaded.item(key), || self.engine.get(key))
    }

    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError> {
        self.scan_from(range, KeyOrder::Ascending, ReadLimit::of_items(items_max))
    }

    fn scan_from(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
        limit: ReadLimit,
    ) -> Result<Vec<Item>, StorageError> {
        let in_memory = |loaded: &mut LoadedData| match order {
            KeyOrder::Ascending if is_merge_log(&range) => {
                Ok(limit.take(loaded.log(&range)?.into_iter()))
            }
            KeyOrder::Ascending => loaded.range(range.clone(), limit),
            KeyOrder::Descending => Err(StorageError::NotLoaded), // Only spans are read backwards.
        };
        self.read(in_memory, || {
            self.engine.scan_from(range.clone(), order, limit)
        })
    }

    fn apply(&mut self, mut batch: Batch) -> Result<(), StorageError> {
        let Some(log) = &self.checkpoints else {
            return self.write(batch);
        };
        let changes = log.complete(&mut batch);
        self.write_logged(batch, changes)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.engine.sync()
    }
}
