//! Stops asking a plugin that keeps failing, for a while, so that it costs its bucket no time.
//!
//! Is told what time it is. Counts only what is the plugin's own fault.
//!
//! Invariant: while it is open nobody is let through but, after the rest, one at a time.

use rejoin_core::limits::{BREAKER_FAILURES, BREAKER_REST_MS};

/// The breaker of one plugin, for one key or for a whole bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Breaker {
    /// Everybody is let through; so many failed in a row.
    Closed { failures: u32 },
    /// Nobody is, until then.
    Open { until_ms: u64 },
    /// The question of this number is on its way since then, and decides.
    Trial { since_ms: u64, question: u64 },
}

impl Default for Breaker {
    fn default() -> Self {
        Self::Closed { failures: 0 }
    }
}

impl Breaker {
    /// Lets the question of a number through, or says for how many milliseconds none is. No two questions have one number.
    pub fn admit(&mut self, now_ms: u64, question: u64) -> Result<(), u64> {
        match *self {
            Self::Closed { .. } => Ok(()),
            Self::Open { until_ms } if now_ms < until_ms => Err(until_ms - now_ms),
            // A trial of which nothing was heard for so long was lost.
            Self::Trial { since_ms, .. } if now_ms < since_ms + BREAKER_REST_MS => {
                Err(since_ms + BREAKER_REST_MS - now_ms)
            }
            Self::Open { .. } | Self::Trial { .. } => {
                *self = Self::Trial {
                    since_ms: now_ms,
                    question,
                };
                Ok(())
            }
        }
    }

    pub fn on_success(&mut self, question: u64) {
        if self.is_decided_by(question) {
            *self = Self::default();
        }
    }

    /// While it is closed every question counts, and a trial is decided by its own question. What was let through before
    /// it opened decides nothing.
    fn is_decided_by(&self, question: u64) -> bool {
        match self {
            Self::Closed { .. } => true,
            Self::Open { .. } => false,
            Self::Trial {
                question: tried, ..
            } => *tried == question,
        }
    }

    pub fn on_failure(&mut self, now_ms: u64, question: u64) {
        if !self.is_decided_by(question) {
            return;
        }
        let until_ms = now_ms + BREAKER_REST_MS;
        *self = match *self {
            Self::Closed { failures } if failures + 1 < BREAKER_FAILURES => Self::Closed {
                failures: failures + 1,
            },
            Self::Closed { .. } | Self::Open { .. } | Self::Trial { .. } => Self::Open { until_ms },
        };
    }

    /// The question was not put after all, or its failure is this node's: the next one may try.
    pub fn on_nothing(&mut self, now_ms: u64, question: u64) {
        if matches!(self, Self::Trial { .. }) && self.is_decided_by(question) {
            *self = Self::Open { until_ms: now_ms };
        }
    }

    /// In a word, for people and metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Closed { .. } => "closed",
            Self::Open { .. } => "open",
            Self::Trial { .. } => "half-open",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn opened_at(now_ms: u64) -> Breaker {
        let mut breaker = Breaker::default();
        for _ in 0..BREAKER_FAILURES {
            assert_eq!(breaker.admit(now_ms, 1), Ok(()));
            breaker.on_failure(now_ms, 1);
        }
        breaker
    }

    #[test]
    fn a_breaker_opens_after_five_failures_in_a_row_for_thirty_seconds() {
        let mut breaker = opened_at(1_000);
        assert_eq!(breaker.admit(1_001, 1), Err(BREAKER_REST_MS - 1));
        assert_eq!(breaker.admit(1_000 + BREAKER_REST_MS - 1, 1), Err(1));
        assert_eq!(breaker.admit(1_000 + BREAKER_REST_MS, 1), Ok(()));
    }

    #[test]
    fn a_success_in_between_keeps_it_closed() {
        let mut breaker = Breaker::default();
        for _ in 0..10 {
            for _ in 1..BREAKER_FAILURES {
                breaker.on_failure(0, 1);
            }
            breaker.on_success(1);
        }
        assert_eq!(breaker, Breaker::default());
    }

    #[test]
    fn after_the_rest_one_trial_decides() {
        let later = BREAKER_REST_MS;
        let mut breaker = opened_at(0);
        assert_eq!(breaker.admit(later, 1), Ok(()));
        assert!(breaker.admit(later, 1).is_err(), "one at a time");
        breaker.on_failure(later + 5, 1);
        assert_eq!(breaker.admit(later + 6, 1), Err(BREAKER_REST_MS - 1));
        assert_eq!(breaker.admit(later + 5 + BREAKER_REST_MS, 1), Ok(()));
        breaker.on_success(1);
        assert_eq!(breaker, Breaker::default());
    }

    #[test]
    fn what_was_let_in_before_decides_no_trial_of_another_question() {
        let later = BREAKER_REST_MS;
        let mut breaker = opened_at(0);
        breaker.on_success(7);
        assert!(breaker.admit(1, 8).is_err(), "it rests");
        assert_eq!(breaker.admit(later, 9), Ok(()));
        breaker.on_nothing(later, 7);
        assert!(breaker.admit(later, 10).is_err(), "one at a time");
        breaker.on_success(7);
        assert!(breaker.admit(later, 10).is_err(), "one at a time");
        breaker.on_failure(later, 7);
        breaker.on_success(9);
        assert_eq!(breaker, Breaker::default(), "the trial decides");
    }

    #[test]
    fn a_trial_that_came_to_nothing_leaves_the_next_one_to_try() {
        let mut breaker = opened_at(0);
        assert_eq!(breaker.admit(BREAKER_REST_MS, 1), Ok(()));
        breaker.on_nothing(BREAKER_REST_MS + 1, 1);
        assert_eq!(breaker.admit(BREAKER_REST_MS + 1, 1), Ok(()));
        // And one that was lost altogether is not waited for.
        assert_eq!(breaker.admit(2 * BREAKER_REST_MS + 1, 1), Ok(()));
    }
}
