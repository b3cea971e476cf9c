//! How much history a bucket keeps for its change feed.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::feeds::{FEED_AGE_MS_MAX, FEED_BYTES_MIN};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedLimits {
    pub age_ms: u64,
    /// For one copy of the bucket.
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeedLimitError {
    #[error("changes are kept for {0} ms; give at most 365 days, or 0 for no feed")]
    Age(u64),
    #[error("the changes are limited to {0} bytes; give at least {FEED_BYTES_MIN}")]
    Bytes(u64),
}

impl FeedLimits {
    pub(super) fn check(self) -> Result<(), FeedLimitError> {
        if !(1..=FEED_AGE_MS_MAX).contains(&self.age_ms) {
            return Err(FeedLimitError::Age(self.age_ms));
        }
        if self.bytes < FEED_BYTES_MIN {
            return Err(FeedLimitError::Bytes(self.bytes));
        }
        Ok(())
    }

    pub(super) fn encode(self, writer: &mut Writer) {
        writer.number(self.age_ms);
        writer.number(self.bytes);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            age_ms: reader.number()?,
            bytes: reader.number()?,
        })
    }
}
