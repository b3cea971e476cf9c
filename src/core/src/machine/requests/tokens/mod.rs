//! Carries out the protocol of `coordinator::put::tokens` for the writes that this shard coordinates.

pub mod sending;
pub mod undecided;
