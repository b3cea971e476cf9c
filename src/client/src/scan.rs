//! The keys of a bucket in byte order, with their values, fetched a page at a time.
//!
//! Invariant: a page that fails is not skipped: the next call asks for it again.

use crate::attempts::NodeAttempt;
use crate::bucket::Bucket;
use crate::calls::read;
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::value::{Found, OpaqueContext};
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use std::collections::VecDeque;

/// The nodes' default.
const PAGE_SIZE: u32 = 100;

/// A scan in progress. It is not a snapshot, and the client's deadline applies to each page.
#[derive(Debug)]
#[must_use = "a scan sends nothing until its first item is asked for"]
pub struct KeyScan {
    bucket: Bucket,
    request: proto::ScanRequest,
    has_more_pages: bool,
    /// Items that may still be returned.
    left: u64,
    fetched: VecDeque<proto::ScanItem>,
    is_partial: bool,
}

/// One item of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyEntry {
    pub key: Bytes,
    /// What a get would return; nothing in a scan of keys only.
    pub found: Found,
    /// For a put or delete of this key. A session does not remember it.
    pub context: OpaqueContext,
    /// Why the key's view could not be made; nothing is found then. Only with [`KeyScan::allow_failed_views`].
    pub error: Option<String>,
}

impl Bucket {
    /// The keys with a prefix, in byte order, with their values. A scan inside one collection reads only its replicas.
    ///
    /// ```no_run
    /// # async fn example(feed: rejoin_client::Bucket) -> Result<(), rejoin_client::Error> {
    /// let mut newest = feed.scan("anna/").reverse().limit(20);
    /// while let Some(item) = newest.next().await? {
    ///     println!("{:?}: {:?}", item.key, item.found);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> KeyScan {
        KeyScan {
            bucket: self.clone(),
            request: proto::ScanRequest {
                bucket: self.name.clone(),
                prefix: Bytes::copy_from_slice(prefix.as_ref()),
                ..proto::ScanRequest::default()
            },
            has_more_pages: true,
            left: u64::MAX,
            fetched: VecDeque::new(),
            is_partial: false,
        }
    }
}

impl KeyScan {
    /// The lower bound, inclusive, in either direction.
    pub fn start(mut self, key: impl AsRef<[u8]>) -> Self {
        self.request.start = Bytes::copy_from_slice(key.as_ref());
        self
    }

    /// The upper bound, exclusive, in either direction.
    pub fn end(mut self, key: impl AsRef<[u8]>) -> Self {
        self.request.end = Bytes::copy_from_slice(key.as_ref());
        self
    }

    /// From the greatest key to the least.
    pub fn reverse(mut self) -> Self {
        self.request.descending = true;
        self
    }

    /// The most items of the whole scan.
    pub fn limit(mut self, items: u64) -> Self {
        self.left = items;
        self
    }

    /// The most items that one request fetches, 1 to 1,000; 100 by default.
    pub fn page_size(mut self, items: u32) -> Self {
        self.request.page_size = Some(items);
        self
    }

    /// Leaves out values and contexts.
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// In a bucket that has a type: the stored states instead of their views.
    pub fn raw(mut self) -> Self {
        self.request.raw = true;
        self
    }

    /// Replicas to wait for; overrides the bucket's R.
    pub fn r(mut self, r: u8) -> Self {
        self.request.r = Some(u32::from(r));
        self
    }

    /// How many of the answers must come from primaries; overrides the bucket's PR.
    pub fn pr(mut self, pr: u8) -> Self {
        self.request.pr = Some(u32::from(pr));
        self
    }

    /// Which replicas count towards R; overrides the bucket's `quorum`.
    pub fn quorum(mut self, quorum: proto::Quorum) -> Self {
        self.request.quorum = quorum.into();
        self
    }

    /// Goes on although a partition has no whole replica or no quorum. Check [`Self::is_partial`] at the end.
    pub fn allow_partial(mut self) -> Self {
        self.request.allow_partial = true;
        self
    }

    /// Returns a key whose view cannot be made with [`KeyEntry::error`], instead of failing with `VIEW_FAILED`.
    pub fn allow_failed_views(mut self) -> Self {
        self.request.allow_failed_views = true;
        self
    }

    /// Whether keys may be missing from the pages so far, or be stale.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// The next item; none after the last.
    pub async fn next(&mut self) -> Result<Option<KeyEntry>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        while self.fetched.is_empty() && self.has_more_pages {
            let page_size = self.request.page_size.unwrap_or(PAGE_SIZE);
            let left = u32::try_from(self.left).unwrap_or(u32::MAX);
            self.request.page_size = Some(page_size.min(left));
            let page = self.fetch().await?;
            self.is_partial |= page.is_partial;
            self.fetched = page.items.into();
            self.has_more_pages = !page.next_page_token.is_empty();
            self.request.page_token = page.next_page_token;
        }
        self.left -= 1;
        Ok(self.fetched.pop_front().map(|item| KeyEntry {
            key: item.key,
            found: Found::new(item.values, item.resolved),
            context: OpaqueContext(item.context),
            error: Some(item.error).filter(|error| !error.is_empty()),
        }))
    }

    async fn fetch(&self) -> Result<proto::ScanResponse, Error> {
        let end = self.bucket.end();
        let description = self.bucket.description(end).await;
        // If the range lies in one collection, these name it. If not, one node is as good as another.
        let near = [&self.request.prefix, &self.request.start]
            .into_iter()
            .find_map(|bytes| self.bucket.key(bytes).ok())
            .map(|key| description.placed_as(&key));
        let send = |attempt: NodeAttempt| attempt.call(&self.request);
        let membership = &self.bucket.fresh.membership;
        let kind = (self.request.bucket.as_str(), TimedMethod::Scan);
        let page = read(membership, kind, near.as_ref(), end, send).await?;
        membership.on_ring_hash(page.ring_hash);
        Ok(page)
    }
}
