//! What operators ask of a node: status, explanations, repairs, scrubbing, backups, probes and the page of metrics.
//!
//! Serves `rejoin.v1.Cluster` and `rejoin.v1.Backups`. The shards do the repairs; this module starts them and reports on them.

mod backup_journals;
pub mod backups;
pub mod cluster;
mod counters;
pub mod explain;
mod explain_fields;
mod files;
pub mod metrics;
pub mod probes;
mod repairs;
mod restore_window;
pub mod scrub;
