//! The bytes of a state of entries: the context, in the second format the attempts, and then the entries to the end.
//!
//! An entry is its key, its actor's index with a tag of two bits, its counter and its value. In the second format an empty key
//! repeats the one before, and the tag `FLAGGED` is followed by the real tag with flags.
//!
//! Invariant: a state has one encoding in each format, and the reader refuses any other.

use super::retries::{Attempt, Replaced};
use super::{Count, Entries, Entry, Status, Tally, Value};
use crate::codec::{Decoder, Encoder, Format};
use crate::{Dot, Refusal};

const ELEMENT: u64 = 0;
const PLAIN: u64 = 1;
const COUNT: u64 = 2;
const STUB: u64 = 3;
const FLAGGED: u64 = 3;
const TAG_MASK: u64 = 3;
/// A count's two tallies are equal, and only one is written. So a removal makes no entry longer.
const ALL_REMOVED: u64 = 4;
const TIMED: u64 = 8;
const REPLACED: u64 = 16;

impl<'a> Entries<'a> {
    pub fn decode(kind: u8, state: &'a [u8]) -> Result<Self, Refusal> {
        Self::read(kind, state).ok_or(Refusal::InvalidState)
    }

    /// Writes the state with these further entries, which must be sorted.
    pub fn encode(&self, kind: u8, added: &[Entry]) -> Vec<u8> {
        let mut encoder = Encoder::new(kind, self.format);
        encoder.number(self.context.len() as u64);
        for last in &self.context {
            encoder.bytes(last.actor);
            encoder.number(last.counter);
        }
        if self.format == Format::Second {
            encoder.number(self.attempts.len() as u64);
            for attempt in &self.attempts {
                encoder.number(self.number_of(attempt.actor));
                encoder.number(attempt.stamp);
                encoder.number(attempt.place);
            }
        }
        let mut key = &[][..];
        let mut added = added.iter().peekable();
        for entry in self
            .entries
            .iter()
            .filter(|entry| entry.status != Status::Removed)
        {
            while let Some(new) = added.next_if(|new| new.id() < entry.id()) {
                self.write_entry(new, &mut key, &mut encoder);
            }
            self.write_entry(entry, &mut key, &mut encoder);
        }
        added.for_each(|new| self.write_entry(new, &mut key, &mut encoder));
        encoder.finish()
    }

    fn number_of(&self, actor: &[u8]) -> u64 {
        let (Ok(index) | Err(index)) = self.actor_index(actor);
        index as u64
    }

    fn actor_at(&self, number: u64) -> Option<Dot<'a>> {
        self.context.get(usize::try_from(number).ok()?).copied()
    }

    /// With its flags.
    fn tag_of(&self, entry: &Entry) -> u64 {
        let tag = match &entry.value {
            Value::Element => ELEMENT,
            Value::Plain(_) => PLAIN,
            Value::Count(count)
                if self.format == Format::Second && count.removed == count.latest =>
            {
                COUNT | ALL_REMOVED
            }
            Value::Count(_) => COUNT,
            Value::Stub => STUB,
        };
        tag | (TIMED * u64::from(entry.set_at_ms > 0))
            | (REPLACED * u64::from(entry.was_replaced()))
    }

    fn write_entry<'e>(&self, entry: &'e Entry, last_key: &mut &'e [u8], encoder: &mut Encoder) {
        let is_repeated = self.format == Format::Second && **last_key == *entry.key;
        *last_key = &entry.key;
        encoder.bytes(if is_repeated { &[] } else { &entry.key });
        let tag = self.tag_of(entry);
        encoder.number(self.number_of(entry.dot.actor) << 2 | tag.min(FLAGGED));
        if tag >= FLAGGED {
            encoder.number(tag);
        }
        encoder.number(entry.dot.counter);
        match &entry.value {
            Value::Element | Value::Stub => {}
            Value::Plain(text) => encoder.bytes(text),
            Value::Count(count) => {
                write_tally(count.latest, encoder);
                if tag & ALL_REMOVED == 0 {
                    write_tally(count.removed, encoder);
                }
            }
        }
        if tag & TIMED != 0 {
            encoder.number(entry.set_at_ms);
        }
        if let Some(replaced) = &entry.replaced {
            encoder.number(replaced.times);
            encoder.number(self.number_of(replaced.by));
        }
    }

    fn read(kind: u8, state: &'a [u8]) -> Option<Self> {
        let mut read = Self {
            format: Format::of(state),
            ..Self::default()
        };
        let mut decoder = Decoder::new(kind, read.format, state)?;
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
        if read.format == Format::Second {
            read.read_attempts(&mut decoder)?;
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

    fn read_attempts(&mut self, decoder: &mut Decoder) -> Option<()> {
        for _ in 0..decoder.number()? {
            let actor = self
                .actor_at(decoder.number()?)
                .filter(|last| last.counter > 0)?
                .actor;
            if self
                .attempts
                .last()
                .is_some_and(|before| before.actor >= actor)
            {
                return None;
            }
            self.attempts.push(Attempt {
                actor,
                stamp: decoder.number()?,
                place: decoder.number()?,
            });
        }
        Some(())
    }

    fn read_entry(&self, decoder: &mut Decoder<'a>) -> Option<Entry<'a>> {
        let is_second = self.format == Format::Second;
        let key = match (decoder.bytes()?, self.entries.last().filter(|_| is_second)) {
            ([], before) => before?.key.clone(),
            (key, Some(before)) if *before.key == *key => return None,
            (key, _) => key.into(),
        };
        let tagged = decoder.number()?;
        let last = self.actor_at(tagged >> 2)?;
        let tag = match tagged & TAG_MASK {
            FLAGGED => decoder
                .number()
                .filter(|tag| is_second && *tag > TAG_MASK)?,
            tag => tag,
        };
        let counter = decoder
            .number()
            .filter(|counter| (1..=last.counter).contains(counter))?;
        let value = match tag & TAG_MASK {
            ELEMENT => Value::Element,
            PLAIN => Value::Plain(decoder.bytes()?.into()),
            COUNT => {
                let latest = read_tally(decoder)
                    .filter(|latest| (counter..=last.counter).contains(&latest.counter))?;
                let removed = match tag & ALL_REMOVED {
                    0 => read_tally(decoder).filter(|removed| removed.counter <= latest.counter)?,
                    _ => latest,
                };
                Value::Count(Box::new(Count { latest, removed }))
            }
            _ if tag & REPLACED != 0 => Value::Stub,
            _ => return None,
        };
        let mut entry = Entry::new(
            key,
            Dot {
                actor: last.actor,
                counter,
            },
            value,
        );
        if tag & TIMED != 0 {
            entry.set_at_ms = decoder.number()?;
        }
        if tag & REPLACED != 0 {
            entry.replaced = Some(Box::new(Replaced {
                times: decoder.number()?,
                by: self.actor_at(decoder.number()?)?.actor,
            }));
            if self.hides(&entry) {
                entry.status = Status::Hidden;
            }
        }
        (!is_second || self.tag_of(&entry) == tag).then_some(entry)
    }
}

fn write_tally(tally: Tally, encoder: &mut Encoder) {
    encoder.number(tally.counter);
    encoder.total(tally.total);
}

fn read_tally(decoder: &mut Decoder) -> Option<Tally> {
    Some(Tally {
        counter: decoder.number()?,
        total: decoder.total()?,
    })
}
