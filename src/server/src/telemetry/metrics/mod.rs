//! What a node shows to Prometheus: the definitions of all metrics, the page, and how long the requests of clients take.
//!
//! Shards, guests, listeners and the engine keep their own counters, which are read when a page is built. Serves no requests.
//!
//! Invariant: no bucket, plugin or client makes the labels grow beyond their bounds.

pub mod definitions;
pub mod histogram;
pub mod label;
pub mod page;
pub mod process;
pub mod requests;
