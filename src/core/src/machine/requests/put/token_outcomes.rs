//! Acts on what becomes of a shard's offers: stores their puts, starts them over or gives them up (`docs/design-tokens.md`).
//!
//! Invariant: whenever a key's last offer ends, the puts that wait for it go on in the same step.

use super::execution::answer;
use super::{Puts, reply};
use crate::coordinator::put::step::{ClientWrite, PutStep};
use crate::coordinator::put::tokens::ballot::BallotState;
use crate::coordinator::put::tokens::offer::{OfferRefusal, RefusalCause};
use crate::coordinator::put::tokens::progress::Holdup;
use crate::coordinator::request::PutError;
use crate::limits::tokens::{OFFER_PROBE_MS, OFFER_TRIES_MAX};
use crate::machine::context::ShardContext;
use crate::machine::requests::put_plan::PutPlan;
use crate::machine::requests::put_vote::VoteBasis;
use crate::machine::requests::tokens::sending::{
    commit, offer_refusal, send_offer, store_accepted,
};
use crate::machine::requests::tokens::undecided::{OfferSubject, may_overtake};
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::layout::ReplicaRole;

impl Puts {
    pub fn has_ordered_offer(&self, key: &Key) -> bool {
        self.offers.has_ordered(key)
    }

    pub fn on_offer_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        refusal: Option<Box<OfferRefusal>>,
    ) {
        let Some(refusal) = refusal else {
            return self.on_accepted(cx, id);
        };
        let dot = self.offers.get(id).and_then(|offer| offer.terms.dot());
        if dot.is_some_and(|dot| refusal.object.count_of(dot.actor) >= dot.counter) {
            self.on_accepted(cx, id);
        }
        let Some(offer) = self.offers.get_mut(id) else {
            return self.step(cx, id, |put| {
                put.tokens.is_token_stale |= refusal.cause == RefusalCause::NotNamed;
                put.replication.on_offer_refused(from);
                PutStep::Wait
            });
        };
        offer.ballot.on_refusal(from, &refusal);
        let is_lost = matches!(offer.ballot.state(), BallotState::Lost(_));
        let key = offer.key.clone();
        // Otherwise this decider would refuse every later offer of a hot key.
        self.offers.close_line(&key);
        let OfferRefusal { spent, object, .. } = *refusal;
        for claim in spent.into_iter().filter(|_| is_lost) {
            cx.backings.free(claim.id, id);
            cx.backings.accept(None, claim);
        }
        if !object.is_empty() {
            // If this fails, the next try finds no outcome, and says so.
            drop(cx.write_base(&ReplicaRole::Home, &key, object, &[]));
        }
        self.review_offer(cx, id);
    }

    /// Takes a decider's `WriteReply`. Returns whether the put is now stored, and counts it as any other.
    pub(super) fn on_offer_answered(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        is_stored: bool,
    ) -> bool {
        if is_stored {
            self.on_accepted(cx, id);
        } else if let Some(offer) = self.offers.get_mut(id) {
            offer.ballot.on_failure(from);
            self.review_offer(cx, id);
        }
        is_stored
    }

    /// Sends an offer to further deciders if it needs them, and ends it if none can accept it.
    pub(super) fn review_offer(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(offer) = self.offers.get_mut(id) else {
            return;
        };
        send_offer(cx, id, offer, self.open.get(&id).map(|put| &**put));
        match offer.ballot.state() {
            BallotState::Open => {}
            BallotState::Lost(cause) => self.on_lost(cx, id, cause),
            BallotState::Unknown => self.give_up(cx, id),
        }
    }

    /// Handles the timer of a put that is held up, or of an offer without a put. Returns whether it was one.
    pub(super) fn on_holdup_timer(&mut self, cx: &mut ShardContext, id: RequestId) -> bool {
        let now = cx.now.monotonic;
        let Some(put) = self.open.get_mut(&id) else {
            self.give_up(cx, id);
            return true;
        };
        let Some(holdup) = put.tokens.holdup else {
            return false;
        };
        let error = match holdup {
            Holdup::Offered(_) => undecided(),
            Holdup::Parked(_) => PutError::too_late(),
        };
        let key = put.request().key.clone();
        if now < put.driver.deadline() {
            put.driver.expire(now, || error.clone());
            if let Some(offer) = self.offers.get(id) {
                // A decider that has answered something else since the offer would never be doubted.
                offer.ballot.awaited().for_each(|node| cx.probe(node));
                put.tokens.holdup = Some(Holdup::Offered(now.after(OFFER_PROBE_MS)));
            }
            self.step(cx, id, |_| PutStep::Wait);
            self.unpark(
                cx,
                &key,
                matches!(holdup, Holdup::Parked(until) if now >= until),
            );
        } else if matches!(holdup, Holdup::Offered(_)) {
            self.orphan(cx, id, error);
        } else {
            self.step(cx, id, |_| PutStep::Fail(error));
        }
        true
    }

    /// Ends a put at its deadline, and keeps its offer open for as long as a peer may take without counting as down.
    ///
    /// Otherwise one impatient client would let the key's next conditional write be judged without a write that a peer has stored.
    fn orphan(&mut self, cx: &mut ShardContext, id: RequestId, error: PutError) {
        let Some((offer, mut put)) = self.offers.get_mut(id).zip(self.open.remove(&id)) else {
            unreachable!("a put that has offered its write is open");
        };
        offer.orphan_of = Some(Box::new(put.request().clone()));
        self.queues.leave_room(&offer.key, id);
        answer(cx, id, &mut put, Some(error));
        let until = cx.now.monotonic.after(cx.view.settings().suspect_ms);
        cx.in_flight.set_timer(id, until);
        self.pass_turn_on(cx, id);
    }

    /// Has a put take this step when the offers of its key have ended.
    pub(super) fn park(&mut self, cx: &ShardContext, id: RequestId, step: PutStep) {
        let Some(put) = self.open.get_mut(&id) else {
            return;
        };
        let now = cx.now.monotonic;
        let round_ms = cx.view.settings().fallback_after_ms;
        let until = if may_overtake(put) {
            now.after(round_ms.min(put.wakes_at().since(now) / 2))
        } else {
            Millis(u64::MAX)
        };
        put.tokens.holdup = Some(Holdup::Parked(until));
        // What rests on a reserved dot is outdated by then, and a batch may lose members meanwhile.
        let step = match step {
            PutStep::Store(write) if write.reserved.is_some() => PutStep::ReadLocal,
            step => step,
        };
        self.offers.on_parked(&put.request().key);
        self.queues.await_offers(&put.request().key, id, step);
    }

    /// Tells a client of an error, if need be after its token has been spent on it.
    pub(super) fn refuse(
        &mut self,
        cx: &mut ShardContext,
        basis: Option<VoteBasis>,
        write: ClientWrite,
        error: PutError,
    ) {
        if let Some(basis) = basis {
            self.refuse_guarded(cx, basis, write, error);
        } else if let Some((write, error)) = offer_refusal(cx, write, error, &mut self.offers) {
            reply(cx, write.origin, Err(error));
        }
    }

    /// Opens a write anew that has stored nothing. Attempts that were in each other's way pause, each decider for another time.
    pub(super) fn start_over(
        &mut self,
        cx: &mut ShardContext,
        mut write: ClientWrite,
        cause: RefusalCause,
    ) {
        let tries = write.request.terms.token.as_mut().map_or(0, |used| {
            used.tries += 1;
            used.tries
        });
        let why = match cause {
            _ if tries > OFFER_TRIES_MAX => "other writes of the key kept getting in its way",
            RefusalCause::NotNamed => "it was made before the key's other primaries started",
            RefusalCause::OutOfTime => "it is too old, or ahead of the other primaries' clocks",
            RefusalCause::Unfit => "the key's other primaries cannot store the write",
            RefusalCause::Outdated => return self.take(cx, write, false),
            RefusalCause::Contended => {
                let plan = PutPlan::new(cx, &write.request).ok();
                let mut nodes = plan.iter().flat_map(PutPlan::nodes);
                let rank = nodes.position(|it| it == cx.view.me()).unwrap_or(0) as u64;
                drop(nodes);
                let until = cx.now.monotonic.after((1 + 3 * rank) << tries);
                return self.held.hold(cx, write, false, until);
            }
        };
        reply(cx, write.origin, Err(PutError::token_unusable(why)));
    }

    fn on_accepted(&mut self, cx: &mut ShardContext, accepted: RequestId) {
        let mut key = None;
        while let Some((id, offer)) = self.offers.take_accepted(accepted) {
            key = Some(offer.key.clone());
            if let OfferSubject::Refusal(refusal) = offer.subject {
                let (write, error) = *refusal;
                let claims = offer.terms.claims.iter();
                claims.for_each(|claim| cx.backings.on_decided(claim.id));
                close_alone(cx, id);
                reply(cx, write.origin, Err(PutError::Final(Box::new(error))));
            } else if let Some(request) = &offer.orphan_of {
                store_accepted(cx, request, offer.subject, &mut self.receipts);
                close_alone(cx, id);
            } else if let Some(put) = self.open.get_mut(&id) {
                let step = commit(cx, id, put, *offer, &mut self.receipts, &mut self.relays);
                self.step(cx, id, |_| step);
            }
        }
        if let Some(key) = key {
            self.unpark(cx, &key, false);
        }
    }

    fn on_lost(&mut self, cx: &mut ShardContext, lost: RequestId, cause: RefusalCause) {
        let offers = self.offers.take_lost(lost);
        let Some(key) = offers.first().map(|(_, offer)| offer.key.clone()) else {
            return;
        };
        self.undermine(&key);
        let ids = Vec::from_iter(offers.iter().map(|(id, _)| *id));
        let mut writes = Vec::new();
        for (id, offer) in offers {
            for claim in &offer.terms.claims {
                cx.backings.free(claim.id, id);
            }
            let cause = if id == lost {
                cause
            } else {
                RefusalCause::Outdated
            };
            match offer.subject {
                OfferSubject::Refusal(refusal) => {
                    close_alone(cx, id);
                    writes.push((refusal.0, cause));
                }
                OfferSubject::Write(written, _) => {
                    cx.store.end_offer(written.dot.actor, false);
                    if offer.orphan_of.is_some() {
                        close_alone(cx, id);
                    }
                    let own = self.take_writes(cx, id).into_iter();
                    writes.extend(own.map(|write| (write, cause)));
                }
            }
        }
        self.unpark(cx, &key, false);
        for (write, cause) in writes {
            self.start_over(cx, write, cause);
        }
        for id in ids {
            self.pass_turn_on(cx, id);
        }
    }

    /// Ends an offer that a decider may have stored. This node goes on backing it.
    fn give_up(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(offer) = self.offers.take(id) else {
            return;
        };
        match offer.subject {
            OfferSubject::Refusal(refusal) => {
                let (write, error) = *refusal;
                close_alone(cx, id);
                reply(cx, write.origin, Err(error));
            }
            OfferSubject::Write(written, _) => {
                cx.store.end_offer(written.dot.actor, true);
                if offer.orphan_of.is_some() {
                    close_alone(cx, id);
                }
                self.undermine(&offer.key);
                self.step(cx, id, |_| PutStep::Fail(undecided()));
            }
        }
        self.unpark(cx, &offer.key, false);
    }

    /// An undecided write of this key may never be stored, so nothing more may be built on it.
    fn undermine(&mut self, key: &Key) {
        self.offers.close_line(key);
        let puts = self.open.values_mut();
        for put in puts.filter(|put| put.tokens.may_build_on_offers && put.request().key == *key) {
            put.tokens.undermine();
        }
    }

    pub(super) fn unpark(&mut self, cx: &mut ShardContext, key: &Key, is_stuck: bool) {
        if !self.offers.release_parked(key, is_stuck) {
            return;
        }
        for (id, step) in self.queues.after_offers(key) {
            self.step(cx, id, |put| {
                put.tokens.holdup = None;
                step
            });
        }
    }
}

/// Ends what is left of an offer that has no put.
fn close_alone(cx: &mut ShardContext, id: RequestId) {
    cx.in_flight.close(id);
    cx.store.disk_mut().release(&DiskWaiter::Put(id));
}

fn undecided() -> PutError {
    PutError::Unheard {
        reason: "no other primary has confirmed the write".to_owned(),
    }
}
