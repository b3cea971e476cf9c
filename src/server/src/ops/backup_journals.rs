//! Shows this node's change journals to a backup, which keeps its own positions in them.
//!
//! Invariant: a journal's end is reported only when the records of all its entries are on the disk.

use crate::node::Node;
use crate::reason::Reason;
use crate::runtime::inbox::Input;
use crate::status;
use rejoin_core::limits::operations::BACKUP_JOURNAL_ENTRIES_MAX;
use rejoin_core::names::BucketName;
use rejoin_core::replica::backup_record::has_copies;
use rejoin_core::replica::change_journal::entry::{JournalMark, JournalPosition};
use rejoin_core::replica::change_journal::read::{PartAsk, PartRead};
use rejoin_core::replica::storage::{Storage as _, StorageError};
use rejoin_core::ring::partition::PartitionId;
use rejoin_system::supervisor::blocking;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use tonic::Status;

pub async fn open(
    node: &Node,
    request: proto::OpenJournalsRequest,
) -> Result<proto::OpenJournalsResponse, Status> {
    let bucket = BucketName::stored(&request.stored_bucket)
        .map_err(|error| status::invalid(Reason::BadName, error))?;
    let shards = node
        .shards
        .ask_all(|reply| Input::OpenJournals {
            bucket: bucket.clone(),
            reply,
        })
        .await;
    let mut others: BTreeSet<PartitionId> = node.snapshot().placement.partitions().all().collect();
    let mut ends = Vec::new();
    for (incarnation, heads) in shards {
        for (partition, head) in heads {
            others.remove(&partition);
            ends.push(proto::JournalEnd {
                partition: u32::from(partition.0),
                end: head.end,
                life: head.life,
                incarnation,
            });
        }
    }
    let mut store = node.store.clone();
    let unjournaled = apart(move || {
        store.sync()?;
        others.retain(|partition| has_copies(&store, *partition, &bucket) != Ok(false));
        Ok(others)
    })
    .await
    .map_err(status::of_storage)?;
    Ok(proto::OpenJournalsResponse {
        node: node.id().as_str().to_owned(),
        ends,
        unjournaled: unjournaled.iter().map(|it| u32::from(it.0)).collect(),
        now_ms: node.clock.now().wall_ms,
    })
}

pub async fn read(
    node: &Node,
    request: proto::ReadJournalRequest,
) -> Result<proto::ReadJournalResponse, Status> {
    let bucket = BucketName::stored(&request.stored_bucket)
        .map_err(|error| status::invalid(Reason::BadName, error))?;
    let until = request.until.unwrap_or_default();
    let part = PartRead {
        partition: partition_of(node, until.partition)?,
        position: JournalPosition {
            next: request.next,
            seen: JournalMark {
                end: request.seen_end,
                life: request.seen_life,
            },
        },
        head: JournalMark {
            end: until.end,
            life: until.life,
        },
        ask: PartAsk::Entries(BACKUP_JOURNAL_ENTRIES_MAX),
    };
    let store = node.store.clone();
    let found = apart(move || part.run(&bucket.into(), &store))
        .await
        .map_err(status::of_storage)?;
    Ok(proto::ReadJournalResponse {
        node: node.id().as_str().to_owned(),
        keys: found
            .unwrap_or_default()
            .keys
            .into_iter()
            .map(|it| it.key)
            .collect(),
    })
}

#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn partition_of(node: &Node, number: u32) -> Result<PartitionId, Status> {
    let count = node.snapshot().placement.partitions().count();
    if number >= u32::from(count) {
        let error = format!("there is no partition {number}, the ring has {count}");
        return Err(status::invalid(Reason::BadPartition, error));
    }
    Ok(PartitionId(number as u16))
}

/// Reads the store directly, away from the asynchronous threads and the shards, so that no request waits for it.
pub async fn apart<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    match blocking("reading for a backup", read).await {
        Ok(found) => found,
        Err(error) => Err(StorageError::Failed(error.to_string())),
    }
}
