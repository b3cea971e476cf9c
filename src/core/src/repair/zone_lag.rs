//! How far each zone is behind a shard, also after hints for it had to be dropped (Dynamo 4.6, 4.7).
//!
//! Invariant: a dropped hint counts until a round of anti-entropy that began after it has compared everything with its zone.

use crate::names::Millis;
use std::collections::BTreeMap;

/// The writes that one zone has not confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZoneLag {
    pub zone: String,
    /// For how long there have been such writes; 0 if there is none.
    pub lag_ms: u64,
    pub hints: u64,
}

/// The zones that lack writes for which no hint is stored.
#[derive(Debug, Default)]
pub struct ZoneGaps {
    gaps: BTreeMap<String, Gap>,
}

#[derive(Debug)]
struct Gap {
    since: Millis,
    /// The current round of anti-entropy will close it.
    is_closing: bool,
}

impl ZoneGaps {
    pub fn on_hint_dropped(&mut self, zone: &str, now: Millis) {
        let since = self.since(zone).unwrap_or(now);
        self.gaps.insert(
            zone.to_owned(),
            Gap {
                since,
                is_closing: false,
            },
        );
    }

    /// A round over all copies of the shard has begun.
    pub fn on_round_begun(&mut self) {
        self.gaps.values_mut().for_each(|gap| gap.is_closing = true);
    }

    pub fn on_exchange_failed(&mut self, zone: &str) {
        if let Some(gap) = self.gaps.get_mut(zone) {
            gap.is_closing = false;
        }
    }

    pub fn on_round_abandoned(&mut self) {
        self.gaps
            .values_mut()
            .for_each(|gap| gap.is_closing = false);
    }

    pub fn on_round_ended(&mut self) {
        self.gaps.retain(|_, gap| !gap.is_closing);
    }

    pub fn is_empty(&self) -> bool {
        self.gaps.is_empty()
    }

    pub fn since(&self, zone: &str) -> Option<Millis> {
        self.gaps.get(zone).map(|gap| gap.since)
    }
}
