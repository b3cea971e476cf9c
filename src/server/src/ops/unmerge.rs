//! Undoes bad merges on this node: lists the keys of a partition, and processes them one step at a time.
//!
//! The shards decide and store (`coordinator::unmerge`); the caller iterates over the partitions.
//!
//! Invariant: every key of a step has an outcome, and the keys in flight never exceed the window.

use crate::runtime::inbox::Input;
use crate::runtime::shard_router::ShardRouter;
use bytes::Bytes;
use futures_util::StreamExt as _;
use rejoin_core::coordinator::request::{PutError, UnknownCause};
use rejoin_core::coordinator::unmerge::{UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::limits::DEADLINE_DEFAULT_MS;
use rejoin_core::limits::versions::{UNMERGE_KEYS_MAX, UNMERGE_WINDOW};
use rejoin_core::names::BucketName;
use rejoin_core::replica::key_range::{KeyFilter, KeyRange, Listed};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::PartitionId;
use rejoin_wire::unmerge::{KeyOutcome, UnmergeDecodeError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long to wait beyond a key's deadline before it counts as lost.
const GRACE: Duration = Duration::from_secs(1);

/// How long a key may wait while client requests take priority.
const LATER_MAX: Duration = Duration::from_secs(20);

/// Why a step failed or has an unknown outcome; a repeated step detects what is already done.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error("the node is going down")]
    Stopped,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("it cannot be reached; go on when it is back")]
    Unreachable,
    #[error("it did not answer in time; go on later")]
    Late,
    #[error("it refused: {0}")]
    Refused(String),
    #[error("its answer does not fit the question; upgrade the older one of the two nodes")]
    Misfit,
    #[error(transparent)]
    Request(#[from] UnmergeDecodeError),
}

/// The next keys of a partition.
pub fn key_range(bucket: BucketName, partition: PartitionId, after: Bytes) -> KeyRange {
    KeyRange {
        bucket,
        partition,
        prefix: Bytes::new(),
        after,
        items_max: UNMERGE_KEYS_MAX,
        wanted: KeyFilter::Live,
    }
}

impl ShardRouter {
    /// The keys in this node's own replicas, deleted ones included.
    pub async fn list_own(&self, key_range: KeyRange) -> Result<Listed, StepError> {
        let (reply, listed) = oneshot::channel();
        let inbox = self.of_partition(key_range.partition).clone();
        let sent = inbox.send(Input::ListOwn { key_range, reply }).await;
        sent.map_err(|_| StepError::Stopped)?;
        Ok(listed.await.map_err(|_| StepError::Stopped)??)
    }

    /// Undoes bad merges of these keys, in their order.
    pub async fn unmerge(&self, requests: Vec<UnmergeRequest>) -> Vec<KeyOutcome> {
        let undone = |request| {
            let shard_router = self.clone();
            async move {
                shard_router
                    .unmerge_key(request, Instant::now() + LATER_MAX)
                    .await
            }
        };
        let undone: Vec<_> = requests.into_iter().map(undone).collect();
        let outcomes = futures_util::stream::iter(undone).buffered(UNMERGE_WINDOW);
        outcomes.map(KeyOutcome::of).collect().await
    }

    /// Retries while client requests take priority, up to `until`.
    async fn unmerge_key(
        &self,
        request: UnmergeRequest,
        until: Instant,
    ) -> Result<Unmerged, UnmergeError> {
        loop {
            match self.try_unmerge(request.clone()).await {
                Ok(Unmerged::Later { .. }) if Instant::now() >= until => {
                    let why = "the requests of clients come first on this node; go on later";
                    return Err(PutError::NotStored(why.to_owned()));
                }
                Ok(Unmerged::Later { ms }) => {
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn try_unmerge(&self, request: UnmergeRequest) -> Result<Unmerged, UnmergeError> {
        let (reply, outcome) = oneshot::channel();
        let inbox = self.of_key(&request.key).clone();
        let timeout_ms = DEADLINE_DEFAULT_MS;
        let input = Input::Unmerge {
            request: Box::new(request),
            timeout_ms,
            reply,
        };
        let unheard = |cause, reason: &str| PutError::Unheard {
            cause,
            reason: reason.to_owned(),
        };
        if inbox.send(input).await.is_err() {
            return Err(PutError::NotStored("the node is going down".to_owned()));
        }
        let limit = Duration::from_millis(timeout_ms) + GRACE;
        match tokio::time::timeout(limit, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(unheard(UnknownCause::Shortage, "the node is going down")),
            Err(_) => Err(unheard(
                UnknownCause::Deadline,
                "the node did not answer in time",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::shard_router::ShardHandle;
    use rejoin_core::bucket::activation::Blame;
    use rejoin_core::coordinator::unmerge::Effort;
    use rejoin_core::names::{BucketName, Key};
    use rejoin_core::ring::partition::Partitions;
    use tokio::sync::mpsc;

    #[tokio::test]
    async fn a_node_that_is_busy_for_good_ends_an_unmerge_with_the_reason() {
        let (inbox, mut queue) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Some(input) = queue.recv().await {
                if let Input::Unmerge { reply, .. } = input {
                    drop(reply.send(Ok(Unmerged::Later { ms: 1_000 })));
                }
            }
        });
        let partitions = Partitions::new(8).expect("a good count");
        let shard_router = ShardRouter::new(partitions, vec![ShardHandle { inbox, life: 1 }]);
        let carts = BucketName::new("carts").expect("a good name");
        let request = UnmergeRequest {
            key: Key::new(carts, Bytes::from_static(b"anna")).expect("a good key"),
            blame: Blame::default(),
            effort: Effort::Look,
        };
        let outcome = shard_router.unmerge_key(request, Instant::now()).await;
        assert!(
            matches!(outcome, Err(PutError::NotStored(_))),
            "{outcome:?}"
        );
    }
}
