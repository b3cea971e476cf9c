//! The dated names of backups, and what follows from the names in one folder: chains, and what retention may remove.
//!
//! Opens no file. A file with any other name is ignored, and so never removed.
//!
//! Invariant: retention removes no backup that a kept one is based on.

use jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};

pub const EXTENSION: &str = ".backup";
const AFTER: &str = "-after";

/// `CLUSTER-TIME.backup`, or `CLUSTER-TIME-after-TIME.backup` for an increment. Times are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupName {
    pub cluster: String,
    pub created_at_ms: u64,
    /// When the backup began that this one is based on; always earlier.
    pub base_ms: Option<u64>,
}

impl BackupName {
    fn parse(file: &str) -> Option<Self> {
        let (rest, last_ms) = split_time(file.strip_suffix(EXTENSION)?)?;
        let (cluster, created_at_ms, base_ms) = match rest.strip_suffix(AFTER).and_then(split_time)
        {
            Some((cluster, created_at_ms)) => (cluster, created_at_ms, Some(last_ms)),
            None => (rest, last_ms, None),
        };
        let name = Self {
            cluster: cluster.to_owned(),
            created_at_ms,
            base_ms,
        };
        let is_ordered = base_ms.is_none_or(|base_ms| base_ms < created_at_ms);
        (is_ordered && name.to_string() == file).then_some(name)
    }
}

impl Display for BackupName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.cluster, time_in_name(self.created_at_ms))?;
        if let Some(base_ms) = self.base_ms {
            write!(f, "{AFTER}-{}", time_in_name(base_ms))?;
        }
        f.write_str(EXTENSION)
    }
}

/// UTC in the basic format of ISO 8601, which sorts as text and has no colon.
pub fn time_in_name(ms: u64) -> String {
    let time = i64::try_from(ms).ok().map(Timestamp::from_millisecond);
    let time = time.and_then(Result::ok).unwrap_or(Timestamp::MAX);
    time.strftime("%Y%m%dT%H%M%S%.3fZ").to_string()
}

fn split_time(text: &str) -> Option<(&str, u64)> {
    let (rest, time) = text.rsplit_once('-')?;
    let ms = time.parse::<Timestamp>().ok()?.as_millisecond();
    Some((rest, u64::try_from(ms).ok()?))
}

/// One backup of a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexEntry {
    pub name: BackupName,
    pub bytes: u64,
    /// The files that a restore reads, this one included; none if one of them is missing.
    pub chain_length: Option<usize>,
}

/// The backups of a folder, by cluster and time.
#[derive(Debug, Default)]
pub struct BackupIndex {
    entries: BTreeMap<(String, u64), IndexEntry>,
}

impl BackupIndex {
    /// From the names and sizes of the files.
    pub fn new(files: Vec<(String, u64)>) -> Self {
        let parse = |(file, bytes): (String, u64)| Some((BackupName::parse(&file)?, bytes));
        let mut backups: Vec<_> = files.into_iter().filter_map(parse).collect();
        backups.sort_by_key(|(name, _)| name.created_at_ms);
        let mut index = Self::default();
        for (name, bytes) in backups {
            let before = match name.base_ms {
                None => Some(0),
                Some(ms) => (index.get(&name.cluster, ms)).and_then(|base| base.chain_length),
            };
            let key = (name.cluster.clone(), name.created_at_ms);
            let entry = IndexEntry {
                name,
                bytes,
                chain_length: before.map(|length| length + 1),
            };
            index.entries.insert(key, entry);
        }
        index
    }

    /// Each cluster's backups, the oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &IndexEntry> {
        self.entries.values()
    }

    pub fn get(&self, cluster: &str, created_at_ms: u64) -> Option<&IndexEntry> {
        self.entries.get(&(cluster.to_owned(), created_at_ms))
    }

    pub fn newest_first(&self, cluster: &str) -> impl Iterator<Item = &IndexEntry> {
        let entries = self.entries().rev();
        entries.filter(move |entry| entry.name.cluster == cluster)
    }

    /// The backups of a cluster that are older than its newest `keep` restorable ones, and that none of those needs.
    /// The newest comes first, so that an interrupted removal leaves no increment without its base.
    pub fn expired(&self, cluster: &str, keep: usize) -> Vec<&BackupName> {
        let (mut kept, mut needed, mut expired) = (0, BTreeSet::new(), Vec::new());
        for entry in self.newest_first(cluster) {
            if kept < keep || needed.contains(&entry.name.created_at_ms) {
                kept += usize::from(entry.chain_length.is_some());
                needed.extend(entry.name.base_ms);
            } else {
                expired.push(&entry.name);
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(cluster: &str, created_at_ms: u64, base_ms: Option<u64>) -> BackupName {
        BackupName {
            cluster: cluster.to_owned(),
            created_at_ms,
            base_ms,
        }
    }

    fn index(backups: &[(u64, Option<u64>)]) -> BackupIndex {
        let names = backups.iter().map(|(at, base)| name("c", *at, *base));
        let names = names.chain([name("other", 0, None)]);
        BackupIndex::new(names.map(|name| (name.to_string(), 1)).collect())
    }

    fn expired(index: &BackupIndex, keep: usize) -> Vec<u64> {
        let names = index.expired("c", keep).into_iter();
        names.map(|name| name.created_at_ms).collect()
    }

    #[test]
    fn a_name_is_read_as_it_was_written_and_no_other_is_read() {
        let increment = name("eu-after", 86_400_000, Some(1_001));
        assert_eq!(
            increment.to_string(),
            "eu-after-19700102T000000.000Z-after-19700101T000001.001Z.backup"
        );
        for name in [increment, name("eu-after", 5, None)] {
            assert_eq!(BackupName::parse(&name.to_string()), Some(name));
        }
        for other in [
            "dev.backup",
            "dev-19700101T000001Z.backup",
            "dev-19700101T000001.000Z.backup.part",
            "dev-19700101T000001.000Z-after-19700101T000001.000Z.backup",
        ] {
            assert_eq!(BackupName::parse(other), None, "{other}");
        }
    }

    #[test]
    fn retention_keeps_the_bases_of_what_it_keeps() {
        let index = index(&[
            (1, None),
            (2, Some(1)),
            (3, Some(2)),
            (4, None),
            (5, Some(4)),
        ]);
        assert_eq!(expired(&index, 1), [3, 2, 1]);
        assert_eq!(expired(&index, 2), [3, 2, 1]);
        assert!(expired(&index, 3).is_empty());
    }

    #[test]
    fn a_backup_that_cannot_be_restored_does_not_count_as_kept() {
        let index = index(&[(1, None), (2, None), (4, Some(3)), (5, Some(4)), (6, None)]);
        assert_eq!(index.get("c", 5).map(|it| it.chain_length), Some(None));
        assert_eq!(expired(&index, 2), [1]);
        assert_eq!(expired(&index, 1), [5, 4, 2, 1]);
    }
}
