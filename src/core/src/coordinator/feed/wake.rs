//! The reasons for which a consumer that has caught up reads again before its wait ends.

use super::cursor::FeedCursor;
use crate::names::BucketName;
use crate::replica::change_journal::topic::FeedTopic;
use crate::ring::partition::PartitionId;
use std::collections::BTreeSet;
use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FeedWake {
    /// An owner has journalled a change.
    Changed(FeedTopic),
    /// Notices of these partitions may not come: a link, their owners or the bucket's settings have changed.
    Disturbed(BucketName, BTreeSet<PartitionId>),
}

/// What a consumer waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedInterest {
    pub topic: FeedTopic,
    partitions: Range<PartitionId>,
}

impl FeedInterest {
    pub fn new(stored: &BucketName, cursor: &FeedCursor) -> Self {
        Self {
            topic: cursor.topic(stored),
            partitions: cursor.first..PartitionId(cursor.partitions().end),
        }
    }

    pub fn is_woken_by(&self, wake: &FeedWake) -> bool {
        match wake {
            FeedWake::Changed(topic) => *topic == self.topic,
            FeedWake::Disturbed(bucket, partitions) => {
                *bucket == self.topic.bucket
                    && partitions.range(self.partitions.clone()).next().is_some()
            }
        }
    }
}
