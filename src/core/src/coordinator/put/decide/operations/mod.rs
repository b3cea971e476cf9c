//! What a batch of operations stores: one call of the bucket's type applies them all, and gives one new state.
//!
//! Not in the paper. `attempt` chooses the writers and builds the version.
//!
//! Invariant: each operation that stays in the turn is in the new state once, or was in the old one.

mod attempt;
mod mixed_kinds;

use super::review::Review;
use super::turn::{Halt, Proposal, WriteTurn};
use super::verdicts::{check_outcome, type_failure};
use crate::bucket::{Binding, Properties};
use crate::causality::context::Context;
use crate::causality::version::Content;
use crate::coordinator::put::answers::OwnAnswer;
use crate::coordinator::request::{GetError, PutError, PutReply, Rejection, Ttl};
use crate::coordinator::warning::Warning;
use crate::reconcile::answer::Answer;
use crate::reconcile::update::{StateView, UpdateEffect, UpdateOutcome, WantedView};
use attempt::ApplyAttempt;
use bytes::Bytes;
use mixed_kinds::{check_offer, takes_offers};
use std::sync::Arc;

/// The answer of the bucket's type.
#[derive(Default)]
struct Applied {
    state: Option<Bytes>,
    parts: Vec<Bytes>,
    view: Option<StateView>,
    /// One for each operation that is no repeat.
    outcomes: Vec<(UpdateOutcome, UpdateEffect)>,
    fuel: u64,
}

pub async fn apply(turn: &mut WriteTurn) -> Result<Proposal, Halt> {
    let bucket = Arc::clone(&turn.guests.bucket);
    let attempt = ApplyAttempt::new(std::mem::take(&mut turn.object), turn.dot, turn.wall_ms);
    let mut applied = match plugin(&bucket) {
        Ok(plugin) => ask_type(turn, &attempt, plugin).await?,
        Err(error) => {
            turn.refuse_fresh(|_| Err(error.clone()))?;
            Applied::default()
        }
    };
    let effects = accepted_effects(turn, std::mem::take(&mut applied.outcomes))?;
    let is_changed = !effects.is_empty();
    // A retry that the state already holds was judged the first time, and must not be reported as refused.
    let is_new = effects.iter().any(|it| *it != UpdateEffect::Repeated);
    let (mut answers, ttl) = own_answers(turn, &attempt, effects);
    let current = match applied.view {
        Some(view) if is_changed => Some(attempt.shown(view, ttl, &bucket)),
        view => view.and_then(|view| attempt.unchanged(view)),
    };

    let mut proposal = Proposal::default();
    let mut context = attempt.context();
    let mut warnings = Vec::new();
    if is_changed {
        let state = applied
            .state
            .ok_or_else(|| failed("the bucket's plugin gave no state"))?;
        warnings = Warning::of(&bucket, state.len(), 1);
        let version = attempt.version(state, ttl, &bucket);
        let mut store = attempt.write(version, applied.fuel, &bucket, &turn.me);
        if is_new && bucket.validator.is_some() {
            let (request, state) = (turn.write().request(), store.version.clone());
            proposal.reviews.extend(Review::of_client(
                request,
                state,
                attempt.siblings(),
                &bucket,
            ));
        }
        store.parts = applied.parts;
        if let Some(part) = store.parts.pop() {
            store.version.content = Content::Value(part);
        }
        let last = turn.dot.counter + store.parts.len() as u64;
        context.join(&Context::from_clock([(turn.dot.actor, last)].into_iter()));
        proposal.store = Some(store);
    }

    let common = PutReply {
        siblings: usize::from(is_changed || current.is_some()),
        warnings,
        ..turn.reply(context)
    };
    for (write, answer) in turn.writes.iter_mut().zip(&mut answers) {
        let mut reply = Box::new(common.clone());
        reply.is_replayed = answer.is_none();
        let answer = answer.take().unwrap_or_else(|| {
            let replay = || OwnAnswer::replay(write.first_answer.as_deref(), current.as_ref());
            let wants_view = !write.request().terms.omits_view;
            wants_view.then(replay).unwrap_or_default()
        });
        reply.context.omits_own_write = !answer.is_current;
        reply.view = answer.view;
        reply.changed = answer.changed;
        write.reply = Some(reply);
    }
    Ok(proposal)
}

/// The plugin of the bucket's type, if it may decide what is stored.
fn plugin(bucket: &Properties) -> Result<&Binding, PutError> {
    match (bucket.policy.resolver(), bucket.paused()) {
        (_, Some(reason)) => Err(failed(&reason)),
        (Some(binding), None) if bucket.merge_on_put => Ok(binding),
        _ => Err(failed(
            "the bucket's plugin may not merge on put; see `rejoin bucket describe`",
        )),
    }
}

/// Leaves in the turn only the operations that the type has got to.
async fn ask_type(
    turn: &mut WriteTurn,
    attempt: &ApplyAttempt,
    plugin: &Binding,
) -> Result<Applied, Halt> {
    let bucket = &*turn.guests.bucket;
    // A shadow is compared by its views.
    let is_seen = bucket.activation.shadow.is_some()
        || turn
            .writes
            .iter()
            .any(|write| !write.request().terms.omits_view);
    let requests = turn.fresh().map(|write| match write.request() {
        request if takes_offers(bucket) || !request.terms.omits_view => (request, WantedView::Own),
        request if is_seen => (request, WantedView::Last),
        request => (request, WantedView::None),
    });
    let question = attempt.question(&turn.guests.key, requests, plugin, bucket);
    let applied = match (turn.guests.put(question, true).await, &turn.writes[..]) {
        (
            Answer::Applied {
                state,
                parts,
                view,
                outcomes,
                effects,
                fuel,
            },
            _,
        ) => Applied {
            state,
            parts,
            view,
            outcomes: outcomes.into_iter().zip(effects).collect(),
            fuel,
        },
        (Answer::Failed(_), [only]) if !only.is_fresh() => return Ok(Applied::default()),
        (Answer::Failed(failure), [_]) => return Err(type_failure(&failure).into()),
        (Answer::Failed(_), _) => return Err(Halt::TryEachAlone),
        _ => return Err(failed("the bucket's plugin has not applied the operation").into()),
    };
    refuse_misapplied(turn, &applied)?;
    let mut fresh = (0..turn.writes.len()).filter(|index| turn.writes[*index].is_fresh());
    if let Some(first_left) = fresh.nth(applied.outcomes.len().max(1)) {
        turn.writes.truncate(first_left);
    }
    Ok(applied)
}

/// Only the first operation that the type should not have accepted is refused. The later ones have met a state that holds it.
fn refuse_misapplied(turn: &mut WriteTurn, applied: &Applied) -> Result<(), Halt> {
    let knows_key = turn.knows_key;
    let takes_offers = takes_offers(&turn.guests.bucket);
    let mut outcomes = applied.outcomes.iter();
    let mut is_found = false;
    turn.refuse_fresh(|write| {
        let verdict = match outcomes.next().filter(|_| !is_found) {
            None | Some((_, UpdateEffect::Repeated)) => Ok(()),
            // A removal would miss what only the unreachable replicas hold (invariant 17).
            Some((UpdateOutcome::Accepted { needs_latest: true }, _)) if !knows_key => {
                Err(GetError::NoWholeReplica.into())
            }
            Some((_, effect)) if takes_offers => check_offer(write.request(), effect),
            Some(_) => Ok(()),
        };
        is_found |= verdict.is_err();
        verdict
    })?;
    if is_found {
        Err(Halt::StartAgain)
    } else {
        Ok(())
    }
}

/// Refuses the operations that the type has not accepted, and returns the effects of the other fresh ones.
fn accepted_effects(
    turn: &mut WriteTurn,
    outcomes: Vec<(UpdateOutcome, UpdateEffect)>,
) -> Result<Vec<UpdateEffect>, Halt> {
    let mut outcomes = outcomes.into_iter();
    let mut effects = Vec::new();
    turn.refuse_fresh(|write| {
        let (outcome, effect) = outcomes.next().unzip();
        if let Some(error) = write
            .unmet
            .take_if(|_| effect != Some(UpdateEffect::Repeated))
        {
            return Err(error);
        }
        check_outcome(outcome)?;
        effects.extend(effect);
        Ok(())
    })?;
    Ok(effects)
}

/// What each write is shown, or None if the key held it already. Also returns the last time to live that a new one names.
fn own_answers(
    turn: &WriteTurn,
    attempt: &ApplyAttempt,
    effects: Vec<UpdateEffect>,
) -> (Vec<Option<OwnAnswer>>, Ttl) {
    let mut ttl = Ttl::Bucket;
    let mut effects = effects.into_iter();
    let answers = turn.writes.iter().map(|write| {
        let effect = write.is_fresh().then(|| effects.next()).flatten();
        let effect = effect.filter(|effect| *effect != UpdateEffect::Repeated)?;
        let request = write.request();
        if request.ttl.is_named() {
            ttl = request.ttl;
        }
        Some(match effect {
            UpdateEffect::Shown {
                view, is_changed, ..
            } if !request.terms.omits_view => OwnAnswer {
                view: Some(attempt.shown(view, ttl, &turn.guests.bucket)),
                changed: Some(is_changed),
                is_current: effects.len() == 0,
            },
            _ => OwnAnswer::default(),
        })
    });
    (answers.collect(), ttl)
}

fn failed(why: &str) -> PutError {
    Rejection::TypeFailed.error(format!("nothing was stored: {why}"))
}
