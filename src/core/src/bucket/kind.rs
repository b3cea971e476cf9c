//! What a bucket's keys hold, which decides how a write changes them. It is fixed when the bucket is created.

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

/// What the resolver of a bucket that merges edits does to each write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DocumentHooks {
    pub upgrades: bool,
    pub finishes: bool,
}
