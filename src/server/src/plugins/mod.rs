//! The plugins of the cluster on this node: upload, law check, distribution, calls and shadow runs.
//!
//! The sandbox runs their code; this module decides when, and keeps the results.

pub(crate) mod auditor;
pub(crate) mod conflicts;
pub mod distribution;
pub mod guests;
pub mod law_check;
pub(crate) mod monitor;
pub mod replay;
pub mod shadows;
pub mod uploads;
