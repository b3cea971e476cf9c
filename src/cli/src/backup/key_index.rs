//! What a backup of format 3 keeps for the next increment: a summary of each record, and its place in the nodes' journals.
//!
//! A restore uses none of it. `index_reader` reads it without the records, and docs/formats.md describes it.
//!
//! Invariant: each payload has one encoding.

use bytes::Bytes;
use rejoin_core::codec::{DecodeError, Reader, Writer};
use rejoin_core::limits::operations::BACKUP_BLOCK_BYTES_MAX;
use rejoin_core::limits::{PARTITIONS_MAX, SIBLINGS_MAX};
use rejoin_core::names::{BucketName, Key};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::candidates::Removable;
use rejoin_core::replica::change_journal::entry::{JournalMark, JournalPosition};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_128;

/// Keys of one block. A few bytes can stand for a long key, so the size of a block does not bound its memory.
pub const INDEX_BLOCK_KEYS_MAX: usize = 8 * 1024;

const PRESENT: u8 = 1;
const REMOVABLE: u8 = 2;
const MERGED: u8 = 4;

/// One entry of the index. The entries have the order of the records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexedKey {
    pub partition: u64,
    pub key: Key,
    /// None: the base has the key, and it is gone.
    pub summary: Option<KeySummary>,
}

/// What an increment needs to know of a record of its base.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeySummary {
    pub values: u64,
    hash: u64,
    /// Its tombstones may be reaped, or its actors retired.
    is_removable: bool,
    oldest_merge_ms: Option<u64>,
}

/// How far a backup has followed the journals of one bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketCursor {
    /// The stored name.
    pub bucket: BucketName,
    /// A hash of the bucket's row, which every edit changes.
    pub row_hash: u64,
    /// The partitions whose copies all had a journal, with a position in each, in the order of the nodes.
    pub partitions: Vec<(u32, Vec<JournalPosition>)>,
}

/// Where a file has the blocks of its index and of its cursors.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BlockDirectory {
    /// The index has only what differs from the base's.
    pub is_incremental: bool,
    pub index: Vec<Range<u64>>,
    pub cursors: Vec<Range<u64>>,
}

impl IndexedKey {
    pub fn new(partition: u64, record: &BackupRecord) -> Self {
        Self {
            partition,
            key: record.key.clone(),
            summary: Some(KeySummary::new(record)),
        }
    }

    pub(super) fn encode_all(entries: &[Self], writer: &mut Writer) {
        let mut previous = Bytes::new();
        writer.list(entries.iter(), |writer, entry| {
            let mut name = Writer::default();
            name.number(entry.partition);
            name.bucket(entry.key.bucket());
            name.raw(entry.key.bytes());
            let name = name.finish();
            let shared = shared_bytes(&previous, &name);
            writer.number(shared as u64);
            writer.bytes(&name[shared..]);
            match entry.summary {
                Some(summary) => summary.encode(writer),
                None => writer.byte(0),
            }
            previous = name;
        });
    }

    pub(super) fn decode_all(reader: &mut Reader) -> Result<Vec<Self>, DecodeError> {
        let mut entries = Vec::new();
        let mut previous = Bytes::new();
        for _ in 0..reader.number_max("indexed keys", INDEX_BLOCK_KEYS_MAX)? {
            let shared = reader.number_max("a shared prefix", previous.len())?;
            let rest = reader.bytes("a key", reader.remaining())?;
            if shared_bytes(&previous[shared..], &rest) > 0 {
                return Err(DecodeError::Malformed("a shared prefix"));
            }
            previous = Bytes::from([&previous[..shared], &rest[..]].concat());
            let mut name = Reader::new(previous.clone());
            entries.push(Self {
                partition: name.number()?,
                key: Key::new(name.bucket()?, name.rest())
                    .map_err(|_| DecodeError::Malformed("a key"))?,
                summary: KeySummary::decode(reader)?,
            });
        }
        Ok(entries)
    }
}

impl KeySummary {
    fn new(record: &BackupRecord) -> Self {
        Self {
            values: record.object.values().count() as u64,
            hash: xxh3_128(&record.encode()) as u64,
            is_removable: matches!(
                Removable::of(&record.object),
                Some(Removable::Deleted(_) | Removable::IdleActors)
            ),
            oldest_merge_ms: record.replaced.iter().map(|it| it.merged_at_ms).min(),
        }
    }

    /// Journals leave out what means nothing to a feed: reaped tombstones, retired actors and expired merge log entries.
    pub fn may_change_unjournaled(self, merges_kept_since_ms: u64) -> bool {
        self.is_removable
            || self
                .oldest_merge_ms
                .is_some_and(|ms| ms < merges_kept_since_ms)
    }

    fn encode(self, writer: &mut Writer) {
        let removable = if self.is_removable { REMOVABLE } else { 0 };
        writer.byte(PRESENT | removable | self.oldest_merge_ms.map_or(0, |_| MERGED));
        writer.number(self.values);
        writer.fixed(self.hash);
        if let Some(ms) = self.oldest_merge_ms {
            writer.number(ms);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        let flags = reader.byte()?;
        if flags == 0 {
            return Ok(None);
        }
        if flags & !(REMOVABLE | MERGED) != PRESENT {
            return Err(DecodeError::Malformed("the flags of an indexed key"));
        }
        Ok(Some(Self {
            values: reader.number_max("values", SIBLINGS_MAX)? as u64,
            hash: reader.fixed()?,
            is_removable: flags & REMOVABLE != 0,
            oldest_merge_ms: (flags & MERGED != 0).then(|| reader.number()).transpose()?,
        }))
    }
}

impl BucketCursor {
    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.bucket(&self.bucket);
        writer.fixed(self.row_hash);
        writer.list(self.partitions.iter(), |writer, (partition, positions)| {
            writer.number(u64::from(*partition));
            writer.list(positions.iter(), |writer, position| {
                writer.number(position.next);
                writer.number(position.seen.end);
                writer.fixed(position.seen.life);
            });
        });
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let bucket = reader.bucket()?;
        let row_hash = reader.fixed()?;
        let mut partitions = Vec::new();
        for _ in 0..reader.number_max("partitions", usize::from(PARTITIONS_MAX))? {
            let partition = reader.number_max("a partition", usize::from(PARTITIONS_MAX))?;
            let positions: Vec<JournalPosition> = reader.list(position)?;
            partitions.push((partition as u32, positions));
        }
        Ok(Self {
            bucket,
            row_hash,
            partitions,
        })
    }
}

impl BlockDirectory {
    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.number(u64::from(self.is_incremental));
        for blocks in [&self.index, &self.cursors] {
            writer.list(blocks.iter(), |writer, block| {
                writer.number(block.start);
                writer.number(block.end - block.start);
            });
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            is_incremental: reader.number_max("a flag", 1)? == 1,
            index: reader.list(block_range)?,
            cursors: reader.list(block_range)?,
        })
    }
}

fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

fn position(reader: &mut Reader) -> Result<JournalPosition, DecodeError> {
    Ok(JournalPosition {
        next: reader.number()?,
        seen: JournalMark {
            end: reader.number()?,
            life: reader.fixed()?,
        },
    })
}

fn block_range(reader: &mut Reader) -> Result<Range<u64>, DecodeError> {
    let start = reader.number()?;
    let bytes = reader.number_max("a block", BACKUP_BLOCK_BYTES_MAX)?;
    let end = start
        .checked_add(bytes as u64)
        .ok_or(DecodeError::Malformed("the offset of a block"))?;
    Ok(start..end)
}
