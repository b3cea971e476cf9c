//! Compares the records of a cluster with those of its last backup, and writes the difference.
//!
//! Both come in the order of partitions and keys. No clock is read: a record has changed if its summary differs.
//!
//! Invariant: every key of the base is unchanged, written again, or listed as removed.

use super::block::BaseLink;
use super::chain::{BackupChain, ChainItem};
use super::file::FileWriter;
use super::index_reader::KeyIndexReader;
use super::journals::ChangedKeys;
use super::key_index::{BucketCursor, IndexedKey};
use anyhow::Context as _;
use rejoin_core::limits::operations::BACKUP_SELECTORS_MAX;
use rejoin_core::names::Digest;
use rejoin_core::replica::backup_record::{BackupRecord, BackupSelector};
use rejoin_core::replica::layout::order;
use std::collections::VecDeque;
use std::io::Write;

/// The context of every error of the base.
pub const UNREADABLE_BASE: &str =
    "reading the last backup (leave out --incremental to make a full one)";

/// The keys of the base that an increment has no record for.
#[derive(Debug, Clone, Copy, Default, serde::Serialize)]
pub struct IncrementCounts {
    pub unchanged: u64,
    pub removed: u64,
}

/// The base of an incremental backup, read as far as the cluster is.
pub struct Increment {
    base: BackupChain,
    /// If there is one, the records of the base are not read.
    index: Option<KeyIndexReader>,
    /// Keys of the base that the nodes are being asked for. They come before `head`.
    selected: VecDeque<IndexedKey>,
    /// The first key of the base that was not looked at yet.
    head: Option<IndexedKey>,
    counts: IncrementCounts,
    unchanged_values: u64,
}

impl Increment {
    pub fn new(base: BackupChain, index: Option<KeyIndexReader>) -> anyhow::Result<Self> {
        let mut increment = Self {
            base,
            index,
            selected: VecDeque::new(),
            head: None,
            counts: IncrementCounts::default(),
            unchanged_values: 0,
        };
        increment.advance()?;
        Ok(increment)
    }

    pub fn link(&self) -> BaseLink {
        self.base.header().link()
    }

    pub fn counts(&self) -> IncrementCounts {
        self.counts
    }

    /// The values in the records that were not written again.
    pub fn unchanged_values(&self) -> u64 {
        self.unchanged_values
    }

    pub fn has_plugin(&self, digest: Digest) -> bool {
        self.base.catalog().plugin(digest).is_some()
    }

    /// Whether the base's index is used, so that the new one needs only the differences.
    pub fn extends_index(&self) -> bool {
        self.index.is_some()
    }

    /// Where the base left off in the journals.
    pub fn cursors(&self) -> anyhow::Result<Vec<BucketCursor>> {
        match &self.index {
            Some(index) => index.cursors().context(UNREADABLE_BASE),
            None => Ok(Vec::new()),
        }
    }

    /// The next keys of a bucket that have to be read; none at its end. The base's keys between them count as unchanged, and
    /// those of them that do not come to `record` as removed.
    pub fn select(
        &mut self,
        partition: u64,
        changes: &mut ChangedKeys,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<Vec<BackupSelector>> {
        while let Some(old) = self.selected.pop_front() {
            self.remove(old, output)?;
        }
        let bucket = BackupSelector::Bucket(changes.bucket.clone());
        self.remove_while(
            |old| (old.partition, order(&old.key)) < (partition, bucket.order()),
            output,
        )?;
        let mut keys = Vec::new();
        while keys.len() < BACKUP_SELECTORS_MAX {
            let old = self.head.take_if(|old| {
                old.partition == partition
                    && bucket.contains(&old.key)
                    && changes
                        .keys
                        .first()
                        .is_none_or(|key| old.key.bytes() <= key)
            });
            if let Some(old) = old {
                self.advance()?;
                let is_doubtful = old
                    .summary
                    .is_some_and(|it| it.may_change_unjournaled(changes.merges_kept_since_ms));
                if old.key.is_receipt() {
                    // All of them have just been read, and it was not among them.
                    self.remove(old, output)?;
                } else if changes.keys.remove(old.key.bytes()) || is_doubtful {
                    keys.push(BackupSelector::Key(old.key.clone()));
                    self.selected.push_back(old);
                } else {
                    self.keep(old, output)?;
                }
            } else if let Some(key) = changes.keys.pop_first() {
                let selector = BackupSelector::at(changes.bucket.clone(), key)?;
                // The base's receipts stay unread until their records come, so that they need no memory.
                let is_range = matches!(selector, BackupSelector::Receipts(_));
                keys.push(selector);
                if is_range {
                    break;
                }
            } else {
                break;
            }
        }
        Ok(keys)
    }

    /// Writes a record unless the base has the same. An empty one is damaged, and the base's stays in its place.
    pub fn record(
        &mut self,
        partition: u64,
        record: BackupRecord,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        let position = (partition, order(&record.key));
        self.remove_while(|old| (old.partition, order(&old.key)) < position, output)?;
        let new = IndexedKey::new(partition, &record);
        if let Some(old) = self.take_if(|old| old.key == record.key)?
            && (old == new || record.object.is_empty())
        {
            return self.keep(old, output);
        }
        if record.object.is_empty() {
            return Ok(());
        }
        output.index(new)?;
        Ok(output.record(record)?)
    }

    /// Lists the remaining keys of a partition as removed. After the last partition, what was read of the base is known to be whole.
    pub fn end_partition(
        &mut self,
        partition: u64,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        self.remove_while(|old| old.partition <= partition, output)
    }

    fn keep(&mut self, old: IndexedKey, output: &mut FileWriter<impl Write>) -> anyhow::Result<()> {
        self.counts.unchanged += 1;
        self.unchanged_values += old.summary.map_or(0, |it| it.values);
        if !self.extends_index() {
            output.index(old)?;
        }
        Ok(())
    }

    fn remove(
        &mut self,
        old: IndexedKey,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        self.counts.removed += 1;
        output.removed(old.key.clone())?;
        Ok(output.index(IndexedKey {
            summary: None,
            ..old
        })?)
    }

    fn remove_while(
        &mut self,
        is_passed: impl Fn(&IndexedKey) -> bool,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        while let Some(old) = self.take_if(&is_passed)? {
            self.remove(old, output)?;
        }
        Ok(())
    }

    /// The first key of the base that is still to be compared, if it passes the test.
    fn take_if(
        &mut self,
        test: impl Fn(&IndexedKey) -> bool,
    ) -> anyhow::Result<Option<IndexedKey>> {
        if !self.selected.is_empty() {
            return Ok(self.selected.pop_front_if(|old| test(old)));
        }
        let old = self.head.take_if(|old| test(old));
        if old.is_some() {
            self.advance()?;
        }
        Ok(old)
    }

    fn advance(&mut self) -> anyhow::Result<()> {
        self.head = match &mut self.index {
            Some(index) => index.entry().context(UNREADABLE_BASE)?,
            None => loop {
                match self.base.item().context(UNREADABLE_BASE)? {
                    Some(ChainItem::Record(partition, record)) => {
                        break Some(IndexedKey::new(partition, &record));
                    }
                    Some(ChainItem::Plugin(..) | ChainItem::Hint(_)) => {}
                    None => break None,
                }
            },
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::block::{Block, Census, Header};
    use crate::backup::index::BackupName;
    use crate::backup::location::BackupFolder;
    use rejoin_core::bucket::Properties;
    use rejoin_core::causality::dot::{ActorSource, Incarnation};
    use rejoin_core::causality::object::Object;
    use rejoin_core::causality::version::Version;
    use rejoin_core::metadata::catalog::Catalog;
    use rejoin_core::metadata::row::{Fact, Subject};
    use rejoin_core::names::{BucketName, Key, NodeId};

    /// In the order of a backup, which is not that of the keys alone.
    const KEYS: [(u64, &str); 3] = [(0, "b"), (0, "c"), (1, "a")];
    /// For each key 0 if it is absent, else which of two concurrent values it has.
    type Contents = [u64; 3];

    fn bucket() -> BucketName {
        BucketName::new("b").expect("a good name")
    }

    fn record(key: &'static str, value: u64) -> BackupRecord {
        let mut object = Object::default();
        let actor = ActorSource::new(Incarnation(value)).fresh();
        object.event(actor, Version::value("v", value));
        BackupRecord {
            key: Key::new(bucket(), key.into()).expect("a good key"),
            object,
            replaced: Vec::new(),
        }
    }

    fn records(contents: Contents) -> impl Iterator<Item = (u64, BackupRecord)> {
        let present = KEYS.into_iter().zip(contents).filter(|(_, it)| *it > 0);
        present.map(|((partition, key), value)| (partition, record(key, value)))
    }

    fn name(at: u64) -> String {
        let name = BackupName {
            cluster: "c".to_owned(),
            created_at_ms: at,
            base_ms: at.checked_sub(1),
        };
        name.to_string()
    }

    /// The backup of the time `at`, with a hint of its own, based on the one before.
    fn write(folder: &BackupFolder, at: u64, contents: Contents) -> anyhow::Result<()> {
        let header = Header {
            cluster: "c".to_owned(),
            version: String::new(),
            created_at_ms: at,
            partitions: 2,
            nodes: Vec::new(),
            without: Vec::new(),
            buckets: Vec::new(),
            ring_hash: None,
        };
        // The first has no index, the second a complete one, and the others extend that.
        let mut output = match at {
            0 => FileWriter::begin(Vec::new(), header)?,
            _ => FileWriter::begin_with_index(Vec::new(), header)?,
        };
        let mut increment = None;
        if at > 0 {
            let chain = BackupChain::open(folder, &name(at - 1))?;
            let index = KeyIndexReader::open(folder, &chain)?;
            let base = Increment::new(chain, index)?;
            output.block(&Block::Base(increment.insert(base).link()))?;
        }
        let mut catalog = Catalog::default();
        let fact = Fact::Bucket(Properties::default());
        catalog.edit(Subject::Bucket(bucket()), fact, NodeId::new("n1")?)?;
        output.block(&Block::Catalog(catalog.encode()))?;
        output.hint(record("hinted", at + 1))?;
        for partition in 0..2 {
            for (_, record) in records(contents).filter(|(it, _)| *it == partition) {
                match &mut increment {
                    Some(increment) => increment.record(partition, record, &mut output)?,
                    None => output.record(record)?,
                }
            }
            if let Some(increment) = &mut increment {
                increment.end_partition(partition, &mut output)?;
            }
            output.block(&Block::Mark(partition + 1))?;
        }
        output.end_index(Vec::new(), at > 1)?;
        output.block(&Block::Census(Census {
            values: 0,
            disks: Vec::new(),
        }))?;
        Ok(std::fs::write(folder.path_of(&name(at)), output.end()?.0)?)
    }

    #[test]
    fn a_chain_holds_what_a_full_backup_would_after_every_change_of_three_keys()
    -> anyhow::Result<()> {
        let all = || (0..27).map(|it: u64| [it % 3, it / 3 % 3, it / 9]);
        let temporary = tempfile::tempdir()?;
        let folder = BackupFolder::Local(temporary.path().to_owned());
        for (first, second) in all().flat_map(|first| all().map(move |second| (first, second))) {
            for (at, contents) in (0..).zip([first, second, second, first]) {
                write(&folder, at, contents)?;
                let mut chain = BackupChain::open(&folder, &name(at))?;
                let found = std::iter::from_fn(|| chain.item().transpose());
                let found = found.collect::<anyhow::Result<Vec<_>>>()?;
                let mut wanted = vec![ChainItem::Hint(record("hinted", at + 1))];
                wanted.extend(records(contents).map(|(at, it)| ChainItem::Record(at, it)));
                assert_eq!(found, wanted, "{first:?}, {second:?}, backup {at}");
            }
            let chain = BackupChain::open(&folder, &name(3))?;
            let mut index = KeyIndexReader::open(&folder, &chain)?.context("an index")?;
            for (partition, record) in records(first) {
                assert_eq!(index.entry()?, Some(IndexedKey::new(partition, &record)));
            }
            assert_eq!(index.entry()?, None);
        }
        Ok(())
    }
}
