//! Asks how many copies a bucket keeps, which a client needs to route its keys.
//!
//! Invariant: the client remembers the counts of a bounded number of buckets.

use crate::attempts::{Attempts, NodeAttempt, Pace};
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::membership::{Membership, within};
use crate::placement::{CopyCount, RouteRequest};
use crate::retry::judge_read;
use bytes::Bytes;
use rejoin_core::limits::{CLIENT_BUCKETS_MAX, CLIENT_RING_TIMEOUT_MS, N_MAX};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::Request;

/// How many of the owners of `key` keep it.
pub async fn of(membership: &Membership, key: &Key, deadline: Instant) -> Result<CopyCount, Error> {
    if let Some(n) = membership.known_replicas().get(key.bucket()) {
        return Ok(*n);
    }
    let n = ask(membership, key, deadline).await?;
    let mut known = membership.known_replicas();
    if known.len() >= CLIENT_BUCKETS_MAX {
        known.clear(); // They are asked for again as they are used.
    }
    known.insert(key.bucket().clone(), n);
    Ok(n)
}

/// An operator may have changed N.
pub async fn refresh(membership: &Membership) {
    let buckets: Vec<BucketName> = membership.known_replicas().keys().cloned().collect();
    for bucket in buckets {
        let Ok(key) = Key::new(bucket.clone(), Bytes::from_static(b"any")) else {
            continue;
        };
        let deadline = Instant::now() + Duration::from_millis(CLIENT_RING_TIMEOUT_MS);
        if let Ok(n) = ask(membership, &key, deadline).await
            && let Some(known) = membership.known_replicas().get_mut(&bucket)
        {
            *known = n;
        }
    }
}

async fn ask(membership: &Membership, key: &Key, deadline: Instant) -> Result<CopyCount, Error> {
    let bucket = key.bucket().as_str();
    let send = |attempt: NodeAttempt| async move {
        let mut asked = Request::new(proto::PreferenceListRequest {
            bucket: bucket.to_owned(),
            key: key.bytes().clone(),
        });
        asked.set_timeout(attempt.left);
        within(attempt.left, attempt.line.cluster().preference_list(asked)).await
    };
    let pace = Pace::Read(membership.times.of(bucket, TimedMethod::Describe));
    let attempts = Attempts::new(membership, RouteRequest::default(), pace, deadline);
    let reply = Box::pin(attempts.run(judge_read, send, |reply, _| Ok(reply))).await?;
    Ok(CopyCount {
        n: reply.n.clamp(1, u32::from(N_MAX)) as u8,
        per_zone: reply.replicas_per_zone.min(u32::from(N_MAX)) as u8,
    })
}
