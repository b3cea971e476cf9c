//! Notices that a backlog of hints is arriving at this shard.
//!
//! An exchange would then find the records that are on their way, and move them a second time. So exchanges wait.
//!
//! Invariant: a steady flow of hints counts as a backlog for at most `HINT_BACKLOG_MS_MAX`.

use crate::limits::{HINT_BACKLOG_MIN, HINT_BACKLOG_MS_MAX};
use crate::names::Millis;

/// A backlog lasts for so long after the last sign of it, which bridges a slow sync.
const PAUSE_MS_MAX: u64 = 2_000;

/// The hints that a shard has received.
#[derive(Debug, Default)]
pub struct HintInflow {
    total: u64,
    counted_since: Millis,
    counted: u64,
    /// When the latest backlog began, and when it ends unless more arrives.
    backlog: Option<(Millis, Millis)>,
}

impl HintInflow {
    pub fn on_hint(&mut self, now: Millis) {
        if now.since(self.counted_since) >= 1_000 {
            self.counted_since = now;
            self.counted = 0;
        }
        self.total += 1;
        self.counted += 1;
        if self.counted >= HINT_BACKLOG_MIN {
            let running = self.backlog.filter(|(_, until)| now < *until);
            let since = running.map_or(now, |(since, _)| since);
            self.backlog = Some((since, now.after(PAUSE_MS_MAX)));
        }
    }

    pub fn is_backlog(&self, now: Millis) -> bool {
        self.backlog
            .is_some_and(|(since, until)| now < until && now.since(since) < HINT_BACKLOG_MS_MAX)
    }

    pub fn total(&self) -> u64 {
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds of an hour that count as a backlog, if hints arrive at this interval until `until_ms`.
    fn backlog_ms(interval_ms: u64, until_ms: u64) -> u64 {
        let mut inflow = HintInflow::default();
        let is_backlog = |ms: &u64| {
            if *ms < until_ms && ms.is_multiple_of(interval_ms) {
                inflow.on_hint(Millis(*ms));
            }
            inflow.is_backlog(Millis(*ms))
        };
        (0..3_600_000).filter(is_backlog).count() as u64
    }

    #[test]
    fn trickle_is_no_backlog_and_a_flood_is_one_only_for_a_while() {
        assert_eq!(backlog_ms(10, u64::MAX), 0);
        assert!((60_000..62_000).contains(&backlog_ms(1, 60_000)));
        assert_eq!(backlog_ms(1, u64::MAX), HINT_BACKLOG_MS_MAX);
    }
}
