//! The clocks that the shell passes to the core, and timers on them.
//!
//! Invariant: code that uses only this clock behaves the same on a test's virtual time as on system time.

use futures_util::future::BoxFuture;
use rejoin_core::names::{Millis, Now};
use std::fmt::Debug;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Time that passes when a test says so.
pub trait VirtualTime: Debug + Send + Sync {
    fn uptime_ms(&self) -> u64;
    fn sleep_until(&self, uptime_ms: u64) -> BoxFuture<'static, ()>;
}

/// Counts milliseconds from when it was made.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    source: Source,
    /// Added to the wall clock.
    offset_ms: i64,
}

#[derive(Debug, Clone, Copy)]
enum Source {
    /// System time, counted from this instant.
    System(Instant),
    Virtual(&'static dyn VirtualTime),
}

impl Clock {
    /// `offset_ms` makes the wall clock wrong; the monotonic half is not touched.
    pub fn start(offset_ms: i64) -> Self {
        Self {
            source: Source::System(Instant::now()),
            offset_ms,
        }
    }

    /// A clock of a test; its wall clock counts from 1970.
    pub fn on(time: &'static dyn VirtualTime) -> Self {
        Self {
            source: Source::Virtual(time),
            offset_ms: 0,
        }
    }

    pub fn now(&self) -> Now {
        self.read().0
    }

    /// The time, and the instant of the system at which it was read. The wall clock is read first, so that it never lies beyond a
    /// pause that the others have missed.
    pub fn read(&self) -> (Now, Instant) {
        let wall_ms = match self.source {
            Source::System(_) => system_ms(),
            Source::Virtual(time) => time.uptime_ms(),
        };
        let at = Instant::now();
        let monotonic = Millis(match self.source {
            Source::System(start) => at.duration_since(start).as_millis() as u64,
            Source::Virtual(time) => time.uptime_ms(),
        });
        let wall_ms = wall_ms.saturating_add_signed(self.offset_ms);
        (Now { monotonic, wall_ms }, at)
    }

    pub fn uptime(&self) -> Duration {
        match self.source {
            Source::System(start) => start.elapsed(),
            Source::Virtual(time) => Duration::from_millis(time.uptime_ms()),
        }
    }

    pub fn uptime_ms(&self) -> u64 {
        self.uptime().as_millis() as u64
    }

    /// What is left of a timeout after this wait. System time does not count on a test's clock.
    pub fn left_ms(&self, timeout_ms: u64, waited: Duration) -> u64 {
        match self.source {
            Source::System(_) => timeout_ms.saturating_sub(waited.as_millis() as u64),
            Source::Virtual(_) => timeout_ms,
        }
    }

    /// Resolves when `now` tells `at` or later.
    pub async fn sleep_until(&self, at: Millis) {
        match self.source {
            Source::System(start) => {
                let at = start + Duration::from_millis(at.0);
                tokio::time::sleep_until(at.into()).await;
            }
            Source::Virtual(time) => time.sleep_until(at.0).await,
        }
    }
}

/// Milliseconds since 1970, 0 before.
fn system_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |duration| duration.as_millis() as u64)
}
