//! Logs and counts the gets, puts and deletes that took longer than a threshold.
//!
//! Logs no keys: they are the users' data. The request id in the span leads to the client's own log.
//!
//! Invariant: every slow request is counted, and an overloaded node logs only a few lines a second.

use super::metrics::label::{Label, Operation, RequestOutcome};
use super::request_span;
use rejoin_core::names::BucketId;
use rejoin_security::rate_limit::RateLimit;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Enough to see what slow requests have in common.
const LINES_PER_SECOND_MAX: u32 = 10;

/// The slow-request log of a node.
#[derive(Debug)]
pub struct SlowRequests {
    /// Zero: no request is slow.
    threshold: Duration,
    lines: RateLimit,
    count: AtomicU64,
}

impl SlowRequests {
    pub fn new(threshold: Duration) -> Self {
        Self {
            threshold,
            lines: RateLimit::of(LINES_PER_SECOND_MAX),
            count: AtomicU64::new(0),
        }
    }

    /// Looks at an answered request. `bucket` is `None` if there is no such bucket.
    pub fn on_request(
        &self,
        bucket: Option<&BucketId>,
        operation: Operation,
        outcome: RequestOutcome,
        taken: Duration,
    ) {
        if self.threshold.is_zero() || taken < self.threshold {
            return;
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        if let Some(unlisted) = self.lines.take() {
            let _request = request_span::current().entered();
            tracing::warn!(
                bucket = Label::bucket(bucket.map(BucketId::stored)).value(),
                operation = Label::operation(operation).value(),
                outcome = Label::outcome(outcome).value(),
                ms = taken.as_millis() as u64,
                unlisted,
                "a slow request"
            );
        }
    }

    /// Slow requests since the node was started.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
