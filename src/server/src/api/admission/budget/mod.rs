//! Keeps unread responses and incoming requests from filling the node's memory.
//!
//! `layer` wraps all services of a listener: it refuses a request whose connection has too many unread bytes, and reserves the
//! bytes of each response. `chunked_body` is the outgoing response, `stall_timeout` closes a connection that reads nothing,
//! `request_body` is the incoming request, and `metrics` reports the state. `connections::budget` defines the limits.
//!
//! Invariant: every byte of a response is reserved from when it is produced until HTTP/2 drops it.

mod chunked_body;
pub mod layer;
pub mod metrics;
mod request_body;
pub mod stall_timeout;
