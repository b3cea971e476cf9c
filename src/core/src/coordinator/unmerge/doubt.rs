//! The reasons why repeating a key's merges could bring back what a client removed, or store what nobody judged.
//!
//! A merge hides its inputs from later writes: a client that has read one of them can no longer replace it. A write notes its
//! context if it is merged itself, or stored beside a merge. Those of other writes are not known.
//!
//! Invariant: where it is not known whether a write has replaced an input, it counts as if it had.

use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::replica::record::MergeLogEntry;
use std::collections::BTreeSet;

/// Why a key is left as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    #[error(
        "it was merged several times with common ancestors, and repeating that could undo a removal"
    )]
    Ancestors,
    #[error("a client has replaced one of the merged values since, and that value would come back")]
    Replaced,
    #[error(
        "a delete may have been meant for one of the merged values, and that value would come back"
    )]
    Deleted,
    #[error(
        "a later write may have replaced one of the merged values, which would come back as a sibling"
    )]
    StaleSibling,
    #[error("a wrong merge had expired or deleted its inputs before the key was written again")]
    Ended,
    #[error(
        "the bucket's validator judges outcomes, and has never judged the values that lost the merge"
    )]
    Unjudged,
}

/// The writes behind all versions of a key, as far as its merge log tells them apart.
#[derive(Debug, Default)]
pub struct Writes<'a> {
    /// Those whose contexts are known.
    noted: Vec<&'a Version>,
    /// The merges, and the versions outside any merge, that hold a write whose context is not known. The inputs of one merge cannot
    /// have replaced each other.
    unknown: BTreeSet<Dot>,
    /// There is a delete that is concurrent with a merge.
    has_late_delete: bool,
}

impl<'a> Writes<'a> {
    pub fn new(object: &'a Object, retained: &'a [MergeLogEntry]) -> Self {
        let entry = |dot: Option<Dot>| retained.iter().find(|merge| Some(merge.dot) == dot);
        let mut writes = Self::default();
        let mut seen = BTreeSet::new();
        // Each version with the merge that took it in, and whether there is another merge beside it.
        let mut open = Vec::from_iter(
            object
                .versions()
                .map(|(dot, version)| (Some(dot), version, dot, true)),
        );
        while let Some((dot, version, parent, is_beside_merge)) = open.pop() {
            if dot.is_some_and(|dot| !seen.insert(dot)) {
                continue;
            }
            if let Some(merge) = entry(dot) {
                let is_nested = merge.named_inputs().any(|(dot, _)| entry(dot).is_some());
                let inputs = merge.named_inputs();
                open.extend(inputs.map(|(dot, input)| (dot, input, merge.dot, is_nested)));
            } else if version.has_noted_context() {
                writes.noted.push(version);
            } else {
                writes.unknown.insert(parent);
                writes.has_late_delete |= is_beside_merge && is_clients_delete(version);
            }
        }
        writes
    }

    /// Why the versions with these dots must not be merged again.
    pub fn doubt(&self, inputs: &BTreeSet<Dot>) -> Option<Doubt> {
        let is_replaced = |dot: &Dot| self.noted.iter().any(|write| write.has_seen(*dot));
        if inputs.iter().any(is_replaced) {
            Some(Doubt::Replaced)
        } else {
            self.has_late_delete.then_some(Doubt::Deleted)
        }
    }

    /// Why they must not become siblings either. A resolver that merges would have kept a replaced value too, whereas one that keeps
    /// siblings would not.
    pub fn doubt_of_siblings(&self) -> Option<Doubt> {
        (self.unknown.len() > 1).then_some(Doubt::StaleSibling)
    }
}

fn is_clients_delete(version: &Version) -> bool {
    version.is_tombstone() && version.merged_by.is_none() && !version.is_released()
}
