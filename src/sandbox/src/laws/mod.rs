//! The law check: whether a resolver keeps what merging in any order, in groups and again takes for granted.
//!
//! Dynamo leaves merging to its clients (4.4, 6); here the code comes from them and runs on the nodes, so it is tried
//! before it is believed. Made cases (`mutation`, `generic`, `search`) are put to the guest (`examiner`) under each
//! `law`, what breaks is made small (`shrinking`) and kept as a file that anybody can replay (`evidence`). `admission` is
//! what an upload and the command line both call. A data type also has its `operations` checked.
//! A resolver may define `equality`, and play clients for `editing` histories; `wrapped` decides how those count.
//! Knows no buckets, no network and no storage.
//!
//! Invariant: the verdict depends on the plugin's bytes, its params, its fuel and the given cases only, so every node
//! and every laptop comes to the same one; what depends on this machine is an error, never a verdict (law 7).

pub mod admission;
pub mod bounds;
pub mod case;
mod check;
mod convergence;
pub mod editing;
mod effort;
mod equality;
pub mod equation;
pub mod evidence;
pub mod examiner;
mod generic;
pub mod law;
mod mutation;
pub mod operations;
pub mod outcome;
pub mod report;
mod rng;
pub mod script_story;
pub mod search;
mod shrinking;
mod trial;
mod wrapped;
pub mod written;
