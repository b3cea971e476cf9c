//! Keeps the latest changes of this node's replicas for watchers.
//!
//! Not in the paper. One `shard_log` for each shard, each of bounded length; a `watcher` reads at its own pace and
//! is never waited for.
//!
//! Invariant: a watcher receives every change of its bucket after its position, or `Resync` in place of changes that are no
//! longer held.

pub mod shard_log;
pub mod watcher;

use super::feed_waiters::FeedWaiters;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::limits::WATCHERS_MAX;
use rejoin_core::names::{BucketId, BucketName};
use rejoin_wire::watch::Position;
use shard_log::{Notifier, ShardLog};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Semaphore, watch};
use watcher::{Watched, Watcher};

/// The changes of one node.
pub struct ChangeFeed {
    /// Guards the list, which is complete once the shards are started; never held over an await.
    tails: Mutex<Vec<Arc<ShardLog>>>,
    notifier: Arc<watch::Sender<Notifier>>,
    places: Arc<Semaphore>,
    pub waiters: Arc<FeedWaiters>,
}

impl Default for ChangeFeed {
    fn default() -> Self {
        Self {
            tails: Mutex::default(),
            waiters: Arc::default(),
            notifier: Arc::new(watch::Sender::new(Notifier::default())),
            places: Arc::new(Semaphore::new(WATCHERS_MAX)),
        }
    }
}

impl ChangeFeed {
    /// Opens the log of a shard that is starting.
    pub fn open(&self, life: u64) -> Arc<ShardLog> {
        let tail = Arc::new(ShardLog::new(life, Arc::clone(&self.notifier)));
        self.tails().push(Arc::clone(&tail));
        tail
    }

    fn tails(&self) -> MutexGuard<'_, Vec<Arc<ShardLog>>> {
        self.tails.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches the bucket with this stored name under this read policy, from `position` or from now. `None`: there are `WATCHERS_MAX` watchers
    /// already.
    pub fn watch(
        &self,
        name: &BucketName,
        reading: ReadPolicy,
        position: Option<&Position>,
    ) -> Option<Watcher> {
        let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
        let watched = Watched {
            bucket: BucketId::from_stored(name.clone()),
            reading,
        };
        let notifier = self.notifier.subscribe();
        Some(Watcher::new(
            watched,
            position,
            &self.tails(),
            notifier,
            place,
        ))
    }

    /// Whether the node is going down.
    pub fn is_closed(&self) -> bool {
        self.notifier.borrow().is_closed
    }

    /// Ends all watchers and waits: the node is going down, and nothing waits for them.
    pub fn close(&self) {
        self.notifier
            .send_modify(|notifier| notifier.is_closed = true);
        self.waiters.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use super::shard_log::TAKEN_MAX;
    use super::watcher::PASSED_MAX;
    use super::*;
    use rejoin_core::causality::object::ClockHash;
    use rejoin_core::limits::{WATCH_BYTES_MAX, WATCH_EVENTS_MAX};
    use rejoin_core::names::Key;
    use rejoin_core::replica::change::KeyChange;
    use rejoin_wire::watch::WatchItem;

    const READING: ReadPolicy = ReadPolicy {
        generation: 0,
        policy: 7,
    };

    fn at(counts: Vec<(u64, u64)>) -> Position {
        let reading = Some(READING);
        Position { reading, counts }
    }

    fn change(bucket: &str, key: String) -> KeyChange {
        let bucket = BucketName::stored(bucket).expect("a name");
        KeyChange {
            key: Key::new(bucket, key.into()).expect("a key"),
            dots: Vec::new(),
            standing: 0,
            live_until_ms: 0,
            clock: ClockHash(0),
            is_settled: true,
        }
    }

    fn watcher(feed: &ChangeFeed, position: Option<&Position>) -> Watcher {
        let bucket = BucketName::new("notes").expect("a name");
        let watcher = feed.watch(&bucket, READING, position);
        watcher.expect("a place")
    }

    /// All items that are ready, as text, and the last position.
    async fn told(watcher: &mut Watcher) -> (Vec<String>, Position) {
        let mut words = Vec::new();
        while let Some(told) = watcher.look() {
            words.push(match told {
                WatchItem::Reached => "reached".to_owned(),
                WatchItem::Resync => "resync".to_owned(),
                WatchItem::Changed(change) => change.key.to_string(),
            });
        }
        (words, watcher.position())
    }

    #[tokio::test]
    async fn a_watcher_goes_on_where_it_was() {
        let feed = ChangeFeed::default();
        let tails = [feed.open(1), feed.open(2)];
        tails[0].push(change("notes", "before".to_owned()));
        let (words, position) = told(&mut watcher(&feed, None)).await;
        assert_eq!(words, ["reached"], "it watches from now on");
        tails[0].push(change("notes", "a".to_owned()));
        tails[1].push(change("others", "b".to_owned()));
        tails[1].push(change("notes", "c".to_owned()));
        let (words, position) = told(&mut watcher(&feed, Some(&position))).await;
        assert_eq!(words, ["reached", "notes/a", "notes/c"]);
        let (words, _) = told(&mut watcher(&feed, Some(&position))).await;
        assert_eq!(words, ["reached"], "nothing is told twice");
    }

    #[tokio::test]
    async fn what_is_no_longer_held_is_a_resync() {
        let feed = ChangeFeed::default();
        let tail = feed.open(1);
        let mut slow = watcher(&feed, None);
        told(&mut slow).await;
        for number in 0..=WATCH_EVENTS_MAX {
            tail.push(change("notes", number.to_string()));
        }
        assert_eq!(tail.length(), WATCH_EVENTS_MAX);
        tail.push(change("notes", "last".to_owned()));
        assert_eq!(slow.look(), Some(WatchItem::Resync));
        tail.push(change("notes", "new".to_owned()));
        assert_eq!(told(&mut slow).await.0, ["notes/new"]);
    }

    #[tokio::test]
    async fn a_busy_shard_does_not_keep_a_quiet_one_waiting() {
        let feed = ChangeFeed::default();
        let (busy, quiet) = (feed.open(1), feed.open(2));
        let mut watcher = watcher(&feed, None);
        for number in 0..10 * TAKEN_MAX {
            busy.push(change("notes", format!("busy-{number}")));
        }
        quiet.push(change("notes", "quiet".to_owned()));
        let (words, _) = told(&mut watcher).await;
        assert_eq!(words.len(), 1 + 10 * TAKEN_MAX + 1, "all is told");
        let place = words.iter().position(|word| word == "notes/quiet");
        assert!(place.expect("it is told") <= TAKEN_MAX + 1);
    }

    #[tokio::test]
    async fn what_concerns_other_buckets_is_passed_over_to_the_end() {
        let feed = ChangeFeed::default();
        let tail = feed.open(1);
        let mut watcher = watcher(&feed, None);
        for number in 0..3 * TAKEN_MAX {
            tail.push(change("others", number.to_string()));
        }
        tail.push(change("notes", "last".to_owned()));
        let (words, _) = told(&mut watcher).await;
        assert_eq!(words, ["reached", "notes/last"]);
    }

    #[tokio::test]
    async fn long_keys_are_held_in_few() {
        let tail = ChangeFeed::default().open(1);
        for _ in 0..2 * WATCH_BYTES_MAX / 4096 {
            tail.push(change("notes", "k".repeat(4096)));
        }
        assert!(tail.length() <= WATCH_BYTES_MAX / 4096);
        assert!(tail.length() > WATCH_BYTES_MAX / 4096 / 2);
    }

    #[tokio::test]
    async fn a_position_of_another_life_or_of_the_future_is_a_resync() {
        let feed = ChangeFeed::default();
        feed.open(1).push(change("notes", "a".to_owned()));
        for position in [at(vec![(2, 1)]), at(vec![(1, 2)]), at(vec![])] {
            let (words, reached) = told(&mut watcher(&feed, Some(&position))).await;
            assert_eq!(words, ["resync"], "{position:?}");
            assert_eq!(reached, at(vec![(1, 1)]));
        }
    }

    #[tokio::test]
    async fn a_watcher_is_told_nothing_of_a_later_bucket_of_the_same_name() {
        let feed = ChangeFeed::default();
        let tail = feed.open(1);
        let mut watcher = watcher(&feed, None);
        tail.push(change("notes", "old".to_owned()));
        tail.push(change("notes~1", "new".to_owned()));
        assert_eq!(told(&mut watcher).await.0, ["reached", "notes/old"]);
    }

    #[tokio::test]
    async fn who_watches_a_bucket_that_is_read_otherwise_now_is_told_to_list() {
        let feed = ChangeFeed::default();
        let tail = feed.open(1);
        let mut watcher = watcher(&feed, None);
        let (_, position) = told(&mut watcher).await;
        let other = ReadPolicy {
            policy: 8,
            ..READING
        };
        watcher.is_read(READING);
        assert_eq!(watcher.look(), None);
        watcher.is_read(other);
        tail.push(change("notes", "a".to_owned()));
        assert_eq!(told(&mut watcher).await.0, ["resync", "notes/a"]);
        let bucket = BucketName::new("notes").expect("a name");
        let mut late = feed.watch(&bucket, other, Some(&position));
        let late = late.as_mut().expect("a place");
        assert_eq!(told(late).await.0, ["resync", "notes/a"]);
    }

    #[tokio::test]
    async fn other_buckets_move_the_position() {
        let feed = ChangeFeed::default();
        let tail = feed.open(1);
        let mut idle = watcher(&feed, None);
        told(&mut idle).await;
        for number in 0..PASSED_MAX {
            tail.push(change("others", number.to_string()));
        }
        let (told, position) = idle.next().await.expect("it is told");
        assert_eq!(told, WatchItem::Reached);
        assert_eq!(position, at(vec![(1, PASSED_MAX as u64)]));
    }

    #[tokio::test]
    async fn watchers_are_bounded_and_end_with_the_node() {
        let feed = ChangeFeed::default();
        let bucket = BucketName::new("notes").expect("a name");
        let mut watchers: Vec<Watcher> = (0..WATCHERS_MAX).map(|_| watcher(&feed, None)).collect();
        assert!(feed.watch(&bucket, READING, None).is_none());
        feed.close();
        for watcher in &mut watchers {
            assert!(watcher.next().await.is_none());
        }
    }
}
