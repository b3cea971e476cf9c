//! The change feed of a bucket, a page at a time.
//!
//! Invariant: a page that fails is not skipped: the next call asks for it again.

use crate::attempts::NodeAttempt;
use crate::bucket::Bucket;
use crate::calls::{read_feed, timed};
use crate::error::Error;
use crate::membership::within;
use crate::value::{Found, OpaqueContext};
use bytes::Bytes;
use rejoin_core::limits::feeds::FEED_WAIT_MS_MAX;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};

/// A consumer of a change feed. It has no end.
#[derive(Debug)]
#[must_use = "a feed sends nothing until its first page is asked for"]
pub struct FeedReader {
    bucket: Bucket,
    request: proto::ChangesRequest,
}

/// Apply its fields in their order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangePage {
    /// Mark your keys of these partitions as stale.
    pub resets: Vec<u32>,
    pub changes: Vec<FeedChange>,
    /// Drop the keys of these partitions that are still stale.
    pub resets_done: Vec<u32>,
    /// Save it, to resume after this page.
    pub cursor: Bytes,
    /// Nothing is left that was stored when this page began.
    pub caught_up: bool,
}

/// The present state of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedChange {
    pub key: Bytes,
    pub partition: u32,
    pub deleted: bool,
    /// What a get would return.
    pub found: Found,
    pub context: OpaqueContext,
    /// Why the key's view or merge could not be made.
    pub error: Option<String>,
    /// Get the key again at this time: one of its siblings, merged or not, expires.
    pub stale_at_ms: Option<u64>,
}

impl Bucket {
    /// The changes after a cursor. With an empty one, the feed begins with the bucket's present content.
    ///
    /// ```no_run
    /// # async fn example(posts: rejoin_client::Bucket, saved: Vec<u8>) -> Result<(), rejoin_client::Error> {
    /// let mut feed = posts.changes(saved);
    /// loop {
    ///     let page = feed.next().await?;
    ///     println!("{} changes", page.changes.len());
    /// }
    /// # }
    /// ```
    pub fn changes(&self, cursor: impl Into<Bytes>) -> FeedReader {
        let request = proto::ChangesRequest {
            bucket: self.name.clone(),
            cursor: cursor.into(),
            ..proto::ChangesRequest::default()
        };
        FeedReader {
            bucket: self.clone(),
            request,
        }
    }
}

impl FeedReader {
    /// Follows one collection: the key `name`, and the keys that begin with it and the bucket's collection separator.
    /// It cannot be combined with [`slice`](Self::slice).
    pub fn collection(mut self, name: impl AsRef<[u8]>) -> Self {
        self.request.collection = Some(Bytes::copy_from_slice(name.as_ref()));
        self
    }

    /// Reads one of `slices` equal parts of the bucket, counted from 0.
    pub fn slice(mut self, slice: u32, slices: u32) -> Self {
        self.request.slice = slice;
        self.request.slices = slices;
        self
    }

    /// The most changes of a page, 1 to 1,000; 1,000 by default.
    pub fn page_size(mut self, changes: u32) -> Self {
        self.request.page_size = Some(changes);
        self
    }

    /// In a bucket that has a type: the stored states instead of their views.
    pub fn raw(mut self) -> Self {
        self.request.raw = true;
        self
    }

    /// The next page. Once the feed has caught up, it waits for a change for a part of the client's deadline, and may be empty.
    /// The feed of a collection waits for up to 30 s, in addition to that deadline.
    ///
    /// Dropping the future cancels the request, and loses no change.
    pub async fn next(&mut self) -> Result<ChangePage, Error> {
        let request = &self.request;
        let collection = request.collection.as_ref();
        // Each renewal costs a read, and a client may follow thousands of collections.
        let wait = if collection.is_some() && request.wait_ms > 0 {
            Duration::from_millis(FEED_WAIT_MS_MAX)
        } else {
            Duration::ZERO
        };
        let wait_end = Instant::now() + wait;
        let send = |NodeAttempt { line, left, .. }| async move {
            // The rest of the wait and half of the time after it: a short deadline may end before a silent node is noticed.
            let timeout = (wait_end.saturating_duration_since(Instant::now()) + left) / 2;
            within(timeout, line.kv().changes(timed(request.clone(), timeout))).await
        };
        let page = read_feed(
            &self.bucket.fresh.membership,
            self.bucket.end() + wait,
            send,
        )
        .await?;
        self.request.cursor = page.cursor.clone();
        self.request.wait_ms = if page.caught_up { u32::MAX } else { 0 };
        let change = |change: proto::FeedChange| FeedChange {
            key: change.key,
            partition: change.partition,
            deleted: change.deleted,
            found: Found::new(change.values, change.resolved),
            context: OpaqueContext(change.context),
            error: Some(change.error).filter(|error| !error.is_empty()),
            stale_at_ms: change.stale_at_ms,
        };
        Ok(ChangePage {
            resets: page.resets,
            changes: page.changes.into_iter().map(change).collect(),
            resets_done: page.resets_done,
            cursor: page.cursor,
            caught_up: page.caught_up,
        })
    }
}
