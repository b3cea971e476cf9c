//! A wall clock that ignores forward jumps: a single clock may hide data, but never destroys it (law 3).
//!
//! Not in the paper. The process's own wall clock as far as the monotonic clock confirms it. Used only to decide on deleting
//! data; reads and writes use the unmodified wall clock.
//!
//! Invariant: `wall_ms` is never ahead of the wall clock, nor of what that would show without forward jumps.

use crate::names::{Millis, Now};

/// A smaller step may come from reading the two clocks one after the other.
const JUMP_MS_MIN: u64 = 1_000;

/// The wall clock of this process, minus all forward jumps since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SteadyClock {
    /// The last time received, and the smallest offset of the wall clock from the monotonic clock.
    told: Option<(Now, i128)>,
    jumped_at: Option<Millis>,
}

impl SteadyClock {
    pub fn on_time(&mut self, now: Now) {
        let ahead = i128::from(now.wall_ms) - i128::from(now.monotonic.0);
        let least = self.told.map_or(ahead, |(_, least)| least.min(ahead));
        if let Some((last, _)) = self.told {
            let passed_ms = now.monotonic.since(last.monotonic);
            if now.wall_ms.saturating_sub(last.wall_ms) >= passed_ms + JUMP_MS_MIN {
                self.jumped_at = Some(now.monotonic);
            }
        }
        self.told = Some((now, least));
    }

    /// What the wall clock itself shows, once its last forward jump is this long ago; until then, `wall_ms`.
    pub fn settled_ms(&self, after_ms: u64) -> Option<u64> {
        let (now, _) = self.told?;
        match self.jumped_at {
            Some(at) if now.monotonic.since(at) <= after_ms => self.wall_ms(),
            _ => Some(now.wall_ms),
        }
    }

    /// Milliseconds since 1970; none before the first time update.
    pub fn wall_ms(&self) -> Option<u64> {
        let (now, least) = self.told?;
        let wall_ms = i128::from(now.monotonic.0) + least;
        Some(u64::try_from(wall_ms).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_ahead_is_not_followed_and_a_step_back_is() {
        let mut clock = SteadyClock::default();
        assert_eq!(clock.wall_ms(), None);
        let mut shown = |monotonic: u64, wall_ms: u64| {
            let monotonic = Millis(monotonic);
            clock.on_time(Now { monotonic, wall_ms });
            clock.wall_ms()
        };
        assert_eq!(shown(10, 1_000), Some(1_000));
        assert_eq!(shown(20, 1_010), Some(1_010));
        assert_eq!(shown(30, 9_000_020), Some(1_020), "set ahead");
        assert_eq!(shown(40, 530), Some(530), "set back");
        assert_eq!(shown(50, 1_040), Some(540), "and ahead again");
    }
}
