//! What a bucket's keys hold, which decides how a write changes them. It is fixed when the bucket is created, and `fixed` encodes it.

use super::Properties;
use rejoin_edits::Layout;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum BucketKind {
    /// Opaque values. Concurrent ones are siblings, which the bucket's policy may merge.
    #[default]
    Values,
    /// JSON documents whose concurrent edits merge, split as the bucket's resolver declares.
    Edits(Arc<Layout>),
    /// States of a data type, which operations change. The bucket's resolver is the plugin that defines it.
    Typed(DataType),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataType {
    /// The name of its plugin.
    pub name: String,
    /// Whether each operation has its request id as actor, so that any retry counts once.
    pub is_exact: bool,
}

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
