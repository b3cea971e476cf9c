//! Nodes that join, leave, fail and are repaired.

pub mod cluster_init;
pub mod failures;
pub mod handoff;
pub mod members;
pub mod names;
pub mod obstacles;
pub mod planned_stops;
pub mod reaping;
pub mod repairing;
pub mod replacing;
pub mod resting_links;
pub mod returning;
pub mod sick_nodes;
pub mod slips;
pub mod upgrading;
