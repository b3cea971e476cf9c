//! Tracks the local keys in conflict, and schedules their background merges (Dynamo 4.4, 6.5).
//!
//! Fed by every write of this node's copies, and once after the start by a walk over what is stored. Merges nothing and knows no
//! policy: the caller reports the result for each key.
//!
//! Invariant: a key without writes is retried at growing intervals, and a key that is no longer in conflict is not retried.
//! Keys that stay in conflict take no room from those that have not been tried.

use super::conflict_walk::ConflictWalk;
use crate::limits::{
    CONFLICTS_KNOWN_MAX, CONVERGE_QUIET_MS_DEFAULT, CONVERGE_RETRY_MS, CONVERGE_RETRY_MS_MAX,
    CONVERGE_WINDOW, KEYS_KNOWN_BYTES_MAX,
};
use crate::names::{BucketName, Key, Millis};
use crate::replica::conflicts::ConflictPage;
use crate::replica::key_table::KeyTable;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

/// Statistics of background merges since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Converged {
    /// The known local keys that have several values.
    pub open: u64,
    /// Merges that were stored.
    pub merged: u64,
    /// Attempts that stored nothing: the plugin failed or kept the siblings, or the key had changed.
    pub failed: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// To be checked at this time.
    Due(Millis),
    UnderWay,
}

#[derive(Debug, Clone, Copy)]
struct Conflict {
    state: State,
    failures: u32,
}

/// The keys in conflict of one kind.
#[derive(Debug)]
struct Tracked<V> {
    table: KeyTable<V>,
    /// Some did not fit: another walk finds them.
    is_overfull: bool,
}

impl<V> Tracked<V> {
    fn new() -> Self {
        Self {
            table: KeyTable::with_room(CONFLICTS_KNOWN_MAX, KEYS_KNOWN_BYTES_MAX),
            is_overfull: false,
        }
    }

    /// Returns whether there was room.
    fn admit(&mut self, key: &Key, value: V) -> bool {
        if self.table.is_full() {
            self.is_overfull = true;
            return false;
        }
        self.table.insert(key.clone(), value);
        true
    }

    fn wants_walk(&self) -> bool {
        self.is_overfull && self.table.is_half_empty()
    }
}

/// The conflicts of one shard. A key is in one table at most.
#[derive(Debug)]
pub struct Convergence {
    /// 0: nothing is merged in the background.
    quiet_ms: u64,
    /// Keys that have not been tried since their last write. Each leaves this table after one attempt.
    untried: Tracked<Conflict>,
    /// Keys whose merge stored nothing, or is another node's job.
    postponed: Tracked<Conflict>,
    /// Keys whose bucket does not merge. They are only counted, until the bucket table changes.
    parked: Tracked<()>,
    due: BTreeSet<(Millis, Key)>,
    under_way: usize,
    walk: ConflictWalk,
    /// Nothing is begun before then.
    held_until: Millis,
    merged: u64,
    failed: u64,
}

impl Default for Convergence {
    fn default() -> Self {
        Self {
            quiet_ms: CONVERGE_QUIET_MS_DEFAULT,
            untried: Tracked::new(),
            postponed: Tracked::new(),
            parked: Tracked::new(),
            due: BTreeSet::new(),
            under_way: 0,
            walk: ConflictWalk::default(),
            held_until: Millis(0),
            merged: 0,
            failed: 0,
        }
    }
}

impl Convergence {
    /// How long a key has to be left alone first; 0: nothing is merged.
    pub fn set_quiet_ms(&mut self, quiet_ms: u64) {
        self.quiet_ms = quiet_ms;
    }

    pub fn status(&self) -> Converged {
        let scheduled = self.untried.table.len() + self.postponed.table.len();
        Converged {
            open: (scheduled + self.parked.table.len()) as u64,
            merged: self.merged,
            failed: self.failed,
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.untried
            .table
            .keys()
            .chain(self.postponed.table.keys())
            .chain(self.parked.table.keys())
    }

    /// Whether `keys` has all conflicts.
    pub fn is_complete(&self) -> bool {
        self.walk.is_over() && !self.is_overfull()
    }

    /// The same for one partition.
    pub fn is_complete_for(&self, partition: PartitionId) -> bool {
        !self.walk.awaits(partition) && !self.is_overfull()
    }

    fn is_overfull(&self) -> bool {
        self.untried.is_overfull || self.postponed.is_overfull || self.parked.is_overfull
    }

    /// Takes all conflicts of a partition from its checkpoint, before the first walk reads anything.
    pub fn restore_partition(
        &mut self,
        now: Millis,
        partition: PartitionId,
        keys: &BTreeSet<Key>,
        merges: impl Fn(&Key) -> bool,
    ) {
        self.walk.skip(partition);
        for key in keys {
            self.forget(key);
            self.admit(now, key, merges(key));
        }
    }

    /// Adds a partition to the walk.
    pub fn walk_again(&mut self, partition: PartitionId) {
        self.walk.include(partition);
    }

    /// Takes all conflicts from an earlier process, in place of the first walk.
    pub fn restore(&mut self, now: Millis, keys: Vec<Key>, merges: impl Fn(&Key) -> bool) {
        self.begin_walk(std::iter::empty());
        self.on_walked(now, ConflictPage { keys, next: None }, merges);
    }

    /// Keys in conflict, by bucket.
    pub fn by_bucket(&self) -> BTreeMap<BucketName, u64> {
        let mut counts = BTreeMap::new();
        for key in self.keys() {
            *counts.entry(key.bucket().clone()).or_insert(0) += 1;
        }
        counts
    }

    /// Records the number of values in a replica that changed. `merges` tells whether a key's bucket merges.
    pub fn note(&mut self, now: Millis, key: &Key, values: usize, merges: impl Fn(&Key) -> bool) {
        self.forget(key);
        if values > 1 {
            self.admit(now, key, merges(key));
        }
    }

    /// The buckets have changed: schedules the parked keys that merge now, and asks for a walk if some keys are not tracked.
    pub fn rearm(&mut self, now: Millis, merges: impl Fn(&Key) -> bool) {
        let keys = self.parked.table.keys().filter(|key| merges(key));
        for key in keys.cloned().collect::<Vec<_>>() {
            self.parked.table.remove(&key);
            self.admit(now, &key, true);
        }
        self.untried.is_overfull |= self.parked.is_overfull || self.postponed.is_overfull;
    }

    /// Adds a key that is in no table.
    fn admit(&mut self, now: Millis, key: &Key, merges: bool) {
        let at = now.after(self.quiet_ms);
        let state = State::Due(at);
        if !merges {
            self.parked.admit(key, ());
        } else if self.untried.admit(key, Conflict { state, failures: 0 }) {
            self.due.insert((at, key.clone()));
        }
    }

    fn scheduled(&mut self, key: &Key) -> Option<&mut Conflict> {
        let untried = self.untried.table.get_mut(key);
        untried.or_else(|| self.postponed.table.get_mut(key))
    }

    fn forget(&mut self, key: &Key) -> bool {
        self.parked.table.remove(key);
        let untried = self.untried.table.remove(key);
        let Some(conflict) = untried.or_else(|| self.postponed.table.remove(key)) else {
            return false;
        };
        match conflict.state {
            State::Due(at) => {
                self.due.remove(&(at, key.clone()));
            }
            State::UnderWay => self.under_way -= 1,
        }
        true
    }

    fn postpone(&mut self, key: &Key, at: Millis, failures: u32) {
        let state = State::Due(at);
        if self.forget(key) && self.postponed.admit(key, Conflict { state, failures }) {
            self.due.insert((at, key.clone()));
        }
    }

    /// Nothing is begun before then: background work has to wait.
    pub fn hold(&mut self, until: Millis) {
        self.held_until = until;
    }

    /// Returns a key that is due, and marks it as in progress.
    pub fn next(&mut self, now: Millis) -> Option<Key> {
        if self.wakes_at()? > now {
            return None;
        }
        let (_, key) = self.due.pop_first()?;
        if let Some(conflict) = self.scheduled(&key) {
            conflict.state = State::UnderWay;
            self.under_way += 1;
        }
        Some(key)
    }

    /// Another node is currently responsible for the merge; the key is checked again later.
    pub fn leave(&mut self, now: Millis, key: &Key) {
        let pause_ms = self.quiet_ms.max(CONVERGE_RETRY_MS);
        self.postpone(key, now.after(pause_ms), 0);
    }

    /// Its bucket merges nothing.
    pub fn park(&mut self, key: &Key) {
        self.forget(key);
        self.parked.admit(key, ());
    }

    /// Drops a key that has only one distinct value.
    pub fn drop(&mut self, key: &Key) {
        self.forget(key);
    }

    /// A merge was stored. `note` reports the new state.
    pub fn on_merged(&mut self) {
        self.merged += 1;
    }

    /// The merge stored nothing; the retry delay grows.
    pub fn on_failed(&mut self, now: Millis, key: &Key) {
        let is_under_way = |conflict: &Conflict| conflict.state == State::UnderWay;
        let Some(conflict) = self.scheduled(key).copied().filter(is_under_way) else {
            return; // It has changed meanwhile, and is no conflict or has a time of its own.
        };
        self.failed += 1;
        let pause_ms = CONVERGE_RETRY_MS << conflict.failures.min(16);
        let at = now.after(pause_ms.min(CONVERGE_RETRY_MS_MAX));
        self.postpone(key, at, conflict.failures + 1);
    }

    /// Walks over these partitions, from the first key on.
    pub fn begin_walk(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        self.walk.begin(partitions);
        self.untried.is_overfull = false;
        self.postponed.is_overfull = false;
        self.parked.is_overfull = false;
    }

    /// Whether there is room again for conflicts that were skipped.
    pub fn wants_walk(&self) -> bool {
        if self.walk.is_over() {
            self.untried.wants_walk() || self.postponed.wants_walk() || self.parked.wants_walk()
        } else {
            !self.walk.is_running() && self.untried.table.is_half_empty()
        }
    }

    /// Resumes the paused walk, or begins one over these partitions.
    pub fn continue_walk(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        if self.walk.is_over() {
            self.begin_walk(partitions);
        } else {
            self.walk.resume();
        }
    }

    /// Where the walk goes on.
    pub fn place(&self) -> Option<(PartitionId, Option<Key>)> {
        self.walk.place()
    }

    /// Handles the scan result for the position that `place` returned.
    pub fn on_walked(&mut self, now: Millis, found: ConflictPage, merges: impl Fn(&Key) -> bool) {
        for key in found.keys {
            if self.scheduled(&key).is_none() && !self.parked.table.contains(&key) {
                let merges = merges(&key);
                if merges && self.untried.table.is_full() && self.walk.try_pause() {
                    return;
                }
                self.admit(now, &key, merges);
            }
            self.walk.advance(Some(key));
        }
        self.walk.advance(found.next);
    }

    /// When a key is due; none while the walk runs, or enough merges are in progress.
    pub fn wakes_at(&self) -> Option<Millis> {
        match self.quiet_ms == 0 || self.under_way >= CONVERGE_WINDOW || self.walk.is_running() {
            true => None,
            false => self.due.first().map(|(at, _)| self.held_until.max(*at)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn key(name: &'static str) -> Key {
        let bucket = BucketName::new("b").expect("a good name");
        Key::new(bucket, Bytes::from(name)).expect("a good key")
    }

    #[test]
    fn a_key_is_due_once_it_was_left_alone() {
        let mut conflicts = Convergence::default();
        conflicts.set_quiet_ms(100);
        conflicts.note(Millis(0), &key("a"), 2, |_| true);
        conflicts.note(Millis(60), &key("a"), 3, |_| true);
        assert_eq!(conflicts.next(Millis(100)), None);
        assert_eq!(conflicts.wakes_at(), Some(Millis(160)));
        assert_eq!(conflicts.next(Millis(160)), Some(key("a")));
        assert_eq!(conflicts.next(Millis(160)), None, "it is under way");
        conflicts.note(Millis(170), &key("a"), 1, |_| true);
        conflicts.on_merged();
        let status = conflicts.status();
        assert_eq!((status.open, status.merged), (0, 1));
        assert_eq!(conflicts.wakes_at(), None);
    }

    #[test]
    fn a_key_that_stays_in_conflict_is_tried_ever_more_rarely() {
        let mut conflicts = Convergence::default();
        conflicts.set_quiet_ms(1);
        conflicts.note(Millis(0), &key("a"), 2, |_| true);
        let mut now = Millis(1);
        let mut pauses = Vec::new();
        for _ in 0..12 {
            assert_eq!(conflicts.next(now), Some(key("a")));
            conflicts.on_failed(now, &key("a"));
            let at = conflicts.wakes_at().expect("it is tried again");
            pauses.push(at.since(now));
            now = at;
        }
        assert!(pauses.is_sorted(), "{pauses:?}");
        assert_eq!(pauses.last(), Some(&CONVERGE_RETRY_MS_MAX));
        conflicts.note(now, &key("a"), 2, |_| true);
        assert_eq!(conflicts.wakes_at(), Some(now.after(1)), "a write is news");
    }

    #[test]
    fn what_no_bucket_merges_waits_until_the_buckets_are_others() {
        let mut conflicts = Convergence::default();
        conflicts.set_quiet_ms(10);
        conflicts.note(Millis(0), &key("a"), 2, |_| true);
        assert_eq!(conflicts.next(Millis(10)), Some(key("a")));
        conflicts.park(&key("a"));
        assert_eq!(conflicts.wakes_at(), None);
        conflicts.rearm(Millis(20), |_| true);
        assert_eq!(conflicts.wakes_at(), Some(Millis(30)));
        assert_eq!(conflicts.status().open, 1);
    }

    #[test]
    fn a_walk_over_too_many_parked_keys_asks_for_no_further_walk() {
        let mut conflicts = Convergence::default();
        let bucket = BucketName::new("b").expect("a good name");
        let keys = (0..=CONFLICTS_KNOWN_MAX)
            .map(|number| Key::new(bucket.clone(), number.to_string().into()).expect("a good key"))
            .collect();
        conflicts.begin_walk([PartitionId(3)].into_iter());
        conflicts.on_walked(Millis(0), ConflictPage { keys, next: None }, |_| false);
        assert!(!conflicts.wants_walk());
        assert_eq!(conflicts.wakes_at(), None);
        conflicts.note(Millis(0), &key("a"), 2, |_| true);
        assert_eq!(
            conflicts.next(Millis(CONVERGE_QUIET_MS_DEFAULT)),
            Some(key("a"))
        );
    }

    #[test]
    fn a_due_key_asks_for_no_turn_while_the_walk_runs() {
        let mut conflicts = Convergence::default();
        conflicts.note(Millis(0), &key("a"), 2, |_| true);
        conflicts.begin_walk([PartitionId(3)].into_iter());
        assert_eq!(conflicts.wakes_at(), None);
        conflicts.on_walked(Millis(0), ConflictPage::default(), |_| true);
        assert_eq!(
            conflicts.wakes_at(),
            Some(Millis(CONVERGE_QUIET_MS_DEFAULT))
        );
    }

    #[test]
    fn what_there_is_no_room_for_is_found_by_another_walk() {
        let mut conflicts = Convergence::default();
        let bucket = BucketName::new("b").expect("a good name");
        let numbered = |number: usize| {
            Key::new(bucket.clone(), Bytes::from(number.to_string())).expect("a good key")
        };
        for number in 0..=CONFLICTS_KNOWN_MAX {
            conflicts.note(Millis(0), &numbered(number), 2, |_| true);
        }
        assert_eq!(conflicts.status().open, CONFLICTS_KNOWN_MAX as u64);
        assert!(!conflicts.wants_walk(), "there is no room yet");
        for number in 0..=CONFLICTS_KNOWN_MAX / 2 {
            conflicts.note(Millis(0), &numbered(number), 1, |_| true);
        }
        assert!(conflicts.wants_walk());
        conflicts.begin_walk([PartitionId(3)].into_iter());
        assert_eq!(conflicts.place(), Some((PartitionId(3), None)));
        let found = ConflictPage {
            keys: vec![numbered(CONFLICTS_KNOWN_MAX)],
            next: None,
        };
        conflicts.on_walked(Millis(0), found, |_| true);
        assert_eq!(conflicts.place(), None);
        assert!(!conflicts.wants_walk());
    }
}
