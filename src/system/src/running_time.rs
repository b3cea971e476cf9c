//! Time in which this process ran.
//!
//! When a stopped process or a suspended machine resumes, its clock has jumped ahead. The disk, a guest or a compiler did not use
//! that time. So timeouts count periodic checks, and a late check counts no more than a punctual one.
//!
//! Not for times that other processes rely on, such as the age of a message or a client's deadline: their clocks kept running.
//!
//! Invariant: the counted time never exceeds the elapsed time.

use std::future::Future;
use std::pin::pin;
use std::time::{Duration, Instant};

/// The interval between two checks of `timeout`.
const LOOK: Duration = Duration::from_millis(500);
/// How late a check may be, on a busy machine, and still count in full.
const LATE: Duration = Duration::from_millis(500);

/// Counts the time of one piece of work.
#[derive(Debug, Clone, Copy)]
pub struct RunningTime {
    looked: Instant,
    look_every: Duration,
    ran: Duration,
}

impl RunningTime {
    /// Starts counting. The caller must call `look` every `look_every`.
    pub fn since(now: Instant, look_every: Duration) -> Self {
        Self {
            looked: now,
            look_every,
            ran: Duration::ZERO,
        }
    }

    /// Returns how long the process has run since counting started.
    pub fn look(&mut self, now: Instant) -> Duration {
        let passed = now.saturating_duration_since(self.looked);
        self.looked = now;
        self.ran += passed.min(self.look_every + LATE);
        self.ran
    }
}

/// The work did not end within its limit of running time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("it took too long")]
pub struct TookTooLong;

/// Waits for the work for at most `limit` of this process's running time.
pub async fn timeout<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, TookTooLong> {
    let mut work = pin!(work);
    let mut time = RunningTime::since(Instant::now(), LOOK);
    let mut left = limit;
    while !left.is_zero() {
        if let Ok(made) = tokio::time::timeout(left.min(LOOK), &mut work).await {
            return Ok(made);
        }
        left = limit.saturating_sub(time.look(Instant::now()));
    }
    Err(TookTooLong)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_hour_in_which_the_process_stood_still_counts_as_one_look() {
        let begun = Instant::now();
        let mut time = RunningTime::since(begun, SECOND);
        assert_eq!(time.look(begun + SECOND), SECOND);
        assert_eq!(time.look(begun + 2 * SECOND), 2 * SECOND);
        let ran = time.look(begun + 3_600 * SECOND);
        assert_eq!(ran, 3 * SECOND + LATE);
        assert_eq!(time.look(begun + 3_601 * SECOND), ran + SECOND);
    }

    #[tokio::test]
    async fn work_that_does_not_end_is_given_up() {
        let never = timeout(Duration::from_millis(20), std::future::pending::<()>());
        assert_eq!(never.await, Err(TookTooLong));
        assert_eq!(timeout(SECOND, async { 7 }).await, Ok(7));
    }
}
