//! All of this node's data for one key: its replica, from the shard, and its hints, from the disk.
//!
//! Invariant: changes nothing.

use crate::cluster::membership_handle::MembershipHandle;
use crate::runtime::inbox::Input;
use crate::runtime::shard_router::ShardRouter;
use crate::runtime::store::Store;
use rejoin_core::causality::dot::Actor;
use rejoin_core::causality::object::Object;
use rejoin_core::names::{Key, NodeId};
use rejoin_core::replica::backup_record::hints_of;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_core::replica::storage::StorageError;
use rejoin_system::supervisor::blocking;
use std::sync::Arc;
use tokio::sync::oneshot;

/// One node's data for a key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inspected {
    pub object: Object,
    /// The actor that the node would write the key as, in display form.
    pub actor: String,
    pub replaced: Vec<MergeLogEntry>,
    /// The hints that it keeps for other nodes.
    pub hints: Vec<(NodeId, Object)>,
}

/// The components needed to inspect a key.
#[derive(Clone)]
pub struct Inspector {
    pub(crate) shard_router: ShardRouter,
    pub(crate) store: Store,
    pub(crate) membership: Arc<MembershipHandle>,
}

impl Inspector {
    /// This node's data for a key.
    pub async fn here(&self, key: Key) -> Result<Inspected, StorageError> {
        let (reply, inspection) = oneshot::channel();
        let stopped = || StorageError::Failed("the node is going down".to_owned());
        let input = Input::Inspect {
            key: key.clone(),
            reply,
        };
        let inbox = self.shard_router.of_key(&key);
        inbox.send(input).await.map_err(|_| stopped())?;
        let (record, replaced) = inspection.await.unwrap_or_else(|_| Err(stopped()))?;
        let snapshot = self.membership.snapshot();
        let store = self.store.clone();
        let hints = blocking("reading hints", move || {
            // The hints of a removed bucket with the same name do not belong to this bucket.
            let Some(id) = snapshot.catalog.bucket_id(key.bucket()) else {
                return Vec::new();
            };
            let key = key.within(id.stored().clone());
            let partition = snapshot.placement.partition_of(&key);
            let homes = snapshot.catalog.nodes().map(|(node, _)| node);
            hints_of(&store, homes, partition, &key)
        });
        Ok(Inspected {
            object: record.object,
            actor: record
                .header
                .as_ref()
                .map(Actor::to_string)
                .unwrap_or_default(),
            replaced,
            hints: hints.await.map_err(|_| stopped())?,
        })
    }
}
