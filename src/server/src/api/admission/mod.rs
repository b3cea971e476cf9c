//! What a connection and its requests pass before a service sees them: handshake, limits and the byte budget.
//!
//! Invariant: a request that is refused here has changed nothing.

pub(crate) mod acceptor;
pub(crate) mod budget;
pub(crate) mod connection;
pub(crate) mod connection_limit;
pub(crate) mod request_limit;
pub(crate) mod shutdown;
