//! What the connections of a listener may hold: a slot each, and bytes of requests and responses.
//!
//! Only counts; `api::admission` applies the counts to sockets and requests.

pub mod budget;
pub mod slots;
