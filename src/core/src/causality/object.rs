//! The object: the set of siblings under a key, with the clock that orders them.
//!
//! Dynamo 4.4, with dots: a DVVSet keeps one counter per actor and the versions of the newest counts.
//! Two interleaved writers make two siblings, never more. Chooses no winner: `reconcile` asks for one.
//!
//! Invariant: `sync` is commutative, associative and idempotent in canonical bytes, and every path that
//! brings versions together goes through it (law 5). Only whether it drops a `stand_in` can depend on the order, and once one
//! replica has dropped it, all do.

use super::context::Context;
use super::dot::{Actor, Dot};
use super::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{ACTORS_MAX, SIBLINGS_MAX};
use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

const FORMAT: u8 = 1;
/// The decoder makes space for so many actors at once: one for each of a key's usual coordinators.
const USUAL_ACTORS: usize = 3;

/// What an object knows of one actor.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    /// Writes of the actor that are known: dots 1 to `n` exist.
    n: u64,
    /// The versions of dots `n`, `n - 1`, ..., newest first. The older ones are covered.
    versions: VecDeque<Version>,
}

impl Entry {
    /// The greatest dot that is known to be covered.
    fn covered(&self) -> u64 {
        self.n - self.versions.len() as u64
    }

    /// Keeps what neither side knows to be covered.
    fn sync(&mut self, other: &Entry) {
        let covered = self.covered().max(other.covered());
        if other.n > self.n {
            self.clone_from(other);
        }
        self.versions
            .truncate((self.n.saturating_sub(covered)) as usize);
    }

    /// Whether `sync` would make it equal to `other`.
    fn yields_to(&self, other: &Entry) -> bool {
        let is_kept = |(mine, theirs)| mine == theirs;
        other.covered() >= self.covered()
            && (other.n > self.n
                || other.n == self.n && self.versions.iter().zip(&other.versions).all(is_kept))
    }
}

/// The siblings under one key. Empty: nothing was ever stored.
///
/// Clones share their versions until one of them changes.
#[derive(Clone, Default)]
pub struct Object {
    /// In the order of the actors, of which there are few.
    entries: Arc<Vec<(Actor, Entry)>>,
    /// The bytes that `entries` was decoded from, until it changes. The values are slices of them, so they cost no memory.
    canonical: Option<Bytes>,
}

/// See `Object::clock_hash`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockHash(pub u128);

impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl Eq for Object {}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = fmt::from_fn(|f| {
            let entries = self.entries.iter().map(|(actor, entry)| (actor, entry));
            f.debug_map().entries(entries).finish()
        });
        f.debug_struct("Object").field("entries", &entries).finish()
    }
}

impl Object {
    /// An object that holds no version, but knows of all that `context` covers.
    fn covering(context: &Context) -> Self {
        let entry = |n: u64| Entry {
            n,
            versions: VecDeque::new(),
        };
        let entries = context.clock().map(|(actor, n)| (actor, entry(n)));
        Self {
            entries: Arc::new(entries.collect()),
            canonical: None,
        }
    }

    /// The object of which `context` and `versions` were taken.
    pub fn from_parts(
        context: &Context,
        versions: impl IntoIterator<Item = (Dot, Version)>,
    ) -> Self {
        let mut object = Self::covering(context);
        for (dot, version) in versions {
            if let Ok(index) = search(&object.entries, dot.actor) {
                object.entries_mut()[index].1.versions.push_back(version);
            }
        }
        object
    }

    /// The only way to change an object, so that its canonical bytes are never stale.
    fn entries_mut(&mut self) -> &mut Vec<(Actor, Entry)> {
        self.canonical = None;
        Arc::make_mut(&mut self.entries)
    }

    fn entry(&self, actor: Actor) -> Option<&Entry> {
        let index = search(&self.entries, actor).ok()?;
        Some(&self.entries[index].1)
    }

    /// Nothing was ever stored here, not even a tombstone.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Brings two histories together: no version is lost that the other side does not cover.
    pub fn sync(&mut self, other: Object) {
        let obsolete = [
            self.stand_ins_replaced_in(&other),
            other.stand_ins_replaced_in(self),
        ];
        self.join(other);
        obsolete
            .iter()
            .flatten()
            .for_each(|dots| self.discard(dots));
    }

    fn join(&mut self, other: Object) {
        if self.descends(&other) {
            return;
        }
        let yields = |(actor, mine): &(Actor, Entry)| {
            other
                .entry(*actor)
                .is_some_and(|theirs| mine.yields_to(theirs))
        };
        if self.entries.iter().all(yields) {
            *self = other; // It may have its canonical bytes.
            return;
        }
        let entries = self.entries_mut();
        let known = entries.len();
        for (actor, entry) in other.entries.iter() {
            match search(&entries[..known], *actor) {
                Ok(index) => entries[index].1.sync(entry),
                Err(_) => entries.push((*actor, entry.clone())),
            }
        }
        entries.sort_by_key(|(actor, _)| *actor);
    }

    /// Drops the versions that `context` covers, and remembers that it covers them.
    pub fn discard(&mut self, context: &Context) {
        if !context.is_empty() {
            self.join(Self::covering(context));
        }
    }

    /// Adds a version as the next write of `actor`, which must have room for one (`has_room`).
    pub fn event(&mut self, actor: Actor, version: Version) -> Dot {
        let entries = self.entries_mut();
        let index = search(entries, actor).unwrap_or_else(|index| {
            let versions = VecDeque::with_capacity(1);
            entries.insert(index, (actor, Entry { n: 0, versions }));
            index
        });
        let (_, entry) = &mut entries[index];
        let next = entry.n.checked_add(1);
        entry.n = next.expect("an actor that has no room is not written under");
        entry.versions.push_front(version);
        Dot {
            actor,
            counter: entry.n,
        }
    }

    /// A context that covers the selected actors' versions that had expired at `wall_ms`. Only each actor's oldest versions
    /// qualify, because covering a version covers all earlier ones. Tombstones among them do not stand in the way.
    pub fn expired(&self, wall_ms: u64, is_meant: impl Fn(Actor) -> bool) -> Context {
        let meant = self.entries.iter().filter(|(actor, _)| is_meant(*actor));
        Context::from_clock(meant.map(|(actor, entry)| {
            let oldest_first = entry.versions.iter().rev();
            let dead = oldest_first.take_while(|version| !version.is_live(wall_ms));
            let expired = dead
                .zip(1..)
                .filter(|(version, _)| version.is_expired(wall_ms));
            (
                *actor,
                entry.covered() + expired.last().map_or(0, |(_, count)| count),
            )
        }))
    }

    /// A context that covers everything known here: the paper's `join`.
    pub fn context(&self) -> Context {
        Context::from_clock(self.entries.iter().map(|(actor, entry)| (*actor, entry.n)))
    }

    /// The writes that are known to have been replaced.
    pub(super) fn covered(&self) -> Context {
        let entries = self.entries.iter();
        Context::from_clock(entries.map(|(actor, entry)| (*actor, entry.covered())))
    }

    /// Whether `actor` is in the clock, with however many writes.
    pub fn names(&self, actor: Actor) -> bool {
        self.entry(actor).is_some()
    }

    /// Whether there is a next count for `actor`: a forged context can name one whose count is the last there is.
    pub fn has_room(&self, actor: Actor) -> bool {
        self.count_of(actor) < u64::MAX
    }

    /// How many writes of `actor` are known.
    pub fn count_of(&self, actor: Actor) -> u64 {
        self.entry(actor).map_or(0, |entry| entry.n)
    }

    /// Actors in the clock.
    pub fn actors(&self) -> usize {
        self.entries.len()
    }

    /// The actors that the stamps of a document name.
    pub fn stamped_actors(&self) -> BTreeSet<Actor> {
        let stamps = self
            .versions()
            .filter_map(|(_, version)| version.stamps.as_ref());
        stamps.flat_map(|stamps| stamps.actors()).collect()
    }

    /// The actors without a version or a stamp, with their counts.
    pub fn idle_actors(&self) -> impl Iterator<Item = (Actor, u64)> {
        let stamped = self.stamped_actors();
        let idle = self
            .entries
            .iter()
            .filter(move |(actor, entry)| entry.versions.is_empty() && !stamped.contains(actor));
        idle.map(|(actor, entry)| (*actor, entry.n))
    }

    /// The actors of which this object knows something that `before` did not.
    pub fn changed_actors(&self, before: &Object) -> impl Iterator<Item = Actor> {
        let counts = |entry: &Entry| (entry.n, entry.covered());
        let entries = self.entries.iter();
        let restamped = &self.stamped_actors() ^ &before.stamped_actors();
        entries.filter_map(move |(actor, entry)| {
            (restamped.contains(actor) || before.entry(*actor).map(counts) != Some(counts(entry)))
                .then_some(*actor)
        })
    }

    /// Forgets the actors without a version that `proven` covers. Only with proof that none of those versions is left anywhere: one
    /// that came back would look like a new write.
    pub fn retire(&mut self, proven: &Context) {
        let stamped = self.stamped_actors();
        self.entries_mut().retain(|(actor, entry)| {
            stamped.contains(actor)
                || !entry.versions.is_empty()
                || entry.n > proven.count_of(*actor)
        });
    }

    /// Every version, tombstones included, with its dot.
    pub fn versions(&self) -> impl Iterator<Item = (Dot, &Version)> {
        self.entries.iter().flat_map(|(actor, entry)| {
            let dot = |age: usize| Dot {
                actor: *actor,
                counter: entry.n - age as u64,
            };
            entry
                .versions
                .iter()
                .enumerate()
                .map(move |(age, version)| (dot(age), version))
        })
    }

    /// The version of one dot, if it is not covered.
    pub fn version(&self, dot: Dot) -> Option<&Version> {
        let mut versions = self.versions().filter(|(named, _)| *named == dot);
        versions.next().map(|(_, version)| version)
    }

    /// The versions that hold a value, also those whose time has passed.
    pub fn values(&self) -> impl Iterator<Item = &Version> {
        self.versions()
            .map(|(_, version)| version)
            .filter(|version| !version.is_tombstone())
    }

    /// The versions that a reader at this wall-clock time is shown.
    pub fn live(&self, wall_ms: u64) -> impl Iterator<Item = &Version> {
        self.values()
            .filter(move |version| version.is_live(wall_ms))
    }

    /// The number of its values, of which a document counts twice if no rule had decided one of its fields when it was saved.
    pub fn rival_values(&self) -> usize {
        let stamps = self.values().filter_map(|value| value.stamps.as_ref());
        self.values().count() + stamps.filter(|stamps| stamps.is_open()).count()
    }

    /// More than one live version: a policy or client has to choose or merge.
    pub fn has_siblings(&self, wall_ms: u64) -> bool {
        self.live(wall_ms).nth(1).is_some()
    }

    /// Whether everything that `other` knows is known here, and nothing it holds is missing.
    pub fn descends(&self, other: &Object) -> bool {
        other.entries.iter().all(|(actor, theirs)| {
            let mine = self.entry(*actor);
            mine.is_some_and(|mine| mine.n >= theirs.n && mine.covered() >= theirs.covered())
        })
    }

    /// Whether every version of `other` is known here, stored or replaced.
    pub fn has_seen(&self, other: &Object) -> bool {
        other
            .versions()
            .all(|(dot, _)| self.count_of(dot.actor) >= dot.counter)
    }

    /// Tells the objects of one key apart without looking at their values: a dot names one value (law 4), so the clock and the
    /// number of versions under each actor decide all else.
    pub fn clock_hash(&self) -> ClockHash {
        let mut writer = Writer::with_capacity(32 * self.actors());
        for (actor, entry) in self.entries.iter() {
            actor.encode(&mut writer);
            writer.number(entry.n);
            writer.number(entry.covered());
        }
        ClockHash(xxh3_128(writer.as_slice()))
    }

    /// Bytes of all versions, roughly.
    pub fn size_bytes(&self) -> usize {
        self.versions()
            .map(|(_, version)| version.size_bytes())
            .sum()
    }

    /// Appends the canonical bytes.
    pub fn write(&self, writer: &mut Writer) {
        writer.raw(&self.encode());
    }

    fn encode_entries(&self) -> Bytes {
        let mut writer = Writer::with_capacity(self.size_bytes() + 16 * self.actors());
        writer.byte(FORMAT);
        writer.number(self.entries.len() as u64);
        for (actor, entry) in self.entries.iter() {
            actor.encode(&mut writer);
            writer.number(entry.n);
            writer.number(entry.versions.len() as u64);
            for version in &entry.versions {
                version.encode(&mut writer);
            }
        }
        writer.finish()
    }

    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let input = reader.rest();
        reader.format(FORMAT)?;
        let actors = reader.number_max("actors", ACTORS_MAX)?;
        let mut entries = Vec::with_capacity(actors.min(USUAL_ACTORS));
        let mut siblings = 0;
        for _ in 0..actors {
            let actor = Actor::decode(reader)?;
            if entries.last().is_some_and(|(last, _)| *last >= actor) {
                return Err(DecodeError::Malformed("the order of actors"));
            }
            let entry = read_entry(reader, SIBLINGS_MAX - siblings)?;
            siblings += entry.versions.len();
            entries.push((actor, entry));
        }
        let object = Self {
            entries: Arc::new(entries),
            canonical: Some(input.slice(..input.len() - reader.remaining())),
        };
        // Round trips through `encode` cannot show this, so tests and the fuzzer check it here.
        debug_assert_eq!(
            object.encode(),
            object.encode_entries(),
            "one object, one encoding"
        );
        Ok(object)
    }

    /// Canonical bytes: equal objects, equal bytes.
    pub fn encode(&self) -> Bytes {
        self.canonical.clone().unwrap_or_else(|| {
            #[cfg(test)]
            ENCODINGS.set(ENCODINGS.get() + 1);
            self.encode_entries()
        })
    }

    /// Encodes a changed object once, for the disk, the hash tree and the peers. Its values become slices of those bytes,
    /// which frees the buffers that they came in. An object beyond the decoder's bounds stays as it is.
    pub fn cache_encoding(&mut self) {
        if self.canonical.is_none()
            && let Ok(encoded) = Self::decode(self.encode())
        {
            *self = encoded;
        }
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let object = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(object)
    }
}

/// The index of an actor's entry, or where it belongs.
fn search(entries: &[(Actor, Entry)], actor: Actor) -> Result<usize, usize> {
    entries.binary_search_by_key(&actor, |(actor, _)| *actor)
}

fn read_entry(reader: &mut Reader, siblings_left: usize) -> Result<Entry, DecodeError> {
    let n = reader.number()?;
    let length = reader.number_max("siblings", siblings_left)?;
    if n == 0 || length as u64 > n {
        return Err(DecodeError::Malformed("an actor's count"));
    }
    let mut versions = VecDeque::with_capacity(length.min(1));
    for _ in 0..length {
        versions.push_back(Version::decode(reader)?);
    }
    Ok(Entry { n, versions })
}

#[cfg(test)]
thread_local! {
    /// Objects that this thread has encoded.
    pub(crate) static ENCODINGS: std::cell::Cell<u32> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::Incarnation;

    #[test]
    fn an_object_keeps_the_bytes_that_it_came_in_until_it_changes() {
        let actor = Actor {
            incarnation: Incarnation(1),
            epoch: 1,
        };
        let mut local = Object::default();
        local.event(actor, Version::value("milk", 1));
        let mut newer = local.clone();
        newer.event(actor, Version::value("eggs", 2));
        let received = newer.encode();

        local.sync(Object::decode(received.clone()).expect("an object"));
        assert_eq!(local.encode().as_ptr(), received.as_ptr());

        local.discard(&newer.context());
        assert_ne!(local, newer);
        assert_eq!(Object::decode(local.encode()), Ok(local));
    }
}
