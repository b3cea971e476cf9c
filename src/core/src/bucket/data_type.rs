//! The data type of a bucket, as its properties name it.
//!
//! Data only; `fixed` encodes it.

/// The data type of a bucket. The bucket's resolver is the plugin that defines it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataType {
    /// The name of that plugin.
    pub name: String,
    /// Whether each operation has its request id as actor, so that any retry counts once.
    pub is_exact: bool,
}
