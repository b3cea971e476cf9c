//! Cluster membership and its changes (Dynamo 4.8, 4.9): one machine per node, beside its shards.
//!
//! Reconciles the catalogs of the nodes by gossip, plans and commits membership changes, and follows the policies. Like the
//! shards it receives time and messages, and returns effects.
//!
//! Invariant: every membership action of a node follows from its catalog; there is no leader.

pub mod blockers;
mod commit;
mod context;
pub mod copies;
mod departures;
pub mod difference;
mod failures;
pub mod founding;
pub mod gossip;
mod heard;
mod introduction;
mod joining;
pub mod memo;
mod merging;
pub mod mesh;
pub mod node;
mod node_set;
mod open_departures;
pub mod opinions;
pub mod overlay;
pub mod plan;
pub mod policy;
mod progress;
mod proposals;
mod pulls;
mod refill;
pub mod rollback;
mod rounds;
pub mod snapshot;
mod watch;
pub mod zone_rules;
