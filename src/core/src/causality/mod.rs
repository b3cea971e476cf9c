//! Which version follows which: dotted version vector sets with server-side actors (Dynamo 4.4).
//!
//! Knows nothing of time, nodes or storage. See `docs/design.md#causality` for why actors are
//! not nodes.
//!
//! Invariant: a dot names one value for the whole life of the cluster (law 4).

pub mod ancestry;
pub mod context;
pub mod document;
pub mod dot;
pub mod kept_receipt;
pub mod lifetime;
pub mod lineage;
pub mod lives;
pub mod lost_changes;
pub mod marks;
pub mod notes;
pub mod object;
pub mod ordinals;
pub mod shown_documents;
pub mod stamps;
mod stand_in;
pub mod trail;
pub mod version;
