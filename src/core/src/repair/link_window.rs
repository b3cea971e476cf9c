//! How many bytes of records may be on their way between a shard and one peer.
//!
//! A far peer needs many to keep the link busy, but those that only wait in a queue delay the clients behind them. So the window
//! doubles with each round trip until batches take longer than the quickest one did, and shrinks while they do. A round trip
//! ends on the receiver's disk, so a slow disk counts like a narrow link.
//!
//! Invariant: the window stays between `LINK_WINDOW_BYTES_MIN` and `LINK_WINDOW_BYTES_MAX`.

use crate::limits::{LINK_WINDOW_BYTES_MAX, LINK_WINDOW_BYTES_MIN};

/// The window of one peer.
#[derive(Debug)]
pub struct LinkWindow {
    bytes: usize,
    quickest_ms: u64,
    /// Since the window was last larger than its minimum.
    slow_batches: u32,
}

/// After so many slow batches in the smallest window, the link itself has become slower.
const SLOW_BATCHES_MAX: u32 = 16;

impl Default for LinkWindow {
    fn default() -> Self {
        Self {
            bytes: LINK_WINDOW_BYTES_MIN,
            quickest_ms: u64::MAX,
            slow_batches: 0,
        }
    }
}

impl LinkWindow {
    pub fn starting_at(bytes: usize) -> Self {
        Self {
            bytes: bytes.clamp(LINK_WINDOW_BYTES_MIN, LINK_WINDOW_BYTES_MAX),
            ..Self::default()
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// A batch is on the receiver's disk. It may have queued for `queue_ms` and half a round trip.
    pub fn on_stored(&mut self, bytes: usize, took_ms: u64, queue_ms: u64) {
        self.slow_batches = if self.bytes == LINK_WINDOW_BYTES_MIN {
            self.slow_batches + 1
        } else {
            0
        };
        if took_ms < self.quickest_ms || self.slow_batches > SLOW_BATCHES_MAX {
            self.quickest_ms = took_ms;
        }
        let bytes = if took_ms <= self.quickest_ms + self.quickest_ms / 2 + queue_ms {
            self.bytes + bytes
        } else {
            self.bytes.saturating_sub(bytes / 2)
        };
        self.bytes = bytes.clamp(LINK_WINDOW_BYTES_MIN, LINK_WINDOW_BYTES_MAX);
    }

    /// The same for a sender that may have used only `used_bytes` of the window: a trickle does not show that a link is wide.
    pub fn on_carried(&mut self, bytes: usize, used_bytes: usize, took_ms: u64, queue_ms: u64) {
        let proven = self.bytes.max(2 * used_bytes);
        self.on_stored(bytes, took_ms, queue_ms);
        self.bytes = self.bytes.min(proven);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const BATCH: usize = 64 * 1024;

    /// Sends for a minute. Returns the percentage of the link that was used, and the longest wait in its queue.
    fn send(window: &mut LinkWindow, round_trip_ms: u64, batch_ms: u64) -> (u64, u64) {
        let mut in_flight = VecDeque::new();
        let mut free_at = 0;
        let mut busy_ms = 0;
        let mut longest_ms = 0;
        for now in 0..60_000 {
            while let Some((sent, _)) = in_flight.pop_front_if(|(_, stored)| *stored <= now) {
                window.on_stored(BATCH, now - sent, 5);
                busy_ms += batch_ms;
            }
            while in_flight.len() * BATCH < window.bytes() {
                free_at = free_at.max(now) + batch_ms;
                longest_ms = longest_ms.max(free_at - now);
                in_flight.push_back((now, free_at + round_trip_ms));
            }
        }
        (busy_ms / 600, longest_ms)
    }

    #[test]
    fn far_link_is_filled_whatever_its_width_and_its_queue_stays_short() {
        for batch_ms in [1, 5, 20] {
            let (used, queued_ms) = send(&mut LinkWindow::default(), 60, batch_ms);
            assert!(
                used >= 90 && queued_ms <= 200,
                "{batch_ms}: {used} %, {queued_ms} ms"
            );
        }
    }

    #[test]
    fn link_that_became_longer_is_filled_again() {
        let mut window = LinkWindow::default();
        send(&mut window, 1, 2);
        assert!(send(&mut window, 100, 2).0 >= 90);
    }
}
