//! What callers have lately made a plugin spend on input that was not stored.
//!
//! Invariant: at most `BREAKER_KEYS_MAX` callers are remembered.

use super::budget::Budget;
use rejoin_core::limits::{BREAKER_KEYS_MAX, BREAKER_REST_MS};
use rejoin_core::reconcile::question::Sender;
use std::collections::VecDeque;
use std::sync::Arc;

/// The callers of one plugin in one bucket, the latest last.
#[derive(Debug, Default)]
pub struct Waste(VecDeque<Account>);

#[derive(Debug)]
struct Account {
    name: Option<Arc<str>>,
    budget: Budget,
    suspect_until_ms: u64,
}

impl Waste {
    /// Whether the caller has fuel left at this rate.
    pub fn admit(&mut self, sender: &Sender, rate: u64, now_ms: u64) -> bool {
        self.index_of(sender)
            .is_none_or(|index| self.0[index].budget.admit(rate, now_ms))
    }

    /// Whether the plugin has lately failed on this caller's input.
    pub fn is_suspect(&self, sender: &Sender, now_ms: u64) -> bool {
        self.index_of(sender)
            .is_some_and(|index| now_ms < self.0[index].suspect_until_ms)
    }

    pub fn spend(
        &mut self,
        sender: &Sender,
        (fuel, rate): (u64, u64),
        has_failed: bool,
        now_ms: u64,
    ) {
        let known = self.index_of(sender).and_then(|index| self.0.remove(index));
        let mut account = known.unwrap_or_else(|| Account {
            name: sender.name.clone(),
            budget: Budget::full(rate, now_ms),
            suspect_until_ms: 0,
        });
        account.budget.spend(fuel);
        if has_failed {
            account.suspect_until_ms = now_ms + BREAKER_REST_MS;
        }
        if self.0.len() == BREAKER_KEYS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(account);
    }

    fn index_of(&self, sender: &Sender) -> Option<usize> {
        self.0
            .iter()
            .position(|account| account.name == sender.name)
    }
}
