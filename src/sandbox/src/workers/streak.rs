//! Whether a plugin's next call for a bucket is likely to be short, judged by its latest calls.
//!
//! A wrong guess costs time, never an answer: a call that turns out long runs again on a guest thread.
//!
//! Invariant: after a call that was not short, `GUEST_INLINE_STREAK` calls run on guest threads.

use crate::guest::CallReport;
use rejoin_core::limits::{
    GUEST_INLINE_FUEL, GUEST_INLINE_MEMORY_BYTES, GUEST_INLINE_STREAK, GUEST_INLINE_WALL_US,
};
use rejoin_core::reconcile::answer::Answer;

/// The short calls since the last one that was not.
#[derive(Debug, Clone, Copy, Default)]
pub struct Streak(u32);

impl Streak {
    pub fn on_report(&mut self, report: &CallReport) {
        let is_short = !matches!(report.answer, Answer::Failed(_))
            && report.fuel.saturating_add(report.start_fuel) < GUEST_INLINE_FUEL
            && report.memory_bytes < GUEST_INLINE_MEMORY_BYTES
            && report.wall_us <= GUEST_INLINE_WALL_US;
        self.0 = match is_short {
            true => self.0.saturating_add(1),
            false => 0,
        };
    }

    /// An inline call gave no answer.
    pub fn on_miss(&mut self) {
        self.0 = 0;
    }

    pub fn allows_inline(self) -> bool {
        self.0 >= GUEST_INLINE_STREAK
    }
}
