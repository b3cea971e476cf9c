//! Writes a backup of generated orders for `benches/sizing`, because a restore fills a node faster than an import.
//!
//! usage: cargo bench --bench orders_backup -- CONTENTS OUT < KEYS
//!
//! Both inputs have one item per line; see `orders.py`. The keys take the contents in turn.

use anyhow::Context as _;
use bytes::Bytes;
use rejoin_cli::backup::block::{Block, Header};
use rejoin_cli::backup::file::FileWriter;
use rejoin_core::bucket::Properties;
use rejoin_core::causality::dot::{ActorSource, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::ring::partition::{Partitions, Token};
use std::fs::{self, File};
use std::io;

const PARTITIONS: u16 = 256;
const WRITTEN_AT_MS: u64 = 1_790_000_000_000;

fn main() -> anyhow::Result<()> {
    let arguments = Vec::from_iter(std::env::args().filter(|word| word != "--bench"));
    let [_, contents, out] = &arguments[..] else {
        println!("nothing to measure here; benches/sizing runs this");
        return Ok(());
    };
    let contents = fs::read_to_string(contents).context("reading the contents")?;
    let contents = Vec::from_iter(contents.lines());
    let names = io::read_to_string(io::stdin())?;

    let bucket = BucketName::new("orders")?;
    let key = |name: &str| Key::new(bucket.clone(), Bytes::copy_from_slice(name.as_bytes()));
    let ring = Partitions::new(PARTITIONS)?;
    let mut partitions = vec![Vec::new(); usize::from(PARTITIONS)];
    for (name, content) in names.lines().zip(contents.iter().cycle()) {
        let partition = ring.of(Token::of(&key(name)?));
        partitions[usize::from(partition.0)].push((name, content));
    }

    let mut writer = begin(File::create(out)?, &bucket)?;
    let mut actors = ActorSource::new(Incarnation(1));
    for (count, mut orders) in (1..).zip(partitions) {
        orders.sort_unstable();
        for (name, content) in orders {
            let mut version =
                Version::value(format!(r#"{{"_id":"{name}",{content}"#), WRITTEN_AT_MS);
            version.content_type = "application/json".to_owned();
            let mut object = Object::default();
            object.event(actors.fresh(), version);
            writer.record(BackupRecord {
                key: key(name)?,
                object,
                replaced: Vec::new(),
            })?;
        }
        writer.block(&Block::Mark(count))?;
    }
    writer.end()?;
    Ok(())
}

fn begin(out: File, bucket: &BucketName) -> anyhow::Result<FileWriter<File>> {
    let header = Header {
        cluster: "generated".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        created_at_ms: WRITTEN_AT_MS,
        partitions: PARTITIONS.into(),
        nodes: Vec::new(),
        without: Vec::new(),
        buckets: Vec::new(),
        ring_hash: None,
    };
    let mut catalog = Catalog::default();
    catalog.edit(
        Subject::Bucket(bucket.clone()),
        Fact::Bucket(Properties::default()),
        NodeId::new("n0")?,
    )?;
    let mut writer = FileWriter::begin(out, header)?;
    writer.block(&Block::Catalog(catalog.encode()))?;
    Ok(writer)
}
