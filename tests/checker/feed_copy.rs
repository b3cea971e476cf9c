//! What a consumer of a change feed holds of one key, by the steps of `docs/changes.md`.
//!
//! Times are on the test's clock.
//!
//! Invariant: only pages change it, so a change that the feed omits stays missing.

use super::combination::Plugin;
use super::formats::facts;
use super::history::{Reply, View};

/// Values, each with its expiry.
pub type CopiedValues = Vec<(Vec<u8>, Option<u64>)>;

#[derive(Default)]
pub struct FeedCopy {
    latest: Option<KeyChange>,
    is_marked: bool,
}

pub struct KeyChange {
    pub partition: u32,
    pub values: CopiedValues,
    pub stale_at_ms: Option<u64>,
    pub has_error: bool,
}

impl FeedCopy {
    pub fn apply(&mut self, resets: &[u32], change: Option<KeyChange>, resets_done: &[u32]) {
        if change.is_some() {
            self.latest = change;
            self.is_marked = false;
        } else if let Some(latest) = &self.latest {
            self.is_marked |= resets.contains(&latest.partition);
            if self.is_marked && resets_done.contains(&latest.partition) {
                *self = Self::default();
            }
        }
    }

    /// None if the feed has told its consumer to get the key instead.
    pub fn values(&self, now_ms: u64) -> Option<CopiedValues> {
        let Some(latest) = &self.latest else {
            return Some(Vec::new());
        };
        let has_passed = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let live = latest
            .values
            .iter()
            .filter(|(_, at_ms)| !has_passed(*at_ms));
        (!latest.has_error && !has_passed(latest.stale_at_ms)).then(|| live.cloned().collect())
    }

    pub fn reply(&self, plugin: Plugin, now_ms: u64) -> Option<Reply> {
        let values = self.values(now_ms)?.into_iter();
        let values = values.map(|(value, at_ms)| (facts(plugin, &value), at_ms));
        Some(Reply {
            view: Some(View::of(values.collect())),
            is_from_primary: true,
            ..Reply::default()
        })
    }
}
