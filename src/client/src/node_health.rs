//! What a client thinks of one node: whether it doubts it, and when it may probe it.
//!
//! Sends nothing, and reads no clock.
//!
//! Invariant: only an answer ends a doubt, so no request is spent on finding out whether a node is back.

use rejoin_core::limits::pipeline::CLIENT_ALIVE_MS;
use rejoin_core::limits::{CLIENT_AVOID_MS, CLIENT_AVOID_MS_MAX};
use std::time::{Duration, Instant};

/// Why a node is doubted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DoubtCause {
    Late,
    /// Its connection has failed, or it lacks a quorum.
    Failed,
}

#[derive(Debug, Default)]
pub struct NodeHealth {
    doubted_since: Option<Instant>,
    /// When the next probe may start; none while one runs.
    probe_at: Option<Instant>,
    /// The doubts and failed probes since the node last answered a request. A node that is cut off answers probes.
    setbacks: u32,
    /// The last answer, unless a doubt has followed it.
    answered_at: Option<Instant>,
    /// A node of another cluster has answered since the last answer of one of ours.
    pub is_foreign: bool,
}

impl NodeHealth {
    pub fn doubted_since(&self) -> Option<Instant> {
        self.doubted_since
    }

    /// Whether the node has answered recently.
    pub fn is_alive(&self, now: Instant) -> bool {
        let limit = Duration::from_millis(CLIENT_ALIVE_MS);
        self.answered_at
            .is_some_and(|at| now.saturating_duration_since(at) < limit)
    }

    /// The node has answered a request, even if with a refusal.
    pub fn on_answer(&mut self, now: Instant) {
        *self = Self::default();
        self.answered_at = Some(now);
    }

    pub fn on_probe_answered(&mut self, now: Instant) {
        self.doubted_since = None;
        self.probe_at = None;
        self.answered_at = Some(now);
    }

    /// `jitter` is a random number from 0 to 1. Many requests meet the same fault, so only the first counts.
    pub fn on_doubt(&mut self, cause: DoubtCause, now: Instant, jitter: f64) {
        if self.doubted_since.is_none() {
            self.doubted_since = Some(now);
            self.answered_at = None;
            if cause == DoubtCause::Failed {
                self.setbacks = self.setbacks.max(1);
            }
            self.put_off_probe(now, jitter);
        }
    }

    /// Whether a probe in the background is due. If so, the caller must report how it ends.
    pub fn take_probe(&mut self, now: Instant) -> bool {
        self.probe_at.take_if(|at| *at <= now).is_some()
    }

    pub fn on_probe_ended(&mut self, now: Instant, jitter: f64) {
        if self.doubted_since.is_some() && self.probe_at.is_none() {
            self.put_off_probe(now, jitter);
        }
    }

    fn put_off_probe(&mut self, now: Instant, jitter: f64) {
        let longest_ms = self.setbacks.checked_sub(1).map_or(0, |doublings| {
            (CLIENT_AVOID_MS << doublings.min(16)).min(CLIENT_AVOID_MS_MAX)
        });
        self.probe_at = Some(now + Duration::from_millis(longest_ms).mul_f64(0.5 + 0.5 * jitter));
        self.setbacks = self.setbacks.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds until a probe is due.
    fn probe(health: &mut NodeHealth, now: Instant) -> u64 {
        let is_due = |seconds: &u64| health.take_probe(now + Duration::from_secs(*seconds));
        (0..100).find(is_due).expect("a probe")
    }

    #[test]
    fn silent_node_is_probed_at_once_and_then_ever_less_often() {
        let (mut health, now) = (NodeHealth::default(), Instant::now());
        (0..48).for_each(|_| health.on_doubt(DoubtCause::Late, now, 1.0));
        for pause in [0, 1, 2, 4, 8, 16, 16] {
            assert_eq!(probe(&mut health, now), pause);
            assert!(!health.take_probe(now + Duration::from_secs(99)));
            health.on_probe_ended(now, 1.0);
            assert_eq!(health.doubted_since(), Some(now));
        }
        health.on_answer(now);
        assert!(health.is_alive(now) && health.doubted_since().is_none());
        health.on_doubt(DoubtCause::Failed, now, 1.0);
        assert_eq!(probe(&mut health, now), 1);
    }

    #[test]
    fn node_that_answers_only_probes_is_avoided_ever_longer() {
        let (mut health, now) = (NodeHealth::default(), Instant::now());
        for pause in [0, 1, 2, 4] {
            health.on_doubt(DoubtCause::Late, now, 1.0);
            assert!(!health.is_alive(now));
            assert_eq!(probe(&mut health, now), pause);
            health.on_probe_answered(now);
            health.on_probe_ended(now, 1.0);
            assert_eq!(health.doubted_since(), None);
        }
    }
}
