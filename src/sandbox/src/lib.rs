//! The sandbox: uploaded WebAssembly, from the first byte at the door to the answer of one call.
//!
//! An upload is inspected as bytes (`inspection`), compiled in a process of its own (`compiler`), kept
//! by its digest (`plugin_store`, `library`) and called with fuel and bounds (`guest`) on threads of its own
//! (`workers`). Whether it keeps the laws of merging is tried before it is believed (`laws`). Knows nothing of the
//! network or of storage engines.
//!
//! Invariant: no byte from outside is compiled in this process, and no native code is accepted from
//! outside at all.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests start their own threads")
)]

mod artefact;
pub mod call_log;
pub mod cases;
pub mod compiler;
pub mod engine;
mod features;
pub mod fit;
pub mod fixtures;
pub mod guest;
pub mod inspection;
mod instrument;
pub mod laws;
pub mod library;
pub mod local;
mod offsets;
mod played_saves;
mod plugin_store;
pub mod sample_run;
pub mod script;
mod script_code;
mod script_engine_store;
pub mod stubbing;
mod turns;
pub mod upload_error;
pub mod workers;
