//! The ranges that background work has read last. It usually comes back for their records: a transfer lists keys and then sends
//! them, and a hint is read again before it is deleted.
//!
//! Invariant: once `next_dropped` returns nothing, the ranges are within their bounds of number, bytes and age.

use super::jobs::WindowId;
use crate::limits::reads::{LOADED_IDLE_MS, RECENT_BYTES_MAX, RECENT_RANGES_MAX};
use crate::names::Millis;
use std::collections::VecDeque;

/// The windows that stay although nobody holds them, oldest first.
#[derive(Debug, Default)]
pub struct RecentRanges {
    ranges: VecDeque<RecentRange>,
    bytes: usize,
}

#[derive(Debug)]
struct RecentRange {
    id: WindowId,
    since: Millis,
    /// What was read, and all that was written to it since.
    bytes: usize,
}

impl RecentRanges {
    pub fn contains(&self, id: WindowId) -> bool {
        self.ranges.iter().any(|range| range.id == id)
    }

    pub fn push(&mut self, id: WindowId, bytes: usize, since: Millis) {
        self.bytes += bytes;
        self.ranges.push_back(RecentRange { id, since, bytes });
    }

    pub fn on_write(&mut self, id: WindowId, bytes: usize) {
        if let Some(range) = self.ranges.iter_mut().find(|range| range.id == id) {
            range.bytes += bytes;
            self.bytes += bytes;
        }
    }

    pub fn next_dropped(&mut self, now: Millis) -> Option<WindowId> {
        let is_full = self.ranges.len() > RECENT_RANGES_MAX || self.bytes > RECENT_BYTES_MAX;
        let range = self
            .ranges
            .pop_front_if(|oldest| is_full || now.since(oldest.since) >= LOADED_IDLE_MS)?;
        self.bytes -= range.bytes;
        Some(range.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dropped(recent: &mut RecentRanges, now_ms: u64) -> Vec<WindowId> {
        std::iter::from_fn(|| recent.next_dropped(Millis(now_ms))).collect()
    }

    #[test]
    fn oldest_ranges_go_when_there_are_too_many_they_grow_or_time_passes() {
        let mut recent = RecentRanges::default();
        for id in 0..=RECENT_RANGES_MAX as u64 {
            recent.push(id, 1, Millis(id));
        }
        assert_eq!(dropped(&mut recent, 100), [0]);
        recent.on_write(2, RECENT_BYTES_MAX);
        assert_eq!(dropped(&mut recent, 100), [1, 2]);
        assert_eq!(dropped(&mut recent, LOADED_IDLE_MS + 4), [3, 4]);
    }
}
