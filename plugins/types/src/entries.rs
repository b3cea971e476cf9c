//! The state of `set`, `map` and `cart`: entries that each carry the dot of the operation that made them, and a causal context.
//!
//! The context has the last counter of each actor. An entry that a state's context covers and that it does not hold was removed
//! there, so a removal needs no tombstone, and removes only what it saw. `fields` gives the entries their meaning.
//!
//! Invariant: entries are sorted by key and dot, and the context covers every counter in them.

use crate::codec::{Decoder, Encoder};
use crate::{Dot, Refusal};
use std::borrow::Cow;

/// One state.
#[derive(Default)]
pub struct Entries<'a> {
    /// The last operation of each actor, sorted by actor.
    context: Vec<Dot<'a>>,
    pub entries: Vec<Entry<'a>>,
}

pub struct Entry<'a> {
    pub key: Cow<'a, [u8]>,
    pub dot: Dot<'a>,
    pub value: Value<'a>,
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
    pub fn decode(kind: u8, state: &'a [u8]) -> Result<Self, Refusal> {
        Self::read(kind, state).ok_or(Refusal::InvalidState)
    }

    pub fn join(kind: u8, one: &'a [u8], other: &'a [u8]) -> Result<Vec<u8>, Refusal> {
        let mut one = Self::decode(kind, one)?;
        let mut other = Self::decode(kind, other)?;
        let mut entries = Vec::with_capacity(one.entries.len().max(other.entries.len()));
        let mut others = std::mem::take(&mut other.entries).into_iter().peekable();
        for mut entry in std::mem::take(&mut one.entries) {
            while let Some(only) = others.next_if(|other| other.id() < entry.id()) {
                if !one.covers(only.dot) {
                    entries.push(only);
                }
            }
            if let Some(same) = others.next_if(|other| other.id() == entry.id()) {
                entry.value = entry.value.join(same.value);
            } else if other.covers(entry.dot) {
                continue;
            }
            entries.push(entry);
        }
        entries.extend(others.filter(|only| !one.covers(only.dot)));
        let context = join_contexts(&one.context, &other.context);
        Ok(Entries { context, entries }.encode(kind, &[]))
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

    /// Writes the state with these further entries, which must be sorted.
    pub fn encode(&self, kind: u8, added: &[Entry]) -> Vec<u8> {
        let mut encoder = Encoder::new(kind);
        encoder.number(self.context.len() as u64);
        for last in &self.context {
            encoder.bytes(last.actor);
            encoder.number(last.counter);
        }
        let mut added = added.iter().peekable();
        for entry in self
            .entries
            .iter()
            .filter(|entry| entry.status != Status::Removed)
        {
            while let Some(new) = added.next_if(|new| new.id() < entry.id()) {
                self.write_entry(new, &mut encoder);
            }
            self.write_entry(entry, &mut encoder);
        }
        added.for_each(|new| self.write_entry(new, &mut encoder));
        encoder.finish()
    }

    fn actor_index(&self, actor: &[u8]) -> Result<usize, usize> {
        self.context.binary_search_by(|last| last.actor.cmp(actor))
    }

    fn write_entry(&self, entry: &Entry, encoder: &mut Encoder) {
        let (Ok(actor) | Err(actor)) = self.actor_index(entry.dot.actor);
        let tag = match entry.value {
            Value::Element => 0,
            Value::Plain(_) => 1,
            Value::Count(_) => 2,
        };
        encoder.bytes(&entry.key);
        encoder.number((actor as u64) << 2 | tag);
        encoder.number(entry.dot.counter);
        match &entry.value {
            Value::Element => {}
            Value::Plain(text) => encoder.bytes(text),
            Value::Count(count) => {
                for tally in [count.latest, count.removed] {
                    encoder.number(tally.counter);
                    encoder.total(tally.total);
                }
            }
        }
    }

    fn read(kind: u8, state: &'a [u8]) -> Option<Self> {
        let mut decoder = Decoder::new(kind, state)?;
        let mut read = Self::default();
        for _ in 0..decoder.number()? {
            let last = Dot {
                actor: decoder.bytes()?,
                counter: decoder.number()?,
            };
            if read
                .context
                .last()
                .is_some_and(|before| before.actor >= last.actor)
            {
                return None;
            }
            read.context.push(last);
        }
        while !decoder.is_done() {
            let entry = read.read_entry(&mut decoder)?;
            if read
                .entries
                .last()
                .is_some_and(|before| before.id() >= entry.id())
            {
                return None;
            }
            read.entries.push(entry);
        }
        Some(read)
    }

    fn read_entry(&self, decoder: &mut Decoder<'a>) -> Option<Entry<'a>> {
        let key = decoder.bytes()?;
        let tagged = decoder.number()?;
        let last = self.context.get(usize::try_from(tagged >> 2).ok()?)?;
        let counter = decoder
            .number()
            .filter(|counter| (1..=last.counter).contains(counter))?;
        let value = match tagged & 3 {
            0 => Value::Element,
            1 => Value::Plain(decoder.bytes()?.into()),
            2 => {
                let latest = read_tally(decoder)
                    .filter(|latest| (counter..=last.counter).contains(&latest.counter))?;
                let removed =
                    read_tally(decoder).filter(|removed| removed.counter <= latest.counter)?;
                Value::Count(Box::new(Count { latest, removed }))
            }
            _ => return None,
        };
        Some(Entry {
            key: key.into(),
            dot: Dot {
                actor: last.actor,
                counter,
            },
            value,
            status: Status::Visible,
        })
    }
}

impl Entry<'_> {
    pub fn is_visible(&self) -> bool {
        self.status == Status::Visible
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

fn read_tally(decoder: &mut Decoder) -> Option<Tally> {
    Some(Tally {
        counter: decoder.number()?,
        total: decoder.total()?,
    })
}

fn join_contexts<'a>(one: &[Dot<'a>], other: &[Dot<'a>]) -> Vec<Dot<'a>> {
    let mut joined = Vec::with_capacity(one.len().max(other.len()));
    let mut others = other.iter().copied().peekable();
    for &last in one {
        while let Some(only) = others.next_if(|other| other.actor < last.actor) {
            joined.push(only);
        }
        let same = others.next_if(|other| other.actor == last.actor);
        joined.push(same.map_or(last, |same| same.max(last)));
    }
    joined.extend(others);
    joined
}
