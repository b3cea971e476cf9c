//! Where one guarded put stands in the vote on its key (`docs/design-votes.md`).

use super::votes::Votes;
use super::votes::desk::VotedKey;
use super::votes::key_vote::KeyVote;
use crate::causality::ordinals::VoteOrder;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::step::{ClientWrite, PutStep};
use crate::coordinator::put::votes::progress::{VoteProgress, VoteWait};
use crate::coordinator::request::PutError;
use crate::machine::context::ShardContext;
use crate::names::RequestId;
use crate::replica::votes::proposal::BallotNumber;

/// The key of a guarded put, and the ballot under which it was decided if it got that far.
pub type VoteBasis = (VotedKey, Option<BallotNumber>);

/// None if the put may be decided now. Otherwise it waits for its mandate, or fails with a token that cannot be used.
pub fn await_mandate(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    votes: &mut Votes,
) -> Option<PutStep> {
    let voted = voted_key(put)?;
    let Some((mandate, unsure)) = votes.get(&voted).and_then(|it| it.grant(id)) else {
        wait(cx, put, votes, false);
        votes.step(cx, &voted, |vote, _, _| vote.await_grant(id));
        return Some(PutStep::Wait);
    };
    let progress = put.vote.as_mut()?;
    progress.ballot = Some(mandate.ballot);
    progress.receipts = votes.get(&voted)?.receipts(id);
    let is_unsure = |write: &ClientWrite| {
        let mut used = write.request.terms.token.iter();
        // Another zone's vote may have decided a token that does not name this node.
        let is_foreign =
            voted.order != VoteOrder::GLOBAL && used.any(|used| !cx.is_named(&used.token.deciders));
        let token = write.request.token_id();
        token
            .is_some_and(|id| (is_foreign || unsure.contains(&id)) && cx.backings.get(id).is_none())
    };
    let why = "too few of the key's primaries remember what has become of it";
    let has_writes = put
        .driver
        .fail_if(is_unsure, || PutError::token_unusable(why));
    (!has_writes).then_some(PutStep::Close)
}

/// None unless the put is guarded.
pub fn vote_basis(put: &PutCoordinator) -> Option<VoteBasis> {
    Some((voted_key(put)?, put.vote.as_ref()?.ballot))
}

/// None unless the put is guarded.
pub fn voted_key(put: &PutCoordinator) -> Option<VotedKey> {
    Some(VotedKey {
        order: put.vote.as_ref()?.order,
        key: put.request().key.clone(),
    })
}

/// The put keeps its key's turn for one wait round, counted from when the vote began to wait.
pub fn wait(cx: &ShardContext, put: &mut PutCoordinator, votes: &Votes, is_proposed: bool) {
    let vote = voted_key(put).and_then(|voted| votes.get(&voted));
    let since = vote.and_then(KeyVote::waits_since);
    let since = since.unwrap_or(cx.now.monotonic);
    let yields_at = since.after(cx.view.settings().fallback_after_ms);
    if let Some(VoteProgress { wait, .. }) = &mut put.vote {
        *wait = Some(VoteWait {
            is_proposed,
            yields_at: Some(yields_at).filter(|at| *at > cx.now.monotonic),
        });
    }
}

pub fn stop_waiting(put: &mut PutCoordinator) {
    if let Some(vote) = &mut put.vote {
        vote.wait = None;
    }
}
