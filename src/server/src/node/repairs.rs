//! Lets operators inspect and control the activity, repairs and transfers of this node's shards.
//!
//! The shards do the work; this module sends them requests.

use super::server::Node;
use crate::runtime::inbox::{Input, Repairs};
use rejoin_core::machine::activity::Activity;
use rejoin_core::names::BucketName;
use rejoin_core::repair::schedule::AntiEntropy;
use rejoin_core::repair::tombstone_gc::Reaping;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

impl Node {
    /// Starts a comparison of all of this node's replicas with the other nodes.
    pub async fn repair_now(&self) {
        for inbox in self.shard_router().all() {
            // A shard that has stopped repairs nothing; the node is going down.
            drop(inbox.send(Input::ExchangeNow).await);
        }
    }

    /// Starts tombstone garbage collection on every shard.
    pub async fn reap_now(&self) {
        for inbox in self.shard_router().all() {
            drop(inbox.send(Input::ReapNow).await); // As above.
        }
    }

    /// The repairs and pending transfers of each shard.
    pub async fn repairs(&self) -> Vec<Repairs> {
        let mut all = Vec::new();
        for inbox in self.shard_router().all() {
            let (reply, repairs) = oneshot::channel();
            if inbox.send(Input::Repairs(reply)).await.is_ok()
                && let Ok(repairs) = repairs.await
            {
                all.push(repairs);
            }
        }
        all
    }

    /// What each shard has done since it started.
    pub async fn activity(&self) -> Vec<Activity> {
        let mut activities = Vec::new();
        for inbox in self.shard_router().all() {
            let (reply, activity) = oneshot::channel();
            if inbox.send(Input::Activity(reply)).await.is_ok()
                && let Ok(activity) = activity.await
            {
                activities.push(activity);
            }
        }
        activities
    }

    /// The number of keys in conflict in this node's replicas, by bucket.
    pub async fn conflicts(&self) -> BTreeMap<BucketName, u64> {
        let mut all = BTreeMap::new();
        for inbox in self.shard_router().all() {
            let (reply, conflicts) = oneshot::channel();
            if inbox.send(Input::Conflicts(reply)).await.is_ok()
                && let Ok(conflicts) = conflicts.await
            {
                for (bucket, count) in conflicts {
                    *all.entry(bucket).or_insert(0) += count;
                }
            }
        }
        all
    }
}

/// Combines the anti-entropy rounds of all shards: a round is finished when all shards have finished it.
pub fn together(shards: &[Repairs]) -> AntiEntropy {
    let all = || shards.iter().map(|repairs| repairs.anti_entropy);
    AntiEntropy {
        rounds_finished: all().map(|one| one.rounds_finished).min().unwrap_or(0),
        finished_at_ms: all().map(|one| one.finished_at_ms).max().unwrap_or(0),
        keys_repaired: all().map(|one| one.keys_repaired).sum(),
        exchanges: all().map(|one| one.exchanges).sum(),
        exchanges_failed: all().map(|one| one.exchanges_failed).sum(),
        is_in_progress: all().any(|one| one.is_in_progress),
        exchanges_left: all().map(|one| one.exchanges_left).sum(),
    }
}

/// Combines the tombstone garbage collection of all shards.
pub fn reaping(shards: &[Repairs]) -> Reaping {
    let all = || shards.iter().map(|repairs| repairs.reaping);
    Reaping {
        walks_finished: all().map(|one| one.walks_finished).min().unwrap_or(0),
        is_walking: all().any(|one| one.is_walking),
        pending: all().map(|one| one.pending).sum(),
        granted: all().map(|one| one.granted).sum(),
        refused: all().map(|one| one.refused).sum(),
    }
}
