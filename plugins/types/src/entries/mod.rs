//! The state of sets, maps, carts and reset counters: entries that each carry the dot of the operation that made them, and a causal context.
//!
//! The context has the last counter of each actor. An entry that a state's context covers and that it does not hold was removed
//! there, so a removal needs no tombstone, and removes only what it saw. `fields` gives the entries their meaning.
//!
//! Invariant: entries are sorted by key and dot, and the context covers every counter in them.

mod excerpt;
mod format;
mod retries;

pub use excerpt::Excerpt;

use crate::codec::Format;
use crate::{Dot, Refusal};
use format::{EntryReader, EntryWriter};
use retries::{Attempt, Replaced};
use std::borrow::Cow;
use std::cmp::Ordering;

/// One state.
#[derive(Default)]
pub struct Entries<'a> {
    /// The last operation of each actor, sorted by actor.
    context: Vec<Dot<'a>>,
    /// Sorted by actor.
    attempts: Vec<Attempt<'a>>,
    pub entries: Vec<Entry<'a>>,
    pub format: Format,
}

pub struct Entry<'a> {
    pub key: Cow<'a, [u8]>,
    pub dot: Dot<'a>,
    pub value: Value<'a>,
    /// When a value of an `lww-map` was set; otherwise 0.
    pub set_at_ms: u64,
    /// For an array that is used as a set: one bit for each element, which is cleared when the element is discarded.
    pub kept: Option<Box<[u8]>>,
    replaced: Option<Box<Replaced<'a>>>,
    /// Not stored.
    pub status: Status,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Visible,
    /// Stored, but not part of the view.
    Hidden,
    /// Left out when the state is written.
    Removed,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Value<'a> {
    /// A member of a set; the key says which.
    Element,
    /// Canonical JSON.
    Plain(Cow<'a, [u8]>),
    /// Boxed because most entries are of the other kinds, and a full state has 100,000 of them.
    Count(Box<Count>),
    /// Stands for a value that was replaced; see `retries`.
    Stub,
}

/// One actor's increments of one number. They share an entry, so that a million increments take no more space than one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Count {
    pub latest: Tally,
    /// What a removal by another actor saw. It cannot drop the entry, because that would also drop concurrent increments.
    pub removed: Tally,
}

/// The sum of an actor's increments up to one of its operations.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tally {
    pub counter: u64,
    pub total: i128,
}

impl<'a> Entries<'a> {
    /// The context must be sorted by actor, and cover the entries.
    pub fn new(context: Vec<Dot<'a>>, entries: Vec<Entry<'a>>, format: Format) -> Self {
        Self {
            context,
            attempts: Vec::new(),
            entries,
            format,
        }
    }

    /// Holds one entry of each state at a time.
    pub fn join(kind: u8, one: &'a [u8], other: &'a [u8]) -> Result<Vec<u8>, Refusal> {
        let expected_bytes = one.len().max(other.len());
        let (one, one_body) = Self::read_head(kind, one)?;
        let (other, other_body) = Self::read_head(kind, other)?;
        let joined = Entries {
            context: join_by_actor(&one.context, &other.context, |last| last.actor, Dot::max),
            attempts: join_by_actor(
                &one.attempts,
                &other.attempts,
                |attempt| attempt.actor,
                Attempt::join,
            ),
            entries: Vec::new(),
            format: one.format.max(other.format),
        };
        let mut writer = EntryWriter::new(&joined, kind, expected_bytes);
        let mut ones = EntryReader::new(&one, one_body);
        let mut others = EntryReader::new(&other, other_body);
        let mut left = ones.next_entry()?;
        let mut right = others.next_entry()?;
        loop {
            let order = match (&left, &right) {
                (Some(left), Some(right)) => left.id().cmp(&right.id()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return Ok(writer.finish()),
            };
            let entry = match (
                left.take_if(|_| order.is_le()),
                right.take_if(|_| order.is_ge()),
            ) {
                (Some(entry), Some(same)) => {
                    let stamps = one.stamp(entry.dot).cmp(&other.stamp(entry.dot));
                    Some(entry.join(same, stamps))
                }
                (Some(only), None) => Some(only).filter(|only| !other.covers(only.dot)),
                (None, only) => only.filter(|only| !one.covers(only.dot)),
            };
            if let Some(entry) = &entry {
                writer.write(entry);
            }
            if order.is_le() {
                left = ones.next_entry()?;
            }
            if order.is_ge() {
                right = others.next_entry()?;
            }
        }
    }

    /// Whether the state has seen this operation.
    pub fn covers(&self, dot: Dot) -> bool {
        dot.counter
            <= self
                .actor_index(dot.actor)
                .map_or(0, |index| self.context[index].counter)
    }

    /// Records an operation that the state does not cover yet.
    pub fn record(&mut self, dot: Dot<'a>) {
        match self.actor_index(dot.actor) {
            Ok(index) => self.context[index] = dot,
            Err(index) => self.context.insert(index, dot),
        }
    }

    fn actor_index(&self, actor: &[u8]) -> Result<usize, usize> {
        self.context.binary_search_by(|last| last.actor.cmp(actor))
    }
}

impl<'a> Entry<'a> {
    pub fn new(key: Cow<'a, [u8]>, dot: Dot<'a>, value: Value<'a>) -> Self {
        Self {
            key,
            dot,
            value,
            set_at_ms: 0,
            kept: None,
            replaced: None,
            status: Status::Visible,
        }
    }

    pub fn is_visible(&self) -> bool {
        self.status == Status::Visible
    }

    /// `stamps` compares the attempts that the two come from; see `retries`.
    fn join(mut self, same: Self, stamps: Ordering) -> Self {
        self.value = match stamps {
            Ordering::Less => same.value,
            Ordering::Equal => self.value.join(same.value),
            Ordering::Greater => self.value,
        };
        self.set_at_ms = self.set_at_ms.max(same.set_at_ms);
        self.kept = match (self.kept, same.kept) {
            (Some(one), Some(other)) => Some(
                one.iter()
                    .zip(&other)
                    .map(|(one, other)| one & other)
                    .collect(),
            ),
            (one, other) => one.or(other),
        };
        self.replaced = self.replaced.max(same.replaced);
        self
    }

    fn id(&self) -> (&[u8], Dot<'_>) {
        (&self.key, self.dot)
    }
}

impl Value<'_> {
    fn join(self, other: Self) -> Self {
        match (self, other) {
            (Self::Count(mut one), Self::Count(other)) => {
                one.latest = one.latest.max(other.latest);
                one.removed = one.removed.max(other.removed);
                Self::Count(one)
            }
            // They differ only if a dot was used twice. The merge must be lawful even then.
            (one, other) => one.max(other),
        }
    }
}

impl Count {
    pub fn is_removed(&self) -> bool {
        self.removed.counter == self.latest.counter
    }
}

/// Joins two lists that are sorted by actor.
pub fn join_by_actor<'a, T: Copy>(
    one: &[T],
    other: &[T],
    actor: impl Fn(&T) -> &'a [u8],
    join: impl Fn(T, T) -> T,
) -> Vec<T> {
    let mut joined = Vec::with_capacity(one.len().max(other.len()));
    let mut others = other.iter().copied().peekable();
    for item in one {
        while let Some(only) = others.next_if(|other| actor(other) < actor(item)) {
            joined.push(only);
        }
        let same = others.next_if(|other| actor(other) == actor(item));
        joined.push(same.map_or(*item, |same| join(same, *item)));
    }
    joined.extend(others);
    joined
}
