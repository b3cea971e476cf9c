//! The background work that makes replicas converge (Dynamo 4.6 to 4.9, 6.5).
//!
//! Failure detection; hinted handoff; hash trees and exchanges between owners; transfers to new ones. Plans and compares; the
//! machine sends, reads and writes. Knows nothing of single requests.
//!
//! Invariant: comparing equal replicas moves no record and writes nothing (law 6).

pub mod admission;
pub mod backfill;
pub mod contacts;
pub mod detector;
pub mod difference;
pub mod exchange;
pub mod hash_tree;
pub mod hash_trees;
pub mod health_reports;
pub mod hint_inflow;
pub mod hints;
pub mod inquiry;
pub mod key_ranges;
pub mod link_lane;
pub mod link_pieces;
pub mod link_window;
pub mod misplaced;
mod partition_sums;
pub mod proof;
pub mod schedule;
pub mod settings;
pub mod silences;
pub mod tombstone_gc;
pub mod transfer;
pub mod zone_lag;
