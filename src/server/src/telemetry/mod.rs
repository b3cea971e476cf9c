//! Metrics, traces and the log of a node.
//!
//! Invariant: no request waits for a reader of any of them.

pub mod log;
pub mod metrics;
pub mod traces;
