//! A wall clock that follows no step ahead: what one clock says alone may hide data, and destroys none (law 3).
//!
//! Not in the paper. The process's own wall clock as far as the monotonic clock bears it out. Read only where
//! something is forgotten; what is shown and what is written takes the wall clock as it is.
//!
//! Invariant: it is never ahead of the wall clock, nor of what that would show if nobody had set it ahead.

use crate::names::Now;

/// The wall clock of this process, less every step ahead since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SteadyClock {
    /// The time that was told last, and the least that the wall clock was ahead of the monotonic one.
    told: Option<(Now, i128)>,
}

impl SteadyClock {
    pub fn on_time(&mut self, now: Now) {
        let ahead = i128::from(now.wall_ms) - i128::from(now.monotonic.0);
        let least = self.told.map_or(ahead, |(_, least)| least.min(ahead));
        self.told = Some((now, least));
    }

    /// What the wall clock itself shows; none before anybody has told the time.
    pub fn shown_ms(&self) -> Option<u64> {
        self.told.map(|(now, _)| now.wall_ms)
    }

    /// Milliseconds since 1970; none before anybody has told the time.
    pub fn wall_ms(&self) -> Option<u64> {
        let (now, least) = self.told?;
        let wall_ms = i128::from(now.monotonic.0) + least;
        Some(u64::try_from(wall_ms).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::Millis;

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
