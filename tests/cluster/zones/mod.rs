//! Buckets with replicas per zone, on real processes.

mod changes;
mod outages;
mod requests;
mod settings;
pub mod zoned;
