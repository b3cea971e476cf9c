//! What a bucket's validator has asked to see (`docs/validators.md`).

use super::{Properties, ValidatorMode};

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

impl Properties {
    /// Whether the validator is shown views instead of states.
    pub fn sees_views(&self) -> bool {
        self.validator.is_some()
            && self.data_type.is_some()
            && self.validator_sight != ValidatorSight::Stored
    }

    /// Whether the validator is shown whole writes.
    pub fn sees_writes(&self) -> bool {
        self.validator.is_some() && self.validator_sight == ValidatorSight::Writes
    }

    /// Whether a write fails unless R primaries tell the key's previous value: the one exception to invariant 2 that a bucket can choose.
    pub fn needs_previous(&self) -> bool {
        self.sees_writes() && self.validator_mode == ValidatorMode::Enforce
    }
}
