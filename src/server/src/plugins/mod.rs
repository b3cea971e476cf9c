//! The plugins of the cluster on this node: upload, law check, distribution, the checks of a binding, calls, shadow runs
//! and undoing bad merges.
//!
//! The sandbox runs their code; this module decides when, and keeps the results.

pub(crate) mod activation;
pub(crate) mod auditor;
pub mod binding;
pub mod binding_warnings;
pub mod distribution;
pub(crate) mod download;
mod edits_choice;
pub(crate) mod guarding;
pub mod guests;
pub mod host;
pub mod law_check;
mod layout;
pub(crate) mod loading;
pub mod merging;
pub(crate) mod monitor;
pub mod params;
mod role_params;
pub mod shadow;
pub mod shipped;
pub mod stage;
mod stored_sample;
pub(crate) mod transfer;
mod typing;
pub(crate) mod unmerge;
pub(crate) mod upgrades;
pub mod upload;
