//! When a key may have expired, and when it must have.
//!
//! A typed key has one expiry. A write that names a time to live sets it, a new key gets the bucket's, and of concurrent ones
//! the latest holds for all of the key. A put that names none extends it to the bucket's, unless the put or the bucket says to
//! keep it. A plain value has its own.

use super::combination::Feature;
use super::order::Order;
use super::request::Action;
use std::ops::RangeInclusive;

const NEVER: u64 = u64::MAX;

pub struct Expiry<'a> {
    order: &'a Order<'a>,
    /// The updates that may have set an expiry, with the times at which some node may take it to pass.
    setters: Vec<(usize, RangeInclusive<u64>)>,
    /// By reader: the latest expiry that it may have found to have passed.
    passed: Vec<Vec<(usize, u64)>>,
}

impl<'a> Expiry<'a> {
    pub fn new(order: &'a Order<'a>) -> Self {
        let mut expiry = Self::with_setters(order, order.updates.clone());
        // With fewer setters, more updates are known to have found the key alive.
        while order.history.combination.is_typed() {
            let setters = expiry.setters.iter().map(|(update, _)| *update);
            let fewer = Vec::from_iter(setters.filter(|update| {
                expiry.names(*update) || expiry.extends(*update) || !expiry.must_find_key(*update)
            }));
            if fewer.len() == expiry.setters.len() {
                break;
            }
            expiry = Self::with_setters(order, fewer);
        }
        expiry
    }

    fn with_setters(order: &'a Order<'a>, updates: Vec<usize>) -> Self {
        let history = order.history;
        let window = |update: usize| {
            let (time, slack_ms) = (&order[update].time, 2 * history.skew_ms);
            match order[update]
                .request
                .ttl_ms
                .or(history.combination.bucket_ttl_ms())
            {
                None | Some(0) => (update, NEVER..=NEVER),
                Some(ms) => (
                    update,
                    (time.start + ms).saturating_sub(slack_ms)..=time.end + ms + slack_ms,
                ),
            }
        };
        let mut expiry = Self {
            order,
            setters: updates.into_iter().map(window).collect(),
            passed: Vec::new(),
        };
        let passed = |reader: usize| {
            let passed = expiry.setters.iter().filter(|(setter, window)| {
                order.may_see(reader, *setter)
                    && *window.start() <= order[reader].time.end
                    && !expiry.is_renewed(window, reader)
            });
            passed
                .map(|(setter, window)| (*setter, *window.end()))
                .collect()
        };
        expiry.passed = order.all().map(passed).collect();
        expiry
    }

    pub fn is_in_use(&self) -> bool {
        self.setters
            .iter()
            .any(|(_, window)| *window.start() != NEVER)
    }

    /// Whether something may expire, by any node's clock, during two attempts or between them.
    pub fn may_pass_between(&self, first: usize, second: usize) -> bool {
        self.setters.iter().any(|(_, window)| {
            *window.start() <= self.order[second].time.end
                && self.order[first].time.start <= *window.end()
        })
    }

    /// Whether the key has a value when this attempt arrives.
    pub fn must_find_key(&self, reader: usize) -> bool {
        self.order
            .updates
            .iter()
            .any(|update| self.must_find(reader, *update))
    }

    /// Whether it then has the state of this update, or one made from it.
    pub fn must_find(&self, reader: usize, update: usize) -> bool {
        let order = self.order;
        order[update].is_fresh()
            && order.must_see(reader, update)
            && order.deletes_of(update, reader).next().is_none()
            && !self.may_have_taken(update, reader)
    }

    /// Whether the update may have expired for `reader`, or for a write that then began the key anew.
    pub fn may_have_taken(&self, update: usize, reader: usize) -> bool {
        let order = self.order;
        let applies = |(setter, latest_ms): &(usize, u64)| {
            (order.history.combination.is_typed() || *setter == update)
                && *latest_ms >= order[update].time.start
        };
        let contexts = order
            .deletes
            .iter()
            .filter_map(|delete| order[*delete].context);
        let mut finders = order
            .updates
            .iter()
            .copied()
            .chain(contexts)
            .chain([reader]);
        finders.any(|finder| {
            self.passed[finder].iter().any(applies)
                && order.may_see(finder, update)
                && order.may_see(reader, finder)
        })
    }

    /// The latest time before `reader` at which all that had been written had expired; 0 if there is none.
    pub fn all_expired_at(&self, reader: usize) -> u64 {
        let order = self.order;
        let has_passed = |at_ms: u64| {
            let mut begun = self
                .setters
                .iter()
                .filter(|(setter, _)| order[*setter].time.start <= at_ms);
            begun.all(|(_, window)| *window.end() <= at_ms)
        };
        let ends = self.setters.iter().map(|(_, window)| *window.end());
        ends.filter(|at_ms| *at_ms < order[reader].time.start && has_passed(*at_ms))
            .max()
            .unwrap_or(0)
    }

    /// Whether a view may have this expiry.
    pub fn allows(&self, reader: usize, expires_at_ms: Option<u64>) -> bool {
        let at_ms = expires_at_ms.unwrap_or(NEVER);
        let order = self.order;
        at_ms.saturating_add(order.history.skew_ms) >= order[reader].time.start
            && self.setters.iter().any(|(setter, window)| {
                window.contains(&at_ms)
                    && order.may_see(reader, *setter)
                    && !self.is_replaced(*setter, reader)
            })
    }

    /// An update that `reader` has seen, and after which the key must last longer than this.
    pub fn outlasted_by(&self, reader: usize, expires_at_ms: Option<u64>) -> Option<usize> {
        let order = self.order;
        let may_be_shortened = |update: usize| {
            self.setters.iter().any(|&(later, _)| {
                later != update
                    && self.names(later)
                    && order.may_see(later, update)
                    && order.may_see(reader, later)
            })
        };
        let (update, _) = self.promises().find(|(update, window)| {
            expires_at_ms.unwrap_or(NEVER) < *window.start()
                && order.must_see(reader, *update)
                && order.deletes_of(*update, reader).next().is_none()
                && !may_be_shortened(*update)
        })?;
        Some(*update)
    }

    fn names(&self, update: usize) -> bool {
        self.order[update].request.ttl_ms.is_some()
    }

    /// Whether it is a put that extends a typed key's expiry to the bucket's.
    fn extends(&self, update: usize) -> bool {
        let (combination, request) = (&self.order.history.combination, &self.order[update].request);
        combination.is_typed()
            && combination.has(Feature::BucketTtl)
            && !combination.has(Feature::KeepExpiry)
            && request.action == Action::Put
            && !request.keeps_expiry
            && !self.names(update)
    }

    /// The acknowledged updates after which a typed key lasts at least until their window.
    fn promises(&self) -> impl Iterator<Item = &(usize, RangeInclusive<u64>)> {
        let order = self.order;
        self.setters.iter().filter(|(setter, _)| {
            order.history.combination.is_typed()
                && order[*setter].is_fresh()
                && (self.names(*setter) || self.extends(*setter))
        })
    }

    /// Whether `reader` knows that the key was given a later expiry before this one passed.
    fn is_renewed(&self, old: &RangeInclusive<u64>, reader: usize) -> bool {
        let order = self.order;
        self.promises().any(|(renewal, _)| {
            let mut later = self.setters.iter().filter(|(setter, _)| {
                setter == renewal || (order.may_see(*setter, *renewal) && !self.extends(*setter))
            });
            order.must_see(reader, *renewal)
                && order[*renewal].time.end < *old.start()
                && order.deletes_of(*renewal, reader).next().is_none()
                && later.all(|(_, window)| window.start() > old.end())
        })
    }

    fn is_replaced(&self, setter: usize, reader: usize) -> bool {
        let order = self.order;
        let mut all_named = self.promises().filter(|(update, _)| self.names(*update));
        all_named.any(|&(named, _)| {
            let is_merged = order[named]
                .reply()
                .is_some_and(|reply| !reply.leaves_others);
            let is_between = order.must_see(named, setter) && order.must_see(reader, named);
            (named == reader && named != setter)
                || (is_merged && is_between && !order.may_bypass(reader, named))
        })
    }
}
