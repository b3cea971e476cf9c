//! How much free space RocksDB's compactions need. Each keeps its input until all of its output is written.
//!
//! `max_compaction_bytes` bounds neither a compaction out of level 0, which takes all of that level and of the next, nor one of a
//! single table.
//!
//! Invariant: these figures err on the high side.

use super::settings::{COMPACTION_TABLES, compaction_bytes};
use super::upkeep::number;
use crate::space::{Space, WARN_BYTES, Watermark, table_bytes};
use rocksdb::{DB, Error, LiveFile, ReadOptions, properties};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// For the manifest, and for the deletes that go on meanwhile.
const SLACK_BYTES: u64 = 2 * 1024 * 1024;
/// What a table adds to an item: lengths, a sequence number, and a share of its index and filter.
const ENTRY_BYTES: u64 = 24;
/// Generous for the key of a delete, which stays until it reaches the last level.
const DELETE_BYTES: u64 = 128;

#[derive(Debug, Clone, Copy)]
pub struct SpaceDemand {
    /// As before the running compactions began.
    pub space: Space,
    /// The most that one compaction needs, if nothing that it reads is dead.
    pub bytes: u64,
    /// The size of the tables and memtables.
    pub stored: u64,
}

impl SpaceDemand {
    pub fn of(database: &DB, mut space: Space) -> Result<Self, Error> {
        let memtables = number(database, properties::CUR_SIZE_ALL_MEM_TABLES)?;
        let stored = number(database, properties::LIVE_SST_FILES_SIZE)? + memtables;
        let mut bytes = compaction_bytes(Some(space));
        // This estimates all that is due, and spares a roomy disk the lists of its tables.
        let pending = number(database, properties::ESTIMATE_PENDING_COMPACTION_BYTES)?;
        if space.spare(0) < pending + bytes + WARN_BYTES {
            let base = number(database, properties::BASE_LEVEL)? as i32;
            // A compaction writes tables of up to twice their target size.
            let newcomer = 2 * bytes / COMPACTION_TABLES;
            bytes = bytes.max(largest_input(database.live_files()?, base, newcomer) + memtables);
            if number(database, properties::NUM_RUNNING_COMPACTIONS)? > 0 {
                let finished = number(database, properties::TOTAL_SST_FILES_SIZE)?;
                space.free += table_bytes(database.path()).saturating_sub(finished);
            }
        }
        Ok(Self {
            space,
            bytes: bytes.min(stored) + SLACK_BYTES,
            stored,
        })
    }

    pub fn fits(self) -> bool {
        self.bytes <= self.space.free
    }

    /// Whether such a compaction would leave no room even for deletes.
    pub fn takes_all(self) -> bool {
        let free = self.space.free.saturating_sub(self.bytes - SLACK_BYTES);
        Space { free, ..self.space }.watermark(0) == Watermark::Critical
    }

    /// What a compaction of everything needs, which writes no dead item. Reads up to `bytes` of live ones to find out.
    pub fn measure(self, database: &DB, is_cancelled: &AtomicBool) -> Result<u64, Error> {
        let tables = database.live_files()?;
        let deletes = tables.iter().map(|table| table.num_deletions).sum::<u64>()
            + number(database, properties::NUM_DELETES_ACTIVE_MEM_TABLE)?;
        let mut live = SLACK_BYTES + deletes * DELETE_BYTES;
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let mut cursor = database.raw_iterator_opt(options);
        cursor.seek_to_first();
        while let Some((key, value)) = cursor.item() {
            let bytes = (key.len() + value.len()) as u64;
            live += bytes + bytes / 32 + ENTRY_BYTES;
            if live >= self.bytes || is_cancelled.load(Relaxed) {
                return Ok(self.bytes);
            }
            cursor.next();
        }
        cursor.status().map(|()| live.min(self.bytes))
    }
}

/// Of the compactions that cannot be divided. Level 0 goes into the level `base`, and any table may come to lie under one of the
/// size `newcomer`.
fn largest_input(mut tables: Vec<LiveFile>, base: i32, newcomer: u64) -> u64 {
    tables.sort_by(|a, b| (a.level, &a.start_key).cmp(&(b.level, &b.start_key)));
    let mut largest = size(&tables[..tables.partition_point(|table| table.level <= base)]);
    let deeper = &tables[tables.partition_point(|table| table.level == 0)..];
    for table in deeper {
        largest = largest.max(table.size as u64 + newcomer);
    }
    let levels = Vec::from_iter(deeper.chunk_by(|a, b| a.level == b.level));
    for (upper, lower) in levels.iter().zip(levels.iter().skip(1)) {
        for table in *upper {
            let rest = &lower[lower.partition_point(|it| it.end_key < table.start_key)..];
            let overlap = &rest[..rest.partition_point(|it| it.start_key <= table.end_key)];
            largest = largest.max(table.size as u64 + size(overlap));
        }
    }
    largest
}

fn size(tables: &[LiveFile]) -> u64 {
    tables.iter().map(|table| table.size as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(level: i32, keys: &[u8; 2], size: usize) -> LiveFile {
        LiveFile {
            column_family_name: String::new(),
            name: String::new(),
            size,
            level,
            start_key: Some(vec![keys[0]]),
            end_key: Some(vec![keys[1]]),
            num_entries: 0,
            num_deletions: 0,
        }
    }

    #[test]
    fn level_0_goes_whole_and_a_deeper_table_with_what_it_overlaps() {
        let largest = |(level_0, newcomer)| {
            let tables = vec![
                table(6, b"ab", 100),
                table(6, b"ef", 300),
                table(6, b"cd", 200),
                table(6, b"gh", 400),
                table(5, b"de", 10),
                table(5, b"hz", 20),
                table(0, b"az", level_0),
                table(0, b"az", level_0),
            ];
            largest_input(tables, 5, newcomer)
        };
        let cases = [(1, 0), (1_000, 0), (1, 200)];
        assert_eq!(cases.map(largest), [510, 2_030, 600]);
    }
}
