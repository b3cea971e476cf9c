//! The node as a whole: starts and stops its parts, serves its peers, and offers the operations that `api` calls.
//!
//! Knows nothing of clients and their connections.

pub mod backups;
mod binding;
mod bootstrap;
mod disk;
pub mod explain;
pub mod keys;
pub mod peer_server;
pub mod readiness;
pub mod repairs;
pub mod server;
pub mod stage;
mod suspects;
mod unmerge;
