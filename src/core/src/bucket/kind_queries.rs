//! What the rest of the code asks about a bucket's kind.

use super::Properties;
use super::kind::{BucketKind, DataType};
use rejoin_edits::Layout;
use std::sync::Arc;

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
        self.shared_layout().map(Arc::as_ref)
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
