//! The gRPC services for clients and operators: translate, call the node, translate back.
//!
//! Decides nothing about keys.
//!
//! Invariant: a request that is refused here has changed nothing.

pub mod backups;
pub mod buckets;
pub mod cluster;
mod counters;
pub mod inbox;
pub mod key_pages;
pub mod kv;
pub mod listeners;
mod lookup;
pub mod metrics;
pub mod plugins;
