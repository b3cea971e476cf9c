//! The Dynamo paper as pure logic: no clock, no randomness, no lock, no input or output, no Wasm.
//!
//! Time and randomness are arguments, timers and user code are values that go out and come back. So one
//! seed replays a whole cluster, and everything in here can be tested without a file or a socket.
//!
//! Invariant: the same inputs in the same order give the same effects in the same order.
#![cfg_attr(
    test,
    allow(
        clippy::disallowed_macros,
        clippy::disallowed_methods,
        clippy::disallowed_types,
        reason = "only the library must be pure"
    )
)]

pub mod bucket;
pub mod causality;
pub mod codec;
pub mod collection;
pub mod coordinator;
pub mod escape;
pub mod health;
pub mod limits;
pub mod machine;
pub mod membership;
pub mod metadata;
pub mod names;
pub mod owned_bytes;
pub mod pem;
pub mod previous_release;
pub mod reconcile;
pub mod repair;
pub mod replica;
pub mod ring;
