//! Reads this node's records for a backup, and passes restored records to its shards.
//!
//! Pages are read directly from the store, not through the shards, so no request waits for them; each record is read atomically,
//! despite concurrent writes. `cli` handles the backup files.
//!
//! Invariant: reading changes nothing, and a record is restored by a shard like any other write.

use super::server::{GRACE, Node};
use crate::runtime::inbox::{Input, RestoreOutcome};
use bytes::Bytes;
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::replica::backup_record::{BackupPage, BackupRecord, copies_page, hints_page};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::PartitionId;
use rejoin_system::supervisor::blocking;
use std::time::Duration;
use tokio::sync::oneshot;

impl Node {
    /// A page of a partition's backup records, from a given position.
    pub async fn saved_copies(
        &self,
        partition: PartitionId,
        from: Option<Bytes>,
    ) -> Result<BackupPage, StorageError> {
        let store = self.store.clone();
        apart(move || copies_page(&store, partition, from)).await
    }

    /// A page of this node's hints, from a given position.
    pub async fn saved_hints(&self, from: Option<Bytes>) -> Result<BackupPage, StorageError> {
        let store = self.store.clone();
        apart(move || hints_page(&store, from)).await
    }

    /// Restores a backup record to all its owners.
    pub async fn restore(&self, saved: BackupRecord, timeout_ms: u64) -> RestoreOutcome {
        let key = saved.key.clone();
        let (reply, outcome) = oneshot::channel();
        let inbox = self.shard_router().of_key(&key);
        let input = Input::Restore {
            saved: Box::new(saved),
            timeout_ms,
            reply,
        };
        let stopping = || RestoreError::Stopping { key: key.clone() };
        // Wait for space in the inbox: a restore is not urgent.
        inbox.send(input).await.map_err(|_| stopping())?;
        let limit = Duration::from_millis(timeout_ms) + GRACE;
        match tokio::time::timeout(limit, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(stopping()),
            Err(_) => Err(RestoreError::Silent {
                key: key.clone(),
                missing: vec![self.id().clone()],
            }),
        }
    }
}

/// Away from the asynchronous threads: the disk is read.
async fn apart(
    read: impl FnOnce() -> Result<BackupPage, StorageError> + Send + 'static,
) -> Result<BackupPage, StorageError> {
    match blocking("reading for a backup", read).await {
        Ok(page) => page,
        Err(error) => Err(StorageError::Failed(error.to_string())),
    }
}
