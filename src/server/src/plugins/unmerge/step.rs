//! One step of undoing bad merges, on this node or at another member: lists the keys of a partition, and processes them.
//!
//! The shards decide and store (`coordinator::unmerge`); the caller iterates over the partitions.
//!
//! Invariant: every key of a step has an outcome, and the keys in flight never exceed the window.

use crate::node::Node;
use crate::peers::client::client;
use crate::runtime::inbox::Input;
use crate::runtime::shard_router::{GRACE, ShardRouter};
use bytes::Bytes;
use futures_util::StreamExt as _;
use rejoin_core::bucket::activation::Blame;
use rejoin_core::coordinator::request::PutError;
use rejoin_core::coordinator::unmerge::{Effort, UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::limits::DEADLINE_DEFAULT_MS;
use rejoin_core::limits::versions::{UNMERGE_KEYS_MAX, UNMERGE_WINDOW};
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::replica::key_range::{KeyFilter, KeyRange, Listed, ListedKey};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::PartitionId;
use rejoin_wire::proto::peer as proto;
use rejoin_wire::unmerge::{
    KeyOutcome, UnmergeDecodeError, decode_outcome, decode_request, encode_outcome, encode_request,
};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The timeout of a step on any member, including this node: it covers the deadlines of all keys, one window at a time.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a key may wait while client requests take priority.
const LATER_MAX: Duration = Duration::from_secs(20);

/// Why a step failed or has an unknown outcome; a repeated step detects what is already done.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error("the node is going down")]
    Stopped,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("it cannot be reached; resume when it is back")]
    Unreachable,
    #[error("it did not answer in time; resume later")]
    Late,
    #[error("it refused: {}", .0.message())]
    Refused(Box<Status>),
    #[error("its response does not match the request; upgrade the older of the two nodes")]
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
                    let why = "this node is busy with client requests; resume later";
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
        let unheard = |reason: &str| PutError::Unheard {
            reason: reason.to_owned(),
        };
        if inbox.send(input).await.is_err() {
            return Err(PutError::NotStored("the node is going down".to_owned()));
        }
        let limit = Duration::from_millis(timeout_ms) + GRACE;
        match tokio::time::timeout(limit, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(unheard("the node is going down")),
            Err(_) => Err(unheard("the node did not answer in time")),
        }
    }
}

async fn in_time<T>(
    reply: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, StepError> {
    match tokio::time::timeout(STEP_TIMEOUT, reply).await {
        Ok(Ok(reply)) => Ok(reply.into_inner()),
        Ok(Err(status)) => Err(StepError::Refused(Box::new(status))),
        Err(_) => Err(StepError::Late),
    }
}

/// The keys in a member's own replicas.
pub async fn list_own_at(
    node: &Node,
    member: &NodeId,
    key_range: KeyRange,
) -> Result<Listed, StepError> {
    if member == node.id() {
        let listed = tokio::time::timeout(STEP_TIMEOUT, node.shards.list_own(key_range));
        return listed.await.map_err(|_| StepError::Late)?;
    }
    let request = proto::ListOwnRequest {
        bucket: key_range.bucket.as_str().to_owned(),
        partition: u32::from(key_range.partition.0),
        after: key_range.after,
    };
    let mut client = client(channel(node, member).await?);
    let reply = in_time(client.list_own(request)).await?;
    let proto::ListOwnResponse { keys, more } = reply;
    if keys.len() > UNMERGE_KEYS_MAX {
        return Err(StepError::Misfit);
    }
    let keys = keys.into_iter().map(|key| ListedKey { key, is_live: true });
    Ok(Listed {
        keys: keys.collect(),
        more,
    })
}

/// Undoes bad merges of these keys at a member.
pub async fn unmerge_at(
    node: &Node,
    member: &NodeId,
    bucket: &BucketName,
    keys: &[Bytes],
    blame: &Blame,
    effort: Effort,
) -> Result<Vec<KeyOutcome>, StepError> {
    let request = encode_request(bucket, keys, blame, effort);
    if member == node.id() {
        let requests = decode_request(request)?;
        let outcomes = node.shards.unmerge(requests);
        let outcomes = tokio::time::timeout(STEP_TIMEOUT, outcomes).await;
        return outcomes.map_err(|_| StepError::Late);
    }
    let mut client = client(channel(node, member).await?);
    let reply = in_time(client.unmerge(request)).await?;
    let outcomes = reply.outcomes.into_iter().map(decode_outcome);
    let outcomes: Vec<KeyOutcome> = outcomes.collect();
    match outcomes.len() == keys.len() {
        true => Ok(outcomes),
        false => Err(StepError::Misfit),
    }
}

async fn channel(node: &Node, member: &NodeId) -> Result<Channel, StepError> {
    node.peers.reach(member).await.ok_or(StepError::Unreachable)
}

/// The keys in this node's own replicas, for a peer.
pub async fn serve_list(
    node: &Node,
    asked: proto::ListOwnRequest,
) -> Result<proto::ListOwnResponse, Status> {
    let bucket = BucketName::new(&asked.bucket);
    let bucket = bucket.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let partition = u16::try_from(asked.partition).ok().map(PartitionId);
    let partition =
        partition.filter(|found| found.0 < node.snapshot().placement.partitions().count());
    let partition = partition.ok_or_else(|| Status::invalid_argument("no such partition"))?;
    let listed = node
        .shards
        .list_own(key_range(bucket, partition, asked.after));
    let listed = listed
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(proto::ListOwnResponse {
        keys: listed.keys.into_iter().map(|listed| listed.key).collect(),
        more: listed.more,
    })
}

/// Runs a step on this node for a peer.
pub async fn serve_step(
    node: &Node,
    request: proto::UnmergeRequest,
) -> Result<proto::UnmergeResponse, Status> {
    let requests = decode_request(request);
    let requests = requests.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let outcomes = node.shards.unmerge(requests).await;
    let outcomes = outcomes.into_iter().map(encode_outcome);
    Ok(proto::UnmergeResponse {
        outcomes: outcomes.collect(),
    })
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
