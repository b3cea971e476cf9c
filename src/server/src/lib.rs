//! One node: its configuration, the asynchronous shell around the core, and the gRPC services.
//!
//! Carries events to the pure core and effects away from it. Decides nothing about keys.
//!
//! Invariant: a shard never waits for the disk, a peer or a guest; each result comes back to it as an event.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests start their own threads")
)]

pub mod admission;
pub mod buckets;
pub mod config;
pub mod conflicts;
pub mod gateway;
pub mod kv;
pub mod membership;
pub mod node;
pub mod ops;
pub mod peers;
pub mod plugins;
pub mod reason;
pub mod runtime;
pub mod server;
pub mod shard;
pub mod status;
pub mod telemetry;
