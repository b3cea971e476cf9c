//! Stores a checkpoint of each partition, and a delta for each later write (invariant 18).
//!
//! A checkpoint is opaque here; `machine::background::checkpoints` fills and restores it.

pub mod delta;
mod describe;
pub mod log;
