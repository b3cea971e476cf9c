//! A watcher of one bucket: its position in each shard log, and its next item.
//!
//! Not in the paper. Reads at the pace of its client.
//!
//! Invariant: the watcher receives every change of its bucket after its position, or `Resync` in place of it.

use super::shard_log::{Notifier, ShardLog};
use bytes::Bytes;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::names::BucketId;
use rejoin_core::replica::change::KeyChange;
use rejoin_wire::watch::{Position, WatchItem};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, watch};

/// The number of changes to other keys after which a watcher is sent its position.
pub const PASSED_MAX: usize = 1024;

/// A bucket as its watcher knows it.
pub struct Watched {
    pub bucket: BucketId,
    pub reading: ReadPolicy,
}

/// A watcher of one bucket.
pub struct Watcher {
    watched: Watched,
    /// Only keys that begin with it are watched.
    prefix: Bytes,
    cursors: Vec<Cursor>,
    /// The cursor that is looked at next.
    turn: usize,
    notifier: watch::Receiver<Notifier>,
    /// The watcher has not been sent its position yet.
    is_new: bool,
    must_resync: bool,
    /// Changes to other keys since the last item was sent.
    passed: usize,
    _place: OwnedSemaphorePermit,
}

struct Cursor {
    tail: Arc<ShardLog>,
    /// The number of changes in the shard log that the cursor has passed.
    count: u64,
    taken: VecDeque<Arc<KeyChange>>,
}

impl Cursor {
    /// False: the next changes are no longer held, and the cursor has moved to the end.
    fn fill(&mut self) -> bool {
        match self.tail.after(self.count) {
            Ok(changes) => self.taken = changes,
            Err(count) => {
                self.count = count;
                return false;
            }
        }
        true
    }
}

impl Watcher {
    /// A watcher that starts at `position` in these shard logs, or from now.
    pub fn new(
        watched: Watched,
        position: Option<&Position>,
        tails: &[Arc<ShardLog>],
        notifier: watch::Receiver<Notifier>,
        place: OwnedSemaphorePermit,
    ) -> Self {
        let mut must_resync =
            position.is_some_and(|position| position.reading != Some(watched.reading));
        let mut cursors = Vec::new();
        for tail in tails {
            let known = position.and_then(|position| count_of(position, tail.life));
            let count = known.filter(|count| *count <= tail.count());
            must_resync |= position.is_some() && count.is_none();
            cursors.push(Cursor {
                count: count.unwrap_or_else(|| tail.count()),
                tail: Arc::clone(tail),
                taken: VecDeque::new(),
            });
        }
        Self {
            watched,
            prefix: Bytes::new(),
            cursors,
            turn: 0,
            notifier,
            is_new: true,
            must_resync,
            passed: 0,
            _place: place,
        }
    }

    /// Watches only the keys that begin with `prefix`.
    pub fn with_prefix(self, prefix: Bytes) -> Self {
        Self { prefix, ..self }
    }

    /// The next item, and the watcher's position after it. `None`: the node is going down.
    pub async fn next(&mut self) -> Option<(WatchItem, Position)> {
        loop {
            if self.notifier.borrow_and_update().is_closed {
                return None;
            }
            if let Some(told) = self.look() {
                self.passed = 0;
                return Some((told, self.position()));
            }
            self.notifier.changed().await.ok()?;
        }
    }

    /// Sets the bucket's read policy. If it has changed, readers see other values although nothing was written.
    pub fn is_read(&mut self, reading: ReadPolicy) {
        self.must_resync |= reading != self.watched.reading;
        self.watched.reading = reading;
    }

    pub(super) fn position(&self) -> Position {
        let cursors = self.cursors.iter();
        let counts = cursors.map(|cursor| (cursor.tail.life, cursor.count));
        Position {
            reading: Some(self.watched.reading),
            counts: counts.collect(),
        }
    }

    /// The next item, if one is ready.
    pub(super) fn look(&mut self) -> Option<WatchItem> {
        if std::mem::take(&mut self.must_resync) {
            self.is_new = false;
            return Some(WatchItem::Resync);
        }
        if std::mem::take(&mut self.is_new) {
            return Some(WatchItem::Reached);
        }
        for _ in 0..self.cursors.len() {
            let told = self.look_at_shard();
            if told.is_some() {
                return told;
            }
            self.next_shard();
        }
        None
    }

    /// A busy shard must not keep a quiet one waiting until its changes are gone.
    fn next_shard(&mut self) {
        self.turn = (self.turn + 1) % self.cursors.len();
    }

    fn look_at_shard(&mut self) -> Option<WatchItem> {
        let cursor = &mut self.cursors[self.turn];
        loop {
            if cursor.taken.is_empty() && !cursor.fill() {
                return Some(WatchItem::Resync);
            }
            // None: it has caught up with this shard.
            let change = cursor.taken.pop_front()?;
            cursor.count += 1;
            if change.key.bucket() == self.watched.bucket.stored()
                && change.key.bytes().starts_with(&self.prefix)
            {
                if cursor.taken.is_empty() {
                    self.next_shard();
                }
                return Some(WatchItem::Changed(KeyChange::clone(&change)));
            }
            self.passed += 1;
            if self.passed >= PASSED_MAX {
                self.next_shard();
                return Some(WatchItem::Reached);
            }
        }
    }
}

fn count_of(position: &Position, life: u64) -> Option<u64> {
    let mut counts = position.counts.iter().filter(|(named, _)| *named == life);
    counts.next().map(|(_, count)| *count)
}
