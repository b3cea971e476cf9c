//! What a consumer follows: a bucket, or one of its collections.

use crate::collection::Separator;
use crate::names::{BucketName, Key};
use crate::ring::partition::{PartitionId, Partitions, Token};
use bytes::Bytes;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedTopic {
    /// The stored name.
    pub bucket: BucketName,
    /// Its name, without the separator.
    pub collection: Option<Bytes>,
}

impl FeedTopic {
    /// The topics that a key belongs to.
    pub fn all_of(key: &Key) -> impl Iterator<Item = Self> {
        let name =
            |separator: Separator| Some(key.bytes().slice_ref(separator.placed_part(key.bytes())));
        std::iter::once(None)
            .chain(key.bucket().separator().map(name))
            .map(|collection| Self {
                bucket: key.bucket().clone(),
                collection,
            })
    }

    /// How the collection's keys begin, apart from the one that is its name. None unless the bucket can have this collection.
    pub fn prefix(&self) -> Option<Vec<u8>> {
        let name = self.collection.as_ref()?;
        let separator = self.bucket.separator()?;
        let prefix = [name, separator.as_bytes()].concat();
        (separator.placed_part(&prefix) == name).then_some(prefix)
    }

    /// None unless the bucket can have this collection.
    pub fn partition(&self, partitions: Partitions) -> Option<PartitionId> {
        self.prefix()?;
        let key = Key::new(self.bucket.clone(), self.collection.clone()?).ok()?;
        Some(partitions.of(Token::of(&key)))
    }

    /// A test of whether a key of the bucket belongs to it.
    pub fn filter(&self) -> impl Fn(&[u8]) -> bool {
        let prefix = self.prefix();
        move |key| {
            self.collection.as_ref().is_none_or(|name| name == key)
                || prefix.as_ref().is_some_and(|it| key.starts_with(it))
        }
    }
}

impl From<BucketName> for FeedTopic {
    fn from(bucket: BucketName) -> Self {
        Self {
            bucket,
            collection: None,
        }
    }
}
