//! Lets a running guest offer its core to other threads.
//!
//! The kernel lets a thread finish its time slice of some milliseconds; yielding gives the core to a request much sooner. But a yield
//! forfeits the rest of the slice, so on a saturated machine a guest that always yields hardly runs.

use std::time::{Duration, Instant};

/// A call stops yielding once that has cost this part of its time limit.
const WALL_PARTS: u64 = 4;

/// The pauses of one call.
pub(super) struct Pauses {
    pub count: u32,
    allowance: Duration,
}

impl Pauses {
    pub fn within(wall_ms: u64) -> Self {
        Self {
            count: 0,
            allowance: Duration::from_millis(wall_ms / WALL_PARTS),
        }
    }

    pub fn take(&mut self) {
        self.take_with(std::thread::yield_now);
    }

    fn take_with(&mut self, offer_core: impl FnOnce()) {
        self.count += 1;
        if !self.allowance.is_zero() {
            let start = Instant::now();
            offer_core();
            self.allowance = self.allowance.saturating_sub(start.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_keeps_its_core_once_yielding_has_cost_a_quarter_of_its_time() {
        let mut pauses = Pauses::within(40);
        let mut offers = 0;
        for _ in 0..10 {
            pauses.take_with(|| {
                offers += 1;
                std::thread::sleep(Duration::from_millis(10));
            });
        }
        assert_eq!((offers, pauses.count), (1, 10));
    }
}
