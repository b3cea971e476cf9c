//! The attempt that a shard backs for each recent token. It is kept in memory only.
//!
//! Invariant: a process backs at most one attempt for a token, unless that attempt is known never to be stored. A token that it may
//! have forgotten is below its floor, and is never backed again.

use super::offer::TokenClaim;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::coordinator::request::{PutError, PutRequest, Rejection};
use crate::coordinator::token::TokenId;
use crate::limits::tokens::{REFUSALS_REMEMBERED_MAX, TOKEN_AHEAD_MS_MAX, TOKENS_MAX};
use crate::names::RequestId;
use crate::replica::votes::proposal::ProposedWrite;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Debug)]
pub struct Backings {
    backed: BTreeMap<TokenId, Backing>,
    tokens_max: usize,
    /// The latest token that was forgotten.
    floor: Option<TokenId>,
    refused: BTreeSet<(RequestId, u8)>,
    refused_in_order: VecDeque<(RequestId, u8)>,
}

#[derive(Debug)]
pub struct Backing {
    /// None: another decider has told of the outcome.
    pub attempt: Option<RequestId>,
    pub claim: TokenClaim,
    /// Another decider is known to back it too. A dot shows that by being stored.
    is_decided: bool,
}

impl Default for Backings {
    fn default() -> Self {
        Self {
            backed: BTreeMap::new(),
            tokens_max: TOKENS_MAX,
            floor: None,
            refused: BTreeSet::new(),
            refused_in_order: VecDeque::new(),
        }
    }
}

impl Backing {
    /// Whether its claim is the token's outcome, and a node with this copy of the key can repeat that.
    pub fn is_shown_by(&self, object: &Object) -> bool {
        let is_stored = |dot: Dot| object.count_of(dot.actor) >= dot.counter;
        self.claim.dot.map_or(self.is_decided, is_stored)
    }
}

impl Backings {
    pub fn set_limit(&mut self, tokens_max: usize) {
        self.tokens_max = tokens_max;
    }

    pub fn get(&self, id: TokenId) -> Option<&Backing> {
        self.backed.get(&id)
    }

    pub fn of(&self, request: &PutRequest) -> Option<&Backing> {
        self.get(request.token_id()?)
    }

    pub fn backs(&self, id: TokenId, attempt: RequestId) -> bool {
        self.get(id).is_some_and(|it| it.attempt == Some(attempt))
    }

    /// Whether a token that is not remembered can be backed.
    pub fn is_in_time(&self, id: TokenId, wall_ms: u64) -> bool {
        Some(id) > self.floor && id.at_ms <= wall_ms.saturating_add(TOKEN_AHEAD_MS_MAX)
    }

    /// Backs an attempt of this node.
    pub fn back_own(&mut self, attempt: RequestId, claim: TokenClaim) {
        self.insert(Some(attempt), claim, false);
    }

    /// Backs a claim that another decider backs already.
    pub fn accept(&mut self, attempt: Option<RequestId>, claim: TokenClaim) {
        self.insert(attempt, claim, true);
    }

    /// Notes what a vote has made of a token. A stored write outweighs a refusal, which may have reached only a minority.
    pub fn learn(&mut self, claim: TokenClaim) {
        let known = self.get(claim.id);
        if claim.dot.is_some() && known.is_some_and(|it| it.claim.dot.is_none()) {
            self.backed.remove(&claim.id);
        }
        self.accept(None, claim);
    }

    /// The same for all tokens of a proposal that is stored.
    pub fn learn_all(&mut self, stored: &ProposedWrite) {
        for claim in TokenClaim::all_of(stored) {
            self.learn(claim);
        }
    }

    /// A refusal on which one of a proposal's tokens has been spent.
    pub fn refusal_in(&self, proposal: &ProposedWrite) -> Option<&TokenClaim> {
        let claims = TokenClaim::all_of(proposal).into_iter();
        let mut backed = claims.filter_map(|claim| Some(&self.get(claim.id)?.claim));
        backed.find(|claim| claim.dot.is_none())
    }

    /// Takes back an attempt of this node that nobody can accept any more.
    pub fn free(&mut self, id: TokenId, attempt: RequestId) {
        if self.backs(id, attempt) {
            self.backed.remove(&id);
        }
    }

    /// A peer has accepted this node's attempt.
    pub fn on_decided(&mut self, id: TokenId) {
        if let Some(backing) = self.backed.get_mut(&id) {
            backing.is_decided = true;
        }
    }

    pub fn has_refused(&self, attempt: RequestId, round: u8) -> bool {
        self.refused.contains(&(attempt, round))
    }

    pub fn on_refused(&mut self, attempt: RequestId, round: u8) {
        if self.refused.insert((attempt, round)) {
            self.refused_in_order.push_back((attempt, round));
        }
        if self.refused.len() > REFUSALS_REMEMBERED_MAX
            && let Some(oldest) = self.refused_in_order.pop_front()
        {
            self.refused.remove(&oldest);
        }
    }

    /// The dot under which another attempt went into `object`; none if this one is free to be offered.
    pub fn find(&self, request: &PutRequest, object: &Object) -> Result<Option<Dot>, PutError> {
        let Some(backing) = self.of(request) else {
            return Ok(None);
        };
        if !backing.claim.is_for(request) {
            return Err(Rejection::TokenReused.error(
                "this attempt has stored nothing: its write token was used for a different write to the key, and each write needs a new one",
            ));
        }
        if !backing.is_shown_by(object) {
            let why = "this node does not know what became of another attempt";
            return Err(PutError::token_unusable(why));
        }
        backing.claim.dot.map(Some).ok_or_else(|| {
            let why = "another attempt with this write token was refused";
            PutError::Final(Box::new(PutError::NotStored(why.to_owned())))
        })
    }

    fn insert(&mut self, attempt: Option<RequestId>, claim: TokenClaim, is_decided: bool) {
        self.backed.entry(claim.id).or_insert(Backing {
            attempt,
            claim,
            is_decided,
        });
        if self.backed.len() > self.tokens_max {
            let oldest = self.backed.pop_first().map(|(id, _)| id);
            self.floor = self.floor.max(oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(at_ms: u64) -> TokenClaim {
        TokenClaim {
            id: TokenId { at_ms, hash: 0 },
            content: 0,
            dot: None,
            answer: None,
        }
    }

    #[test]
    fn forgotten_token_is_never_backed_again_whatever_the_clock_says() {
        let mut backings = Backings::default();
        backings.set_limit(2);
        for at_ms in [20, 10, 30, 5] {
            backings.accept(None, claim(at_ms));
        }
        assert_eq!(backings.backed.len(), 2);
        for wall_ms in [0, 1_000_000] {
            let is_in_time = |at_ms| backings.is_in_time(claim(at_ms).id, wall_ms);
            assert_eq!([5, 10, 11].map(is_in_time), [false, false, true]);
        }
        assert!(!backings.is_in_time(claim(TOKEN_AHEAD_MS_MAX + 1).id, 0));
    }
}
