//! What a bucket's validator has asked to see (`docs/validators.md`).
//!
//! Invariant: there are two levels, whatever was declared. A validator sees either the value alone, or the whole write.

/// The extra `validates` of a plugin, as its row records it. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ValidatorLevel {
    /// It declares nothing. Like `Views`, but in a typed bucket it reads the state.
    #[default]
    Bytes = 0,
    /// The new value; in a typed bucket, the view that the key will have.
    Views = 1,
    /// This and the next are other names for `Stored`.
    Writes = 2,
    Outcomes = 3,
    /// What a get will show afterwards, the previous value, the caller and the action. Nothing is stored that it could not see.
    Stored = 4,
}

impl ValidatorLevel {
    /// Whether its level is `stored`.
    pub fn sees_writes(self) -> bool {
        !matches!(self, Self::Bytes | Self::Views)
    }

    /// The name of its level.
    pub fn name(self) -> &'static str {
        if self.sees_writes() {
            "stored"
        } else {
            "views"
        }
    }
}
