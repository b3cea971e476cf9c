//! Asks a shard for a range of keys.
//!
//! Invariant: the caller gets an answer or a timeout.

use super::server::{GRACE, Node};
use crate::runtime::inbox::{INBOX_MAX, Input, ListOutcome};
use rejoin_core::coordinator::request::GetError;
use rejoin_core::replica::key_range::KeyRange;
use std::time::Duration;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;

impl Node {
    /// One step of a listing, coordinated by the shard of its partition.
    pub async fn list(&self, key_range: KeyRange, timeout_ms: u64) -> ListOutcome {
        let (reply, outcome) = oneshot::channel();
        let inbox = self.shard_router.of_partition(key_range.partition);
        let input = Input::List {
            key_range,
            timeout_ms,
            reply,
        };
        match inbox.try_send(input) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => return Err(GetError::Overloaded { limit: INBOX_MAX }),
            Err(TrySendError::Closed(_)) => return Err(GetError::Stopping),
        }
        match tokio::time::timeout(Duration::from_millis(timeout_ms) + GRACE, outcome).await {
            Ok(outcome) => outcome.unwrap_or(Err(GetError::Stopping)),
            Err(_) => Err(GetError::NoAnswer),
        }
    }
}
