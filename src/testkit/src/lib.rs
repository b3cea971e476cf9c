//! Clusters of real node processes on one machine, with links that can be cut, slowed and stalled.
//!
//! Used by `rejoin dev`, the examples and the tests. Sends no requests itself.
//!
//! Invariant: no node outlives the process that started it.

pub mod links;
pub mod local;
pub mod proxy;
pub mod scratch;
