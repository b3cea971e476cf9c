//! Counts the requests that succeed at the healthy nodes while a fault lasts, and compares a sick node with a dead one.
//!
//! Invariant: the victim owns every key that is written, and is the first primary of half of them.

use super::history::{Line, Record};
use super::schedule::Kind;
use crate::harness::{Harness, Node, getting, putting, texts};
use crate::zones::zoned::primaries;
use futures_util::future::join_all;
use rand::distr::{Alphanumeric, SampleString as _};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;

/// Written before the first fault, and only read afterwards.
const STOCK: &str = "stock";
const FRESH: &str = "fresh";
/// The victim's share is more than sled's smallest cache holds.
const STOCK_KEYS: usize = 10_000;
const STOCK_VALUE_BYTES: usize = 400;
const SCAN_PAGES_MAX: usize = 20;
/// Requests of each kind in a window.
const ROUNDS: usize = 24;
/// A busy machine may fail so many of them. It is fewer than one node, or one place among the primaries, accounts for.
const SLACK: usize = 2;

/// The successes of each kind of request.
type Achieved = BTreeMap<String, usize>;

pub struct Progress {
    victim: usize,
    stock_value: String,
    /// New keys for each window.
    keys: Vec<Vec<String>>,
}

impl Progress {
    pub async fn prepare(harness: &Harness, victim: usize, windows: usize) -> Self {
        harness.edit(&format!("bucket create {STOCK}")).await;
        harness
            .edit(&format!("bucket create {FRESH} --changes 1h"))
            .await;
        let node = harness.node(0).await;
        let stock_value = Alphanumeric.sample_string(&mut rand::rng(), STOCK_VALUE_BYTES);
        for first in (0..STOCK_KEYS).step_by(50) {
            let puts = (first..first + 50)
                .map(|number| node.try_put(putting(STOCK, &format!("{number:04}"), &stock_value)));
            for stored in join_all(puts).await {
                stored.expect("no fault has begun");
            }
        }
        let keys = join_all((0..windows).map(|window| keys_of(harness, victim, window))).await;
        Self {
            victim,
            stock_value,
            keys,
        }
    }

    pub async fn measure(&self, window: usize, mut nodes: Vec<(usize, Node)>) -> Achieved {
        nodes.retain(|(place, _)| *place != self.victim);
        let mut achieved = Achieved::new();
        for some in self.keys[window].chunks(nodes.len()) {
            let rounds = some
                .iter()
                .zip(&nodes)
                .map(|(key, (_, node))| self.round(node, key));
            for (request, is_done) in join_all(rounds).await.into_iter().flatten() {
                *achieved.entry(request.to_owned()).or_default() += usize::from(is_done);
            }
        }
        achieved
    }

    async fn round(&self, node: &Node, key: &str) -> [(&'static str, bool); 9] {
        let conditional = proto::PutRequest {
            condition: proto::Condition::IfAbsent.into(),
            ..putting(FRESH, key, "first")
        };
        let one_durable = proto::PutRequest {
            dw: Some(1),
            ..putting(FRESH, key, "second")
        };
        let three_copies = proto::PutRequest {
            w: Some(3),
            ..putting(FRESH, key, "third")
        };
        let delete = proto::DeleteRequest {
            bucket: FRESH.to_owned(),
            key: key.to_owned().into(),
            ..Default::default()
        };
        let feed = proto::ChangesRequest {
            bucket: FRESH.to_owned(),
            ..Default::default()
        };
        let connection = &node.connection;
        [
            ("conditional put", node.try_put(conditional).await.is_ok()),
            ("put with dw=1", node.try_put(one_durable).await.is_ok()),
            ("put with w=3", node.try_put(three_copies).await.is_ok()),
            (
                "put",
                node.try_put(putting(FRESH, key, "last")).await.is_ok(),
            ),
            (
                "get",
                node.try_get(getting(FRESH, key))
                    .await
                    .is_ok_and(|found| texts(&found).contains(&"last".to_owned())),
            ),
            ("delete", connection.unary(delete).await.is_ok()),
            (
                "feed",
                connection
                    .kv()
                    .changes(connection.request(feed))
                    .await
                    .is_ok(),
            ),
            ("get from disk", self.gets_stock(node).await),
            ("scan", scans_stock(node).await),
        ]
    }

    /// A wrong answer has no slack, because all replicas had the key.
    async fn gets_stock(&self, node: &Node) -> bool {
        let key = format!("{:04}", rand::random_range(0..STOCK_KEYS));
        let Ok(found) = node.try_get(getting(STOCK, &key)).await else {
            return false;
        };
        assert_eq!(texts(&found), [self.stock_value.as_str()], "{key}");
        true
    }
}

/// What a sick node has prevented although a dead one did not.
pub fn shortfalls(lines: &[Line]) -> Vec<String> {
    let mut dead: Option<&Achieved> = None;
    let mut found = Vec::new();
    for line in lines {
        let Record::Progress { kind, achieved } = &line.record else {
            continue;
        };
        if *kind == Kind::Kill {
            dead = Some(achieved);
        }
        for (request, expected) in dead.expect("a run begins with the dead node") {
            let done = achieved[request];
            // A comparison with a cluster that achieves little would prove nothing.
            if done + SLACK < *expected || done < ROUNDS * 3 / 4 {
                found.push(format!(
                    "{}: {request}: {done} of {ROUNDS}, and {expected} with the node dead",
                    kind.name()
                ));
            }
        }
    }
    found
}

async fn keys_of(harness: &Harness, victim: usize, window: usize) -> Vec<String> {
    let mut keys: Vec<String> = Vec::new();
    for number in 0..100 * ROUNDS {
        let key = format!("{window}-{number}");
        let rank = [0, 1, 0, 2][keys.len() * 4 / ROUNDS];
        if primaries(harness, FRESH, &key)
            .await
            .iter()
            .position(|place| *place == victim)
            == Some(rank)
        {
            keys.push(key);
        }
        if keys.len() == ROUNDS {
            return keys;
        }
    }
    panic!("node {victim} owns too few keys");
}

/// Scans the ten keys that share a prefix.
async fn scans_stock(node: &Node) -> bool {
    let mut request = proto::ScanRequest {
        bucket: STOCK.to_owned(),
        prefix: format!("{:03}", rand::random_range(0..STOCK_KEYS / 10)).into(),
        ..Default::default()
    };
    let mut found = 0;
    for _ in 0..SCAN_PAGES_MAX {
        let Ok(page) = node.connection.unary(request.clone()).await else {
            return false;
        };
        found += page.items.len();
        if page.next_page_token.is_empty() {
            assert_eq!(found, 10, "keys under {:?}", request.prefix);
            return true;
        }
        request.page_token = page.next_page_token;
    }
    false
}

#[test]
fn fewer_successes_than_with_a_dead_node_are_found() {
    let count = |dead: usize, sick: usize| {
        let lines = [(Kind::Kill, dead), (Kind::HungSyncs, sick)].map(|(kind, done)| Line {
            at_us: 0,
            record: Record::Progress {
                kind,
                achieved: Achieved::from([("put".to_owned(), done)]),
            },
        });
        shortfalls(&lines).len()
    };
    assert_eq!(count(ROUNDS, ROUNDS - SLACK), 0);
    assert_eq!(count(ROUNDS, ROUNDS - SLACK - 1), 1);
    assert_eq!(count(0, ROUNDS), 1);
}
