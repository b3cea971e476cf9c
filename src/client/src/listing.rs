//! The keys of a bucket, fetched a page at a time.
//!
//! Invariant: a page that fails is not skipped: the next call asks for it again.

use crate::attempts::NodeAttempt;
use crate::calls::{read, timed};
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::membership::within;
use crate::refresh::Fresh;
use bytes::Bytes;
use rejoin_core::limits::DEADLINE_MAX_MS;
use rejoin_wire::proto::v1 as proto;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A listing in progress. The client's deadline applies to each page.
#[derive(Debug)]
#[must_use = "a listing sends nothing until its first key is asked for"]
pub struct KeyListing {
    fresh: Arc<Fresh>,
    /// The request for the next page; none after the last.
    asked: Option<proto::ListKeysRequest>,
    deadline: Duration,
    fetched: VecDeque<Bytes>,
    is_partial: bool,
}

impl KeyListing {
    pub(super) fn new(
        fresh: Arc<Fresh>,
        asked: proto::ListKeysRequest,
        deadline: Duration,
    ) -> Self {
        Self {
            fresh,
            asked: Some(asked),
            deadline: deadline.min(Duration::from_millis(DEADLINE_MAX_MS)),
            fetched: VecDeque::new(),
            is_partial: false,
        }
    }

    /// The most keys that one request fetches, 1 to 1,000; 100 by default.
    pub fn page_size(mut self, keys: u32) -> Self {
        if let Some(asked) = &mut self.asked {
            asked.page_size = Some(keys);
        }
        self
    }

    /// Goes on although a partition has no whole replica or no quorum. Check [`Self::is_partial`] at the end.
    pub fn allow_partial(mut self) -> Self {
        if let Some(asked) = &mut self.asked {
            asked.allow_partial = true;
        }
        self
    }

    /// Whether keys may be missing from the pages so far, or be stale.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// The next key; none after the last.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while self.fetched.is_empty()
            && let Some(asked) = &mut self.asked
        {
            let page = fetch(&self.fresh, asked, Instant::now() + self.deadline).await?;
            self.is_partial |= page.is_partial;
            self.fetched = page.keys.into();
            asked.page_token = page.next_page_token;
            if asked.page_token.is_empty() {
                self.asked = None;
            }
        }
        Ok(self.fetched.pop_front())
    }
}

async fn fetch(
    fresh: &Fresh,
    asked: &proto::ListKeysRequest,
    deadline: Instant,
) -> Result<proto::ListKeysResponse, Error> {
    let send = |NodeAttempt {
                    line,
                    left,
                    earlier,
                    ..
                }| {
        let mut asked = timed(asked.clone(), left);
        earlier.mention(&mut asked);
        async move { within(left, line.kv().list_keys(asked)).await }
    };
    let kind = (asked.bucket.as_str(), TimedMethod::List);
    read(&fresh.membership, kind, None, deadline, send).await
}
