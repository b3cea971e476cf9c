//! Executes the steps of `coordinator::put` for an open put, until it has to wait or has ended (Dynamo 4.5, 4.6).
//!
//! Invariant: an ordered write reads the local copy and stores its result in one turn of its key.

use super::{Puts, reply};
use crate::causality::object::Object;
use crate::coordinator::forward::{Forward, Resort};
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::needs::TurnNeed;
use crate::coordinator::put::step::{ClientWrite, PrimariesHeard, PutOrigin, PutStep, ReadPurpose};
use crate::coordinator::put::tokens::offer::RefusalCause;
use crate::coordinator::request::PutError;
use crate::coordinator::warning::Warning;
use crate::limits::PUT_STRAGGLERS_MS;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::machine::requests::consultation::Consultation;
use crate::machine::requests::key_queues::KeyQueues;
use crate::machine::requests::put_entry::keep_loaded;
use crate::machine::requests::put_plan::PutPlan;
use crate::machine::requests::put_store::{read_local, resend, send_requests, store};
use crate::machine::requests::put_vote::{await_mandate, vote_basis, voted_key};
use crate::machine::requests::tokens::sending::offer;
use crate::names::{Millis, RequestId};
use crate::replica::disk::waiter::DiskWaiter;

impl Puts {
    /// Executes steps until the put has to wait, or has ended.
    pub(super) fn execute(&mut self, cx: &mut ShardContext, id: RequestId, mut step: PutStep) {
        let now = cx.now.monotonic;
        // Valid for this call only: while the put waits for a guest, the record can change.
        let mut record = None;
        while let Some(put) = self.open.get_mut(&id) {
            send_requests(cx, id, put);
            let failures = std::mem::take(&mut put.driver.failures);
            if !failures.is_empty() {
                let basis = vote_basis(put);
                for (write, error) in failures {
                    self.refuse(cx, basis.clone(), write, error);
                }
                continue;
            }
            let has_token = put.request().terms.token.is_some();
            if let Some(rest) = put.take_overflow() {
                let next = cx.in_flight.open(InFlightKind::Put, rest.wakes_at());
                self.queues.take_next_turn(&rest.request().key, next);
                keep_loaded(cx, next, &rest);
                self.open.insert(next, Box::new(rest));
                continue;
            }
            let next = match step {
                PutStep::Wait if !put.replication.is_over() => {
                    keep_loaded(cx, id, put);
                    return cx.in_flight.set_timer(id, put.wakes_at());
                }
                PutStep::Wait | PutStep::Close => return self.finish(cx, id),
                PutStep::Ask {
                    number,
                    question,
                    sender,
                    until,
                } => {
                    cx.ask_guest((id, number), *question, sender, until);
                    Ok(PutStep::Wait)
                }
                PutStep::ReadReplicas(purpose) => {
                    let next = match Consultation::plan(cx, id, put, purpose) {
                        Some(read) => {
                            self.wanted_reads.push_back(read);
                            PutStep::Wait
                        }
                        None => {
                            let is_confirmed = !put.driver.is_unconfirmed();
                            let nothing = Object::default();
                            let heard = PrimariesHeard::Few;
                            put.driver.on_replicas(&nothing, is_confirmed, heard)
                        }
                    };
                    if purpose == ReadPurpose::Vote {
                        self.enrol(cx, id);
                    }
                    Ok(next)
                }
                PutStep::ReadLocal if !has_key(&mut self.queues, id, put, now) => Ok(PutStep::Wait),
                PutStep::ReadLocal | PutStep::Store(_)
                    if self.offers.holds_up(put, &cx.backings) =>
                {
                    self.park(cx, id, step);
                    Ok(PutStep::Wait)
                }
                PutStep::ReadLocal => match put.driver.take_due_read() {
                    Some(step) => Ok(step),
                    None if let Some(step) = await_mandate(cx, id, put, &mut self.votes) => {
                        Ok(step)
                    }
                    None => read_local(
                        cx,
                        id,
                        put,
                        &mut record,
                        &mut self.queues,
                        &self.receipts,
                        &self.offers,
                    ),
                },
                PutStep::Store(write) if put.vote.is_some() => {
                    self.propose(cx, id, *write, record.take())
                }
                PutStep::Store(write) if has_token => {
                    offer(cx, id, put, *write, record.take(), &mut self.offers)
                }
                PutStep::Store(write) => store(
                    cx,
                    id,
                    put,
                    *write,
                    record.take(),
                    &mut self.receipts,
                    &mut self.relays,
                ),
                PutStep::Resend(dot) => {
                    if let Some(voted) = voted_key(put) {
                        self.votes.leave(cx, &voted, id);
                    }
                    resend(cx, id, put, dot, &mut self.relays)
                }
                PutStep::Answer => Ok(answer(cx, id, put, None)),
                PutStep::StartOver => {
                    for write in self.take_writes(cx, id) {
                        self.start_over(cx, write, RefusalCause::Outdated);
                    }
                    return;
                }
                PutStep::Fail(error) if has_token && error.is_verdict() => {
                    let basis = vote_basis(put);
                    for write in self.take_writes(cx, id) {
                        self.refuse(cx, basis.clone(), write, error.clone());
                    }
                    return;
                }
                PutStep::Fail(error) => Ok(answer(cx, id, put, Some(error))),
            };
            match next {
                Ok(next) => step = next,
                Err(error) => return self.leave_to_others(cx, id, &error.to_string()),
            }
        }
    }

    /// Passes the turn of a key on, once this put does not need it any more.
    pub(super) fn pass_turn_on(&mut self, cx: &mut ShardContext, mut id: RequestId) {
        while !self.open.get(&id).is_some_and(|put| put.holds_turn())
            && let Some(next) = self.queues.end_turn(id)
        {
            // A put that has waited too long has ended, or has stored its value unmerged (invariant 2).
            if self
                .open
                .get(&next)
                .is_some_and(|put| put.driver.is_queued())
            {
                self.execute(cx, next, PutStep::ReadLocal);
            }
            id = next;
        }
    }

    /// Ends a put, and stores a hint for each primary that lacks the write.
    fn finish(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(put) = self.close(cx, id) else {
            return;
        };
        let Some(stored) = put.replication.stored() else {
            return;
        };
        for home in put.replication.missing() {
            if home != *cx.view.me() {
                cx.keep_missed_write(home, &put.request().key, &stored.object, &stored.replaced);
            }
        }
    }

    /// This node cannot store the put, and has stored nothing. Another node may (invariant 2).
    pub(super) fn leave_to_others(&mut self, cx: &mut ShardContext, id: RequestId, failure: &str) {
        let Some(put) = self.close(cx, id) else {
            return;
        };
        for write in put.into_writes() {
            let (&PutOrigin::Client(client), Ok(plan)) =
                (&write.origin, PutPlan::admit(cx, &write.request))
            else {
                reply(
                    cx,
                    write.origin,
                    Err(PutError::NotStored(failure.to_owned())),
                );
                continue;
            };
            let primaries = plan.other_primaries();
            let resort = Resort::Others(plan.other_fallbacks());
            let forward = Forward::start(client, write.request, primaries, resort, write.deadline)
                .around_sick_nodes(Vec::new(), true);
            self.forward(cx, forward, failure.to_owned());
        }
    }

    /// Ends a put that has stored nothing.
    pub(super) fn take_writes(&mut self, cx: &mut ShardContext, id: RequestId) -> Vec<ClientWrite> {
        let put = self.close(cx, id);
        Vec::from_iter(put.into_iter().flat_map(|put| put.into_writes()))
    }

    fn close(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<Box<PutCoordinator>> {
        let put = self.open.remove(&id)?;
        cx.in_flight.close(id);
        cx.store.disk_mut().release(&DiskWaiter::Put(id));
        self.queues.leave_room(&put.request().key, id);
        if let Some(voted) = voted_key(&put) {
            self.votes.leave(cx, &voted, id);
        }
        Some(put)
    }
}

/// Returns whether the put may read its key now. If not, it is queued.
fn has_key(queues: &mut KeyQueues, id: RequestId, put: &mut PutCoordinator, now: Millis) -> bool {
    let key = &put.driver.first().request.key;
    // One that has the key's turn must not wait for a put that is queued behind it.
    if put.driver.is_reading_local() && !queues.has_turn(id) && !queues.take_room(key, id, now) {
        return false;
    }
    let has_turn = put.driver.needs().turn == TurnNeed::None || queues.take_turn(key, id);
    if !has_turn {
        put.driver.on_queued(now);
    }
    has_turn
}

/// Reports the outcome. A put that was stored then waits a little for the remaining replicas.
pub(super) fn answer(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    error: Option<PutError>,
) -> PutStep {
    if let (PutOrigin::Unmerge { client, .. }, Some(outcome), None) = (
        put.driver.first().origin.clone(),
        put.driver.unmerged.take(),
        &error,
    ) {
        let outcome = Ok(outcome);
        cx.outbox.push(Effect::ReplyUnmerge { client, outcome });
    }
    for (origin, mut outcome) in put.conclude(error) {
        if let Ok(reply) = &mut outcome {
            reply
                .warnings
                .extend(put.driver.is_unconfirmed().then_some(Warning::Unconfirmed));
            reply.is_replayed &= !put.tokens.repeats.contains(&origin);
            reply.is_token_stale = put.tokens.is_token_stale;
        }
        cx.activity.put_warnings += outcome
            .as_ref()
            .map_or(0, |reply| reply.warnings.len() as u64);
        reply(cx, origin, outcome);
    }
    if put.replication.stored().is_none() {
        return PutStep::Close;
    }
    let closes_at = cx.now.monotonic.after(PUT_STRAGGLERS_MS);
    put.replication.on_replied(closes_at);
    cx.in_flight.on_answered(id);
    PutStep::Wait
}
