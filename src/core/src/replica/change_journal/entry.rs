//! One entry of a journal, and the places in a journal that a consumer remembers.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::KEY_BYTES_MAX;
use crate::replica::storage::Item;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

const FORMAT: u8 = 1;

/// The end of a journal at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct JournalMark {
    /// The number of the next entry.
    pub end: u64,
    /// The incarnation that wrote the entry before it. A disk that has lost entries writes their numbers again, under another one.
    pub life: u64,
}

/// The ends of one bucket's journals.
pub type JournalHeads = Vec<(PartitionId, JournalMark)>;

/// How far a consumer has come in one journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalPosition {
    /// The first entry that it has not dealt with.
    pub next: u64,
    /// The end when it last read records. These are current, so they can be later than `next`.
    pub seen: JournalMark,
}

impl JournalPosition {
    pub fn at(head: JournalMark) -> Self {
        Self {
            next: head.end,
            seen: head,
        }
    }

    /// After so many entries of other collections, in a journal with this end.
    pub fn skipping(self, entries: u64, head: JournalMark) -> Self {
        Self {
            next: self.next.saturating_add(entries),
            seen: if entries > 0 { head } else { self.seen },
        }
    }
}

/// Says that the record of a key has changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JournalEntry {
    pub life: u64,
    pub previous_life: u64,
    pub at_ms: u64,
    /// The bytes of all earlier entries.
    pub offset: u64,
    pub record_bytes: usize,
    /// Empty in the entry that opens a journal, and in one that stands for a gap.
    pub key: Bytes,
}

impl JournalEntry {
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(40 + self.key.len());
        writer.byte(FORMAT);
        writer.fixed(self.life);
        writer.fixed(self.previous_life);
        writer.number(self.at_ms);
        writer.number(self.offset);
        writer.number(self.record_bytes as u64);
        writer.bytes(&self.key);
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let entry = Self {
            life: reader.fixed()?,
            previous_life: reader.fixed()?,
            at_ms: reader.number()?,
            offset: reader.number()?,
            record_bytes: reader.number_max("the size of a record", u32::MAX as usize)?,
            key: reader.bytes("a key", KEY_BYTES_MAX)?,
        };
        reader.finish()?;
        Ok(entry)
    }
}

/// A stored entry with its number; none if it cannot be read.
pub(super) fn numbered(item: &Item) -> Option<(u64, JournalEntry)> {
    Some((number_of(item), JournalEntry::decode(item.1.clone()).ok()?))
}

pub(super) fn number_of((place, _): &Item) -> u64 {
    place.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_stays_as_it_is() {
        let entry = JournalEntry {
            life: 2,
            previous_life: 1,
            at_ms: 300,
            offset: 5,
            record_bytes: 7,
            key: "k".into(),
        };
        let golden =
            Bytes::from_static(b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01\xac\x02\x05\x07\x01k");
        assert_eq!(entry.encode(), golden);
        assert_eq!(JournalEntry::decode(golden), Ok(entry));
    }
}
