//! The other nodes: the connections to them, and the task that keeps the membership (Dynamo 4.8).
//!
//! Invariant: a request that `peers` refused never left the node; one that it accepted is answered, or fails when its
//! stream breaks.

pub mod certificates;
pub mod handshake;
pub mod membership_handle;
pub mod membership_task;
pub mod message_age;
pub mod peer_client;
pub mod peer_connector;
pub(crate) mod peer_filter;
pub mod peers;
pub(crate) mod pending_requests;
pub(crate) mod queue_bytes;
