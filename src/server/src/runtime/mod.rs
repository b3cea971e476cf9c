//! What every part of a node uses: the clock, the store, the request threads, the inboxes of the shards and their change feed.
//!
//! Knows nothing of peers or plugins.

pub mod bulk_reads;
pub mod change_feed;
pub mod clock;
pub mod failure;
pub mod feed_waiters;
pub mod inbox;
pub mod request_threads;
pub mod salvage;
pub mod shard_router;
pub mod store;
pub mod wake_batches;
