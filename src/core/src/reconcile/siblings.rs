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
pub struct Siblings {
    values: Vec<Version>,
    /// They show one document of a bucket that merges edits, and only the fields in which they differ are taken from the answer.
    pub are_variants: bool,
}

impl Siblings {
    /// None if there is nothing to merge.
    pub fn new(values: Vec<Version>) -> Option<Self> {
        Self::try_from(values).ok()
    }

    pub fn pair(first: Version, second: Version) -> Self {
        Self {
            values: vec![first, second],
            are_variants: false,
        }
    }
}

impl TryFrom<Vec<Version>> for Siblings {
    /// The only value, if there is one.
    type Error = Option<Box<Version>>;

    fn try_from(mut values: Vec<Version>) -> Result<Self, Self::Error> {
        if values.len() < 2 {
            return Err(values.pop().map(Box::new));
        }
        Ok(Self {
            values,
            are_variants: false,
        })
    }
}

impl Deref for Siblings {
    type Target = [Version];

    fn deref(&self) -> &[Version] {
        &self.values
    }
}
