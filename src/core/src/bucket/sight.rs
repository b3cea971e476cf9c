//! What a bucket's validator has asked to see (`docs/validators.md`).

/// The cluster version from which a validator may see more than the stored bytes.
pub const SIGHT_SINCE: u32 = 8;
/// The cluster version from which a validator may see outcomes, and an admin's delete may skip it.
pub const OUTCOMES_SINCE: u32 = 9;

/// A plugin chooses it with the extra `validates`. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum ValidatorSight {
    /// The bytes that will be stored.
    #[default]
    Stored = 0,
    /// In a typed bucket, the view that the key will have.
    Views = 1,
    /// That, the previous value, the caller and the action, deletes included.
    Writes = 2,
    /// The same, but of what a get will show afterwards, with its expiry.
    Outcomes = 3,
}

impl ValidatorSight {
    /// The cluster version that it needs.
    pub fn since(self) -> u32 {
        match self {
            Self::Stored => 0,
            Self::Views | Self::Writes => SIGHT_SINCE,
            Self::Outcomes => OUTCOMES_SINCE,
        }
    }
}
