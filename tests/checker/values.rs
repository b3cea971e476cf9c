//! Which facts one attempt must find in its key, and which it may.

use super::combination::Plugin;
use super::expiry::Expiry;
use super::formats::text;
use super::order::Order;
use super::request::{Effect, Fact, Slot};
use std::collections::BTreeSet;

/// The key at the moment of one attempt.
pub struct Values<'a> {
    order: &'a Order<'a>,
    expiry: &'a Expiry<'a>,
    reader: usize,
    /// The updates that may be in it.
    visible: Vec<usize>,
}

impl<'a> Values<'a> {
    /// With the attempt's own effect.
    pub fn after(order: &'a Order<'a>, expiry: &'a Expiry<'a>, reader: usize) -> Self {
        let visible = order
            .updates
            .iter()
            .copied()
            .filter(|update| order.may_see(reader, *update))
            .collect();
        Self {
            order,
            expiry,
            reader,
            visible,
        }
    }

    pub fn before(order: &'a Order<'a>, expiry: &'a Expiry<'a>, reader: usize) -> Self {
        let mut values = Self::after(order, expiry, reader);
        values.visible.retain(|update| *update != reader);
        values
    }

    /// The updates that may have brought in a fact.
    pub fn sources(&self, fact: Fact) -> impl Iterator<Item = usize> {
        self.visible
            .iter()
            .copied()
            .filter(move |update| self.order[*update].request.fact() == Some(fact))
    }

    /// The facts that may be there.
    pub fn possible(&self) -> impl Iterator<Item = Fact> {
        let standing = self
            .visible
            .iter()
            .filter(|update| self.remover(**update).is_none());
        standing.filter_map(|update| self.order[*update].request.fact())
    }

    /// The operation or delete that has certainly taken out what an update added.
    pub fn remover(&self, update: usize) -> Option<usize> {
        let order = self.order;
        let slot = order[update].request.fact()?.0;
        // A state can be deleted or expire with the removals in it.
        let is_lasting = order.deletes.is_empty() && !self.expiry.is_in_use();
        let is_retried_replacement = |attempt: usize| {
            order[attempt].request.is_replacement() && order.copies(attempt).count() > 1
        };
        let has_removed = |&removal: &usize| {
            let has_seen_copy = || {
                order
                    .copies(update)
                    .any(|copy| order[copy].is_fresh() && order.must_see(removal, copy))
            };
            order[removal].request.empties(slot)
                && order[removal].request.call != order[update].request.call
                && order[removal].is_fresh()
                && (removal == self.reader || order.must_see(self.reader, removal))
                && (order.must_see(removal, update)
                    || (is_lasting
                        && order.is_exact(update)
                        && has_seen_copy()
                        && !(is_retried_replacement(update) && is_retried_replacement(removal))))
                && (is_lasting || !order.may_bypass(self.reader, removal))
        };
        let beats_concurrent = order.history.combination.is_typed()
            && !self.expiry.is_in_use()
            && order.has_one_origin();
        let has_deleted = |&delete: &usize| {
            order[delete]
                .reply()
                .is_some_and(|reply| !reply.leaves_others)
                && (order.history.combination.is_typed() || order[delete].context.is_none())
                && order.must_see(delete, update)
                && order.must_see(self.reader, delete)
                && (beats_concurrent || !order.may_bypass(self.reader, delete))
        };
        let removal = self.visible.iter().copied().find(has_removed);
        removal.or_else(|| order.deletes.iter().copied().find(has_deleted))
    }

    /// The acknowledged updates that the key must hold unless something has taken them out.
    pub fn acknowledged(&self) -> impl Iterator<Item = (usize, Fact)> {
        let order = self.order;
        let is_owed = |attempt: &usize| {
            order[*attempt].reply().is_some()
                && (order.must_see(self.reader, *attempt)
                    || (*attempt == self.reader && self.visible.contains(attempt)))
        };
        order
            .all()
            .filter(is_owed)
            .filter_map(|attempt| Some((attempt, order[attempt].request.fact()?)))
    }

    /// The facts that are there for certain.
    pub fn certain(&self) -> impl Iterator<Item = Fact> {
        let is_safe = |copy: usize, fact: Fact| {
            !self.may_have_ended(copy)
                && !self
                    .visible
                    .iter()
                    .any(|other| self.order[*other].request.empties(fact.0))
        };
        let safe = self.acknowledged().filter(move |(update, fact)| {
            self.order.copies(*update).all(|copy| is_safe(copy, *fact))
        });
        safe.map(|(_, fact)| fact)
    }

    /// The calls whose fact is in the reader's view, or is missing for a reason. An operation that also adds is such a reason only
    /// if its own fact is accounted for, so two cannot excuse each other.
    pub fn accounted_for(&self) -> BTreeSet<usize> {
        let order = self.order;
        let mut calls = BTreeSet::new();
        let mut open = Vec::new();
        for &update in &self.visible {
            match order[update].request.fact() {
                Some(fact)
                    if !order[self.reader].shows(fact)
                        && !self.is_outranked(update, fact)
                        && !self.may_have_ended(update) =>
                {
                    open.push((update, fact));
                }
                _ => drop(calls.insert(order[update].request.call)),
            }
        }
        loop {
            let is_replaced = |&(update, fact): &(usize, Fact)| {
                self.visible.iter().any(|&other| {
                    let request = &order[other].request;
                    (request.empties(fact.0) || request.fact() == Some(fact))
                        && order.may_see(other, update)
                        && calls.contains(&request.call)
                })
            };
            let Some(index) = open.iter().position(is_replaced) else {
                return calls;
            };
            calls.insert(order[open.swap_remove(index).0].request.call);
        }
    }

    /// By an expiry or a delete. With a context, that takes only what the context's view showed, or a typed key that it found.
    fn may_have_ended(&self, update: usize) -> bool {
        let order = self.order;
        let request = &order[update].request;
        let may_be_hidden = matches!(request.effect(), Some(Effect::Assign | Effect::Offer));
        let covers = |delete: usize| match order[delete].context {
            Some(read) if order.history.combination.is_typed() => order
                .updates
                .iter()
                .any(|other| order.may_see(read, *other)),
            Some(read) if order[delete].request.condition.is_none() => {
                order.may_see(read, update)
                    && (may_be_hidden || request.fact().is_some_and(|fact| order[read].shows(fact)))
            }
            _ => true,
        };
        order.deletes_of(update, self.reader).any(covers)
            || self.expiry.may_have_taken(update, self.reader)
    }

    /// Whether the view has a concurrent value that wins over this one.
    fn is_outranked(&self, update: usize, Fact(slot, number): Fact) -> bool {
        let order = self.order;
        let effect = order[update].request.effect();
        let wins = |rival: usize, other: u32| match (order.history.combination.plugin, slot) {
            (Plugin::LwwMap, _) => {
                order[rival].time.end + 2 * order.history.skew_ms >= order[update].time.start
            }
            (Plugin::Min, _) => other < number,
            (_, Slot::Object) => true,
            (_, Slot::Text) => {
                (text(other).len(), text(other)) > (text(number).len(), text(number))
            }
            _ => other > number,
        };
        matches!(effect, Some(Effect::Assign | Effect::Offer))
            && self.visible.iter().any(|&rival| {
                let request = &order[rival].request;
                request.effect() == effect
                    && request.fact().is_some_and(|fact| {
                        fact.0 == slot && order[self.reader].shows(fact) && wins(rival, fact.1)
                    })
            })
    }
}
