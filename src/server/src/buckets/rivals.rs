//! Moves the records of a bucket that lost against another of the same name into the winner.
//!
//! Two nodes that cannot reach each other may create one bucket with different separators, and both may acknowledge writes. The
//! rows of the catalog settle on the greater separator. The other bucket's records then have a stored name that nobody reads, so
//! each node restores its copies under the winning name, as from a backup.
//!
//! Invariant: a record is dropped only after all its new owners have it on their disks (invariant 1). Records only ever move to a
//! greater separator, so nodes that disagree for a while cannot pass one back and forth.

use crate::node::{Node, usage};
use crate::runtime::inbox::Input;
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::limits::DEADLINE_MAX_MS;
use rejoin_core::names::BucketName;
use rejoin_core::replica::backup_record::copies_page;
use rejoin_core::replica::layout::ReplicaRole;
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::PartitionId;
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use std::time::Duration;

/// The time between two checks, each of which asks every shard for its counts.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Why some records stay where they are until the next check.
#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error("the node is stopping")]
    Stopping,
}

/// Runs until it is dropped.
pub async fn move_records(node: Arc<Node>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let catalog = node.membership.catalog();
        let has_collections = catalog
            .buckets()
            .any(|(_, properties)| properties.collection_separator.is_some());
        if !has_collections || !node.takes_part() {
            continue;
        }
        for bucket in usage::local(&node).await.into_keys() {
            if has_lost(&node, &bucket)
                && let Err(error) = move_bucket(&node, &bucket).await
            {
                tracing::warn!(%bucket, %error, "cannot move the keys written with another separator; will retry");
            }
        }
    }
}

/// Asks the router, not the catalog: a shard that did not know the winner yet would restore a record onto itself.
fn has_lost(node: &Node, stored: &BucketName) -> bool {
    node.shards.with_collections(stored).is_some_and(|winner| {
        winner.generation() == stored.generation() && winner.separator() > stored.separator()
    })
}

async fn move_bucket(node: &Node, bucket: &BucketName) -> Result<(), MoveError> {
    for partition in node.snapshot().placement.partitions().all() {
        move_partition(node, bucket, partition).await?;
    }
    Ok(())
}

async fn move_partition(
    node: &Node,
    bucket: &BucketName,
    partition: PartitionId,
) -> Result<(), MoveError> {
    let mut next = Some(ReplicaRole::Home.head(partition, bucket));
    while next.is_some() {
        let store = node.store.clone();
        let read = blocking("reading a bucket", move || {
            copies_page(&store, partition, next)
        });
        let page = read.await.map_err(|_| MoveError::Stopping)??;
        next = page.next;
        for record in page.items {
            // The winner may be removed meanwhile, and a later bucket of its name must not get the records.
            if record.key.bucket() != bucket || !has_lost(node, bucket) {
                return Ok(());
            }
            let moved = Input::Moved {
                key: record.key.clone(),
                object: record.object.clone(),
            };
            let restored = node
                .shards
                .restore(node.id(), vec![record], DEADLINE_MAX_MS);
            restored.await?;
            let sent = node.shards.of_partition(partition).send(moved).await;
            sent.map_err(|_| MoveError::Stopping)?;
        }
    }
    Ok(())
}
