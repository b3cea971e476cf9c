//! The values that a resolver is asked to merge.
//!
//! Whether a value is live depends on the clock, so a count that was taken earlier proves nothing. Whoever asks a resolver
//! builds this type from the very values that it passes.
//!
//! Invariant: there are at least two.

use crate::causality::version::Version;
use std::ops::Deref;

/// Two or more values of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Siblings(Vec<Version>);

impl Siblings {
    /// None if there is nothing to merge.
    pub fn new(values: Vec<Version>) -> Option<Self> {
        Self::try_from(values).ok()
    }

    pub fn pair(first: Version, second: Version) -> Self {
        Self(vec![first, second])
    }
}

impl TryFrom<Vec<Version>> for Siblings {
    /// The only value, if there is one.
    type Error = Option<Box<Version>>;

    fn try_from(mut values: Vec<Version>) -> Result<Self, Self::Error> {
        if values.len() < 2 {
            return Err(values.pop().map(Box::new));
        }
        Ok(Self(values))
    }
}

impl Deref for Siblings {
    type Target = [Version];

    fn deref(&self) -> &[Version] {
        &self.0
    }
}
