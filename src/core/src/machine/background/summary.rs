//! What a shard has derived from its records, saved at a clean stop so that the next start need not read them (law 18).
//!
//! The storage vouches that the records are the same. `docs/formats.md` describes the file.
//!
//! Invariant: a summary is used only before the first write, with the same partitions and the same settings of the buckets.

use super::conflicts::KnownConflicts;
use crate::bucket::Properties;
use crate::codec::{DecodeError, Reader, Writer};
use crate::machine::context::ShardContext;
use crate::machine::context::view::ShardView;
use crate::names::{BucketName, Key};
use crate::repair::hash_trees::SavedTrees;
use crate::replica::usage::{UsageTable, read_table, write_table};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

/// It also changes when fingerprints, the counts or the index of removable records get another meaning. Checkpoints share it.
pub(super) const FORMAT: u8 = 1;

/// The summary of one shard.
#[derive(Debug)]
pub struct ShardSummary {
    settings: u128,
    trees: Vec<SavedTrees>,
    /// What the first walk would find: the counts, and the keys in conflict.
    walked: Option<(UsageTable, Vec<Key>)>,
}

impl ShardSummary {
    pub fn encode(cx: &ShardContext, known: &KnownConflicts) -> Bytes {
        let mut writer = Writer::with_capacity(0);
        writer.byte(FORMAT);
        writer.hash(hash_settings(&cx.view));
        writer.number(cx.now.wall_ms);
        cx.hash_trees.write(&mut writer);
        // A damaged record is counted twice once it is repaired.
        let is_walked = cx.view.knows_buckets()
            && known.is_complete()
            && cx.store.counters().checksum_errors == 0;
        writer.byte(is_walked.into());
        if is_walked {
            let usage = cx.store.usage().estimate(cx.view.partitions().count());
            write_table(&mut writer, &usage);
            writer.list(Vec::from_iter(known.keys()).into_iter(), Writer::key);
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let settings = reader.hash()?;
        let _saved_at_ms = reader.number()?;
        let mut summary = Self {
            settings,
            trees: reader.list(SavedTrees::read)?,
            walked: None,
        };
        if reader.byte()? == 1 {
            let usage = read_table(&mut reader)?;
            summary.walked = Some((usage, reader.list(Reader::key)?));
        }
        reader.finish()?;
        Ok(summary)
    }

    /// Call it when the shard first learns of the buckets. Does nothing if the summary does not fit.
    pub fn apply(self, cx: &mut ShardContext, known: &mut KnownConflicts) {
        if cx.store.counters().storage_writes > 0 || self.settings != hash_settings(&cx.view) {
            return;
        }
        for trees in self.trees {
            cx.hash_trees.restore(trees, cx.now.monotonic);
        }
        if let Some((mut usage, mut conflicts)) = self.walked {
            usage.retain(|bucket, _| !cx.store.removed().contains(bucket));
            conflicts.retain(|key| !cx.store.removed().contains(key.bucket()));
            cx.store.usage_mut().restore(usage, cx.view.partitions());
            known.restore(&conflicts);
        }
    }
}

/// All that the trees depend on besides the records.
fn hash_settings(view: &ShardView) -> u128 {
    let mut writer = Writer::with_capacity(0);
    let partitions = Vec::from_iter(view.partitions().map(|partition| u64::from(partition.0)));
    writer.list(partitions.into_iter(), Writer::number);
    for (bucket, properties) in view.buckets().iter() {
        write_settings(&mut writer, bucket, properties);
    }
    xxh3_128(writer.as_slice())
}

pub(super) fn write_settings(writer: &mut Writer, bucket: &BucketName, properties: &Properties) {
    writer.bucket(bucket);
    properties.replicas().write(writer);
    writer.number(properties.retention.merges as u64);
    writer.number(properties.retention.bytes as u64);
}
