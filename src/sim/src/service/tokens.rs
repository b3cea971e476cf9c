//! Sends each write as a client with write tokens does: once, and shortly afterwards again at another node.
//!
//! Invariant: the workload gets one outcome for its write, after both attempts have ended.

use super::{Attempted, Cue, Outcome, RepeatedWrite, Service, is_unknown};
use rand::RngExt as _;
use rejoin_core::coordinator::request::{PutError, PutRequest, Rejection};
use rejoin_core::coordinator::scope::{ReplicaScope, ScopeKind};
use rejoin_core::coordinator::token::{TokenUse, WriteToken};
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use std::sync::Arc;

/// Tells the client of a repeat from that of its first attempt.
const REPEAT: u64 = 1 << 62;
const REPEAT_AFTER_MS_MAX: u64 = 30;

impl Service {
    pub(super) fn send_with_token(
        &mut self,
        node: usize,
        client: ClientId,
        mut request: Box<PutRequest>,
        timeout_ms: u64,
    ) {
        let token = self.token_for(node, &request);
        request.terms.token = Some(TokenUse::new(token, false));
        let write = RepeatedWrite {
            request: request.clone(),
            ends_ms: self.cluster.now_ms + timeout_ms,
            outcomes: Vec::new(),
        };
        self.repeated.insert(client, write);
        let after_ms = self.cluster.rng.random_range(0..REPEAT_AFTER_MS_MAX);
        self.cluster.cue(after_ms, Cue::Repeat(client));
        request.terms.token = Some(TokenUse::new(token, true));
        let put = Event::Put {
            client,
            request,
            timeout_ms,
        };
        self.deliver(node, put);
    }

    pub(super) fn repeat(&mut self, client: ClientId) {
        let write = &self.repeated[&client];
        self.send_until(
            ClientId(client.0 ^ REPEAT),
            write.request.clone(),
            write.ends_ms,
        );
    }

    /// What the workload learns when an attempt or another request ends.
    pub(super) fn on_ended(
        &mut self,
        attempt: ClientId,
        outcome: Outcome,
    ) -> Option<(ClientId, Outcome)> {
        let mut clients = [attempt, ClientId(attempt.0 ^ REPEAT)].into_iter();
        let client = clients.find(|client| self.repeated.contains_key(client));
        let (client, outcome) = match (client, outcome) {
            (Some(client), Outcome::Put(outcome)) => (client, outcome),
            (_, outcome) => return Some((attempt, outcome)),
        };
        let outcomes = &mut self.repeated.get_mut(&client)?.outcomes;
        outcomes.push(outcome);
        if outcomes.len() < 2 {
            return None;
        }
        let mut write = self.repeated.remove(&client)?;
        // One attempt can find an earlier call's receipt, which has been dropped by the time of the other.
        let is_forgotten = |outcome: &Attempted| matches!(outcome, Err(PutError::Final(error)) if matches!(**error, PutError::Rejected { kind: Rejection::RequestIdForgotten, .. }));
        let may_replay = write.outcomes.iter().any(is_forgotten);
        let replies = write.outcomes.iter().flatten();
        let mut stored = replies.filter(|reply| !(reply.is_replayed && may_replay));
        let is_spent = |outcome: &Attempted| matches!(outcome, Err(PutError::Final(_)));
        assert!(
            stored.next().is_none() || !write.outcomes.iter().any(is_spent),
            "a write was stored although its token was spent: {:?}",
            write.outcomes
        );
        match write.outcomes.into_iter().min_by_key(rank)? {
            Err(PutError::Rejected {
                kind: Rejection::TokenUnusable,
                ..
            }) => {
                write.request.terms.token = None;
                self.send_until(client, write.request, write.ends_ms);
                None
            }
            Err(PutError::Final(error)) if error.is_verdict() => {
                Some((client, Outcome::Put(Err(*error))))
            }
            // The token is spent, and the reason is lost. The clients then ask again with a new one.
            Err(PutError::Final(_)) => {
                let node = self.any_serving();
                let left_ms = write.ends_ms.saturating_sub(self.cluster.now_ms);
                self.send_with_token(node, client, write.request, left_ms);
                None
            }
            outcome => Some((client, Outcome::Put(outcome))),
        }
    }

    fn send_until(&mut self, client: ClientId, request: Box<PutRequest>, ends_ms: u64) {
        let put = Event::Put {
            client,
            request,
            timeout_ms: ends_ms.saturating_sub(self.cluster.now_ms),
        };
        let node = self.any_serving();
        self.deliver(node, put);
    }

    /// For the deciders of this node's zone.
    fn token_for(&mut self, node: usize, request: &PutRequest) -> WriteToken {
        let plain = request.key.bucket().plain();
        let mut buckets = self.layout.buckets.iter();
        let (name, bucket) = buckets
            .find(|(name, _)| name.plain() == plain)
            .expect("a bucket");
        let placement = self.placement();
        let partition = placement.partition_of(&request.key.clone().within(name.clone()));
        let kind = ScopeKind::new(bucket, request.scope().unwrap_or(bucket.zoning.quorum));
        let whole = Arc::new(placement.preference_list(partition, kind.all));
        let nodes = &self.cluster.nodes;
        let scope = ReplicaScope::new(&placement, partition, &nodes[node].id, kind, whole);
        let process = |rank: usize| {
            let decider = scope.list.primaries.get(rank);
            let decider = nodes.iter().find(|node| Some(&node.id) == decider);
            decider.map_or(0, |node| node.process)
        };
        WriteToken {
            at_ms: self.cluster.now(node).wall_ms,
            deciders: [0, 1, 2].map(process),
            nonce: self.cluster.rng.random(),
        }
    }
}

/// A client believes the outcome with the least rank.
fn rank(outcome: &Attempted) -> u8 {
    match outcome {
        Ok(_) => 0,
        Err(PutError::Final(error)) if error.is_verdict() => 1,
        Err(PutError::Final(_)) => 2,
        Err(error) if is_unknown(error) => 3,
        Err(error) if error.is_verdict() => 4,
        Err(PutError::Rejected {
            kind: Rejection::TokenUnusable,
            ..
        }) => 5,
        Err(_) => 6,
    }
}
