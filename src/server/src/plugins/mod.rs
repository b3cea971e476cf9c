//! The plugins of the cluster on this node, and `rejoin.v1.Plugins`: upload, law check, distribution, activation, calls, shadow runs
//! and undoing bad merges.
//!
//! The sandbox runs their code; this module decides when, and keeps the results.

mod activation;
pub(crate) mod auditor;
pub mod binding;
mod binding_warnings;
pub mod distribution;
mod download;
pub mod edits_choice;
pub(crate) mod guarding;
pub mod guests;
pub mod host;
pub mod law_check;
pub mod layout;
pub(crate) mod loading;
pub mod merging;
pub(crate) mod monitor;
pub mod params;
mod readability;
mod refusal_trial;
mod role_params;
pub mod service;
pub mod shadow;
pub mod shipped;
pub mod stage;
mod stored_sample;
pub(crate) mod transfer;
mod typing;
pub(crate) mod unmerge;
pub(crate) mod upgrader;
pub(crate) mod upgrades;
pub mod upload;
