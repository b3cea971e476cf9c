//! Sends requests, trying one node after another (Dynamo 5, 6.4).
//!
//! `retry` classifies failures, and `placement` lists the candidate nodes.
//!
//! Invariant: a call ends by its deadline, and a put is in flight at one node at a time.

use crate::error::Error;
use crate::liveness::take_responsive;
use crate::membership::Membership;
use crate::nodes::NodeChannel;
use crate::placement::{RouteRequest, Target};
use crate::retry::{Judged, backoff, is_overloaded, is_wrong_cluster, judge_get, judge_put};
use crate::value::{Fetched, Read};
use bytes::Bytes;
use rejoin_core::causality::context;
use rejoin_core::limits::CLIENT_ATTEMPTS_MAX;
use rejoin_core::names::{Key, NodeId};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;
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

/// One request and its attempts.
struct Call<'a> {
    membership: &'a Membership,
    route: RouteRequest<'a>,
    deadline: Instant,
    attempts: u32,
    /// A node must show a sign of life first. Reads of keys save that round trip, because they can be repeated elsewhere.
    needs_sign_of_life: bool,
    /// It travels on the connections of feeds, where neither its wait nor its failure affects gets and puts.
    is_feed: bool,
    /// The last node was overloaded, and the client has no budget for a quick retry.
    is_throttled: bool,
}

/// A permit to send one request to one node.
struct Turn {
    line: Arc<NodeChannel>,
    /// How long the answer may take.
    left: Duration,
    _place: OwnedSemaphorePermit,
}

/// Why a node is not asked.
enum NoTurn {
    /// The node has too many in-flight requests from this client, or no address.
    Skip,
    /// Attempts or time are used up.
    Over,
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
    let mut behind = None;
    match get_fitting(membership, key, asked, deadline, wanted.fits, &mut behind).await {
        Err(error) if wanted.may_be_behind => behind.ok_or(error),
        // The last attempt has the least time. That it got no answer says less than the stale replies before it.
        Err(Error::Unanswered { .. }) if behind.is_some() => Err(Error::Behind),
        outcome => outcome,
    }
}

/// Leaves the last stale reply in `behind`.
async fn get_fitting(
    membership: &Membership,
    key: &Key,
    asked: proto::GetRequest,
    deadline: Instant,
    fits: impl Fn(&Read) -> bool,
    behind: &mut Option<Fetched>,
) -> Result<Fetched, Error> {
    let mut call = Call::of(membership, key, None, deadline).await?;
    let mut last = Error::Unanswered {
        message: "the time was up before a node was asked".to_owned(),
    };
    while call.may_try() {
        let mut candidates = call.candidates();
        while let Some(target) = call.next(&mut candidates).await {
            let turn = match call.turn(&target).await {
                Ok(turn) => turn,
                Err(NoTurn::Skip) => continue,
                Err(NoTurn::Over) => return Err(last),
            };
            // Half of the time, so that a node that hangs leaves some for the next.
            match send_get(&turn.line, &asked, &target, turn.left / 2).await {
                Ok((fetched, ring_hash)) => {
                    turn.line.on_answer();
                    membership.on_ring_hash(ring_hash);
                    if fits(&fetched.read) {
                        return Ok(fetched);
                    }
                    *behind = Some(fetched);
                    last = Error::Behind;
                }
                Err(status) => {
                    last = call.judge(&turn.line, &target, &status, judge_get(&status))?
                }
            }
            drop(turn);
            call.pause().await;
        }
    }
    Err(last)
}

/// Sends a write to one node after another, as long as it is certain that nothing was stored. Returns who answered.
pub async fn write<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    route: &WriteRoute,
    deadline: Instant,
    send: impl Fn(Arc<NodeChannel>, Duration) -> Sent,
) -> Result<(T, Target), Error> {
    let (key, fastest) = match route {
        WriteRoute::Ordered(key) => (key, None),
        WriteRoute::Replica(key, fastest) => (key, fastest.as_ref()),
    };
    let mut call = Call::of(membership, key, fastest, deadline).await?;
    call.needs_sign_of_life = true;
    call.route.is_ordered = matches!(route, WriteRoute::Ordered(_));
    let mut last = Error::NotStored {
        reason: "DEADLINE".to_owned(),
        message: "the time was up before a node was asked".to_owned(),
    };
    while call.may_try() {
        let mut candidates = call.candidates();
        while let Some(target) = call.next(&mut candidates).await {
            let turn = match call.turn(&target).await {
                Ok(turn) => turn,
                Err(NoTurn::Skip) => continue,
                Err(NoTurn::Over) => return Err(last),
            };
            match send(Arc::clone(&turn.line), turn.left).await {
                Ok(reply) => {
                    turn.line.on_answer();
                    return Ok((reply, target));
                }
                Err(status) => {
                    last = call.judge(
                        &turn.line,
                        &target,
                        &status,
                        judge_put(&target.url, &status),
                    )?
                }
            }
            drop(turn);
            call.pause().await;
        }
    }
    Err(last)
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

/// Sends a read that any node can serve, to the replicas of `key` first.
pub async fn read_near<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    key: Option<&Key>,
    deadline: Instant,
    send: impl Fn(Arc<NodeChannel>, Duration) -> Sent,
) -> Result<T, Error> {
    let call = match key {
        Some(key) => Call::of(membership, key, None, deadline).await?,
        None => Call::anywhere(membership, deadline),
    };
    try_each(call, |_, status| judge_get(status), send).await
}

/// Sends a request for changes, which any node can serve and may hold back.
pub async fn read_feed<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    deadline: Instant,
    send: impl Fn(Arc<NodeChannel>, Duration) -> Sent,
) -> Result<T, Error> {
    let mut call = Call::anywhere(membership, deadline);
    call.is_feed = true;
    try_each(call, |_, status| judge_get(status), send).await
}

/// Sends a request that is about no key to one node after another, as long as `judge` allows.
///
/// `send` gets the node and the time that the attempt may take, and has to end by then.
pub async fn any_node<T, Sent: Future<Output = Result<T, Status>>>(
    membership: &Membership,
    deadline: Instant,
    judge: fn(&str, &Status) -> Judged,
    send: impl Fn(Arc<NodeChannel>, Duration) -> Sent,
) -> Result<T, Error> {
    try_each(Call::anywhere(membership, deadline), judge, send).await
}

async fn try_each<T, Sent: Future<Output = Result<T, Status>>>(
    mut call: Call<'_>,
    judge: fn(&str, &Status) -> Judged,
    send: impl Fn(Arc<NodeChannel>, Duration) -> Sent,
) -> Result<T, Error> {
    let mut last = Error::Unanswered {
        message: "the time was up before a node was asked".to_owned(),
    };
    let mut is_answered = false;
    // A bucket that is missing after every node was asked does not exist.
    while call.may_try() && !matches!(last, Error::Refused { .. }) {
        let mut candidates = call.candidates();
        while let Some(target) = call.next(&mut candidates).await {
            let turn = match call.turn(&target).await {
                Ok(turn) => turn,
                Err(NoTurn::Skip) => continue,
                Err(NoTurn::Over) => return Err(last),
            };
            let status = match send(Arc::clone(&turn.line), turn.left).await {
                Ok(reply) => {
                    turn.line.on_answer();
                    return Ok(reply);
                }
                Err(status) => status,
            };
            let judged = judge(&target.url, &status);
            let is_answer = !judged.is_node_unwell;
            let error = call.judge(&turn.line, &target, &status, judged)?;
            // The word of a node that answered says more than the silence of another.
            if !matches!(last, Error::Refused { .. }) && (is_answer || !is_answered) {
                is_answered = is_answer;
                last = error;
            }
            drop(turn);
            call.pause().await;
        }
    }
    Err(last)
}

impl<'a> Call<'a> {
    fn anywhere(membership: &'a Membership, deadline: Instant) -> Self {
        membership.retries.on_request();
        Self {
            membership,
            route: RouteRequest::default(),
            deadline,
            attempts: 0,
            needs_sign_of_life: true,
            is_feed: false,
            is_throttled: false,
        }
    }

    async fn of(
        membership: &'a Membership,
        key: &'a Key,
        fastest: Option<&'a NodeId>,
        deadline: Instant,
    ) -> Result<Self, Error> {
        let copies = membership.replicas(key, deadline).await?;
        membership.retries.on_request();
        Ok(Self {
            membership,
            route: RouteRequest {
                key: Some((key, copies)),
                fastest,
                ..RouteRequest::default()
            },
            deadline,
            attempts: 0,
            needs_sign_of_life: false,
            is_feed: false,
            is_throttled: false,
        })
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    fn may_try(&self) -> bool {
        self.attempts < CLIENT_ATTEMPTS_MAX && !self.left().is_zero()
    }

    fn candidates(&self) -> Vec<Target> {
        self.membership.candidates(self.route)
    }

    /// Takes the candidate to try next.
    async fn next(&self, candidates: &mut Vec<Target>) -> Option<Target> {
        // Nodes fall silent together when their zone does, and one that was avoided may still be silent.
        let has_failed = |target: &Target| self.membership.nodes.has_failed(&target.url);
        if self.needs_sign_of_life
            || self.attempts > 0
            || candidates.first().is_some_and(has_failed)
        {
            take_responsive(&self.membership.nodes, candidates, self.deadline).await
        } else {
            (!candidates.is_empty()).then(|| candidates.remove(0))
        }
    }

    /// Waits for a request slot at a node, for at most half of the remaining time.
    async fn turn(&mut self, target: &Target) -> Result<Turn, NoTurn> {
        if !self.may_try() {
            return Err(NoTurn::Over);
        }
        self.attempts += 1;
        if self.is_feed {
            let slot = self
                .membership
                .nodes
                .feed_slot(&target.url)
                .map_err(|_| NoTurn::Skip)?;
            return Ok(Turn {
                line: slot.line,
                left: self.left(),
                _place: slot.permit,
            });
        }
        let line = self.membership.nodes.line(&target.url);
        let line = line.map_err(|_| NoTurn::Skip)?;
        let place = Arc::clone(&line.places).acquire_owned();
        match tokio::time::timeout(self.left() / 2, place).await {
            Ok(Ok(place)) => Ok(Turn {
                line,
                left: self.left(),
                _place: place,
            }),
            Ok(Err(_)) | Err(_) => Err(NoTurn::Skip),
        }
    }

    /// The error to return if no later attempt succeeds, or immediately if no retry is allowed.
    fn judge(
        &mut self,
        line: &NodeChannel,
        target: &Target,
        status: &Status,
        judged: Judged,
    ) -> Result<Error, Error> {
        if is_wrong_cluster(status) {
            line.on_foreign(&target.url);
        }
        self.is_throttled = is_overloaded(status) && !self.membership.retries.try_spend();
        match judged.is_node_unwell {
            true => {
                line.on_failure(rand::random());
                self.membership.suspect();
            }
            false => line.on_answer(),
        }
        match judged.may_go_on {
            true => Ok(judged.error),
            false => Err(judged.error),
        }
    }

    /// A throttled request takes the longest pause, or ends now if it has no time for that.
    async fn pause(&mut self) {
        let is_throttled = std::mem::take(&mut self.is_throttled);
        let attempts = if is_throttled {
            CLIENT_ATTEMPTS_MAX
        } else {
            self.attempts
        };
        let pause = backoff(attempts, rand::random());
        if is_throttled && pause >= self.left() {
            self.deadline = Instant::now();
        } else {
            tokio::time::sleep(pause.min(self.left())).await;
        }
    }
}

/// The node that answered the preceding get fastest (Dynamo 5). An invalid context is left for the node to refuse.
pub fn fastest(key: &Key, bytes: &Bytes) -> Option<NodeId> {
    let context = context::Context::decode(bytes.clone(), key);
    context.ok().and_then(|context| context.fastest)
}

async fn send_get(
    line: &Arc<NodeChannel>,
    asked: &proto::GetRequest,
    target: &Target,
    timeout: Duration,
) -> Result<(Fetched, u64), Status> {
    let reply = Arc::clone(line).call(asked, timeout).await?;
    let ring_hash = reply.ring_hash;
    Ok((Fetched::new(reply, &target.url), ring_hash))
}

/// The request, with the header that tells the node its deadline.
pub fn timed<T>(asked: T, timeout: Duration) -> Request<T> {
    let mut asked = Request::new(asked);
    asked.set_timeout(timeout);
    asked
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::Fresh;
    use crate::placement::RoutingTable;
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
        let send = |_, _| {
            let outcome = [("outcome".to_owned(), "not-stored".to_owned())];
            let details = ErrorDetails::with_error_info(reason, "rejoin", outcome);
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
