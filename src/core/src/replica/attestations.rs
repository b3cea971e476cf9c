//! This node's watches over partitions, by which it attests that keys have rested for a horizon (law 9).
//!
//! Not in the paper, which is silent on deletes. A watch covers all records that were stored when it opened, and lists none of them.
//! A later write shows in the stamp of the record's index entry. What leaves nothing on the disk, such as a hint that was delivered,
//! sets a bit in a small filter. The filter has a new seed for each proof, so a key that shares a bit waits for one proof only.
//! Of a long clock, a watch lists the actors that change, so that the others can retire while the key is in use.
//!
//! Invariant: a watch has seen no restart, no pause of the process and no membership change.

use super::candidates::is_worn;
use crate::causality::context::Context;
use crate::causality::dot::{Actor, Incarnation};
use crate::causality::object::Object;
use crate::limits::{
    ATTESTATION_LIFE_MS, ATTESTATION_PAUSE_MS_MAX, ATTESTATION_PULSE_MS, WATCHED_ACTORS_MAX,
};
use crate::names::{Key, Millis, NodeId, Now};
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const STAMP_FORMAT: u8 = 1;
pub(super) const STAMP_BYTES: usize = 1 + 2 * size_of::<u64>();
/// A bucket sets bits in one row only, so a busy one leaves the others alone. A full filter has 8 KiB.
const FILTER_ROWS: u64 = 64;
const FILTER_ROW_WORDS: usize = 16;

/// Names one proof of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProofId(pub u64);

/// One node's part in one proof.
#[derive(Debug)]
pub struct PartitionWatch {
    proof: ProofId,
    collector: NodeId,
    /// The stamp of the first writes after it opened.
    stamp: Bytes,
    since: Millis,
    used_at: Millis,
    struck: KeyFilter,
    /// Keys that a write in progress keeps, though not their idle actors.
    busy: KeyFilter,
    /// The actors of long clocks that have changed here, or of which a version was on its way from here.
    active: BTreeSet<Actor>,
}

type KeyFilter = BTreeMap<u64, Box<[u64; FILTER_ROW_WORDS]>>;

/// The watches of one shard: at most one for each partition and collecting member. They end with the process.
#[derive(Debug)]
pub struct Attestations {
    watches: BTreeMap<PartitionId, Vec<PartitionWatch>>,
    incarnation: Incarnation,
    change: Option<ChangeId>,
    /// The time of the last clock check, while there is a watch.
    looked_at: Option<Now>,
    pulse_at: Millis,
    /// Watches from this time on do not count yet: the other nodes could not tell an older copy of the disk from this one
    /// (`membership::rollback`).
    unwitnessed_from: Millis,
    opened: u64,
}

impl PartitionWatch {
    /// Whether a record with this stamp was last written before the watch opened, which is so if another process wrote it.
    pub fn covers(&self, stamp: &[u8]) -> bool {
        let process = &self.stamp[..1 + size_of::<Incarnation>()];
        !stamp.starts_with(process) || *stamp < self.stamp[..]
    }

    pub fn is_struck(&self, key: &Key) -> bool {
        self.is_in(&self.struck, key)
    }

    pub fn is_busy(&self, key: &Key) -> bool {
        self.is_in(&self.busy, key)
    }

    pub fn has_struck_any(&self) -> bool {
        !self.struck.is_empty() || !self.busy.is_empty()
    }

    /// The actors of this node's record that have had no version here since the watch opened.
    pub fn rested(&self, object: &Object) -> Context {
        Context::from_clock(
            object
                .idle_actors()
                .filter(|(actor, _)| !self.active.contains(actor)),
        )
    }

    fn strike(&mut self, key: &Key) {
        let (row, word, bit) = self.cell(key);
        self.struck.entry(row).or_default()[word] |= bit;
    }

    fn note_active(&mut self, key: &Key, actors: impl Iterator<Item = Actor>) {
        let new = Vec::from_iter(actors.filter(|actor| !self.active.contains(actor)));
        if self.active.len() + new.len() > WATCHED_ACTORS_MAX {
            return self.strike(key);
        }
        self.active.extend(new);
    }

    fn is_in(&self, filter: &KeyFilter, key: &Key) -> bool {
        let (row, word, bit) = self.cell(key);
        filter.get(&row).is_some_and(|row| row[word] & bit != 0)
    }

    fn cell(&self, key: &Key) -> (u64, usize, u64) {
        let bucket = xxh3_64_with_seed(key.bucket().as_str().as_bytes(), self.proof.0);
        let hash = xxh3_64_with_seed(key.bytes(), bucket);
        (
            bucket % FILTER_ROWS,
            (hash / 64) as usize % FILTER_ROW_WORDS,
            1 << (hash % 64),
        )
    }
}

impl Attestations {
    pub fn new(incarnation: Incarnation) -> Self {
        Self {
            watches: BTreeMap::new(),
            incarnation,
            change: None,
            looked_at: None,
            pulse_at: Millis(0),
            unwitnessed_from: Millis(u64::MAX),
            opened: 0,
        }
    }

    /// Checks the clocks. A paused process may have queued messages older than any bound on a message's life, so a pause ends
    /// all watches. The wall clock is checked too, since the monotonic clock may stop with the machine.
    pub fn on_time(&mut self, now: Now) {
        if let Some(last) = self.looked_at {
            let passed_ms = now.monotonic.since(last.monotonic);
            let shown_ms = now.wall_ms.abs_diff(last.wall_ms);
            if passed_ms.max(shown_ms) > ATTESTATION_PAUSE_MS_MAX {
                self.watches.clear();
            }
        }
        if now.monotonic >= self.pulse_at {
            self.pulse_at = now.monotonic.after(ATTESTATION_PULSE_MS);
            self.watches.retain(|_, watches| {
                watches.retain(|watch| now.monotonic.since(watch.used_at) < ATTESTATION_LIFE_MS);
                !watches.is_empty()
            });
        }
        self.looked_at = (!self.watches.is_empty()).then_some(now);
    }

    /// When the watches need their next clock check.
    pub fn wakes_at(&self) -> Option<Millis> {
        self.looked_at.map(|_| self.pulse_at)
    }

    /// Sets the current membership change. Watches of another one end, even if both have the same version.
    pub fn set_change(&mut self, change: ChangeId) {
        if self.change.replace(change) != Some(change) {
            self.watches.clear();
        }
    }

    /// All nodes remember a mark that this disk made at `time`.
    pub fn on_witnessed(&mut self, time: Millis) {
        self.unwitnessed_from = time;
    }

    /// The number of watches since the process started.
    pub fn opened(&self) -> u64 {
        self.opened
    }

    /// The stamp of a write that happens now. It counts watches, and reads no clock.
    pub fn stamp(&self) -> Bytes {
        [
            &[STAMP_FORMAT][..],
            &self.incarnation.0.to_be_bytes(),
            &self.opened.to_be_bytes(),
        ]
        .concat()
        .into()
    }

    /// Opens a watch in place of the collector's last one.
    pub fn open(&mut self, partition: PartitionId, collector: &NodeId, proof: ProofId, now: Now) {
        if self.watch(partition, proof).is_some() {
            return;
        }
        self.opened += 1;
        let watch = PartitionWatch {
            proof,
            collector: collector.clone(),
            stamp: self.stamp(),
            since: now.monotonic,
            used_at: now.monotonic,
            struck: BTreeMap::new(),
            busy: BTreeMap::new(),
            active: BTreeSet::new(),
        };
        let watches = self.watches.entry(partition).or_default();
        watches.retain(|watch| watch.collector != *collector);
        watches.push(watch);
        self.on_time(now);
    }

    pub fn watch(&self, partition: PartitionId, proof: ProofId) -> Option<&PartitionWatch> {
        self.watches
            .get(&partition)?
            .iter()
            .find(|watch| watch.proof == proof)
    }

    /// Keeps a watch alive, and returns its age in milliseconds, which is 0 until it is witnessed.
    pub fn renew(&mut self, partition: PartitionId, proof: ProofId, now: Millis) -> Option<u64> {
        let watch = self
            .watches
            .get_mut(&partition)?
            .iter_mut()
            .find(|watch| watch.proof == proof)?;
        watch.used_at = now;
        Some(if watch.since < self.unwitnessed_from {
            now.since(watch.since)
        } else {
            0
        })
    }

    /// Takes a key out of the open proofs, because this node has had something of it that the disk may not show later.
    pub fn strike(&mut self, partition: PartitionId, key: &Key) {
        for watch in self.watches.get_mut(&partition).into_iter().flatten() {
            watch.strike(key);
        }
    }

    /// The same for keys that are not known.
    pub fn strike_all(&mut self, partition: PartitionId) {
        self.watches.remove(&partition);
    }

    /// A write of the key is in progress, and may still send this object.
    pub fn on_busy(&mut self, partition: PartitionId, key: &Key, sent: Option<&Object>) {
        for watch in self.watches.get_mut(&partition).into_iter().flatten() {
            let (row, word, bit) = watch.cell(key);
            watch.busy.entry(row).or_default()[word] |= bit;
            match sent {
                Some(sent) if is_worn(sent) => watch.note_active(
                    key,
                    sent.versions()
                        .map(|(dot, _)| dot.actor)
                        .chain(sent.stamped_actors()),
                ),
                Some(_) => watch.strike(key),
                None => {}
            }
        }
    }

    /// A record is about to change. `before` matters only if its clock is long: the changes of a short one were not followed.
    pub fn on_changed(
        &mut self,
        partition: PartitionId,
        key: &Key,
        before: &Object,
        after: &Object,
    ) {
        if !is_worn(after) {
            return;
        }
        for watch in self.watches.get_mut(&partition).into_iter().flatten() {
            if is_worn(before) {
                watch.note_active(key, after.changed_actors(before));
            } else {
                watch.strike(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;

    const PARTITION: PartitionId = PartitionId(3);
    const PROOF: ProofId = ProofId(7);

    fn key(bucket: &str, number: usize) -> Key {
        Key::new(BucketName::new(bucket).unwrap(), number.to_string().into()).unwrap()
    }

    fn at(ms: u64) -> Now {
        Now {
            monotonic: Millis(ms),
            wall_ms: 1_000_000 + ms,
        }
    }

    fn open(attestations: &mut Attestations, proof: ProofId, ms: u64) {
        attestations.open(PARTITION, &NodeId::new("a").unwrap(), proof, at(ms));
    }

    fn watching_since(ms: u64) -> Attestations {
        let mut attestations = Attestations::new(Incarnation(1));
        attestations.set_change(ChangeId(1));
        open(&mut attestations, PROOF, ms);
        attestations
    }

    fn age(attestations: &mut Attestations, ms: u64) -> Option<u64> {
        attestations.renew(PARTITION, PROOF, Millis(ms))
    }

    #[test]
    fn watch_counts_from_its_first_request_until_the_next_proof() {
        let mut attestations = watching_since(10);
        open(&mut attestations, PROOF, 500);
        assert_eq!(age(&mut attestations, 910), Some(900));
        open(&mut attestations, ProofId(8), 920);
        assert_eq!(age(&mut attestations, 930), None);
    }

    #[test]
    fn watch_covers_only_what_was_written_before_it() {
        let mut attestations = Attestations::new(Incarnation(1));
        let before = attestations.stamp();
        open(&mut attestations, PROOF, 0);
        let after = attestations.stamp();
        assert_eq!(after, b"\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01"[..]);
        let watch = attestations.watch(PARTITION, PROOF).unwrap();
        assert!(watch.covers(&before) && !watch.covers(&after));
        assert!(watch.covers(&Attestations::new(Incarnation(2)).stamp()));
    }

    #[test]
    fn busy_bucket_takes_one_row_and_a_busy_key_one_bit() {
        let mut attestations = watching_since(0);
        for number in 0..20_000 {
            attestations.strike(PARTITION, &key("busy", number));
            attestations.strike(PARTITION, &key("calm", 0));
        }
        let watch = attestations.watch(PARTITION, PROOF).unwrap();
        let struck = |bucket| {
            (0..1_000)
                .filter(|number| watch.is_struck(&key(bucket, *number)))
                .count()
        };
        assert_eq!((struck("busy"), watch.struck.len()), (1_000, 2));
        assert!((1..6).contains(&struck("calm")));
    }

    #[test]
    fn pause_by_either_clock_ends_a_watch() {
        for woken in [
            Now {
                wall_ms: at(1).wall_ms,
                ..at(1 + ATTESTATION_PAUSE_MS_MAX)
            },
            Now {
                wall_ms: 9_000_000,
                ..at(1)
            },
        ] {
            let mut attestations = watching_since(0);
            attestations.on_time(woken);
            assert_eq!(age(&mut attestations, woken.monotonic.0), None);
        }
    }

    #[test]
    fn watch_has_no_age_until_a_later_mark_is_witnessed() {
        let mut attestations = watching_since(10);
        attestations.on_witnessed(Millis(10));
        assert_eq!(age(&mut attestations, 50), Some(0));
        attestations.on_witnessed(Millis(11));
        assert_eq!(age(&mut attestations, 50), Some(40));
    }

    #[test]
    fn membership_change_ends_a_watch() {
        let mut attestations = watching_since(0);
        attestations.set_change(ChangeId(1));
        assert_eq!(age(&mut attestations, 5), Some(5));
        attestations.set_change(ChangeId(2));
        assert_eq!(age(&mut attestations, 6), None);
    }

    #[test]
    fn unused_watch_ends_and_the_shard_sleeps() {
        let mut attestations = watching_since(0);
        for second in 0..=ATTESTATION_LIFE_MS / 1_000 {
            assert!(attestations.wakes_at().is_some());
            attestations.on_time(at(second * 1_000));
        }
        assert_eq!(attestations.wakes_at(), None);
    }
}
