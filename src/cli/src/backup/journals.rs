//! Asks the nodes' journals which keys have changed since the last backup.
//!
//! A position names the process that wrote the entry before it, so it fits neither another node nor a disk that went backwards.
//! No failure here fails a backup: the partition is then scanned.
//!
//! Invariant: changes are listed only if every copy that was read then, or is read now, has had one unbroken journal in between.

use super::key_index::BucketCursor;
use super::sources::{BackupSource, SILENCE_TIMEOUT};
use crate::connection::WrongNode;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::Subject;
use rejoin_core::names::{BucketName, RECEIPT_PREFIX};
use rejoin_core::replica::change_journal::entry::{JournalMark, JournalPosition};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64;

/// Memory for the changed keys of one bucket in one partition: a million short keys, or 16 times a journal of the default size.
const CHANGED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The journals of all buckets with a feed, as they were before any copy was read.
#[derive(Default)]
pub struct JournalSurvey {
    buckets: BTreeMap<BucketName, FollowedBucket>,
}

/// What has to be read again of one bucket in one partition.
pub struct ChangedKeys {
    pub bucket: BucketName,
    /// Their prefix stands for all records of request ids.
    pub keys: BTreeSet<Bytes>,
    /// Earlier merge log entries have expired.
    pub merges_kept_since_ms: u64,
}

struct FollowedBucket {
    row_hash: u64,
    merges_kept_since_ms: u64,
    ends: PartitionEnds,
    /// Where the base left off in each partition.
    base: BTreeMap<u32, Vec<JournalPosition>>,
}

/// The partitions whose copies all have a journal; for each journal, the index of its source and its end.
type PartitionEnds = BTreeMap<u32, Vec<(usize, proto::JournalEnd)>>;

impl JournalSurvey {
    /// Call it after the hints were read: one that was delivered before then is in its home's journal.
    pub async fn take(
        sources: &[BackupSource],
        catalog: &Catalog,
        base: &[BucketCursor],
    ) -> anyhow::Result<Self> {
        let mut buckets = BTreeMap::new();
        for (name, properties) in catalog.buckets().filter(|(_, it)| it.feed.is_some()) {
            let bucket = properties.stored_name(name);
            let (ends, now_ms) = ends_of(sources, &bucket).await?;
            // Another retention, even for a while, changes merge logs without an entry.
            let row_hash = xxh3_64(&catalog.only(&[Subject::Bucket(name.clone())]).encode());
            let cursors = base
                .iter()
                .filter(|it| it.bucket == bucket && it.row_hash == row_hash);
            let followed = FollowedBucket {
                row_hash,
                merges_kept_since_ms: now_ms.saturating_sub(properties.retention.age_ms),
                ends,
                base: cursors
                    .flat_map(|it| it.partitions.iter().cloned())
                    .collect(),
            };
            buckets.insert(bucket, followed);
        }
        Ok(Self { buckets })
    }

    /// Whether the base has a position in any journal.
    pub fn has_base(&self) -> bool {
        self.buckets.values().any(|it| !it.base.is_empty())
    }

    /// None if the journals cannot prove that they name every change.
    pub async fn changes(
        &self,
        sources: &[BackupSource],
        bucket: &BucketName,
        partition: u32,
    ) -> Option<ChangedKeys> {
        let followed = self.buckets.get(bucket)?;
        let ends = followed.ends.get(&partition)?;
        let positions = followed
            .base
            .get(&partition)
            .filter(|it| it.len() == ends.len())?;
        let mut keys = BTreeSet::from([Bytes::from_static(RECEIPT_PREFIX)]);
        let mut bytes = 0;
        for ((source, end), mut position) in ends.iter().zip(positions.iter().copied()) {
            while position != JournalPosition::at(mark_of(end)) {
                let page = journal_page(&sources[*source], bucket, position, end).await?;
                position = JournalPosition {
                    next: position.next.checked_add(page.len() as u64)?,
                    seen: mark_of(end),
                };
                for key in page {
                    // A copy, because the key would keep its whole page in memory.
                    if keys.insert(Bytes::copy_from_slice(&key)) {
                        bytes += key.len() + size_of::<Bytes>();
                    }
                }
                if bytes > CHANGED_BYTES_MAX || position.next > end.end {
                    return None;
                }
            }
        }
        Some(ChangedKeys {
            bucket: bucket.clone(),
            keys,
            merges_kept_since_ms: followed.merges_kept_since_ms,
        })
    }

    /// Has the next increment scan this partition of a bucket.
    pub fn forget(&mut self, bucket: &BucketName, partition: u32) {
        if let Some(followed) = self.buckets.get_mut(bucket) {
            followed.ends.remove(&partition);
        }
    }

    /// Call it after the last record was read. Records may be later than the survey, so a cursor also holds each journal's end
    /// of now: a node that loses such a record then breaks the cursor.
    pub async fn cursors(&self, sources: &[BackupSource]) -> anyhow::Result<Vec<BucketCursor>> {
        let mut cursors = Vec::new();
        for (bucket, followed) in &self.buckets {
            let (ends, _) = ends_of(sources, bucket).await?;
            let partitions = followed.ends.iter().filter_map(|(partition, before)| {
                Some((*partition, positions_between(before, ends.get(partition)?)?))
            });
            cursors.push(BucketCursor {
                bucket: bucket.clone(),
                row_hash: followed.row_hash,
                partitions: partitions.collect(),
            });
        }
        Ok(cursors)
    }
}

/// The ends of a bucket's journals, and the latest time that a node's clock shows.
async fn ends_of(
    sources: &[BackupSource],
    bucket: &BucketName,
) -> anyhow::Result<(PartitionEnds, u64)> {
    let mut ends = PartitionEnds::new();
    let mut unjournaled = BTreeSet::<u32>::new();
    let mut now_ms = 0_u64;
    for (index, source) in sources.iter().enumerate() {
        let why = || format!("opening the journals of {}", source.node);
        let request = proto::OpenJournalsRequest {
            stored_bucket: bucket.as_str().to_owned(),
        };
        let mut backups = source.connection().backups();
        let response = timeout(SILENCE_TIMEOUT, backups.open_journals(request))
            .await
            .with_context(why)?
            .with_context(why)?
            .into_inner();
        WrongNode::check(&source.node, &response.node)?;
        for end in response.ends {
            ends.entry(end.partition).or_default().push((index, end));
        }
        unjournaled.extend(response.unjournaled);
        now_ms = now_ms.max(response.now_ms);
    }
    ends.retain(|partition, _| !unjournaled.contains(partition));
    Ok((ends, now_ms))
}

/// The keys of at least one entry; none if the journal does not continue the position.
async fn journal_page(
    source: &BackupSource,
    bucket: &BucketName,
    position: JournalPosition,
    end: &proto::JournalEnd,
) -> Option<Vec<Bytes>> {
    let request = proto::ReadJournalRequest {
        stored_bucket: bucket.as_str().to_owned(),
        next: position.next,
        seen_end: position.seen.end,
        seen_life: position.seen.life,
        until: Some(*end),
    };
    let mut backups = source.connection().backups();
    let response = timeout(SILENCE_TIMEOUT, backups.read_journal(request)).await;
    let response = response.ok()?.ok()?.into_inner();
    (response.node == source.node && !response.keys.is_empty()).then_some(response.keys)
}

/// None if the owners have changed in between, or one has restarted.
fn positions_between(
    before: &[(usize, proto::JournalEnd)],
    after: &[(usize, proto::JournalEnd)],
) -> Option<Vec<JournalPosition>> {
    if before.len() != after.len() {
        return None;
    }
    before
        .iter()
        .zip(after)
        .map(|((_, before), (_, after))| {
            (before.incarnation == after.incarnation).then(|| JournalPosition {
                next: before.end,
                seen: mark_of(after),
            })
        })
        .collect()
}

fn mark_of(end: &proto::JournalEnd) -> JournalMark {
    JournalMark {
        end: end.end,
        life: end.life,
    }
}
