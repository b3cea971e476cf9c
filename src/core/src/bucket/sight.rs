//! What a bucket's validator has asked to see (`docs/validators.md`).

/// The cluster version from which a validator may see more than the stored bytes.
pub const SIGHT_SINCE: u32 = 8;
/// The cluster version from which a validator may see outcomes, and an admin's delete may skip it.
pub const OUTCOMES_SINCE: u32 = 9;
/// The cluster version from which a validator may have the level `stored`.
const STORED_SINCE: u32 = 10;

/// A plugin chooses it with the extra `validates`. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum ValidatorSight {
    /// The bytes of a new value or state.
    #[default]
    Bytes = 0,
    /// In a typed bucket, the view that the key will have.
    Views = 1,
    /// That, the previous value, the caller and the action, deletes included.
    Writes = 2,
    /// The same, but of what a get will show afterwards, with its expiry.
    Outcomes = 3,
    /// The same in the current format, and nothing is stored that it could not see.
    Stored = 4,
}

impl ValidatorSight {
    /// The cluster version that it needs.
    pub fn since(self) -> u32 {
        match self {
            Self::Bytes => 0,
            Self::Views | Self::Writes => SIGHT_SINCE,
            Self::Outcomes => OUTCOMES_SINCE,
            Self::Stored => STORED_SINCE,
        }
    }

    /// As a plugin declares it. One that declares nothing has `bytes`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bytes => "bytes",
            Self::Views => "views",
            Self::Writes => "writes",
            Self::Outcomes => "outcomes",
            Self::Stored => "stored",
        }
    }
}
