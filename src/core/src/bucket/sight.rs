//! What a bucket's validator has asked to see (`docs/validators.md`).

/// The cluster version from which a validator may see more than the stored bytes.
pub const SIGHT_SINCE: u32 = 8;

/// A plugin chooses it with the extra `validates`. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ValidatorSight {
    /// The bytes that will be stored.
    #[default]
    Stored = 0,
    /// In a typed bucket, the view that the key will have.
    Views = 1,
    /// That, the previous value, the caller and the action, deletes included.
    Writes = 2,
}
