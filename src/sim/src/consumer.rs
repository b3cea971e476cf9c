//! A consumer of a change feed that keeps a copy of the values, as the manual describes it.

use bytes::Bytes;
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::feed::FeedRequest;
use rejoin_core::coordinator::feed::cursor::FeedCursor;
use rejoin_core::coordinator::feed::page::{FeedPage, FeedProgress, FeedValue};
use rejoin_core::names::BucketName;
use rejoin_core::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

pub struct Consumer {
    pub cursor: FeedCursor,
    rows: BTreeMap<Bytes, (PartitionId, Vec<Dot>, FeedValue)>,
    stale: BTreeSet<Bytes>,
    pub resets: usize,
    pub events: usize,
}

/// What an export shows of an object, expiry aside.
pub fn values(object: &Object) -> Vec<Dot> {
    object
        .versions()
        .filter(|(_, version)| !version.is_tombstone())
        .map(|(dot, _)| dot)
        .collect()
}

impl Consumer {
    pub fn new(partitions: u16) -> Self {
        Self {
            cursor: FeedCursor::new(0..partitions),
            rows: BTreeMap::new(),
            stale: BTreeSet::new(),
            resets: 0,
            events: 0,
        }
    }

    pub fn request(&self, bucket: &BucketName, keys_max: usize, listens: bool) -> Box<FeedRequest> {
        Box::new(FeedRequest {
            bucket: bucket.clone(),
            cursor: self.cursor.clone(),
            keys_max,
            listens,
            is_viewed: false,
        })
    }

    /// Applies the first keys of a page. The caller saves the cursor.
    pub fn apply(&mut self, page: &FeedPage, shown: usize) -> FeedProgress {
        let progress = page.clone().finish(shown);
        let distinct: BTreeSet<_> = page.keys().map(|found| found.key).collect();
        assert_eq!(distinct.len(), page.keys().count(), "a page has a key once");
        self.resets += progress.reset.len();
        self.stale.extend(
            self.rows
                .iter()
                .filter(|(_, (partition, ..))| progress.reset.contains(partition))
                .map(|(key, _)| key.clone()),
        );
        for found in page.keys().take(shown) {
            let values = values(found.object);
            if !found.is_event {
                continue;
            }
            self.events += 1;
            self.stale.remove(found.key);
            self.rows.insert(
                found.key.clone(),
                (found.partition, values, found.value.clone()),
            );
        }
        self.rows.retain(|key, (partition, ..)| {
            !(progress.reset_done.contains(partition) && self.stale.remove(key))
        });
        progress
    }

    /// What the latest event of a key has shown.
    pub fn shown(&self, key: &[u8]) -> Option<&FeedValue> {
        self.rows.get(key).map(|(.., value)| value)
    }

    pub fn values_of(&self, key: &[u8]) -> Vec<Dot> {
        self.rows
            .get(key)
            .map(|(_, values, _)| values.clone())
            .unwrap_or_default()
    }
}
