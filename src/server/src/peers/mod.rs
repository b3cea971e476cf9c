//! The links to the other nodes: certificates, handshake, send queues and frames.
//!
//! Knows nothing of who is a member: `membership` decides which nodes to dial and which messages to accept.
//!
//! Invariant: a request that `links` refused never left the node; one that it accepted is answered, or fails when its stream breaks.

pub mod certificates;
pub mod client;
mod demand;
pub mod forward_drain;
pub mod handshake;
pub mod link;
pub mod links;
pub mod name_claim;
pub mod pacing;
mod pending_requests;
pub mod queue;
