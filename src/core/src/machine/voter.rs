//! The shard as a voter: answers the coordinators of guarded writes, as an acceptor of Paxos does (`docs/design-votes.md`).
//!
//! Invariant: no answer leaves before what it promises or accepts would outlast a crash.

use super::context::ShardContext;
use super::message::{Message, ReplicaFailure};
use super::replica::{self, storage_failure};
use crate::bucket::Ack;
use crate::causality::object::{ClockHash, Object};
use crate::coordinator::put::tokens::offer::TokenClaim;
use crate::coordinator::put::votes::exchange::{Promise, VoteAnswer, VoteAsk, VoteRequest};
use crate::coordinator::token::WriteToken;
use crate::limits::tokens::TOKEN_AHEAD_MS_MAX;
use crate::limits::votes::ROUNDS_PER_MS;
use crate::names::{Key, NodeId, RequestId};
use crate::replica::votes::AcceptedWrite;
use crate::replica::votes::proposal::{BallotNumber, ProposedWrite};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct Voter {
    /// A message to itself, which arrives when the latest ceiling is synced.
    awaited_sync: Option<RequestId>,
    /// Its wall clock when the owners last changed, or it started.
    serves_since_ms: u64,
    placement_hash: Option<u64>,
}

type Answered = Result<VoteAnswer, ReplicaFailure>;

impl Voter {
    /// Call it in each step.
    pub fn follow_owners(&mut self, cx: &ShardContext) {
        let hash = cx.view.placement().hash();
        if self.placement_hash.replace(hash) != Some(hash) {
            self.serves_since_ms = self.serves_since_ms.max(cx.now.wall_ms);
        }
    }

    /// Returns whether a reply is the one that it has sent to itself.
    pub fn on_synced(&mut self, id: RequestId) -> bool {
        self.awaited_sync.take_if(|it| *it == id).is_some()
    }

    /// Answers a `Vote`; ignores other messages.
    pub fn serve(&mut self, cx: &mut ShardContext, from: NodeId, message: Message) {
        let Message::Vote {
            request_id,
            key,
            placement_version,
            request,
        } = message
        else {
            return;
        };
        let is_written = request.proposal().is_some();
        let outcome = replica::check_voter(cx, &from, &key, placement_version)
            .and_then(|()| self.answer(cx, request_id, &key, *request));
        let is_agreed = matches!(outcome, Ok(VoteAnswer::Promised(_) | VoteAnswer::Agreed));
        let ack = if is_agreed && (is_written || self.awaited_sync.is_some()) {
            Ack::Durable
        } else {
            Ack::Buffered
        };
        let reply = Message::VoteReply {
            request_id,
            outcome: outcome.map(Box::new),
        };
        cx.outbox.acknowledge(from, reply, ack);
    }

    fn answer(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        key: &Key,
        request: VoteRequest,
    ) -> Answered {
        cx.learn_stored_proposals();
        let VoteRequest { ballot, ask } = request;
        let is_proposal = matches!(ask, VoteAsk::Accept { .. });
        let votes = cx.store.votes();
        votes.check_loaded().map_err(storage_failure)?;
        let promises = votes.promises();
        if is_proposal && promises.has_accepted(id) {
            return Ok(VoteAnswer::Agreed);
        }
        if is_proposal && ballot <= promises.inherited() {
            // An earlier process may have accepted it, so this one cannot say that it never has.
            return Err(ReplicaFailure::NotKept);
        }
        if ballot < promises.of(key) {
            return Ok(VoteAnswer::Outbid(promises.of(key)));
        }
        if cx.store.promise(key, ballot).map_err(storage_failure)? {
            self.await_sync(cx);
        }
        match ask {
            VoteAsk::Prepare { known, tokens, ids } => {
                self.prepare(cx, key, ballot, known, &tokens, &ids)
            }
            VoteAsk::Accept { proposal, is_new } => accept(cx, id, key, ballot, proposal, is_new),
            VoteAsk::Spend(claim) => spend(cx, key, claim),
        }
    }

    fn await_sync(&mut self, cx: &mut ShardContext) {
        let request_id = cx.in_flight.next_id();
        self.awaited_sync = Some(request_id);
        let outcome = Ok(Box::new(VoteAnswer::Agreed));
        let synced = Message::VoteReply {
            request_id,
            outcome,
        };
        let me = cx.view.me().clone();
        cx.outbox.acknowledge(me, synced, Ack::Durable);
    }

    fn prepare(
        &self,
        cx: &mut ShardContext,
        key: &Key,
        ballot: BallotNumber,
        known: Option<ClockHash>,
        tokens: &[WriteToken],
        ids: &[u64],
    ) -> Answered {
        let mut promise = Promise {
            object: replica::read_as_voter(cx, key)?,
            ..Promise::default()
        };
        if known == Some(promise.object.clock_hash()) {
            promise.object = Object::default();
        }
        for id in ids {
            let kept = replica::read_as_voter(cx, &key.receipt(*id))?;
            promise.receipts.extend(kept.receipts());
        }
        let is_asked_for = |it: &ProposedWrite| it.requests.iter().any(|tag| ids.contains(&tag.id));
        let accepted = cx.store.votes().accepted().get(key);
        promise.accepted = accepted
            .filter(|it| it.ballot != ballot || is_asked_for(&it.proposal))
            .map(|it| (it.ballot, Arc::clone(&it.proposal)));
        for token in tokens {
            let id = token.id(key);
            match cx.backings.get(id) {
                Some(backing) => promise.claims.push(backing.claim.clone()),
                None if cx.backings.is_in_time(id, cx.now.wall_ms)
                    && self.would_know(cx, token) => {}
                None => promise.unsure.push(id),
            }
        }
        Ok(VoteAnswer::Promised(promise))
    }

    /// Whether this process has been a voter for as long as the token exists. The ceiling makes up for a clock that was set back.
    fn would_know(&self, cx: &ShardContext, token: &WriteToken) -> bool {
        let ceiling_ms = cx.store.votes().promises().inherited().round / ROUNDS_PER_MS;
        let since_ms = self.serves_since_ms.max(ceiling_ms);
        cx.is_named(&token.deciders) || token.at_ms > since_ms.saturating_add(TOKEN_AHEAD_MS_MAX)
    }
}

fn accept(
    cx: &mut ShardContext,
    id: RequestId,
    key: &Key,
    ballot: BallotNumber,
    proposal: Arc<ProposedWrite>,
    is_new: bool,
) -> Answered {
    if let Some(claim) = cx.backings.refusal_in(&proposal) {
        return Ok(VoteAnswer::Spent(claim.clone()));
    }
    let partition = cx.view.partition_of(key);
    if is_new && cx.store.votes().is_closing(partition) {
        return Err(ReplicaFailure::NotKept);
    }
    if !cx.store.room().takes(!proposal.is_value()) {
        return Err(ReplicaFailure::Full);
    }
    if !cx.store.votes().has_room_for(key) {
        return Err(ReplicaFailure::Overloaded);
    }
    let accepted = AcceptedWrite {
        partition,
        ballot,
        proposal,
        since: cx.now.monotonic,
    };
    cx.store
        .accept(id, key, accepted)
        .map_err(storage_failure)?;
    Ok(VoteAnswer::Agreed)
}

fn spend(cx: &mut ShardContext, key: &Key, claim: TokenClaim) -> Answered {
    let accepted = cx.store.votes().accepted().get(key);
    let mut proposed = accepted
        .into_iter()
        .flat_map(|it| TokenClaim::all_of(&it.proposal));
    let backed = cx.backings.get(claim.id);
    if proposed.any(|it| it.id == claim.id) || backed.is_some_and(|it| it.claim.dot.is_some()) {
        return Err(ReplicaFailure::NotKept);
    }
    cx.backings.learn(claim);
    Ok(VoteAnswer::Agreed)
}
