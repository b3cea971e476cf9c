//! What a backup takes from this node, and how a restore is passed to its shards.
//!
//! Pages are read from the store beside the shards, so no request waits for them; a record is read as a whole, whatever
//! is written meanwhile. Knows no file of a backup: `cli` does.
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
    /// The copies of a partition from a place on.
    pub async fn saved_copies(
        &self,
        partition: PartitionId,
        from: Option<Bytes>,
    ) -> Result<BackupPage, StorageError> {
        let store = self.store.clone();
        apart(move || copies_page(&store, partition, from)).await
    }

    /// What this node keeps for others, from a place on.
    pub async fn saved_hints(&self, from: Option<Bytes>) -> Result<BackupPage, StorageError> {
        let store = self.store.clone();
        apart(move || hints_page(&store, from)).await
    }

    /// Brings a record of a backup back to all its owners.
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
        // It waits for its turn: whoever restores is in no hurry.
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
