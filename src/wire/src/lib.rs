//! Protobuf to domain and back, nothing else.
//!
//! Sends nothing and decides nothing. What comes in is bounded and checked here, before anything else sees
//! it (law 11).
//!
//! Invariant: what was sent by this release decodes to what was meant; anything else decodes to an error.

pub mod activation;
mod attestation;
pub mod bucket;
pub mod bucket_update;
pub mod copies;
pub mod feed_cursor;
mod feed_query;
pub mod fingerprints;
pub mod guests;
pub mod inspection;
pub mod key_value;
pub mod keys;
mod objects;
pub mod origin;
pub mod peer;
pub mod pipeline;
pub mod proto;
pub mod put_error;
pub mod repair;
pub mod resolved;
pub mod retry_hint;
pub mod scan;
mod scan_query;
pub mod unmerge;
pub mod upload;
pub mod warning;
pub mod watch;
#[doc(hidden)] // For the crates of this workspace: it gains a field with each option.
pub mod write_options;
