//! The rules that every reply of a history must keep.

use super::combination::Feature;
use super::expiry::Expiry;
use super::history::{History, Outcome, Reply, View};
use super::order::Order;
use super::request::{Action, Condition, Effect, FINAL_CALL};
use super::values::Values;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// An acknowledged update is missing.
    Lost,
    /// A view has what nobody wrote, or what was reported as not stored.
    Invented,
    CountedTwice,
    /// A view has what was removed or deleted.
    Returned,
    /// A delete with a context left a value, and did not say so.
    SilentSurvivor,
    WrongExpiry,
    /// A reply does not show the state right after its own operation.
    SharedReply,
    WrongChanged,
    WrongCondition,
    /// At rest, the copy of a feed's consumer is not what a get shows.
    CopyDiffers,
    /// A valid write was not stored, although the cluster was healthy.
    Refused,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub rule: Rule,
    pub attempt: usize,
    pub why: String,
}

struct Judge<'a> {
    order: &'a Order<'a>,
    expiry: &'a Expiry<'a>,
    attempt: usize,
    violations: Vec<Violation>,
}

pub fn judge(history: &History) -> Vec<Violation> {
    let order = &Order::new(history);
    let expiry = &Expiry::new(order);
    let mut judge = Judge {
        order,
        expiry,
        attempt: 0,
        violations: Vec::new(),
    };
    for attempt in order.all() {
        judge.attempt = attempt;
        judge.check_condition();
        judge.check_refusal();
        if let Some(reply) = order[attempt].reply() {
            judge.check_reply(reply);
        }
    }
    if let Some([(follow, copy), (get, got)]) = final_views(order, expiry)
        && copy != got
    {
        judge.attempt = follow;
        judge.report(Rule::CopyDiffers, format!("#{get} shows {got:?}"));
    }
    judge.violations
}

/// Whether `judge` compares a consumer's copy with a get.
pub fn compares_copy(history: &History) -> bool {
    let order = &Order::new(history);
    final_views(order, &Expiry::new(order)).is_some()
}

/// The final read of the feed and the get after it, if their views must be equal.
fn final_views(order: &Order, expiry: &Expiry) -> Option<[(usize, View); 2]> {
    let find = |action: Action| {
        let read = order.all().find(|read| {
            let request = &order[*read].request;
            request.call == FINAL_CALL && request.action == action
        })?;
        let mut view = order[read].view()?.clone();
        view.facts.sort();
        order.is_at_rest(read).then_some((read, view))
    };
    let follow = find(Action::Follow)?;
    let get = find(Action::Get)?;
    (!expiry.may_pass_between(follow.0, get.0)).then_some([follow, get])
}

impl Judge<'_> {
    fn report(&mut self, rule: Rule, why: impl Into<String>) {
        self.violations.push(Violation {
            rule,
            attempt: self.attempt,
            why: why.into(),
        });
    }

    fn check_reply(&mut self, reply: &Reply) {
        let (order, attempt) = (self.order, self.attempt);
        let request = &order[attempt].request;
        let is_known = |first: usize| order[first].is_fresh() && order.must_see(attempt, first);
        if request.has_id && !reply.is_replayed && order.copies(attempt).any(is_known) {
            self.report(Rule::CountedTwice, "its request id was not recognised");
        }
        let Some(view) = &reply.view else { return };
        if reply.is_replayed && reply.changed.is_some() {
            let is_first = |first: usize| {
                order[first].reply().is_none_or(|first| {
                    (&first.view, first.changed) == (&reply.view, reply.changed)
                })
            };
            if !order.copies(attempt).any(is_first) {
                self.report(
                    Rule::SharedReply,
                    "the replay has another answer, and does not say so",
                );
            }
            return;
        }
        self.check_view(view);
        if request.action == Action::Apply && !reply.is_replayed {
            self.check_own_view();
            self.check_changed(reply.changed);
        }
    }

    fn check_view(&mut self, view: &View) {
        let (order, attempt) = (self.order, self.attempt);
        let values = Values::after(order, self.expiry, attempt);
        let accounted = values.accounted_for();
        for (update, fact) in values.acknowledged() {
            if !accounted.contains(&order[update].request.call) {
                self.report(Rule::Lost, format!("it lacks {fact:?} of #{update}"));
            }
        }
        if !view.is_found && self.expiry.must_find_key(attempt) {
            self.report(Rule::Lost, "the key is not found");
        }
        if view.is_found && !self.expiry.allows(attempt, view.expires_at_ms) {
            self.report(
                Rule::WrongExpiry,
                "no write that still counts has set this expiry",
            );
        }
        if view.is_found
            && let Some(update) = self.expiry.outlasted_by(attempt, view.expires_at_ms)
        {
            self.report(
                Rule::WrongExpiry,
                format!("#{update} has given the key a later expiry"),
            );
        }
        let expired_at_ms = self.expiry.all_expired_at(attempt);
        let mut assigned = Vec::new();
        for &fact in &view.facts {
            let sources = Vec::from_iter(values.sources(fact));
            let Some(&last) = sources.last() else {
                self.report(Rule::Invented, format!("{fact:?}"));
                continue;
            };
            let standing = sources
                .iter()
                .filter(|source| values.remover(**source).is_none())
                .count();
            let effect = order[last].request.effect();
            let times_max = if effect == Some(Effect::Increment) && !order.is_exact(last) {
                standing
            } else {
                1
            };
            if let Some(remover) = values.remover(last).filter(|_| standing == 0) {
                let rule = if order[remover].request.action == Action::Delete {
                    Rule::SilentSurvivor
                } else {
                    Rule::Returned
                };
                self.report(rule, format!("#{remover} has taken out {fact:?}"));
            } else if view.facts.iter().filter(|other| **other == fact).count() > times_max {
                self.report(Rule::CountedTwice, format!("{fact:?}"));
            } else if sources
                .iter()
                .all(|source| order[*source].time.end < expired_at_ms)
            {
                self.report(
                    Rule::WrongExpiry,
                    format!("{fact:?} had expired at {expired_at_ms}"),
                );
            }
            if effect == Some(Effect::Assign) {
                if assigned.contains(&fact.0) {
                    self.report(
                        Rule::Invented,
                        format!("two values are mixed in {:?}", fact.0),
                    );
                }
                assigned.push(fact.0);
            }
        }
    }

    fn check_own_view(&mut self) {
        let (order, attempt) = (self.order, self.attempt);
        let own = &order[attempt];
        if own
            .request
            .change
            .adds
            .is_some_and(|(effect, fact)| effect != Effect::Offer && !own.shows(fact))
        {
            self.report(Rule::SharedReply, "its view lacks what it adds");
        }
        let mut shown = own.view().into_iter().flat_map(|view| &view.facts);
        if shown.any(|fact| own.request.empties(fact.0) && own.request.fact() != Some(*fact)) {
            self.report(Rule::SharedReply, "its view has what it removes");
        }
        let follows = |later: usize, earlier: usize| {
            let fact = order[earlier].request.fact();
            let sources = order
                .updates
                .iter()
                .filter(|other| order[**other].request.fact() == fact);
            fact.is_some_and(|fact| order[later].shows(fact)) && sources.count() == 1
        };
        if let Some(other) = order
            .updates
            .iter()
            .find(|&&other| other != attempt && follows(attempt, other) && follows(other, attempt))
        {
            self.report(
                Rule::SharedReply,
                format!("it and #{other} each show the other's operation"),
            );
        }
    }

    fn check_changed(&mut self, changed: Option<bool>) {
        let (order, attempt) = (self.order, self.attempt);
        let request = &order[attempt].request;
        let before = Values::before(order, self.expiry, attempt);
        let expected = match (request.change.adds, request.change.removes) {
            (Some((Effect::Increment, _)), None) => Some(true),
            (Some((_, fact)), _)
                if order[attempt].shows(fact) && !before.possible().any(|other| other == fact) =>
            {
                Some(true)
            }
            (Some((Effect::Add, fact)), None) => {
                let is_lasting = order.deletes.is_empty()
                    && !self.expiry.is_in_use()
                    && !order
                        .updates
                        .iter()
                        .any(|other| order[*other].request.empties(fact.0));
                let was_first = |other: usize| {
                    order.is_serial(attempt, other)
                        && order[other].request.change == request.change
                        && order[other]
                            .reply()
                            .is_some_and(|reply| reply.changed == Some(true))
                };
                (before.certain().any(|other| other == fact)
                    || (is_lasting && before.sources(fact).any(was_first)))
                .then_some(false)
            }
            (None, _) if before.certain().any(|fact| request.empties(fact.0)) => Some(true),
            (None, _) if !before.possible().any(|fact| request.empties(fact.0)) => {
                self.expiry.must_find_key(attempt).then_some(false)
            }
            _ => None,
        };
        if changed.is_none() || expected.is_some_and(|expected| changed != Some(expected)) {
            self.report(Rule::WrongChanged, format!("it should be {expected:?}"));
        }
    }

    fn check_refusal(&mut self) {
        let (order, own) = (self.order, &self.order[self.attempt]);
        if (own.request.is_update() || own.request.is_delete())
            && own.outcome == Outcome::NotStored
            && order.history.is_timely
            && order.is_in_calm(self.attempt)
            && !order.history.combination.has(Feature::Validator)
        {
            self.report(Rule::Refused, "nothing was wrong");
        }
    }

    fn check_condition(&mut self) {
        let (order, attempt) = (self.order, self.attempt);
        let own = &order[attempt];
        let holds = own.is_fresh();
        let Some(condition) = own
            .request
            .condition
            .filter(|_| holds || own.outcome == Outcome::ConditionFailed)
        else {
            return;
        };
        let mut others = order
            .updates
            .iter()
            .copied()
            .filter(|other| *other != attempt && order.may_see(attempt, *other));
        let is_wrong = match (condition, holds) {
            (Condition::Absent, true) | (Condition::Present, false) => {
                self.expiry.must_find_key(attempt)
            }
            (Condition::Absent, false) | (Condition::Present, true) => others.next().is_none(),
            (Condition::Unchanged, true) => others.any(|other| {
                self.expiry.must_find(attempt, other)
                    && own.context.is_none_or(|read| !order.may_see(read, other))
            }),
            (Condition::Unchanged, false) => own.context.is_some_and(|read| {
                let mut writes = order.updates.iter().chain(&order.deletes);
                order[read].request.action == Action::Get
                    && order.is_in_calm(attempt)
                    && !self.expiry.is_in_use()
                    && writes.all(|write| {
                        order.is_settled_for(read, *write) || !order.may_see(attempt, *write)
                    })
            }),
        };
        if is_wrong {
            self.report(Rule::WrongCondition, format!("it should be {}", !holds));
        }
    }
}
