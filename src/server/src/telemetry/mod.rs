//! Metrics, traces and the log of a node.
//!
//! Invariant: no request waits for a reader of any of them.

pub mod log;
pub mod metrics;
#[cfg(feature = "otlp")]
pub mod otlp;
pub mod request_span;
pub mod slow_requests;
pub mod traces;

use metrics::histogram::SharedHistogram;
use metrics::requests::Requests;
use slow_requests::SlowRequests;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::Semaphore;

/// What a node measures besides the counters of its shards.
pub struct Instruments {
    pub requests: Requests,
    pub slow_requests: SlowRequests,
    /// Calls that came over a stream of pipelined calls.
    pub pipelined_calls: AtomicU64,
    /// How long syncs of the disk take, in microseconds.
    pub syncs: Arc<SharedHistogram>,
    /// One permit, for the thread that reads files for a page of metrics.
    pub file_reader: Arc<Semaphore>,
}
