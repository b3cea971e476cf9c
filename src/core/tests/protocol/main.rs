//! The protocol in scripted scenarios: causality, membership, repair and plugin versions.
//!
//! Real state machines on storage in memory and on virtual time. Random faults are the subject of `sim`.
//!
//! Invariant: every scenario gives the same result on every run with the same seed.

mod causality;
mod membership;
mod memory;
mod repair;
mod versions;
