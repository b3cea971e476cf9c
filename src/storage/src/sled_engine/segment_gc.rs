//! Keeps sled's file small without sled's flusher thread.
//!
//! sled moves what is still alive out of mostly dead segments one page at a time, whenever it writes some
//! page anew; the flusher would do more of it, but it hides failed syncs (see `database`). Writing a page
//! anew is what an eleventh small change to one page brings about, so each change of ours is followed by
//! two small ones to a page that exists for this. Measured with 350,000 puts of 1 KiB over 50,000 keys:
//! the file was 6.4 times the live data without this, 2.7 times with it.
//!
//! sled always cleans the lowest segment first, and reuses that first too. So if cleaning falls behind, as it does when keys
//! come and go, it never reaches the later segments, and the file grows without end. sled does not report that backlog. We take
//! growth of the file that the data does not explain as its sign, and make more small changes for a while.
//!
//! Invariant: nobody waits here; a writer that finds another one tidying goes on.

use super::extent::CHUNK_BYTES;
use std::path::PathBuf;
use std::sync::Mutex;

/// Small changes for each change of a batch.
const TURNS_PER_CHANGE: u64 = 2;
/// So many more while cleaning is behind, which makes about one moved page for each change.
const EXTRA_TURNS_PER_CHANGE: u64 = 8;
/// Deleting so many bytes counts as a further change. Deletes merge pages, and even a freed page holds its segment until it is moved.
const DELETED_BYTES_PER_CHANGE: u64 = 1024;
/// sled cleans no segment that is more than half alive.
const FILE_BYTES_PER_DATA_BYTE: u64 = 2;
/// For the segments that are being written, or wait to be reused.
const SPARE_SEGMENTS: u64 = 8;
/// One segment of unexplained growth pays for cleaning some dozens.
const EXCESS_BYTES_PER_TURN: u64 = 4;
/// Bounds the extra turns to about those that move every page of the file.
const FILE_BYTES_PER_TURN: u64 = 128;
/// How often the size of the file is read.
const TURNS_PER_LOOK: u64 = 1024;

/// The page that is changed so that others are moved.
#[derive(Debug)]
pub struct SegmentGc {
    tree: sled::Tree,
    file: PathBuf,
    pace: Mutex<CleaningPace>,
}

#[derive(Debug, Default)]
struct CleaningPace {
    /// Makes each content differ from the one before; sled passes over a change that changes nothing.
    turn: u64,
    turns_owed: u64,
    file_bytes: u64,
    /// The file's size at the start, the spare segments, and room for the most data that it has held since.
    explained_bytes: u64,
    below_peak_bytes: u64,
}

impl SegmentGc {
    /// For the database whose log is `file`.
    pub fn new(tree: sled::Tree, file: PathBuf, segment_bytes: usize) -> sled::Result<Self> {
        let pace = Mutex::new(CleaningPace {
            explained_bytes: file.metadata()?.len() + SPARE_SEGMENTS * segment_bytes as u64,
            ..CleaningPace::default()
        });
        Ok(Self { tree, file, pace })
    }

    /// Pays for a batch of so many changes and bytes, by which the data has grown or shrunk.
    pub fn after(&self, changes: usize, bytes: usize, growth: i64) -> sled::Result<()> {
        let Ok(mut pace) = self.pace.try_lock() else {
            return Ok(());
        };
        pace.on_data_growth(growth);
        let chunks_replaced = (bytes as u64).saturating_sub_signed(growth) / CHUNK_BYTES as u64;
        let deleted = growth.min(0).unsigned_abs() / DELETED_BYTES_PER_CHANGE;
        for _ in 0..pace.take_turns(changes as u64 + chunks_replaced + deleted) {
            pace.turn = pace.turn.wrapping_add(1);
            self.tree.insert(b"turn", &pace.turn.to_be_bytes())?;
            // If the size cannot be read, the next look counts the growth.
            if pace.turn.is_multiple_of(TURNS_PER_LOOK)
                && let Ok(file) = self.file.metadata()
            {
                pace.on_file_size(file.len());
            }
        }
        Ok(())
    }
}

impl CleaningPace {
    fn on_data_growth(&mut self, growth: i64) {
        let above_peak = growth
            .max(0)
            .unsigned_abs()
            .saturating_sub(self.below_peak_bytes);
        self.explained_bytes += FILE_BYTES_PER_DATA_BYTE * above_peak;
        self.below_peak_bytes = self.below_peak_bytes.saturating_sub_signed(growth);
    }

    fn on_file_size(&mut self, bytes: u64) {
        let excess = bytes.saturating_sub(self.file_bytes.max(self.explained_bytes));
        self.turns_owed =
            (self.turns_owed + excess / EXCESS_BYTES_PER_TURN).min(bytes / FILE_BYTES_PER_TURN);
        self.file_bytes = bytes;
    }

    fn take_turns(&mut self, changes: u64) -> u64 {
        let extra = self.turns_owed.min(changes * EXTRA_TURNS_PER_CHANGE);
        self.turns_owed -= extra;
        changes * TURNS_PER_CHANGE + extra
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reusable::item_bytes;
    use std::collections::VecDeque;
    use xxhash_rust::xxh3::xxh3_128;

    #[test]
    fn only_unexplained_growth_brings_extra_turns_and_only_for_a_while() {
        let mut pace = CleaningPace::default();
        for growth in [50_000, -30_000, 30_000] {
            pace.on_data_growth(growth);
        }
        let turns = [100_000, 100_040, 100_040, 100_040].map(|bytes| {
            pace.on_file_size(bytes);
            pace.take_turns(1)
        });
        assert_eq!(turns, [2, 10, 4, 2]);
        pace.on_file_size(1_280_000);
        assert_eq!(pace.turns_owed, 10_000);
    }

    /// Three hours of `benches/soak` at a 64th of the size. Each record has an entry in an index by time, and the partitions lose
    /// their old ones in turn.
    #[test]
    #[ignore = "long"]
    fn the_file_stops_growing_while_keys_come_and_go() {
        const SEGMENT_BYTES: usize = 128 * 1024;
        let folder = tempfile::tempdir().unwrap();
        let config = crate::sled_engine::database::config(folder.path(), 1 << 28);
        let db = config.segment_size(SEGMENT_BYTES).open().unwrap();
        let gc = SegmentGc::new(
            db.open_tree("tidy").unwrap(),
            folder.path().join("db"),
            SEGMENT_BYTES,
        )
        .unwrap();
        let mut data_bytes = 0;
        let mut set = |key: &str, value: Option<&[u8]>| {
            let old = value
                .map_or_else(|| db.remove(key), |value| db.insert(key, value))
                .unwrap();
            let growth =
                item_bytes(key.as_bytes(), value) - item_bytes(key.as_bytes(), old.as_deref());
            data_bytes += growth;
            gc.after(1, value.map_or(0, <[u8]>::len), growth).unwrap();
        };
        let mut partitions = vec![VecDeque::new(); 16];
        for number in 0..100_000usize {
            let id = xxh3_128(&number.to_le_bytes());
            let partition = id as usize % 16;
            let keys = [
                format!("o{partition:02}{id:044x}"),
                format!("e{partition:02}{number:08}{id:044x}"),
            ];
            set(&keys[0], Some(&[1; 290]));
            if number % 3 == 0 {
                set(&keys[0], Some(&[2; 80]));
            }
            set(&keys[1], Some(&[3; 32]));
            partitions[partition].push_back((number, keys));
            if number % 350 == 0 {
                let visited = &mut partitions[number / 350 % 16];
                while let Some((_, keys)) = visited.pop_front_if(|(born, _)| *born + 6_750 < number)
                {
                    keys.iter().for_each(|key| set(key, None));
                }
            }
            if number % 100 == 0 {
                db.flush().unwrap();
            }
        }
        let ratio = db.size_on_disk().unwrap() as f64 / data_bytes as f64;
        assert!(ratio < 3.5, "the file is {ratio:.1} times the data");
    }
}
