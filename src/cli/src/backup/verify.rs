//! `rejoin backup verify`: reads a backup from its first byte to its last, and decodes all that is in it.
//!
//! Needs no cluster and reads each file once, so a pipe will do.
//!
//! Invariant: what it calls whole is whole: every file of the chain, every checksum, every object, every plugin.

use super::block::{Header, Totals};
use super::chain::{BackupChain, ChainItem, ChainTip};
use super::generations::Generations;
use super::laws::{self, MergeOnPutOff};
use super::merges::{MergeCheck, MergeCounts};
use crate::arguments::backup::VerifyArgs;
use crate::output::{Format, lines};
use crate::progress::ProgressLine;
use crate::readable::{count, size};
use rejoin_core::metadata::catalog::Catalog;
use std::fmt::{self, Display, Formatter};

/// Records between two reports of progress.
const PROGRESS_RECORDS: u64 = 64;

/// A backup that is whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedBackup {
    pub header: Header,
    /// The definitions of the buckets and plugins.
    pub catalog: Catalog,
    /// What a restore would bring back.
    pub totals: Totals,
    pub generations: Generations,
    /// The files of its chain, the oldest first.
    pub files: Vec<String>,
    pub bytes: u64,
}

pub async fn run(arguments: VerifyArgs, format: Format) -> anyhow::Result<()> {
    let chain = ChainTip::find(&arguments.location)?.open()?;
    let mut check = (!arguments.skip_merges).then(MergeCheck::default);
    let verified = verify(chain, check.as_mut(), format).await?;
    let merge_on_put_off = match &mut check {
        Some(check) => {
            let doing = "checking the laws of the resolvers, which --skip-merges leaves out";
            ProgressLine::new(format)
                .during(doing, laws::check(&verified.catalog, check))
                .await
        }
        None => Vec::new(),
    };
    let merges = check.filter(|_| verified.totals.merges > 0);
    let merges = merges.map(|check| check.counts());
    format.print(&VerifyView::new(
        &verified.header,
        &verified,
        merges,
        merge_on_put_off,
    ));
    merges.map_or(Ok(()), |counts| counts.verdict())
}

/// Reads a backup to its end.
pub async fn verify(
    mut chain: BackupChain,
    mut merges: Option<&mut MergeCheck>,
    format: Format,
) -> anyhow::Result<VerifiedBackup> {
    let mut progress = ProgressLine::new(format);
    let mut generations = Generations::new(chain.catalog());
    let mut plugins = 0;
    let mut records = 0_u64;
    while let Some(item) = chain.item()? {
        match &item {
            ChainItem::Plugin(..) => plugins += 1,
            ChainItem::Hint(record) | ChainItem::Record(_, record) => {
                records += 1;
                generations.count(record);
            }
        }
        if let Some(merges) = &mut merges {
            merges.take(item, chain.catalog()).await?;
        }
        if records.is_multiple_of(PROGRESS_RECORDS) {
            let read = size(chain.bytes_read());
            progress.show(&format!("verified {records} records, {read}"));
        }
    }
    Ok(VerifiedBackup {
        header: chain.header().clone(),
        catalog: chain.catalog().clone(),
        totals: Totals {
            plugins,
            ..generations.totals()
        },
        generations,
        files: chain.names(),
        bytes: chain.bytes_read(),
    })
}

views! {
    pub(super) struct VerifyView from (header: &Header, backup: &VerifiedBackup, merges: Option<MergeCounts>, faulted: Vec<MergeOnPutOff>) {
        cluster: String,
        version: String,
        created_at_ms: u64,
        nodes: Vec<String>,
        without: Vec<String>,
        buckets: Vec<String> = backup.catalog.buckets().map(|(name, _)| name.as_str().to_owned()).collect(),
        #[serde(flatten)]
        contents: ContentsView = ContentsView::new(&backup.catalog, backup.totals),
        merges_repeated: Option<MergeCounts> = merges,
        merge_on_put_off: Vec<MergeOnPutOff> = faulted,
        /// Records of removed buckets, which a restore leaves out.
        records_left_out: u64 = backup.generations.records_left_out(),
        files: Vec<String> = backup.files.clone(),
        bytes: u64 = backup.bytes,
    }

    /// What is in a backup; one line of text.
    pub(super) struct ContentsView from (catalog: &Catalog, totals: Totals) {
        #[serde(skip)]
        buckets: usize = catalog.buckets().count(),
        #[serde(flatten)]
        totals: Totals = totals,
    }
}

impl Display for VerifyView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (bytes, cluster, nodes) = (size(self.bytes), &self.cluster, self.nodes.join(", "));
        writeln!(
            f,
            "whole: {bytes} of the cluster {cluster:?}, read from {nodes}"
        )?;
        lines(f, "  ", &self.files)?;
        if !self.without.is_empty() {
            writeln!(f, "skipped nodes: {}", self.without.join(", "))?;
        }
        writeln!(f, "{}", self.contents)?;
        if let Some(merges) = &self.merges_repeated {
            writeln!(
                f,
                "merges replayed: {} equal, {} different, {} skipped",
                merges.equal, merges.different, merges.skipped
            )?;
        }
        if self.records_left_out > 0 {
            let records = count(self.records_left_out, "record");
            writeln!(f, "a restore leaves out {records} of removed buckets")?;
        }
        lines(f, "", &self.merge_on_put_off)
    }
}

impl Display for ContentsView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { buckets, totals } = self;
        write!(
            f,
            "{}, {}, {} with {} and {}, {} that can be undone",
            count(*buckets as u64, "bucket"),
            count(totals.plugins, "plugin"),
            count(totals.records, "record"),
            count(totals.values, "value"),
            count(totals.tombstones, "tombstone"),
            count(totals.merges, "merge")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::block::Block;
    use crate::backup::file::{FileOffset, FileReader, FileWriter};
    use bytes::Bytes;
    use futures_util::FutureExt as _;
    use rejoin_core::bucket::Properties;
    use rejoin_core::causality::dot::{ActorSource, Incarnation};
    use rejoin_core::causality::object::Object;
    use rejoin_core::causality::version::Version;
    use rejoin_core::limits::operations::BACKUP_BLOCK_BYTES;
    use rejoin_core::metadata::row::{Fact, Subject};
    use rejoin_core::names::{BucketName, Key, NodeId};
    use rejoin_core::replica::backup_record::BackupRecord;
    use rejoin_core::replica::record::MergeLogEntry;
    use rejoin_sandbox::library::digest_of;

    fn verify(file: &[u8]) -> anyhow::Result<VerifiedBackup> {
        let chain = BackupChain::of_stream("it", Box::new(std::io::Cursor::new(file.to_vec())))?;
        let verified = super::verify(chain, None, Format::Json).now_or_never();
        verified.expect("only merges wait")
    }

    fn carts() -> BucketName {
        BucketName::new("carts").expect("a good name")
    }

    /// Two siblings and a tombstone.
    fn saved(key: &'static str) -> BackupRecord {
        let mut object = Object::default();
        for (life, version) in [
            (1, Version::value("milk", 7)),
            (2, Version::value("eggs", 8)),
            (3, Version::tombstone(9)),
        ] {
            let actor = ActorSource::new(Incarnation(life)).fresh();
            object.event(actor, version);
        }
        BackupRecord {
            key: Key::new(carts(), Bytes::from_static(key.as_bytes())).expect("a good key"),
            object,
            replaced: Vec::new(),
        }
    }

    fn backup() -> Vec<u8> {
        let mut catalog = Catalog::default();
        let node = NodeId::new("n1").expect("a good name");
        let fact = Fact::Bucket(Properties::default());
        let edited = catalog.edit(Subject::Bucket(carts()), fact, node);
        edited.expect("in bounds");
        let header = Header {
            cluster: "dev".to_owned(),
            version: "0.1.0".to_owned(),
            created_at_ms: 1,
            partitions: 1,
            nodes: vec!["n1".to_owned()],
            without: Vec::new(),
            buckets: Vec::new(),
            ring_hash: Some(u64::MAX),
        };
        let plugin = Bytes::from_static(b"\0asm");
        let mut writer = FileWriter::begin(Vec::new(), header).expect("memory");
        let blocks = [
            Block::Catalog(catalog.encode()),
            Block::Plugin(digest_of(&plugin), plugin),
        ];
        for block in blocks {
            writer.block(&block).expect("memory");
        }
        for key in ["a", "b"] {
            writer.record(saved(key)).expect("memory");
        }
        writer.block(&Block::Mark(1)).expect("memory");
        writer.end().expect("memory").0
    }

    #[test]
    fn a_whole_file_is_whole_and_counted() {
        let verified = verify(&backup()[..]).expect("it is whole");
        assert_eq!(
            verified.totals,
            Totals {
                plugins: 1,
                records: 2,
                values: 4,
                tombstones: 2,
                merges: 0
            }
        );
        let good = backup();
        let (mut reader, _) = FileReader::open(&good[..]).expect("a backup");
        let mut records = Vec::new();
        while let Some(block) = reader.block().expect("it is whole") {
            if let Block::Records(found) = block {
                records.extend(found);
            }
        }
        assert_eq!(records, [saved("a"), saved("b")]);
    }

    #[test]
    fn the_merge_logs_of_small_records_count_towards_the_size_of_a_block() {
        let mut record = saved("a");
        let (dot, _) = record.object.versions().next().expect("it has three");
        record.replaced.push(MergeLogEntry {
            dot,
            merged_by: None,
            merged_at_ms: 1,
            inputs: vec![Version::value(vec![0; BACKUP_BLOCK_BYTES], 1)],
            provenance: None,
        });
        let mut writer = FileWriter::resume(Vec::new(), FileOffset::default());
        writer.record(record).expect("memory");
        assert_eq!(writer.place().totals.records, 1, "the block is written");
    }

    #[test]
    fn every_flipped_bit_of_a_file_is_told() {
        let good = backup();
        for at in 0..good.len() {
            for bit in 0..8 {
                let mut bad = good.clone();
                bad[at] ^= 1 << bit;
                assert!(verify(&bad[..]).is_err(), "byte {at}, bit {bit}");
            }
        }
    }

    #[test]
    fn every_file_that_is_cut_or_continued_is_told() {
        let good = backup();
        for length in 0..good.len() {
            assert!(verify(&good[..length]).is_err(), "{length} bytes");
        }
        let longer = [&good[..], b"\0"].concat();
        assert!(verify(&longer[..]).is_err());
    }
}
