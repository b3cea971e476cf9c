//! What the rest of the code asks about a bucket's kind.

use super::kind::{BucketKind, DataType};
use super::{Policy, Properties};
use rejoin_edits::Layout;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

impl Properties {
    pub fn data_type(&self) -> Option<&DataType> {
        match &self.kind {
            BucketKind::Typed(data_type) => Some(data_type),
            BucketKind::Values | BucketKind::Edits(_) => None,
        }
    }

    pub fn shared_layout(&self) -> Option<&Arc<Layout>> {
        match &self.kind {
            BucketKind::Edits(layout) => Some(layout),
            BucketKind::Values | BucketKind::Typed(_) => None,
        }
    }

    pub fn layout(&self) -> Option<&Layout> {
        static LAST_WRITE: Layout = Layout::LastWrite;
        self.shared_layout().map(|declared| match &**declared {
            Layout::Latest if self.policy == Policy::LastWriteWins => &LAST_WRITE,
            declared => declared,
        })
    }

    /// Names whatever decides between the concurrent values of a field. None while the resolver is not to be used.
    pub fn choosing_rule(&self) -> Option<u64> {
        if self.paused().is_some() || self.activation.has_broken_law {
            return None;
        }
        Some(match &self.policy {
            Policy::Siblings => 0,
            Policy::LastWriteWins => 1,
            Policy::Resolver(binding) => {
                xxh3_64_with_seed(&binding.params, xxh3_64(&binding.digest.0))
            }
        })
    }

    /// The name of something in its rule that makes each save a three-way merge, in the order of a vote.
    pub fn ordered_rule(&self) -> Option<&'static str> {
        (self.layout()?.ordered_rule())
            .or(self.hooks.finishes.then_some("finish"))
            .or(self.hooks.upgrades.then_some("upgrade"))
    }

    pub fn is_typed(&self) -> bool {
        self.data_type().is_some()
    }

    pub fn is_exact(&self) -> bool {
        self.data_type().is_some_and(|data_type| data_type.is_exact)
    }

    pub fn merges_edits(&self) -> bool {
        self.layout().is_some()
    }

    /// Whether the versions of a key are parts of one state, which each write reads and stores again.
    pub fn has_one_state(&self) -> bool {
        self.kind != BucketKind::Values
    }
}
