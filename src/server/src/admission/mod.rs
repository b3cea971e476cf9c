//! What a connection and its requests pass before a service sees them.
//!
//! A connection passes `distribution` (a slot, a thread) and `acceptor` (the handshake). Each of its requests passes `step` before
//! a byte of its body is read, and `authorization` when it is decoded and its bucket is known. Knows nothing of what a service does.
//!
//! Invariant: a request that is refused here has changed nothing. No service is served without authorization, and the audit line
//! of an administrator's action is on the disk before the action begins.

mod accept_queue;
pub(crate) mod acceptor;
pub(crate) mod audit_hook;
pub mod authentication;
pub mod authorization;
pub mod budget;
mod coalescing;
pub(crate) mod connection;
pub(crate) mod connection_limit;
mod copies;
pub mod deadline;
pub(crate) mod distribution;
pub(crate) mod issuer_keys;
pub(crate) mod large_saves;
pub(crate) mod origin;
pub mod pauses;
pub mod permission;
mod read_turn;
pub(crate) mod request_limit;
pub mod request_scope;
pub(crate) mod request_trace;
pub mod rules;
pub(crate) mod shutdown;
pub mod slots;
pub(crate) mod step;
pub mod user_request;
