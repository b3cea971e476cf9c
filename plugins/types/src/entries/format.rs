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
/// The entry ends with the bits of `Entry::kept`. Versions before 1.3 refuse this flag, and so never show the array without its changes.
const KEPT: u64 = 32;
/// Room for what a typical operation adds, so that a large state is not copied to grow.
const SPARE_BYTES: usize = 256;

/// Reads the entries of a state one after the other.
pub(super) struct EntryReader<'h, 'a> {
    head: &'h Entries<'a>,
    decoder: Decoder<'a>,
    last: Option<(&'a [u8], Dot<'a>)>,
}

/// Writes a state from its head, and entries in their order.
pub(super) struct EntryWriter<'h, 'a> {
    head: &'h Entries<'a>,
    encoder: Encoder,
    /// Only kept in the second format.
    last_key: Vec<u8>,
}

impl<'h, 'a> EntryReader<'h, 'a> {
    pub fn new(head: &'h Entries<'a>, entries: &'a [u8]) -> Self {
        Self {
            head,
            decoder: Decoder::from(entries),
            last: None,
        }
    }

    pub fn next_entry(&mut self) -> Result<Option<Entry<'a>>, Refusal> {
        if self.decoder.is_done() {
            return Ok(None);
        }
        self.read().map(Some).ok_or(Refusal::InvalidState)
    }

    pub fn for_each(mut self, mut take: impl FnMut(Entry<'a>)) -> Result<(), Refusal> {
        while let Some(entry) = self.next_entry()? {
            take(entry);
        }
        Ok(())
    }

    fn read(&mut self) -> Option<Entry<'a>> {
        let repeatable = self.last.filter(|_| self.head.format == Format::Second);
        let key = match (self.decoder.bytes()?, repeatable) {
            ([], before) => before?.0,
            (key, Some((before, _))) if before == key => return None,
            (key, _) => key,
        };
        let entry = self.head.read_entry(key, &mut self.decoder)?;
        let before = self.last.replace((key, entry.dot));
        (before < self.last).then_some(entry)
    }
}

impl<'h, 'a> EntryWriter<'h, 'a> {
    pub fn new(head: &'h Entries<'a>, kind: u8, expected_bytes: usize) -> Self {
        let mut encoder = Encoder::new(kind, head.format);
        encoder.reserve(expected_bytes + SPARE_BYTES);
        encoder.number(head.context.len() as u64);
        for last in &head.context {
            encoder.bytes(last.actor);
            encoder.number(last.counter);
        }
        if head.format == Format::Second {
            encoder.number(head.attempts.len() as u64);
            for attempt in &head.attempts {
                encoder.number(head.number_of(attempt.actor));
                encoder.number(attempt.stamp);
                encoder.number(attempt.place);
            }
        }
        Self {
            head,
            encoder,
            last_key: Vec::new(),
        }
    }

    pub fn write(&mut self, entry: &Entry) {
        let is_repeated = *self.last_key == *entry.key;
        if self.head.format == Format::Second {
            (*entry.key).clone_into(&mut self.last_key);
        }
        self.encoder
            .bytes(if is_repeated { &[] } else { &entry.key });
        self.head.write_entry(entry, &mut self.encoder);
    }

    /// Appends entries that were written under the same actors and format. The next entry must have another key.
    pub fn copy(&mut self, entries: &[u8]) {
        self.encoder.raw(entries);
    }

    pub fn finish(self) -> Vec<u8> {
        self.encoder.finish()
    }
}

impl<'a> Entries<'a> {
    pub fn decode(kind: u8, state: &'a [u8]) -> Result<Self, Refusal> {
        let (head, body) = Self::read_head(kind, state)?;
        let mut entries = Vec::new();
        EntryReader::new(&head, body).for_each(|entry| entries.push(entry))?;
        Ok(Self { entries, ..head })
    }

    /// Passes the entries of a state to `take`, and keeps none.
    pub fn visit(kind: u8, state: &'a [u8], take: impl FnMut(Entry<'a>)) -> Result<(), Refusal> {
        let (head, body) = Self::read_head(kind, state)?;
        EntryReader::new(&head, body).for_each(take)
    }

    pub fn encode(&self, kind: u8) -> Vec<u8> {
        let mut writer = EntryWriter::new(self, kind, 0);
        self.entries.iter().for_each(|entry| writer.write(entry));
        writer.finish()
    }

    /// The state without its entries, and their bytes.
    pub(super) fn read_head(kind: u8, state: &'a [u8]) -> Result<(Self, &'a [u8]), Refusal> {
        Self::read(kind, state).ok_or(Refusal::InvalidState)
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
            | (KEPT * u64::from(entry.kept.is_some()))
    }

    /// All but its key.
    fn write_entry(&self, entry: &Entry, encoder: &mut Encoder) {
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
        if let Some(kept) = &entry.kept {
            encoder.bytes(kept);
        }
    }

    fn read(kind: u8, state: &'a [u8]) -> Option<(Self, &'a [u8])> {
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
        Some((read, decoder.rest()))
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

    /// All that follows its key.
    fn read_entry(&self, key: &'a [u8], decoder: &mut Decoder<'a>) -> Option<Entry<'a>> {
        let is_second = self.format == Format::Second;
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
            key.into(),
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
        if tag & KEPT != 0 {
            entry.kept = Some(decoder.bytes()?.into());
        }
        (!is_second || self.tag_of(&entry) == tag).then_some(entry)
    }
}

/// Passes over an entry and those that leave out its key. Returns the key, and whether one is a removed count of the actor with this index.
#[inline(always)]
pub(super) fn skim<'a>(
    decoder: &mut Decoder<'a>,
    format: Format,
    actor: Option<u64>,
) -> Option<(&'a [u8], bool)> {
    let key = decoder.bytes().filter(|key| !key.is_empty())?;
    let mut has_removed_count = false;
    loop {
        let tagged = decoder.number()?;
        let tag = match tagged & TAG_MASK {
            FLAGGED => decoder.number()?,
            tag => tag,
        };
        decoder.number()?;
        if tag != ELEMENT {
            has_removed_count |= skim_value(decoder, tag)? && actor == Some(tagged >> 2);
        }
        match decoder.rest() {
            [0, rest @ ..] if format == Format::Second => *decoder = Decoder::from(rest),
            _ => return Some((key, has_removed_count)),
        }
    }
}

/// Passes over what follows an entry's counter. Returns whether it is a removed count.
fn skim_value(decoder: &mut Decoder, tag: u64) -> Option<bool> {
    let mut is_removed = false;
    if tag & TAG_MASK == PLAIN {
        decoder.bytes()?;
    } else if tag & TAG_MASK == COUNT {
        let latest = read_tally(decoder)?;
        is_removed = tag & ALL_REMOVED != 0 || read_tally(decoder)?.counter == latest.counter;
    }
    for _ in 0..u8::from(tag & TIMED != 0) + 2 * u8::from(tag & REPLACED != 0) {
        decoder.number()?;
    }
    if tag & KEPT != 0 {
        decoder.bytes()?;
    }
    Some(is_removed)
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
