//! The writers under which a data type counts operations, and the marks that let one go on (`docs/design.md#operations`).
//!
//! A mark has the form of a dot. Every release passes on the highest mark of each name, from live values only.
//!
//! Invariant: a value with a writer's mark holds all that writer's operations up to the mark's counter, and has taken in no client's
//! state since the first of them. Dropping the mark is always safe.

use super::dot::{Actor, Dot, Incarnation};
use super::object::Object;
use super::trail::Trail;
use super::version::Version;
use crate::limits::VALUE_BYTES_MAX;
use crate::limits::writes::MARKS_MAX;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

/// No writer has it.
pub(super) const RESERVED: Incarnation = Incarnation(0);
/// Its mark holds the time at which a typed key began, counted down from `BIRTH_ORIGIN_MS`.
const BIRTH: Actor = Actor {
    incarnation: RESERVED,
    epoch: 0,
};
const BIRTH_ORIGIN_MS: u64 = 1 << 48;
/// Its mark grows with each put that changes a typed key.
const PUT: Actor = Actor {
    incarnation: RESERVED,
    epoch: 1,
};

/// One run of operations by an actor of the clock. It is in no clock itself, so it goes away with the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PluginWriter(u64);

impl PluginWriter {
    /// The writer for the operations on `base` that will be stored under `dot`.
    ///
    /// A plugin adds to what the state has under a writer. After a delete or an expiry that would start from zero, and a surviving
    /// copy of the old total would swallow the new operations. So would a state that a client has altered. Siblings that may be too
    /// large to merge are each changed alone, so all of them must hold the writer's operations.
    pub fn choose(base: &Object, dot: Dot, wall_ms: u64) -> Self {
        let is_delete = |counter| {
            base.version(Dot { counter, ..dot })
                .is_some_and(Version::is_tombstone)
        };
        let last = (0..dot.counter).rfind(|counter| !is_delete(*counter));
        let is_usable = |mark: &Dot| {
            mark.actor.incarnation == family(dot.actor)
                && Some(mark.counter) == last
                && (base.size_bytes() <= VALUE_BYTES_MAX
                    || base.live(wall_ms).all(|value| value.marks().contains(mark)))
        };
        if let Some(mark) = Trail::merged(0, base.live(wall_ms))
            .marks
            .into_iter()
            .find(is_usable)
        {
            return Self(mark.actor.epoch);
        }
        // The name depends on the state, so that no state can have been made to speak for it.
        let mut hasher = Xxh3::with_seed(wall_ms);
        hasher.update(dot.to_string().as_bytes());
        for state in base.values().filter_map(Version::bytes) {
            hasher.update(state);
        }
        Self(hasher.digest() >> 16)
    }

    /// What the plugin is told.
    pub fn name(self, actor: Actor) -> String {
        format!("{:08x}.{:012x}", actor.incarnation.0 as u32, self.0)
    }
}

impl Trail {
    /// The trail of a value whose key began at this wall-clock time; 0: unknown.
    pub fn since(since_ms: u64) -> Self {
        Self::of_put(since_ms, 0)
    }

    /// The same for a state that a client has put, with its number from [`next_put`].
    pub fn of_put(since_ms: u64, put: u64) -> Self {
        let birth = BIRTH_ORIGIN_MS.saturating_sub(since_ms) % BIRTH_ORIGIN_MS;
        let marks = [(BIRTH, birth), (PUT, put)].map(|(actor, counter)| Dot { actor, counter });
        Self {
            marks: marks.into_iter().filter(|mark| mark.counter > 0).collect(),
            ..Self::default()
        }
    }

    pub fn since_ms(&self) -> u64 {
        let birth = self.marks.iter().find(|mark| mark.actor == BIRTH);
        birth.map_or(0, |birth| BIRTH_ORIGIN_MS.saturating_sub(birth.counter))
    }

    /// The trail of the merge of these values. Only the writers that began after the latest put keep their marks.
    pub fn merged<'a>(since_ms: u64, values: impl Iterator<Item = &'a Version>) -> Self {
        let values = Vec::from_iter(values);
        let put = values.iter().copied().map(last_put).max().unwrap_or(0);
        let mut trail = Self::of_put(since_ms, put);
        let marks = values
            .into_iter()
            .filter(|value| last_put(value) == put)
            .flat_map(Version::marks);
        for mark in marks.filter(|mark| mark.actor.incarnation != RESERVED) {
            let known = trail.marks.iter().position(|dot| dot.actor == mark.actor);
            match known {
                Some(index) => trail.marks[index] = trail.marks[index].max(*mark),
                None if trail.marks.len() < MARKS_MAX => trail.marks.push(*mark),
                None => {}
            }
        }
        trail
    }

    /// Notes the writer of the operations that are about to be stored under `dot`, in place of that actor's earlier ones.
    pub fn add_writer(&mut self, writer: PluginWriter, dot: Dot) {
        let incarnation = family(dot.actor);
        self.marks
            .retain(|mark| mark.actor.incarnation != incarnation);
        let reserved = self
            .marks
            .partition_point(|mark| mark.actor.incarnation == RESERVED);
        let mark = Dot {
            actor: Actor {
                incarnation,
                epoch: writer.0,
            },
            counter: dot.counter - 1,
        };
        self.marks.insert(reserved, mark);
        self.marks.truncate(MARKS_MAX);
    }

    /// Notes that the value is stored under so many dots from `first` on. If it held all of a writer's operations, it still does.
    pub fn advance(&mut self, first: Dot, dots: u64) {
        for mark in &mut self.marks {
            if mark.actor.incarnation == family(first.actor) && mark.counter == first.counter - 1 {
                mark.counter += dots;
            }
        }
    }
}

/// The number of the latest put in a value; 0 if there is none.
fn last_put(value: &Version) -> u64 {
    let mark = value.marks().iter().find(|mark| mark.actor == PUT);
    mark.map_or(0, |mark| mark.counter)
}

/// The number for a put to this object. The time only orders puts that have not seen each other.
pub fn next_put(object: &Object, wall_ms: u64) -> u64 {
    let later = object
        .values()
        .map(|value| last_put(value).saturating_add(1));
    later.fold(wall_ms, u64::max)
}

/// What the marks of one actor's writers have in common.
fn family(actor: Actor) -> Incarnation {
    Incarnation(xxh3_64_with_seed(&actor.epoch.to_be_bytes(), actor.incarnation.0) | 1)
}
