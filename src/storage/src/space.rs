//! How full the disk is, and what a node does about it.
//!
//! At 10 % or 1 GiB free it warns; at 5 %, or below what the engine needs to tidy up after itself, it
//! leaves clients' values to others, while deletes still pass (the caller decides which is which); at
//! 0.5 %, or below what the engine may need for what it has taken already, nothing is written any more. The
//! verdict is pure.
//!
//! Invariant: less free space never gives a milder verdict.

use rejoin_core::replica::disk_space::DiskSpace;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Free bytes below which a node warns, however large the disk.
pub const WARN_BYTES: u64 = 1024 * 1024 * 1024;
/// Free bytes below which the engine cannot rewrite its own segments: eight of them.
pub const FULL_BYTES: u64 = 64 * 1024 * 1024;
/// Free bytes below which nothing is written: two of the engine's segments, the one that it is filling and the next.
pub const CRITICAL_BYTES: u64 = 16 * 1024 * 1024;
/// RocksDB writes a new manifest at each start.
const MANIFEST_BYTES: u64 = 4 * 1024 * 1024;
/// What a start may write before it looks at the free space.
const TRIAL_BYTES: u64 = 1024 * 1024;
const WARN_PER_MILLE: u128 = 100;
const FULL_PER_MILLE: u128 = 50;
/// Less than one hundredth of the disk: deletes get most of what clients' values had to leave.
const CRITICAL_PER_MILLE: u128 = 5;
/// A data folder has a few files for the database and for each plugin.
const ENTRIES_MAX: usize = 100_000;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

const _: () = assert!(CRITICAL_BYTES < FULL_BYTES && FULL_BYTES < WARN_BYTES);

/// Bytes of the file system under a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Bytes that this process may still write.
    pub free: u64,
    /// Bytes of the whole file system.
    pub total: u64,
}

/// What the free space allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Watermark {
    /// Everything.
    Ok,
    /// Everything, but an operator should hear of it.
    Warn,
    /// Everything, but only because deletes have freed space inside the database.
    Reusing,
    /// No new values: only what frees space.
    Full,
    /// Nothing.
    Critical,
}

impl Space {
    /// The space of the file system that holds `folder`.
    pub fn of(folder: &Path) -> io::Result<Self> {
        let stat = rustix::fs::statvfs(folder)?;
        Ok(Self {
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
        })
    }

    /// The bytes that can be written before values are refused, with about so many free inside the database.
    pub fn spare(self, reusable: u64) -> u64 {
        let reserve = u64::try_from(self.mark(FULL_BYTES, FULL_PER_MILLE)).unwrap_or(u64::MAX);
        self.free.saturating_add(reusable).saturating_sub(reserve)
    }

    /// What an engine may use for rewriting its files, even when values are refused.
    pub fn reserve(self) -> u64 {
        let bytes =
            self.mark(FULL_BYTES, FULL_PER_MILLE) - self.mark(CRITICAL_BYTES, CRITICAL_PER_MILLE);
        u64::try_from(bytes).unwrap_or(u64::MAX)
    }

    fn mark(self, bytes: u64, per_mille: u128) -> u128 {
        (u128::from(self.total) * per_mille)
            .div_ceil(1_000)
            .max(bytes.into())
    }

    /// What this much free space allows, with about so many bytes free inside the database.
    ///
    /// Those count in proportion to what is left of the reserve. So if the engine cannot use them and grows, values are refused
    /// again while there is still room to delete.
    pub fn watermark(self, reusable: u64) -> Watermark {
        let mark = |bytes, per_mille| self.mark(bytes, per_mille);
        let critical = mark(CRITICAL_BYTES, CRITICAL_PER_MILLE);
        let full = mark(FULL_BYTES, FULL_PER_MILLE);
        match u128::from(self.free) {
            free if free < critical => Watermark::Critical,
            free if free >= mark(WARN_BYTES, WARN_PER_MILLE) => Watermark::Ok,
            free if free >= full => Watermark::Warn,
            free if free + u128::from(reusable) * (free - critical) / (full - critical) >= full => {
                Watermark::Reusing
            }
            _ => Watermark::Full,
        }
    }
}

/// The free space with which the database in this data folder opens, whichever engine it has.
pub fn bytes_to_open(data: &Path) -> u64 {
    // sled writes a new snapshot before it deletes the old one.
    let snapshots = sizes(&data.join("sled"), |name| name.starts_with("snap."));
    (CRITICAL_BYTES + snapshots).max(bytes_to_replay(data) + TRIAL_BYTES)
}

/// RocksDB turns its logs into tables, which have indexes and filters too, before it deletes them.
pub fn bytes_to_replay(data: &Path) -> u64 {
    let logs = sizes(&data.join("rocksdb"), |name| name.ends_with(".log"));
    logs + logs / 8 + MANIFEST_BYTES
}

/// The size of the tables in RocksDB's folder, finished or not.
pub fn table_bytes(engine: &Path) -> u64 {
    sizes(engine, |name| name.ends_with(".sst"))
}

/// Rounded up, for a message.
pub fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1024 * 1024)
}

fn sizes(folder: &Path, is_meant: fn(&str) -> bool) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let meant = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_meant));
    meant
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .sum()
}

/// The space that the files under a folder take. Follows no links, and skips files that vanish meanwhile.
pub fn allocated_bytes(folder: &Path) -> Option<u64> {
    let mut open = vec![std::fs::read_dir(folder).ok()?];
    let mut bytes = 0;
    for _ in 0..ENTRIES_MAX {
        let Some(entries) = open.last_mut() else {
            return Some(bytes);
        };
        let Some(Ok(entry)) = entries.next() else {
            open.pop();
            continue;
        };
        match entry.metadata() {
            Ok(facts) if facts.is_dir() => open.extend(std::fs::read_dir(entry.path()).ok()),
            Ok(facts) => bytes += facts.blocks() * BLOCK_BYTES,
            Err(_) => {}
        }
    }
    None
}

impl Watermark {
    /// What the shards are told.
    pub fn room(self) -> DiskSpace {
        match self {
            Self::Ok | Self::Warn | Self::Reusing => DiskSpace::Ok,
            Self::Full => DiskSpace::Low,
            Self::Critical => DiskSpace::Exhausted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const GIB: u64 = 1024 * 1024 * 1024;

    fn at(free: u64, total: u64) -> Watermark {
        Space { free, total }.watermark(0)
    }

    #[test]
    fn shares_decide_on_a_large_disk() {
        assert_eq!(at(100 * GIB, 1000 * GIB), Watermark::Ok);
        assert_eq!(at(99 * GIB, 1000 * GIB), Watermark::Warn);
        assert_eq!(at(50 * GIB, 1000 * GIB), Watermark::Warn);
        assert_eq!(at(49 * GIB, 1000 * GIB), Watermark::Full);
        assert_eq!(at(5 * GIB, 1000 * GIB), Watermark::Full);
        assert_eq!(at(4 * GIB, 1000 * GIB), Watermark::Critical);
    }

    #[test]
    fn reusable_space_counts_for_less_as_the_reserve_shrinks() {
        let at = |free, reusable| {
            Space {
                free: free * GIB,
                total: 1000 * GIB,
            }
            .watermark(reusable * GIB)
        };
        assert_eq!(at(49, 2), Watermark::Reusing);
        assert_eq!(at(14, 179), Watermark::Full);
        assert_eq!(at(14, 180), Watermark::Reusing);
        assert_eq!(at(6, 990), Watermark::Full);
        assert_eq!(at(4, 990), Watermark::Critical);
    }

    #[test]
    fn bytes_decide_on_a_small_disk() {
        assert_eq!(at(GIB, 2 * GIB), Watermark::Ok);
        assert_eq!(at(GIB - 1, 2 * GIB), Watermark::Warn);
        assert_eq!(at(FULL_BYTES - 1, GIB / 8), Watermark::Full);
        assert_eq!(at(CRITICAL_BYTES - 1, GIB / 8), Watermark::Critical);
        assert_eq!(at(CRITICAL_BYTES, GIB / 8).room(), DiskSpace::Low);
    }

    #[test]
    fn the_disk_of_this_test_can_be_asked() {
        let space = Space::of(Path::new(".")).expect("the working folder has a file system");
        assert!(space.free <= space.total && space.total > 0);
    }

    proptest! {
        #[test]
        fn less_space_is_never_milder(free: u64, less: u64, total: u64) {
            let less = less.min(free);
            prop_assert!(at(less, total) >= at(free, total));
            prop_assert!(at(less, total).room() >= at(free, total).room());
        }
    }
}
