//! A state of which only some entries are decoded. The others are skipped, and copied as bytes when it is written.
//!
//! Skipped entries are checked only for their framing: a node stores no state that `view` or `join` has not accepted.
//!
//! Invariant: writing an excerpt gives the bytes that the whole state would give after the same changes.

use super::format::{EntryReader, EntryWriter, skim};
use super::{Entries, Entry, Status};
use crate::Refusal;
use crate::codec::{Decoder, Format};
use std::ops::Range;

/// The decoded part of a state, and where the rest is.
#[derive(Default)]
pub struct Excerpt<'a> {
    /// Has the whole context, but only the decoded entries.
    pub state: Entries<'a>,
    skipped: Vec<Skipped<'a>>,
    source: &'a [u8],
    /// As they were read. Skipped bytes stay valid while both are unchanged.
    actors: usize,
    format: Format,
}

/// Entries that follow each other, with no wanted range between them.
struct Skipped<'a> {
    first_key: &'a [u8],
    bytes: &'a [u8],
    /// How many decoded entries come before them.
    position: usize,
}

impl<'a> Excerpt<'a> {
    /// Decodes the entries in these ranges of keys, which must be sorted and disjoint. It also decodes the removed counts of `actor`,
    /// which that actor's next operation drops.
    pub fn read(
        kind: u8,
        source: &'a [u8],
        ranges: &[Range<Vec<u8>>],
        actor: Option<&[u8]>,
    ) -> Result<Self, Refusal> {
        let (mut state, body) = Entries::read_head(kind, source)?;
        let own = actor.and_then(|actor| state.actor_index(actor).ok());
        let own = own.map(|index| index as u64);
        let mut entries = Vec::new();
        let mut skipped = Vec::new();
        let mut ranges = ranges.iter().peekable();
        let mut decoder = Decoder::from(body);
        // The first key of the entries that are being skipped, and the bytes from there on.
        let mut open: Option<(&[u8], &[u8])> = None;
        let mut close = |open: Option<(&'a [u8], &'a [u8])>, rest: &[u8], position| {
            skipped.extend(open.map(|(first_key, from)| Skipped {
                first_key,
                bytes: &from[..from.len() - rest.len()],
                position,
            }));
        };
        while !decoder.is_done() {
            let from = decoder.rest();
            let (key, mut is_wanted) =
                skim(&mut decoder, state.format, own).ok_or(Refusal::InvalidState)?;
            if is_wanted || ranges.peek().is_some_and(|range| *range.start <= *key) {
                close(open.take(), from, entries.len());
                while ranges.next_if(|range| *range.end <= *key).is_some() {}
                is_wanted |= ranges.peek().is_some_and(|range| *range.start <= *key);
            }
            if is_wanted {
                let bytes = &from[..from.len() - decoder.rest().len()];
                EntryReader::new(&state, bytes).for_each(|entry| entries.push(entry))?;
            } else if open.is_none() {
                open = Some((key, from));
            }
        }
        close(open, &[], entries.len());
        state.entries = entries;
        Ok(Self {
            actors: state.context.len(),
            format: state.format,
            state,
            skipped,
            source,
        })
    }

    /// Writes the whole state with these further entries, which must be sorted, and within the ranges that were read.
    pub fn encode(&self, kind: u8, added: &[Entry]) -> Result<Vec<u8>, Refusal> {
        // A new actor renumbers the others, and the second format spells entries differently.
        let is_recoded =
            self.actors != self.state.context.len() || self.format != self.state.format;
        let earlier = (is_recoded && !self.skipped.is_empty())
            .then(|| Entries::read_head(kind, self.source))
            .transpose()?;
        let mut writer = EntryWriter::new(&self.state, kind, self.source.len());
        let mut added = added.iter().peekable();
        let mut skipped = self.skipped.iter().peekable();
        for position in 0..=self.state.entries.len() {
            while let Some(stretch) = skipped.next_if(|stretch| stretch.position == position) {
                while let Some(new) = added.next_if(|new| *new.key < *stretch.first_key) {
                    writer.write(new);
                }
                match &earlier {
                    Some((head, _)) => EntryReader::new(head, stretch.bytes)
                        .for_each(|entry| writer.write(&entry))?,
                    None => writer.copy(stretch.bytes),
                }
            }
            let entry = self.state.entries.get(position);
            let is_before = |new: &&Entry| entry.is_none_or(|entry| new.id() < entry.id());
            while let Some(new) = added.next_if(is_before) {
                writer.write(new);
            }
            if let Some(entry) = entry.filter(|entry| entry.status != Status::Removed) {
                writer.write(entry);
            }
        }
        Ok(writer.finish())
    }
}
