//! Compares the records of a cluster with those of its last backup, and writes the difference.
//!
//! Both come in the order of partitions and keys. No clock is read: a record has changed if it differs.
//!
//! Invariant: every key of the base is unchanged, written again, or listed as removed.

use super::block::BaseLink;
use super::chain::{BackupChain, ChainItem};
use super::file::FileWriter;
use anyhow::Context as _;
use rejoin_core::names::{Digest, Key};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::layout::order;
use std::collections::BTreeSet;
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
    plugins: BTreeSet<Digest>,
    /// The first record of the base that was not compared yet, and its partition.
    head: Option<(u64, BackupRecord)>,
    counts: IncrementCounts,
    unchanged_values: u64,
}

impl Increment {
    pub fn new(base: BackupChain) -> anyhow::Result<Self> {
        let mut increment = Self {
            base,
            plugins: BTreeSet::new(),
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
        self.plugins.contains(&digest)
    }

    /// Writes a record unless the base has the same. An empty one is damaged, and the base's stays in its place.
    pub fn record(
        &mut self,
        partition: u64,
        record: BackupRecord,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        let position = (partition, order(&record.key));
        self.remove_while(|at, key| (at, order(key)) < position, output)?;
        if let Some((_, old)) = self.head.take_if(|(_, old)| old.key == record.key) {
            self.advance()?;
            if old == record || record.object.is_empty() {
                self.counts.unchanged += 1;
                self.unchanged_values += old.object.values().count() as u64;
                return Ok(());
            }
        }
        if record.object.is_empty() {
            return Ok(());
        }
        Ok(output.record(record)?)
    }

    /// Lists the remaining keys of a partition as removed. After the last partition the base is known to be whole.
    pub fn end_partition(
        &mut self,
        partition: u64,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        self.remove_while(|at, _| at <= partition, output)
    }

    fn remove_while(
        &mut self,
        is_passed: impl Fn(u64, &Key) -> bool,
        output: &mut FileWriter<impl Write>,
    ) -> anyhow::Result<()> {
        while let Some((_, old)) = self.head.take_if(|(at, old)| is_passed(*at, &old.key)) {
            output.removed(old.key)?;
            self.counts.removed += 1;
            self.advance()?;
        }
        Ok(())
    }

    fn advance(&mut self) -> anyhow::Result<()> {
        self.head = loop {
            match self.base.item().context(UNREADABLE_BASE)? {
                Some(ChainItem::Record(partition, record)) => break Some((partition, record)),
                Some(ChainItem::Plugin(digest, _)) => self.plugins.extend([digest]),
                Some(ChainItem::Hint(_)) => {}
                None => break None,
            }
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::block::{Block, Header};
    use crate::backup::index::BackupName;
    use crate::backup::location::BackupFolder;
    use rejoin_core::bucket::Properties;
    use rejoin_core::causality::dot::{ActorSource, Incarnation};
    use rejoin_core::causality::object::Object;
    use rejoin_core::causality::version::Version;
    use rejoin_core::metadata::catalog::Catalog;
    use rejoin_core::metadata::row::{Fact, Subject};
    use rejoin_core::names::{BucketName, NodeId};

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
        let mut output = FileWriter::begin(Vec::new(), header)?;
        let mut increment = None;
        if at > 0 {
            let base = Increment::new(BackupChain::open(folder, &name(at - 1))?)?;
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
        }
        Ok(())
    }
}
