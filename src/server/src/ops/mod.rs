//! What operators ask of a node: status, explanations, repairs, scrubbing, backups and the page of metrics.
//!
//! Serves `rejoin.v1.Cluster` and `rejoin.v1.Backups`. The shards do the repairs; this module starts them and reports on them.

pub mod backups;
pub mod cluster;
mod counters;
pub mod explain;
pub mod metrics;
mod repairs;
pub mod scrub;
