//! Keeps answers that nobody reads, and requests on their way in, from filling the node.
//!
//! `layer` stands around all services of a listener: it turns a request away whose connection leaves too much unread,
//! and charges what it answers with. `chunked_body` is the answer on its way out, `stall_timeout` closes a connection that takes
//! nothing, `request_body` is a request on its way in, `metrics` tells how it stands. What is too much is for `connections::budget` to say.
//!
//! Invariant: every byte of an answer is charged from the moment it is made until HTTP/2 has let go of it.

mod chunked_body;
pub mod layer;
pub mod metrics;
mod request_body;
pub mod stall_timeout;
