//! A list of siblings that the laws are tried on, and where it comes from.
//!
//! Invariant: siblings are values, at least one, never deletes.

use super::bounds::CASE_SIBLINGS_MAX;
use super::examiner::Frame;
use bytes::Bytes;
use rejoin_core::causality::ancestry::common_ancestor;
use rejoin_core::causality::version::Version;

/// Where a case comes from. The author answers for his own samples: failing on one of them refuses the plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaseOrigin {
    /// The author's sample of this place.
    Sample(usize),
    /// Siblings that stand in the bucket.
    Live,
    /// Made of a sample.
    Mutated,
    /// Made by us.
    Generic,
    /// Found by the search.
    Generated,
    /// States that operations of a data type lead to.
    Reached,
    /// Made by the plugin's editor, as its clients would.
    Edited,
}

/// One list of siblings, with what else the plugin is handed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Case {
    pub origin: CaseOrigin,
    pub key: Bytes,
    pub params: Bytes,
    pub siblings: Vec<Version>,
    /// For a three-way resolver: the same in every call of the case.
    pub ancestor: Option<Bytes>,
}

impl Case {
    /// None if there is nothing to try: deletes are not handed to resolvers.
    pub fn new(
        origin: CaseOrigin,
        key: Bytes,
        params: Bytes,
        siblings: Vec<Version>,
    ) -> Option<Self> {
        let ancestor = common_ancestor(&siblings).cloned();
        let siblings = siblings.into_iter();
        let siblings = siblings.filter(|sibling| !sibling.is_tombstone());
        // What a resolver is not shown must not make two lists differ.
        let siblings = siblings.map(|sibling| Version {
            merged_by: None,
            expires_at_ms: None,
            lineage: None,
            trail: None,
            ..sibling
        });
        let siblings: Vec<Version> = siblings.take(CASE_SIBLINGS_MAX).collect();
        let case = Self {
            origin,
            key,
            params,
            siblings,
            ancestor,
        };
        (!case.siblings.is_empty()).then_some(case)
    }

    /// The same case as a three-way merge in which one sibling is unchanged.
    pub fn descending_from(&self, index: usize) -> Self {
        let origin = match self.origin {
            CaseOrigin::Sample(_) => CaseOrigin::Mutated,
            origin => origin,
        };
        Self {
            origin,
            ancestor: self.siblings[index % self.siblings.len()].bytes().cloned(),
            ..self.clone()
        }
    }

    pub fn frame(&self) -> Frame {
        Frame {
            key: self.key.clone(),
            params: self.params.clone(),
            ancestor: self.ancestor.clone(),
        }
    }
}

impl std::fmt::Display for CaseOrigin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Sample(place) => write!(f, "sample {}", place + 1),
            Self::Live => f.write_str("siblings of the bucket"),
            Self::Mutated => f.write_str("a changed sample"),
            Self::Generated => f.write_str("a generated case"),
            Self::Reached => f.write_str("states that its operations lead to"),
            Self::Edited => f.write_str("a real editing history"),
            Self::Generic => f.write_str("a built-in case"),
        }
    }
}
