//! A client's write before and after it gets its dot.

use super::record::{MergeLogEntry, Provenance};
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::lives::LifeStep;
use crate::causality::object::Object;
use crate::causality::ordinals::VoteOrder;
use crate::causality::trail::RequestTag;
use crate::causality::version::Version;
use bytes::Bytes;

/// A coordinated write as stored in the local copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coordinated {
    pub dot: Dot,
    pub object: Object,
    /// The merge log entries, for the other replicas.
    pub replaced: Vec<MergeLogEntry>,
}

/// A version that is ready for its dot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingWrite {
    /// Covers what the client has seen and what a merge took in.
    pub context: Context,
    pub version: Version,
    pub merge: Option<MergeInputs>,
    /// The requests that get a receipt.
    pub requests: Vec<RequestTag>,
    /// From `ReplicaStore::reserve_dot`, if the value is valid only under that dot.
    pub reserved: Option<Dot>,
    /// The other parts of a state that is too large for one value. They become siblings under the next dots.
    pub parts: Vec<Bytes>,
    /// Set by an unmerge: what the version stands in for.
    pub originals: Vec<Dot>,
    /// The further versions of an unmerge. Those with the same originals are next to each other.
    pub further: Vec<StandIn>,
    /// Expired siblings may still belong to the key, as in a bucket with a type.
    pub keeps_expired: bool,
    /// Set for a guarded write, which gets the next number in this order.
    pub order: Option<VoteOrder>,
    /// Set in a bucket with a type, with the object that the write was made from. A delete that has arrived since must still beat it.
    pub life: Option<(LifeStep, Object)>,
}

/// A version that an unmerge stores (`causality::stand_in`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StandIn {
    pub version: Version,
    pub merge: Option<MergeInputs>,
    pub originals: Vec<Dot>,
}

impl PendingWrite {
    pub fn new(context: Context, version: Version) -> Self {
        Self {
            context,
            version,
            merge: None,
            requests: Vec::new(),
            reserved: None,
            parts: Vec::new(),
            originals: Vec::new(),
            further: Vec::new(),
            keeps_expired: false,
            order: None,
            life: None,
        }
    }
}

/// What a merge on put took in, before its dot is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeInputs {
    pub merged_by: Option<crate::names::Digest>,
    pub merged_at_ms: u64,
    pub inputs: Vec<Version>,
    pub provenance: Option<Provenance>,
}

impl MergeInputs {
    pub(super) fn into_entry(self, dot: Dot) -> MergeLogEntry {
        MergeLogEntry {
            dot,
            merged_by: self.merged_by,
            merged_at_ms: self.merged_at_ms,
            inputs: self.inputs,
            provenance: self.provenance,
        }
    }
}

/// The open offers under one actor.
#[derive(Debug, Default)]
pub(super) struct OfferedDots {
    pub open: usize,
    pub last_counter: u64,
}
