//! Sends a put, or in a bucket that merges edits the save that stands for it.
//!
//! Invariant: the other of the two is sent only after a refusal, which shows that the bucket's description was wrong.

use crate::attempts::NodeAttempt;
use crate::bucket::Bucket;
use crate::calls::WriteRoute;
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::save::as_put_reply;
use crate::{apply, calls};
use rejoin_core::names::Key;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::time::Instant;

/// The reply, and the address that gave it.
type Sent = Result<(proto::PutResponse, Arc<str>), Error>;

pub async fn send(
    bucket: &Bucket,
    key: &Key,
    put: &proto::PutRequest,
    save: Option<&proto::ApplyRequest>,
    end: Instant,
) -> Sent {
    if let Some(save) = save
        && bucket.description(end).await.merges_edits == Some(true)
    {
        let sent = send_save(bucket, save, end).await;
        if refusal(&sent) != "BUCKET_NOT_TYPED" {
            return sent;
        }
        bucket.descriptions.forget(&bucket.name);
    }
    let sent = send_put(bucket, key, put, end).await;
    if ["BASE_REQUIRED", "OPERATION_REFUSED"].contains(&refusal(&sent)) {
        bucket.descriptions.forget(&bucket.name);
        if let Some(save) = save {
            return send_save(bucket, save, end).await;
        }
    }
    sent
}

async fn send_put(bucket: &Bucket, key: &Key, put: &proto::PutRequest, end: Instant) -> Sent {
    let is_ordered = put.require_first_primary
        || !put.request_id.is_empty()
        || put.condition() != proto::Condition::Unspecified;
    let description = bucket.description(end).await;
    let route = WriteRoute::of(&description, key, &put.context, is_ordered);
    let terms = bucket.token_terms(put, &description);
    let send = |attempt: NodeAttempt| attempt.write(put);
    let membership = &bucket.fresh.membership;
    let (reply, target) =
        calls::write(membership, TimedMethod::Put, &route, terms, end, send).await?;
    calls::on_written(
        membership,
        key,
        &target,
        &reply.coordinator,
        reply.ring_hash,
    );
    Ok((reply, target.url))
}

async fn send_save(bucket: &Bucket, save: &proto::ApplyRequest, end: Instant) -> Sent {
    // Boxed, so that other puts have no room for it in their futures.
    let (reply, asked) = Box::pin(apply::send(bucket, save, end)).await?;
    Ok((as_put_reply(reply), asked.into()))
}

fn refusal(sent: &Sent) -> &str {
    match sent {
        Err(Error::Refused { reason, .. }) => reason,
        _ => "",
    }
}
