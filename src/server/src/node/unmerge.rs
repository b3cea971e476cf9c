//! Asks members, including this node, to run one step of undoing bad merges.
//!
//! Decides nothing about keys; `unmerge` does the step.
//!
//! Invariant: an accepted answer has an outcome for every key.

use super::server::Node;
use crate::cluster::peer_client::client;
use crate::ops::unmerge::StepError;
use bytes::Bytes;
use rejoin_core::bucket::activation::Blame;
use rejoin_core::coordinator::unmerge::Effort;
use rejoin_core::limits::versions::UNMERGE_KEYS_MAX;
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::replica::key_range::{KeyRange, Listed, ListedKey};
use rejoin_wire::proto::peer as proto;
use rejoin_wire::unmerge::{KeyOutcome, decode_outcome, decode_request, encode_request};
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The timeout of a step on any member, including this node: it covers the deadlines of all keys, one window at a time.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

impl Node {
    /// The keys in a member's own replicas.
    pub async fn list_own_at(
        &self,
        member: &NodeId,
        key_range: KeyRange,
    ) -> Result<Listed, StepError> {
        if member == self.id() {
            let listed =
                tokio::time::timeout(STEP_TIMEOUT, self.shard_router().list_own(key_range));
            return listed.await.map_err(|_| StepError::Late)?;
        }
        let request = proto::ListOwnRequest {
            bucket: key_range.bucket.as_str().to_owned(),
            partition: u32::from(key_range.partition.0),
            after: key_range.after,
        };
        let mut client = client(self.channel(member)?);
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
        &self,
        member: &NodeId,
        bucket: &BucketName,
        keys: &[Bytes],
        blame: &Blame,
        effort: Effort,
    ) -> Result<Vec<KeyOutcome>, StepError> {
        let request = encode_request(bucket, keys, blame, effort);
        if member == self.id() {
            let requests = decode_request(request)?;
            let outcomes = self.shard_router().unmerge(requests);
            let outcomes = tokio::time::timeout(STEP_TIMEOUT, outcomes).await;
            return outcomes.map_err(|_| StepError::Late);
        }
        let mut client = client(self.channel(member)?);
        let reply = in_time(client.unmerge(request)).await?;
        let outcomes = reply.outcomes.into_iter().map(decode_outcome);
        let outcomes: Vec<KeyOutcome> = outcomes.collect();
        match outcomes.len() == keys.len() {
            true => Ok(outcomes),
            false => Err(StepError::Misfit),
        }
    }

    fn channel(&self, member: &NodeId) -> Result<Channel, StepError> {
        let connected = self.peers.connected().into_iter();
        let mut found = connected.filter(|(node, _)| node == member);
        let (_, channel) = found.next().ok_or(StepError::Unreachable)?;
        Ok(channel)
    }
}

async fn in_time<T>(
    reply: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, StepError> {
    match tokio::time::timeout(STEP_TIMEOUT, reply).await {
        Ok(Ok(reply)) => Ok(reply.into_inner()),
        Ok(Err(status)) => Err(StepError::Refused(status.message().to_owned())),
        Err(_) => Err(StepError::Late),
    }
}
