//! The protocol in scripted scenarios: causality, membership, repair and plugin versions.
//!
//! Real state machines on storage in memory and on virtual time. Random faults are the subject of `sim`.
//!
//! Invariant: every scenario gives the same result on every run with the same seed.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "these rules are for the library"
)]

mod causality;
mod collections;
mod gossip_bytes;
mod gossip_network;
mod late_reads;
mod membership;
mod repair;
mod scale;
mod scan_pages;
mod trails;
mod versions;
mod zone_placement;
