//! The ways in which requests are sent: each chooses the nodes, the pace and the rule for failures that `attempts` follows.
//!
//! Invariant: a write goes to a second node only with the same token, or if it is certain that the first has stored nothing.

use crate::attempts::{Attempts, NodeAttempt, Pace};
use crate::copy_counts;
use crate::description::Description;
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::membership::Membership;
use crate::placement::{RouteRequest, Target};
use crate::retry::{Judged, judge_put, judge_read};
use crate::value::{Fetched, Read};
use crate::write_token::TokenTerms;
use bytes::Bytes;
use rejoin_core::causality::context;
use rejoin_core::names::{Key, NodeId};
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::{Request, Status};

/// Where a write goes first. The key is the one by which the ring places it.
#[derive(Debug, Clone)]
pub enum WriteRoute {
    /// To the first primary, which orders the key's operations and conditional writes. With replicas per zone, to the first
    /// of the client's zone, which forwards the write unless its quorum is local.
    Ordered(Key),
    /// To any replica, starting with the one that answered the preceding get fastest.
    Replica(Key, Option<NodeId>),
}

impl WriteRoute {
    /// The route of a put or a delete.
    pub(crate) fn of(bucket: &Description, key: &Key, context: &Bytes, is_ordered: bool) -> Self {
        let placed = bucket.placed_as(key);
        if is_ordered || bucket.merges_edits == Some(true) {
            Self::Ordered(placed)
        } else {
            Self::Replica(placed, fastest(key, context))
        }
    }
}

/// The condition for accepting the reply to a get.
pub struct ReadRequirement<F> {
    /// Whether a reply is acceptable; if not, another node is tried.
    pub fits: F,
    /// Accept a stale reply if no node has an acceptable one.
    pub may_be_behind: bool,
}

/// Tries the key's nodes until a reply meets the requirement.
pub async fn get(
    membership: &Membership,
    key: &Key,
    asked: proto::GetRequest,
    deadline: Instant,
    wanted: ReadRequirement<impl Fn(&Read) -> bool>,
) -> Result<Fetched, Error> {
    let route = route_of(membership, key, deadline).await?;
    let time = membership.times.of(key.bucket().as_str(), TimedMethod::Get);
    let mut behind = None;
    let accept = |reply: proto::GetResponse, target: Target| {
        membership.on_ring_hash(reply.ring_hash);
        let fetched = Fetched::new(reply, &target.url);
        if (wanted.fits)(&fetched.read) {
            return Ok(fetched);
        }
        behind = Some(fetched);
        Err(Error::Behind)
    };
    let outcome = Attempts::new(membership, route, Pace::Read(time), deadline)
        .of_known_bucket()
        .run(judge_read, |attempt| attempt.call(&asked), accept)
        .await;
    match outcome {
        Err(error) if wanted.may_be_behind => behind.ok_or(error),
        // The last attempt has the least time. That it got no answer says less than the stale replies before it.
        Err(Error::Unanswered { .. }) if behind.is_some() => Err(Error::Behind),
        outcome => outcome,
    }
}

/// Sends a write to one node after another, as long as it cannot be stored twice. Without `terms` it has no token. Returns who answered.
pub async fn write<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    method: TimedMethod,
    to: &WriteRoute,
    terms: Option<TokenTerms>,
    deadline: Instant,
    send: impl Fn(NodeAttempt) -> Sent,
) -> Result<(T, Target), Error> {
    let (key, fastest) = match to {
        WriteRoute::Ordered(key) => (key, None),
        WriteRoute::Replica(key, fastest) => (key, fastest.as_ref()),
    };
    let route = RouteRequest {
        fastest,
        is_ordered: matches!(to, WriteRoute::Ordered(_)),
        ..route_of(membership, key, deadline).await?
    };
    let time = membership.times.of(key.bucket().as_str(), method);
    Attempts::new(membership, route, Pace::Write(time, terms), deadline)
        .of_known_bucket()
        .run(judge_put, send, |reply, target| Ok((reply, target)))
        .await
}

/// Refreshes the ring if the reply to a write shows that it may be stale.
pub fn on_written(
    membership: &Membership,
    key: &Key,
    asked: &Target,
    coordinator: &str,
    ring_hash: u64,
) {
    membership.on_ring_hash(ring_hash);
    if asked
        .node
        .as_ref()
        .is_some_and(|node| node.as_str() != coordinator)
        && !membership.is_per_zone(key)
    {
        membership.suspect(); // It had to be passed on.
    }
}

/// Sends a read of a bucket that any node can serve, to the replicas of `near` first.
pub async fn read<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    (bucket, method): (&str, TimedMethod),
    near: Option<&Key>,
    deadline: Instant,
    send: impl Fn(NodeAttempt) -> Sent,
) -> Result<T, Error> {
    let route = match near {
        Some(key) => route_of(membership, key, deadline).await?,
        None => RouteRequest::default(),
    };
    let pace = Pace::Read(membership.times.of(bucket, method));
    Attempts::new(membership, route, pace, deadline)
        .run(judge_read, send, |reply, _| Ok(reply))
        .await
}

/// Sends a request for changes, which any node can serve and may hold back.
pub async fn read_feed<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    deadline: Instant,
    send: impl Fn(NodeAttempt) -> Sent,
) -> Result<T, Error> {
    Attempts::new(membership, RouteRequest::default(), Pace::Feed, deadline)
        .run(judge_read, send, |reply, _| Ok(reply))
        .await
}

/// Sends a request that is about no key, and may take long, to one node after another as long as `judge` allows.
pub async fn any_node<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    deadline: Instant,
    judge: fn(&str, &Status) -> Judged,
    send: impl Fn(NodeAttempt) -> Sent,
) -> Result<T, Error> {
    Attempts::new(membership, RouteRequest::default(), Pace::Slow, deadline)
        .run(judge, send, |reply, _| Ok(reply))
        .await
}

async fn route_of<'a>(
    membership: &Membership,
    key: &'a Key,
    deadline: Instant,
) -> Result<RouteRequest<'a>, Error> {
    Ok(RouteRequest {
        key: Some((key, copy_counts::of(membership, key, deadline).await?)),
        ..RouteRequest::default()
    })
}

/// The node that answered the preceding get fastest (Dynamo 5). An invalid context is left for the node to refuse.
pub fn fastest(key: &Key, bytes: &Bytes) -> Option<NodeId> {
    let context = context::Context::decode(bytes.clone(), key);
    context.ok().and_then(|context| context.fastest)
}

/// The request, with the header that tells the node its deadline.
pub fn timed<T>(asked: T, timeout: Duration) -> Request<T> {
    let mut asked = Request::new(asked);
    asked.set_timeout(timeout);
    asked
}

#[cfg(test)]
mod token_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::RoutingTable;
    use crate::refresh::Fresh;
    use std::cell::Cell;
    use std::collections::BTreeMap;
    use tonic::Code;
    use tonic_types::{ErrorDetails, StatusExt as _};

    fn one_node() -> Fresh {
        let owners = proto::Owners {
            nodes: vec!["n1".to_owned()],
            ..proto::Owners::default()
        };
        let member = proto::Member {
            node: "n1".to_owned(),
            ..proto::Member::default()
        };
        let ring = proto::RingResponse {
            members: vec![member],
            partitions: vec![owners; 64],
            partition_count: 64,
            ..proto::RingResponse::default()
        };
        let answered = "http://127.0.0.1:1".into();
        Fresh::knowing(RoutingTable::of(ring, &answered, &BTreeMap::new()).unwrap())
    }

    /// The attempts of a request whose first one fails with this reason.
    async fn attempts(membership: &Membership, reason: &str, timeout: Duration) -> u32 {
        let count = Cell::new(0);
        let send = |_| {
            let facts = [("outcome", "not-stored"), ("retry", "later")]
                .map(|(name, fact)| (name.to_owned(), fact.to_owned()));
            let details = ErrorDetails::with_error_info(reason, "rejoin", facts);
            let status = Status::with_error_details(Code::ResourceExhausted, "why", details);
            count.update(|count| count + 1);
            std::future::ready(if count.get() == 1 {
                Err(status)
            } else {
                Ok(())
            })
        };
        drop(any_node(membership, Instant::now() + timeout, judge_put, send).await);
        count.get()
    }

    #[tokio::test]
    async fn without_a_budget_an_overloaded_request_is_repeated_only_if_it_can_wait() {
        // Shorter and longer than the longest pause.
        let (short, long) = (Duration::from_millis(249), Duration::from_secs(60));
        let fresh = one_node();
        let membership = &fresh.membership;
        assert_eq!(attempts(membership, "OVERLOADED", long).await, 2);
        assert_eq!(attempts(membership, "DISK_FULL", long).await, 2);
        let left = std::iter::from_fn(|| membership.retries.try_spend().then_some(()));
        assert_eq!(left.count(), 99, "only the first retry was paid for");
        assert_eq!(attempts(membership, "OVERLOADED", short).await, 1);
        assert_eq!(attempts(membership, "OVERLOADED", long).await, 2);
    }
}
