//! What a node shows to Prometheus: the definitions of all metrics, the page, and how long the requests of clients take.
//!
//! What shards, guests, listeners and the engine count themselves is asked of them when a page is made. Serves nobody.
//!
//! Invariant: no bucket, plugin or client makes the labels grow beyond their bounds.

pub mod definitions;
pub mod histogram;
pub mod label;
pub mod page;
pub mod requests;
