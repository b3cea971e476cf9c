//! Consumers of a bucket with expiring keys and of one of its collections, and their writer. Each is killed before it saves one
//! cursor in five.
//!
//! Invariant: when the cluster is at rest, each consumer's copy equals a scan.

use super::doors::Doors;
use super::workloads::Crowd;
use crate::harness::{Node, getting, putting, until};
use bytes::Bytes;
use rand::seq::IndexedRandom as _;
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::task::JoinHandle;

pub const FOLLOWED: &str = "followed";
const COLLECTION: &str = "ann";
const KEYS: u32 = 100;
const TTL_MS: u64 = 2_000;

pub struct Follower {
    bucket: FeedConsumer,
    collection: FeedConsumer,
}

#[derive(Default)]
struct FeedConsumer {
    collection: Option<Bytes>,
    cursor: Bytes,
    rows: BTreeMap<Bytes, proto::FeedChange>,
    stale: BTreeSet<Bytes>,
    changes: usize,
}

impl Follower {
    pub fn start(doors: Arc<Doors>, crowd: Arc<Crowd>) -> JoinHandle<Self> {
        tokio::spawn(async move {
            let any_node = || {
                doors
                    .all()
                    .choose(&mut rand::rng())
                    .map(|(_, node)| node.clone())
            };
            let mut follower = Self {
                bucket: FeedConsumer::default(),
                collection: FeedConsumer {
                    collection: Some(COLLECTION.into()),
                    ..Default::default()
                },
            };
            while !crowd.stopping.load(Ordering::Relaxed) {
                if let Some((writer, reader)) = any_node().zip(any_node()) {
                    write(&writer).await;
                    tokio::join!(
                        follower.bucket.read(&reader, rand::random_bool(0.8)),
                        follower.collection.read(&reader, rand::random_bool(0.8))
                    );
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            follower
        })
    }

    pub async fn check(self, doors: &Doors) {
        let node = doors.all().remove(0).1;
        tokio::time::sleep(Duration::from_millis(TTL_MS)).await;
        let changes = self.bucket.check(&node).await;
        assert!(changes > 0, "a run without changes proves nothing");
        self.collection.check(&node).await;
    }
}

impl FeedConsumer {
    /// Returns whether it has caught up.
    async fn read(&mut self, node: &Node, saves: bool) -> bool {
        let request = proto::ChangesRequest {
            bucket: FOLLOWED.to_owned(),
            cursor: self.cursor.clone(),
            collection: self.collection.clone(),
            ..Default::default()
        };
        let Ok(page) = node
            .connection
            .kv()
            .changes(node.connection.request(request))
            .await
        else {
            return false;
        };
        let page = page.into_inner();
        if page.collection != self.collection.clone().unwrap_or_default() {
            return false; // An older node answers with the whole bucket.
        }
        self.stale.extend(
            self.rows
                .values()
                .filter(|row| page.resets.contains(&row.partition))
                .map(|row| row.key.clone()),
        );
        for change in page.changes {
            self.changes += 1;
            self.stale.remove(&change.key);
            self.rows.insert(change.key.clone(), change);
        }
        self.rows.retain(|key, row| {
            !(page.resets_done.contains(&row.partition) && self.stale.remove(key))
        });
        if saves {
            self.cursor = page.cursor;
        }
        page.caught_up
    }

    /// Returns the number of changes that it has applied.
    async fn check(mut self, node: &Node) -> usize {
        until("the consumer catches up", async || {
            self.read(node, true).await
        })
        .await;
        let request = proto::ScanRequest {
            bucket: FOLLOWED.to_owned(),
            prefix: self.collection.clone().unwrap_or_default(),
            page_size: Some(1_000),
            ..Default::default()
        };
        let scanned = node.connection.unary(request).await.expect("a scan");
        assert!(scanned.next_page_token.is_empty());
        let now_ms = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("a time after 1970")
            .as_millis() as u64;
        let live = |key: Bytes, values: Vec<proto::Value>| {
            values
                .into_iter()
                .filter(move |value| value.expires_at_ms.is_none_or(|at_ms| at_ms > now_ms))
                .map(move |value| (key.clone(), value.value))
        };
        let copy: BTreeSet<_> = self
            .rows
            .into_values()
            .flat_map(|row| live(row.key, row.values))
            .collect();
        let stored: BTreeSet<_> = scanned
            .items
            .into_iter()
            .flat_map(|item| live(item.key, item.values))
            .collect();
        println!(
            "a consumer has applied {} changes, and holds {} values",
            self.changes,
            copy.len()
        );
        assert_eq!(copy, stored, "collection: {:?}", self.collection);
        self.changes
    }
}

async fn write(node: &Node) {
    let key = match rand::random_range(0..KEYS) {
        0 => COLLECTION.to_owned(),
        number if number < KEYS / 3 => format!("{COLLECTION}/{number}"),
        number => number.to_string(),
    };
    let Ok(read) = node.try_get(getting(FOLLOWED, &key)).await else {
        return;
    };
    if rand::random_bool(0.2) {
        let request = proto::DeleteRequest {
            bucket: FOLLOWED.to_owned(),
            key: key.into(),
            context: read.context,
            ..Default::default()
        };
        return drop(node.connection.unary(request).await);
    }
    let ttl_ms = rand::random_bool(0.3).then_some(TTL_MS);
    drop(
        node.try_put(proto::PutRequest {
            context: read.context,
            ttl_ms,
            ..putting(FOLLOWED, &key, &rand::random::<u64>().to_string())
        })
        .await,
    );
}
