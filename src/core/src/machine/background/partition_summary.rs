//! The content of a checkpoint: what a shard has derived from one partition, and how deltas bring that up to date.
//!
//! Invariant: trees are restored only if each bucket in them has the settings under which it was counted.

use super::conflicts::KnownConflicts;
use super::merge_log_gc::MergeLogGc;
use super::summary::{FORMAT, write_settings};
use crate::codec::{DecodeError, Reader, Writer};
use crate::machine::context::ShardContext;
use crate::names::{BucketName, Key};
use crate::repair::hash_trees::SavedTrees;
use crate::replica::checkpoint::delta::{Delta, counted_limits};
use crate::replica::fingerprint::TreeUpdate;
use crate::replica::usage::{UsageTable, read_table, write_table};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_128;

/// The summary of one partition.
#[derive(Debug)]
pub struct PartitionSummary {
    usage: UsageTable,
    settings: u128,
    /// The time of each bucket's oldest merge log entry, where it is known.
    merge_ages: Vec<(BucketName, u64)>,
    conflicts: Option<BTreeSet<Key>>,
    trees: Option<SavedTrees>,
}

impl PartitionSummary {
    /// None until the partition has been counted. The trees and `known` must have seen every write.
    pub fn encode(
        cx: &ShardContext,
        known: &KnownConflicts,
        merge_logs: &MergeLogGc,
        partition: PartitionId,
    ) -> Option<Bytes> {
        let usage = cx.store.usage().exact(partition)?;
        let mut writer = Writer::default();
        writer.byte(FORMAT);
        write_table(&mut writer, usage);
        writer.hash(hash_settings(cx, usage));
        let ages = Vec::from_iter(usage.keys().filter_map(|bucket| {
            Some((
                bucket,
                merge_logs.oldest_ms(cx, &(partition, bucket.clone()))?,
            ))
        }));
        writer.list(ages.into_iter(), |writer, (bucket, oldest_ms)| {
            writer.bucket(bucket);
            writer.number(oldest_ms);
        });
        let has_conflicts = known.is_complete_for(partition);
        writer.byte(has_conflicts.into());
        if has_conflicts {
            let keys = known
                .keys()
                .filter(|key| cx.view.partition_of(key) == partition);
            writer.list(BTreeSet::from_iter(keys).into_iter(), Writer::key);
        }
        cx.hash_trees.write_partition(partition, &mut writer);
        Some(writer.finish())
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let summary = Self {
            usage: read_table(&mut reader)?,
            settings: reader.hash()?,
            merge_ages: reader.list(|reader| Ok((reader.bucket()?, reader.number()?)))?,
            conflicts: match reader.byte()? {
                0 => None,
                _ => Some(reader.list(Reader::key)?),
            },
            trees: match reader.remaining() {
                0 => None,
                _ => Some(SavedTrees::read(&mut reader)?),
            },
        };
        reader.finish()?;
        Ok(summary)
    }

    /// Call it when the shard first learns of the buckets. Returns whether nothing is left to scan for.
    pub fn restore(
        mut self,
        cx: &mut ShardContext,
        known: &mut KnownConflicts,
        partition: PartitionId,
        mut deltas: Vec<Delta>,
    ) -> bool {
        deltas.retain(|delta| !cx.store.removed().contains(delta.key.bucket()));
        let has_trees = self.restore_trees(cx, partition, &deltas);
        self.usage
            .retain(|bucket, _| !cx.store.removed().contains(bucket));
        cx.store
            .usage_mut()
            .restore_partition(partition, self.usage);
        for (bucket, oldest_ms) in self.merge_ages {
            cx.store
                .merge_ages_mut()
                .restore((partition, bucket), oldest_ms);
        }
        for delta in &deltas {
            let [before, after] = delta.change.usage;
            cx.store
                .usage_mut()
                .on_changed(partition, &delta.key, before, after);
            if let Some(state) = delta.merges.filter(|state| state.oldest_ms < u64::MAX) {
                let section = (partition, delta.key.bucket().clone());
                cx.store.merge_ages_mut().note(section, state.oldest_ms);
            }
        }
        let Some(mut conflicts) = self.conflicts else {
            return false;
        };
        conflicts.retain(|key| !cx.store.removed().contains(key.bucket()));
        for delta in deltas {
            if delta.change.values > 1 {
                conflicts.insert(delta.key);
            } else {
                conflicts.remove(&delta.key);
            }
        }
        known.restore_partition(partition, &conflicts);
        has_trees
    }

    fn restore_trees(
        &mut self,
        cx: &mut ShardContext,
        partition: PartitionId,
        deltas: &[Delta],
    ) -> bool {
        let has_same_limits = |delta: &Delta| {
            let bucket = cx.view.buckets().get(delta.key.bucket());
            let limits = bucket.map(|bucket| counted_limits(bucket.retention));
            delta
                .merges
                .is_none_or(|state| Some(state.limits) == limits)
        };
        let fits =
            deltas.iter().all(has_same_limits) && self.settings == hash_settings(cx, &self.usage);
        let Some(trees) = self.trees.take().filter(|_| fits) else {
            return false;
        };
        let updates = deltas.iter().map(|delta| TreeUpdate::Changed {
            partition,
            key: delta.key.clone(),
            before: delta.change.numbers[0],
            after: delta.change.numbers[1],
            values: delta.change.values,
        });
        cx.hash_trees.restore(trees, cx.now.monotonic);
        cx.hash_trees
            .note(updates.collect(), cx.view.buckets(), cx.now.monotonic);
        true
    }
}

/// Covers only the buckets with records here, so that creating or changing another one invalidates nothing.
fn hash_settings(cx: &ShardContext, usage: &UsageTable) -> u128 {
    let mut writer = Writer::default();
    for bucket in usage.keys() {
        if let Some(properties) = cx.view.buckets().get(bucket)
            && !cx.store.removed().contains(bucket)
        {
            write_settings(&mut writer, bucket, properties);
        }
    }
    xxh3_128(writer.as_slice())
}
