//! One small machine per client request: get, put, and a forwarded put (Dynamo 4.5, 5).
//!
//! A machine receives replies and timer events, and returns what to do next. The router in `machine` carries it out. Knows
//! nothing of storage, sockets or Wasm.
//!
//! Invariant: every request ends by its deadline (law 12), and one client put makes at most one dot.

pub mod condition;
pub mod durable;
pub mod feed;
pub mod forward;
pub mod get;
pub mod guest_deadline;
pub mod listing;
pub mod merge;
pub mod peer_load;
pub mod put;
pub mod quorum;
pub mod quorum_tracker;
pub mod relay;
pub mod replica_slot;
pub mod request;
pub mod restore;
pub mod scan;
pub mod scope;
pub mod shown;
pub mod token;
pub mod unmerge;
pub mod warning;
