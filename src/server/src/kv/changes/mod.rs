//! `Kv.Changes`: reads a page of a change feed, and if that is empty, waits for a reason to read again.
//!
//! Invariant: a waiting request holds its encoded cursor, and nothing at a shard.

mod events;
mod page;
mod start;

use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::node::lookup;
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::status;
use rejoin_core::coordinator::request::GetError;
use rejoin_core::limits::DEADLINE_DEFAULT_MS;
use rejoin_core::limits::feeds::{FEED_READS_MAX, FEED_WAIT_MS_MAX};
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;

/// A wait ends so long before the client's deadline, or halfway there, so that a last change can still be read.
const READING_MS: u64 = 2_000;

/// Serves a node's requests for changes, within its limits.
pub struct FeedService {
    requests_max: usize,
    requests: Semaphore,
    /// One broken link wakes thousands of requests, which then take turns for as long as they may wait.
    reads: Semaphore,
}

impl FeedService {
    pub fn new(requests_max: usize) -> Self {
        Self {
            requests_max,
            requests: Semaphore::new(requests_max),
            reads: Semaphore::new(FEED_READS_MAX),
        }
    }

    /// `call_ms` is the client's timeout, if it has set one. `read_at` is set to the end of each wait.
    pub async fn serve(
        &self,
        host: &PluginHost,
        permission: &Permission,
        mut asked: proto::ChangesRequest,
        call_ms: Option<u64>,
        read_at: &mut Instant,
    ) -> Result<proto::ChangesResponse, Status> {
        let _place = self.requests.try_acquire().map_err(|_| {
            let error = format!(
                "this node already serves {} requests for changes; use another node, or raise its `waiting_requests`",
                self.requests_max
            );
            status::too_many(Reason::TooManyWatchers, error)
        })?;
        let node = &host.node;
        let begun = Instant::now();
        let left = |ms| Duration::from_millis(ms).saturating_sub(begun.elapsed());
        let allowed_ms = call_ms.map_or(u64::MAX, |ms| ms - READING_MS.min(ms / 2));
        let wait_ms = allowed_ms.min(FEED_WAIT_MS_MAX).min(asked.wait_ms.into());
        let deadline = || match call_ms {
            Some(call_ms) => Deadline::within(left(call_ms)),
            None => Deadline::after(DEADLINE_DEFAULT_MS),
        };
        loop {
            let patience = left(wait_ms).max(Duration::from_millis(deadline().left_ms() / 2));
            let Ok(turn) = timeout(patience, self.reads.acquire()).await else {
                let limit = FEED_READS_MAX;
                return Err(lookup::of_get(node, GetError::Overloaded { limit }));
            };
            // Boxed, so that a waiting request has no room for it in its future.
            let (response, waiter) = Box::pin(page::read(host, &asked, deadline())).await?;
            drop(turn);
            let Some(waiter) =
                waiter.filter(|_| !left(wait_ms).is_zero() && !node.feed.is_closed())
            else {
                return Ok(response);
            };
            permission.begin_wait()?;
            let is_woken = timeout(left(wait_ms), waiter.woken()).await.is_ok();
            *read_at = Instant::now();
            if node.feed.is_closed() || (!is_woken && left(wait_ms).is_zero()) {
                return Ok(response);
            }
            asked.cursor = response.cursor;
        }
    }
}
