//! The asynchronous shell of one node: shards, disk, peers, plugins, and nothing of the protocol.
//!
//! Carries events to the pure core and effects away from it. Holds the few locks that there are.
//!
//! Invariant: a shard never waits for the disk, a peer or a guest; whatever it waits for comes as an event.

mod access_file;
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
