//! Clients that get a list, change it and save it, under a rule that is written as a script.
//!
//! The model knows the clients' writes and replies, and nothing else. It has no dots, and no place for a write that the cluster makes
//! by itself.
//!
//! Invariant: a list names the saves that its author's context covers, so the model can tell which saves are still standing.

mod controls;
pub mod editor;
pub mod history;
pub mod rules;
pub mod setting;
