//! How many bytes a stream to one address may carry.
//!
//! A proxy counts a whole stream as one request body, and cuts it off at its limit with the calls in flight. So the limit is found
//! with trial streams, which carry only padding. Does no I/O.
//!
//! Invariant: the allowance is never more than a trial stream has carried to the node.

use rejoin_wire::proto::v1::PipelineCallsRequest;
use std::time::{Duration, Instant};

/// One message of padding, and the first allowance: small, because every client that pipelines sends it.
const PADDING_BYTES: u64 = 16_000;
/// Four trials reach a node's own limit.
const GROWTH: u64 = 4;
/// A proxy logs each trial that it cuts off, and its limit rarely changes.
const RETRY_AFTER: Duration = Duration::from_secs(300);

/// Starts at nothing, and grows while streams use it up.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Allowance {
    proven_bytes: u64,
    wanted_bytes: u64,
    retry_at: Option<Instant>,
}

impl Allowance {
    pub fn proven_bytes(&self) -> u64 {
        self.proven_bytes
    }

    pub fn on_used_up(&mut self, stream_bytes_max: u64) {
        self.wanted_bytes = (GROWTH * self.proven_bytes).min(stream_bytes_max);
    }

    /// The messages of padding in the next trial, if one is due.
    pub fn due_trial(&self) -> Option<u64> {
        let wanted_bytes = self.wanted_bytes.max(PADDING_BYTES);
        let may_retry = self.retry_at.is_none_or(|at| at <= Instant::now());
        (wanted_bytes > self.proven_bytes && may_retry)
            .then(|| wanted_bytes.div_ceil(PADDING_BYTES))
    }

    pub fn on_trial(&mut self, messages: u64, is_carried: bool) {
        if is_carried {
            self.proven_bytes = messages * PADDING_BYTES;
        } else {
            self.retry_at = Some(Instant::now() + RETRY_AFTER);
        }
    }
}

/// A node ignores the cancellation of a call that it does not know. This id takes ten bytes.
pub(super) fn padding() -> PipelineCallsRequest {
    PipelineCallsRequest {
        calls: Vec::new(),
        cancel: vec![u64::MAX; PADDING_BYTES as usize / 10],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    /// The allowance of a client that fills every stream, and the number of its trials.
    fn behind_body_limit(limit_bytes: u64) -> (u64, usize) {
        let mut allowance = Allowance::default();
        let mut trials = 0;
        for _ in 0..10 {
            if let Some(messages) = allowance.due_trial() {
                let body_bytes = messages * padding().encoded_len() as u64;
                allowance.on_trial(messages, body_bytes <= limit_bytes);
                assert!(allowance.proven_bytes() <= body_bytes);
                trials += 1;
            }
            allowance.on_used_up(1_000_000);
        }
        (allowance.proven_bytes(), trials)
    }

    #[test]
    fn allowance_grows_only_as_far_as_trials_are_carried() {
        assert_eq!(behind_body_limit(8_192), (0, 1));
        assert_eq!(behind_body_limit(102_400), (64_000, 3));
        assert_eq!(behind_body_limit(1_048_576), (1_008_000, 4));
    }
}
