//! `Kv.Watch`: streams the changes of this node's replicas.
//!
//! Neither delays nor prefetches changes: the change feed is read only when the client reads.
//!
//! Invariant: a stream ends with the node, so that stopping does not wait for watchers, and with its bucket, so that a client
//! never receives the changes of another bucket of the same name.

use crate::node::Node;
use crate::node::lookup::known_bucket;
use crate::reason::Reason;
use crate::runtime::change_feed::watcher::Watcher;
use crate::runtime::clock::Clock;
use crate::runtime::shard_router::ShardRouter;
use crate::status;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::limits::feeds::WATCHED_MS;
use rejoin_core::limits::{KEY_BYTES_MAX, WATCHERS_MAX};
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketId, BucketName};
use rejoin_core::owned_bytes::OwnedBytes;
use rejoin_wire::keys::PageDecodeError;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::watch::{Position, encode};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch::Receiver;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_stream::Stream;
use tonic::Status;

/// The event stream of a watcher.
pub type WatchEvents = Pin<Box<dyn Stream<Item = Result<proto::WatchResponse, Status>> + Send>>;

/// The stream of one watcher.
struct Subscription {
    bucket: BucketId,
    watcher: Watcher,
    /// Tells when buckets are changed or removed.
    snapshots: Receiver<Arc<Snapshot>>,
    clock: Clock,
    shards: ShardRouter,
    /// When to tell the shards again that the bucket is watched.
    reminders: Interval,
}

/// Opens a stream of changes.
#[allow(clippy::result_large_err)] // Its caller returns it as it is.
pub fn watch(node: &Node, asked: proto::WatchRequest) -> Result<WatchEvents, Status> {
    let position = Position::decode(asked.position);
    let position = position.map_err(|error| status::invalid(Reason::BadPosition, error))?;
    if asked.prefix.len() > KEY_BYTES_MAX {
        let found = asked.prefix.len();
        return Err(status::of_page(PageDecodeError::Prefix { found }));
    }
    let snapshots = node.membership.watch(); // Before the bucket is looked at, so that no change of it is missed.
    let (name, properties) = known_bucket(node, &asked.bucket)?;
    let reading = ReadPolicy::of(&node.membership.catalog().restricted(&properties));
    let before = position.as_ref().and_then(|position| position.reading);
    if before.is_some_and(|before| before.generation < reading.generation) {
        return Err(removed(&name));
    }
    let stored = properties.stored_name(&name);
    let Some(watcher) = node.feed.watch(&stored, reading, position.as_ref()) else {
        let error = format!("this node already has {WATCHERS_MAX} watchers; close some of them");
        return Err(status::too_many(Reason::TooManyWatchers, error));
    };
    let mut reminders = tokio::time::interval(Duration::from_millis(WATCHED_MS / 3));
    reminders.set_missed_tick_behavior(MissedTickBehavior::Delay);
    node.shards.tell_watched(&stored);
    let subscription = Subscription {
        bucket: BucketId::from_stored(stored),
        watcher: watcher.with_prefix(OwnedBytes::from(asked.prefix).into()),
        snapshots,
        clock: node.clock,
        shards: node.shards.clone(),
        reminders,
    };
    let events = futures_util::stream::unfold(Some(subscription), |subscription| async move {
        let mut subscription = subscription?;
        match subscription.next().await? {
            Ok(event) => Some((Ok(event), Some(subscription))),
            Err(error) => Some((Err(error), None)),
        }
    });
    Ok(Box::pin(events))
}

impl Subscription {
    /// The next event. The error: the bucket has been removed. None: the node is going down.
    async fn next(&mut self) -> Option<Result<proto::WatchResponse, Status>> {
        loop {
            tokio::select! {
                biased;
                Ok(()) = self.snapshots.changed() => {
                    if let Err(error) = self.look_at_bucket() {
                        return Some(Err(error));
                    }
                }
                _ = self.reminders.tick() => self.shards.tell_watched(self.bucket.stored()),
                told = self.watcher.next() => {
                    let (told, position) = told?;
                    let wall_ms = self.clock.now().wall_ms;
                    return Some(Ok(encode(told, &position, wall_ms)));
                }
            }
        }
    }

    #[allow(clippy::result_large_err)] // Its caller returns it as it is.
    fn look_at_bucket(&mut self) -> Result<(), Status> {
        let catalog = Arc::clone(&self.snapshots.borrow_and_update().catalog);
        let name = self.bucket.name();
        match catalog.bucket(&name) {
            Some(properties) if catalog.has_bucket(&self.bucket) => {
                self.watcher
                    .is_read(ReadPolicy::of(&catalog.restricted(properties)));
                Ok(())
            }
            _ => Err(removed(&name)),
        }
    }
}

fn removed(name: &BucketName) -> Status {
    let error = format!(
        "the bucket {name} that was watched has been removed; watch without a position to follow a new one of this name"
    );
    status::missing(Reason::BucketRemoved, error)
}
