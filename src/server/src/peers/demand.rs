//! Whether the connection that this node dialled to a peer is still in use.
//!
//! Closes nothing: `link` does.
//!
//! Invariant: a connection is not idle while a sender may still wait for an answer on it.

use rejoin_core::limits::ASKED_LIFE_MS;
use rejoin_core::limits::links::{LINK_LINGER_CLIENTS_MS, LINK_LINGER_MS};
use std::time::{Duration, Instant};

/// Whom a message serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    Client,
    Background,
}

/// When a connection was last used.
#[derive(Debug, Default)]
pub struct Demand {
    sent_at: Option<Instant>,
    sent_for_client_at: Option<Instant>,
    heard_at: Option<Instant>,
}

impl Demand {
    pub fn on_sent(&mut self, traffic: Traffic, now: Instant) {
        self.sent_at = Some(now);
        if traffic == Traffic::Client {
            self.sent_for_client_at = Some(now);
        }
    }

    pub fn on_heard(&mut self, now: Instant) {
        self.heard_at = Some(now);
    }

    /// The time since the peer's last frame.
    pub fn silence(&self, now: Instant) -> Duration {
        age(self.heard_at, now)
    }

    pub fn is_idle(&self, has_unanswered: bool, now: Instant) -> bool {
        let is_older = |at, ms| age(at, now) >= Duration::from_millis(ms);
        is_older(self.sent_at.max(self.heard_at), LINK_LINGER_MS)
            && is_older(self.sent_for_client_at, LINK_LINGER_CLIENTS_MS)
            && (!has_unanswered || is_older(self.sent_at, ASKED_LIFE_MS))
    }
}

fn age(at: Option<Instant>, now: Instant) -> Duration {
    at.map_or(Duration::MAX, |at| now.saturating_duration_since(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_and_unanswered_requests_keep_a_connection_longer_but_not_for_ever() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (traffic, has_unanswered, idle_ms) in [
            (Traffic::Background, false, LINK_LINGER_MS),
            (Traffic::Background, true, ASKED_LIFE_MS),
            (Traffic::Client, false, LINK_LINGER_CLIENTS_MS),
        ] {
            let mut demand = Demand::default();
            demand.on_sent(traffic, start);
            assert!(!demand.is_idle(has_unanswered, at(idle_ms - 1)));
            assert!(demand.is_idle(has_unanswered, at(idle_ms)));
            demand.on_heard(at(idle_ms));
            assert!(!demand.is_idle(has_unanswered, at(idle_ms + 1)));
        }
    }
}
