//! The cursors of change feeds, as consumers keep them (`docs/formats.md#cursors`).
//!
//! Invariant: any bytes decode to a cursor or to an error.

use bytes::Bytes;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::codec::{DecodeError, Reader, Writer};
use rejoin_core::coordinator::feed::cursor::{FeedCursor, PartCursor, PartStage};
use rejoin_core::limits::feeds::CURSOR_BYTES_MAX;
use rejoin_core::limits::{KEY_BYTES_MAX, PARTITIONS_MAX};
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::replica::change_journal::entry::{JournalMark, JournalPosition};
use rejoin_core::ring::partition::PartitionId;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

const FORMAT: u8 = 1;
/// The same with the name of a collection in front.
const COLLECTION_FORMAT: u8 = 2;
/// The number of stages, which share a number with the count of a partition's journals.
const STAGES: u64 = 3;
/// More than a partition has owners, also while they change.
const JOURNALS_MAX: usize = 64;
/// No journal gets that long, and sums of such numbers do not overflow.
const NUMBER_MAX: u64 = u64::MAX / 4;

/// A cursor, and what it was made for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedCursor {
    pub bucket: BucketName,
    pub reading: ReadPolicy,
    /// Of the whole ring.
    pub partitions: u16,
    pub cursor: FeedCursor,
}

#[derive(Debug, thiserror::Error)]
pub enum CursorError {
    #[error(
        "the cursor is damaged or incomplete; pass that of a page unchanged, or start again without one"
    )]
    Damaged,
    #[error("the cursor {0}; pass that of a page unchanged, or start again without one")]
    Decode(#[from] DecodeError),
}

impl SavedCursor {
    pub fn encode(&self) -> Bytes {
        let mut authors: BTreeMap<(&NodeId, u64), u64> = BTreeMap::new();
        authors.extend(
            self.cursor
                .parts
                .iter()
                .flat_map(|part| &part.journals)
                .map(|(node, position)| ((node, position.seen.life), 0)),
        );
        authors
            .values_mut()
            .zip(0..)
            .for_each(|(slot, index)| *slot = index);
        let mut writer = Writer::with_capacity(16 * self.cursor.parts.len());
        match &self.cursor.collection {
            None => writer.byte(FORMAT),
            Some(name) => {
                writer.byte(COLLECTION_FORMAT);
                writer.bytes(name);
            }
        }
        writer.bucket(&self.bucket);
        writer.number(self.reading.generation);
        writer.fixed(self.reading.policy);
        writer.number(self.partitions.into());
        writer.number(self.cursor.first.0.into());
        writer.number(self.cursor.turn as u64);
        writer.list(authors.keys(), |writer, (node, life)| {
            writer.node(node);
            writer.fixed(*life);
        });
        writer.list(self.cursor.parts.iter(), |writer, part| {
            write_part(writer, part, &authors)
        });
        writer.fixed(xxh3_64(writer.as_slice()));
        writer.finish()
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, CursorError> {
        let (body, checksum) = bytes
            .split_last_chunk()
            .filter(|_| bytes.len() <= CURSOR_BYTES_MAX)
            .ok_or(CursorError::Damaged)?;
        if xxh3_64(body) != u64::from_be_bytes(*checksum) {
            return Err(CursorError::Damaged);
        }
        let mut reader = Reader::new(bytes.slice_ref(body));
        let collection = if body.first() == Some(&COLLECTION_FORMAT) {
            reader.format(COLLECTION_FORMAT)?;
            Some(Bytes::copy_from_slice(
                &reader.bytes("a collection", KEY_BYTES_MAX)?,
            ))
        } else {
            reader.format(FORMAT)?;
            None
        };
        let bucket = reader.bucket()?;
        let reading = ReadPolicy {
            generation: reader.number()?,
            policy: reader.fixed()?,
        };
        let partitions = reader.number_max("the size of the ring", PARTITIONS_MAX.into())?;
        let first = reader.number_max("a partition", partitions)?;
        let turn = reader.number_max("a partition", partitions)?;
        let authors: Vec<(NodeId, u64)> =
            reader.list(|reader| Ok((reader.node()?, reader.fixed()?)))?;
        let count = reader.number_max("the size of a slice", partitions - first)?;
        let parts = (0..count)
            .map(|_| read_part(&mut reader, &authors))
            .collect::<Result<_, _>>()?;
        reader.finish()?;
        if turn >= count {
            return Err(CursorError::Damaged);
        }
        Ok(Self {
            bucket,
            reading,
            partitions: partitions as u16,
            cursor: FeedCursor {
                first: PartitionId(first as u16),
                parts,
                turn,
                collection,
            },
        })
    }
}

fn write_part(writer: &mut Writer, part: &PartCursor, authors: &BTreeMap<(&NodeId, u64), u64>) {
    let journals = STAGES * part.journals.len() as u64;
    match &part.stage {
        PartStage::Unread => writer.number(journals),
        PartStage::Scanning(after) => {
            writer.number(journals + 1);
            writer.bytes(after);
        }
        PartStage::Following => writer.number(journals + 2),
    }
    for (node, position) in &part.journals {
        let lag = position.seen.end.saturating_sub(position.next);
        writer.number(2 * authors[&(node, position.seen.life)] + u64::from(lag > 0));
        writer.number(position.next);
        if lag > 0 {
            writer.number(lag);
        }
    }
}

fn read_part(reader: &mut Reader, authors: &[(NodeId, u64)]) -> Result<PartCursor, DecodeError> {
    let tag = reader.number_max("a number of journals", STAGES as usize * JOURNALS_MAX)? as u64;
    let stage = match tag % STAGES {
        0 => PartStage::Unread,
        1 => PartStage::Scanning(reader.bytes("a key", KEY_BYTES_MAX)?),
        _ => PartStage::Following,
    };
    let mut journals = BTreeMap::new();
    for _ in 0..tag / STAGES {
        let author = reader.number_max("an index", 2 * authors.len())?;
        let next = reader.number()?;
        let lag = if author % 2 == 1 { reader.number()? } else { 0 };
        let (node, life) = authors
            .get(author / 2)
            .filter(|_| next.max(lag) <= NUMBER_MAX)
            .ok_or(DecodeError::Malformed("a position"))?;
        journals.insert(
            node.clone(),
            JournalPosition {
                next,
                seen: JournalMark {
                    end: next + lag,
                    life: *life,
                },
            },
        );
    }
    Ok(PartCursor { stage, journals })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const GOLDEN: &[u8] = b"\x01\x01b\x02\0\0\0\0\0\0\0\x07\x08\x04\x01\x01\x02n1\0\0\0\0\0\0\0\x09\x03\x00\x04\x01k\x00\x05\x05\x01\x05\x02";

    fn sealed(body: &[u8]) -> Bytes {
        [body, &xxh3_64(body).to_be_bytes()].concat().into()
    }

    #[test]
    fn a_cursor_of_format_1_stays_as_it_is() {
        let part = |stage, end| {
            let position = JournalPosition {
                next: 5,
                seen: JournalMark { end, life: 9 },
            };
            PartCursor {
                stage,
                journals: [(NodeId::new("n1").unwrap(), position)].into(),
            }
        };
        let parts = vec![
            PartCursor::default(),
            part(PartStage::Scanning("k".into()), 5),
            part(PartStage::Following, 7),
        ];
        let saved = SavedCursor {
            bucket: BucketName::new("b").unwrap(),
            reading: ReadPolicy {
                generation: 2,
                policy: 7,
            },
            partitions: 8,
            cursor: FeedCursor {
                first: PartitionId(4),
                parts,
                turn: 1,
                collection: None,
            },
        };
        assert_eq!(saved.encode(), sealed(GOLDEN));
        assert_eq!(SavedCursor::decode(&sealed(GOLDEN)).unwrap(), saved);
    }

    #[test]
    fn a_cursor_of_format_2_stays_as_it_is() {
        let golden = sealed(b"\x02\x03ann\x01b\x02\0\0\0\0\0\0\0\x07\x08\x04\x00\x00\x01\x00");
        let saved = SavedCursor {
            cursor: FeedCursor::of_collection("ann".into(), PartitionId(4)),
            ..SavedCursor::decode(&sealed(GOLDEN)).unwrap()
        };
        assert_eq!(saved.encode(), golden);
        assert_eq!(SavedCursor::decode(&golden).unwrap(), saved);
    }

    proptest! {
        #[test]
        fn a_changed_byte_is_noticed(index in 0..GOLDEN.len(), mask in 1..=255u8) {
            let mut bytes = sealed(GOLDEN).to_vec();
            bytes[index] ^= mask;
            prop_assert!(SavedCursor::decode(&bytes.into()).is_err());
        }

        #[test]
        fn a_forged_cursor_is_refused_or_fits_its_ring(index in 0..GOLDEN.len(), byte: u8) {
            let mut body = GOLDEN.to_vec();
            body[index] = byte;
            if let Ok(saved) = SavedCursor::decode(&sealed(&body)) {
                prop_assert!(saved.cursor.partitions().end <= saved.partitions && saved.cursor.turn < saved.cursor.parts.len());
            }
        }
    }
}
