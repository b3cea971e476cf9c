//! What a bucket's validator has asked to see (`docs/validators.md`).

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
