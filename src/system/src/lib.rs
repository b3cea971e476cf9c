//! What the operating system gives this process: files, file descriptors, threads, and time on a processor; and their units.
//!
//! Knows nothing of nodes.
//!
//! Invariant: it depends on no other crate of the workspace.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests start their own threads")
)]

pub mod by_name;
pub mod descriptors;
pub mod exit;
pub mod files;
pub mod opaque;
pub mod platform;
pub mod progress;
pub mod running_time;
pub mod supervisor;
pub mod text;
pub mod units;
