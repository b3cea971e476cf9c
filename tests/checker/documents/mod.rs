//! Clients of a bucket that merges edits, and the log of what they were told. `edits` judges the documents in it.
//!
//! Invariant: a context says only which saves a read has covered. What a writer knows after a reply without a document is worked out here.

mod controls;
pub mod log;
pub mod setting;
mod verdict;
pub mod writer;

pub use verdict::Anomaly;
