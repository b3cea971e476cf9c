//! Replays recorded conflicts, a bucket's siblings and its merge log entries, through the bound resolver and the shadow resolver.
//!
//! Reads the storage directly, not through the shards, and calls both resolvers outside the guest threads and their breakers.
//! Each key is replayed by the first of its primaries, so that it counts once.
//!
//! Invariant: it stores nothing and changes no other report; a node makes one replay at a time, of bounded length.

use super::ShadowReport;
use crate::membership::handle::MembershipHandle;
use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, Properties};
use rejoin_core::coordinator::shown::policy_inputs;
use rejoin_core::limits::SLICE_ITEMS_MAX;
use rejoin_core::limits::versions::{REPLAY_MS_MAX, REPLAY_SETS_MAX};
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketId, BucketName, Key, NodeId};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::replica::layout::{ReplicaRole, keys_range};
use rejoin_core::replica::merge_log::retained_in;
use rejoin_core::replica::record::{MergeLogEntry, Record};
use rejoin_core::replica::storage::{Storage as _, StorageError};
use rejoin_core::ring::partition::PartitionId;
use rejoin_sandbox::library::Library;
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The replay results of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplayReport {
    pub report: ShadowReport,
    /// The replay stopped at its limit, and more sibling sets are recorded.
    pub is_cut: bool,
}

/// Why nothing was replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("{0} has no shadow resolver; set one with `rejoin plugin shadow` first")]
    NothingTried(BucketName),
    #[error("this node is already running a replay; retry when it has finished")]
    Busy,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the replay ended early: {0}")]
    Lost(String),
}

/// The components needed for a replay.
#[derive(Clone)]
pub struct Replayer {
    pub(crate) me: NodeId,
    pub(crate) store: Store,
    pub(crate) library: Arc<Library>,
    pub(crate) membership: Arc<MembershipHandle>,
    /// Held over the replay.
    pub(crate) turn: Arc<Mutex<()>>,
}

impl Replayer {
    /// Replays the conflicts of a bucket that this node's own replicas have recorded.
    pub async fn replay(
        &self,
        bucket: BucketName,
        wall_ms: u64,
    ) -> Result<ReplayReport, ReplayError> {
        let Ok(turn) = Arc::clone(&self.turn).try_lock_owned() else {
            return Err(ReplayError::Busy);
        };
        let snapshot = self.membership.snapshot();
        let nothing = || ReplayError::NothingTried(bucket.clone());
        let properties = snapshot.catalog.bucket(&bucket).cloned();
        let properties = properties.ok_or_else(nothing)?;
        let id = BucketId::from_stored(properties.stored_name(&bucket));
        let active = properties.policy.resolver().cloned();
        let tried = properties.activation.shadow.clone();
        let (Some(active), Some(tried)) = (active, tried) else {
            return Err(nothing());
        };
        let replay = Replay {
            by: self.clone(),
            snapshot,
            bucket: id,
            properties,
            active,
            wall_ms,
            until: Instant::now() + Duration::from_millis(REPLAY_MS_MAX),
            sets: 0,
            report: ShadowReport::new(tried.binding),
        };
        let replayed = blocking("a replay", move || {
            let _turn = turn;
            replay.run()
        });
        match replayed.await {
            Ok(replayed) => Ok(replayed?),
            Err(error) => Err(ReplayError::Lost(error.to_string())),
        }
    }
}

/// One walk through a bucket.
struct Replay {
    by: Replayer,
    snapshot: Arc<Snapshot>,
    bucket: BucketId,
    properties: Properties,
    active: Binding,
    wall_ms: u64,
    until: Instant,
    sets: usize,
    report: ShadowReport,
}

impl Replay {
    fn run(mut self) -> Result<ReplayReport, StorageError> {
        let placement = &self.snapshot.placement;
        let mine = placement.partitions().all().filter(|partition| {
            let primaries = placement.primaries(*partition, self.properties.replicas());
            primaries.first() == Some(&self.by.me)
        });
        let mine: Vec<PartitionId> = mine.collect();
        for partition in mine {
            if !self.partition(partition)? {
                let report = self.report;
                return Ok(ReplayReport {
                    report,
                    is_cut: true,
                });
            }
        }
        let report = self.report;
        Ok(ReplayReport {
            report,
            is_cut: false,
        })
    }

    /// False: the bound was reached.
    fn partition(&mut self, partition: PartitionId) -> Result<bool, StorageError> {
        let head = ReplicaRole::Home.head(partition, self.bucket.stored());
        let mut after = Bytes::new();
        loop {
            if self.is_over() {
                return Ok(false);
            }
            let range = keys_range(&head, &[], &after);
            let records = self.by.store.scan(range, SLICE_ITEMS_MAX)?;
            let is_last = records.len() < SLICE_ITEMS_MAX;
            for (place, record) in records {
                after = place.slice(head.len()..);
                let key = Key::new(self.bucket.stored().clone(), after.clone());
                let (Ok(key), Ok(record)) = (key, Record::decode(record)) else {
                    continue; // The other replicas have it.
                };
                // The log of a document has the versions that a save has joined, which no resolver sees.
                let replaced = match self.properties.layout() {
                    Some(_) => Vec::new(),
                    None => retained_in(&self.by.store, partition, &key)?,
                };
                let live = policy_inputs(&record.object, &self.properties, self.wall_ms);
                let recorded = replaced.iter().map(MergeLogEntry::shown);
                for set in recorded.chain([live]).filter_map(Siblings::new) {
                    if self.is_over() {
                        return Ok(false);
                    }
                    self.ask(&key, set);
                }
            }
            if is_last {
                return Ok(true);
            }
        }
    }

    /// Checked before each page and each set: keys without conflicts take time too.
    fn is_over(&self) -> bool {
        self.sets >= REPLAY_SETS_MAX
            || Instant::now() >= self.until
            || self.by.library.is_stopping()
    }

    fn ask(&mut self, key: &Key, mut set: Siblings) {
        set.are_variants = self.properties.merges_edits();
        self.sets += 1;
        let question = |binding: &Binding| {
            let mut binding = binding.clone();
            self.snapshot.scale(&mut binding);
            Question {
                key: key.clone(),
                binding,
                ask: Ask::Resolve(set.clone()),
            }
        };
        let active = question(&self.active);
        let said = self.by.library.answer(&active).answer;
        let tried = self.by.library.answer(&question(&self.report.binding));
        let bytes_max = self.properties.value_bytes_max;
        self.report.compare(
            &active,
            said,
            tried.answer,
            bytes_max,
            self.properties.layout(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::task::tests::working;
    use rejoin_core::names::Digest;
    use rejoin_sandbox::library::LibrarySettings;
    use rejoin_storage::memory::MemoryStorage;

    async fn replay(until: Instant) -> ReplayReport {
        let (membership, _stopping) = working();
        let folder = tempfile::tempdir().expect("a folder");
        let settings = LibrarySettings::new("/nowhere".into(), 1, 1024);
        let library = Library::open(folder.path(), settings).expect("a library");
        let snapshot = membership.snapshot();
        let carts = BucketName::new("carts").expect("a good name");
        let binding = Binding::new(Digest([1; 32]));
        let replay = Replay {
            by: Replayer {
                me: NodeId::new("a").expect("a good name"),
                store: Store::Memory(MemoryStorage::new()),
                library: Arc::new(library),
                membership: Arc::new(membership),
                turn: Arc::default(),
            },
            snapshot,
            bucket: BucketId::new(&carts, 0),
            properties: Properties {
                n: 1,
                ..Properties::default()
            },
            active: binding.clone(),
            wall_ms: 0,
            until,
            sets: 0,
            report: ShadowReport::new(binding),
        };
        replay.run().expect("memory does not fail")
    }

    #[tokio::test]
    async fn a_replay_ends_when_its_time_is_over_also_where_nothing_is_in_conflict() {
        assert!(replay(Instant::now()).await.is_cut);
        let later = Instant::now() + Duration::from_secs(3600);
        assert!(!replay(later).await.is_cut);
    }
}
