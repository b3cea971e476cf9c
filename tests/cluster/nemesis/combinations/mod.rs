//! Clients that combine the features of typed buckets as `tests/checker` draws them, each on one key after the other.

mod calls;
mod documents;
mod guarded;
mod lists;
mod message;
mod totals;
mod undrawn;
pub mod verdict;

use super::buckets::SIBLINGS;
use super::doors::REQUEST_TIMEOUT;
use super::faults::Faults;
use super::history::Record;
use super::workloads::Crowd;
use crate::checker::combination::{Combination, Feature, Plugin, Quorums};
use crate::checker::feed_copy::FeedCopy;
use crate::checker::history::{History, Outcome};
use crate::checker::request::{Action, FINAL_CALL, Request, Requests};
use crate::harness::{bound, most_time, until};
use calls::KeyClient;
use documents::DocumentKey;
use futures_util::future::join_all;
use lists::ListKey;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rejoin_client::{Client, Options};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::{JoinHandle, JoinSet};
use totals::TotalsKey;

const CLIENTS_PER_TEAM: u64 = 3;
const BURSTS_PER_KEY: usize = 12;
/// Following a whole bucket reads all of its keys, so only one key in so many does.
const KEYS_PER_BUCKET_FEED: usize = 6;
/// Between the test's two clocks, and from rounding.
const SKEW_MS: u64 = 25;
/// For binary documents, to which a node binds no validator of JSON.
const ANY_OUTCOME: &str = r#"export const validates = "stored"; export function validate() {}"#;

pub struct Combinations {
    clients: JoinSet<Vec<(KeyClient, History)>>,
    lists: JoinHandle<Vec<ListKey>>,
    documents: JoinHandle<Vec<DocumentKey>>,
    totals: JoinHandle<Vec<TotalsKey>>,
}

/// What the clients have used.
pub struct Keys {
    combined: Vec<(KeyClient, History)>,
    lists: Vec<ListKey>,
    documents: Vec<DocumentKey>,
    totals: Vec<TotalsKey>,
}

impl Combinations {
    /// Creates a bucket for each plugin and team.
    pub async fn start(faults: &Faults, crowd: &Arc<Crowd>, seed: u64, teams: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let node = faults.harness.node(0).await;
        let like = node.properties(SIBLINGS).await.expect("the bucket");
        let mut buckets = Vec::new();
        for (index, plugin) in Plugin::ALL
            .repeat(teams.min(4) as usize)
            .into_iter()
            .enumerate()
        {
            let (name, combination) = (
                format!("combined-{index}"),
                Combination::draw(plugin, quorums(&like), &mut rng),
            );
            if plugin == Plugin::Yjs && combination.has(Feature::Validator) {
                crate::plugins::scripts::push(&faults.harness, "any-outcome.js", ANY_OUTCOME).await;
            }
            node.create(&name, properties(&combination, &like)).await;
            buckets.push((name, combination));
        }
        let is_guarded = like.replicas_per_zone() == 0;
        if is_guarded {
            guarded::create_buckets(&faults.harness).await;
        }
        let settings = lists::create_buckets(&faults.harness, &mut rng).await;
        documents::create_buckets(&faults.harness).await;
        totals::create_bucket(&faults.harness).await;
        faults.harness.all_agree().await;
        for node in faults.harness.nodes().await {
            until("the node has the plugins", async || {
                node.plugins().await.iter().all(|plugin| plugin.is_ready)
            })
            .await;
        }
        let client = |number| {
            work(
                Arc::clone(crowd),
                buckets.clone(),
                number,
                StdRng::seed_from_u64(rng.random()),
            )
        };
        let mut clients: JoinSet<_> = (0..teams * CLIENTS_PER_TEAM).map(client).collect();
        let lists = lists::work(
            Arc::clone(crowd),
            settings,
            StdRng::seed_from_u64(rng.random()),
        );
        let lists = tokio::spawn(lists);
        let documents = tokio::spawn(documents::work(
            Arc::clone(crowd),
            StdRng::seed_from_u64(rng.random()),
        ));
        let totals = tokio::spawn(totals::work(Arc::clone(crowd), rng.random()));
        if is_guarded {
            let guarded = guarded::work(Arc::clone(crowd), rng);
            clients.spawn(async move {
                guarded.await;
                Vec::new()
            });
        }
        Self {
            clients,
            lists,
            documents,
            totals,
        }
    }

    pub async fn join(self) -> Keys {
        Keys {
            combined: self
                .clients
                .join_all()
                .await
                .into_iter()
                .flatten()
                .collect(),
            lists: self.lists.await.expect("the editors end well"),
            documents: self.documents.await.expect("the writers end well"),
            totals: self.totals.await.expect("the writers end well"),
        }
    }
}

impl Keys {
    /// Reads each key once more, and records its history.
    pub async fn look_back(self) {
        look_back(self.combined).await;
        for key in self.documents {
            key.look_back().await;
        }
        for key in self.totals {
            key.look_back().await;
        }
        for key in self.lists {
            key.look_back().await;
        }
    }
}

async fn look_back(keys: Vec<(KeyClient, History)>) {
    for (key, mut history) in keys {
        if history.combination.has(Feature::Feed) {
            until("the consumer catches up", async || {
                key.read_page().await == Some(true)
            })
            .await;
            let follow = Request::new(FINAL_CALL, Action::Follow);
            history
                .attempts
                .push(key.attempt(None, follow, None).await.0);
        }
        history.attempts.push(
            key.attempt(None, Request::new(FINAL_CALL, Action::Get), None)
                .await
                .0,
        );
        key.crowd.history.write(Record::Combined {
            key: format!("{}/{}", key.bucket, key.key),
            history: Box::new(history),
        });
    }
}

/// The choices in a run whose other buckets are like this one.
fn quorums(like: &proto::Properties) -> &'static [Quorums] {
    match like.replicas_per_zone() {
        0 => &[
            Quorums::One,
            Quorums::Sloppy,
            Quorums::Strict,
            Quorums::Strict,
        ],
        _ => &[Quorums::OwnZone, Quorums::AllZones],
    }
}

fn properties(combination: &Combination, like: &proto::Properties) -> proto::Properties {
    let mut properties = proto::Properties {
        ttl_ms: combination.bucket_ttl_ms(),
        changes_ms: Some(600_000),
        resolver_limits: most_time(),
        collection_separator: if combination.has(Feature::Collections) {
            "/"
        } else {
            ""
        }
        .to_owned(),
        replicas_per_zone: like.replicas_per_zone,
        write_zones: like.write_zones,
        ..proto::Properties::default()
    };
    if combination.is_typed() {
        combination.plugin.name().clone_into(&mut properties.r#type);
        properties.exact = Some(combination.has(Feature::Exact));
        properties.keep_expiry = Some(combination.has(Feature::KeepExpiry));
    } else {
        properties.resolver = Some(bound(combination.plugin.name()));
    }
    if combination.has(Feature::Validator) {
        properties.validator = Some(bound(match combination.plugin {
            Plugin::Yjs => "any-outcome",
            _ => "cart-validator",
        }));
        properties.set_validator_mode(proto::ValidatorMode::Warn);
    }
    match combination.quorums {
        Quorums::One => (properties.r, properties.w) = (Some(1), Some(1)),
        Quorums::Strict => (properties.pr, properties.pw) = (Some(2), Some(2)),
        Quorums::OwnZone => properties.set_quorum(proto::Quorum::Local),
        Quorums::Sloppy | Quorums::AllZones => {}
    }
    properties
}

async fn work(
    crowd: Arc<Crowd>,
    buckets: Vec<(String, Combination)>,
    number: u64,
    mut rng: StdRng,
) -> Vec<(KeyClient, History)> {
    let mut keys = Vec::new();
    while !crowd.stopping.load(Ordering::Relaxed) {
        let options = Options {
            deadline: REQUEST_TIMEOUT,
            ..Options::default()
        };
        let Ok(client) = Client::with_options(crowd.doors.urls(), options).await else {
            tokio::time::sleep(Duration::from_millis(300)).await;
            continue;
        };
        let (bucket, fixed) = buckets.choose(&mut rng).expect("a bucket").clone();
        let is_fixed = |feature: &Feature| {
            matches!(
                feature,
                Feature::Exact
                    | Feature::BucketTtl
                    | Feature::KeepExpiry
                    | Feature::Collections
                    | Feature::Validator
            )
        };
        let mut combination = Combination::draw(fixed.plugin, &[fixed.quorums], &mut rng);
        combination.features.retain(|feature| !is_fixed(feature));
        combination
            .features
            .extend(fixed.features.into_iter().filter(is_fixed));
        if combination.has(Feature::Collections) || keys.len().is_multiple_of(KEYS_PER_BUCKET_FEED)
        {
            combination.features.insert(Feature::Feed);
        }
        let name = format!("{number}-{}/k", keys.len());
        let changes = message::changes(&combination, &bucket, &name);
        let key = KeyClient {
            crowd: Arc::clone(&crowd),
            plugin: fixed.plugin,
            bucket,
            key: name,
            consumer: tokio::sync::Mutex::new((changes, FeedCopy::default())),
            states: std::sync::Mutex::default(),
        };
        let history = use_key(&key, &client, combination, &mut rng).await;
        keys.push((key, history));
    }
    keys
}

async fn use_key(
    key: &KeyClient,
    client: &Client,
    combination: Combination,
    rng: &mut StdRng,
) -> History {
    let mut requests = Requests::new(&combination, rng);
    let mut history = History::new(combination, SKEW_MS);
    let (mut retries, mut context) = (Vec::new(), None);
    for _ in (0..BURSTS_PER_KEY).take_while(|_| !key.crowd.stopping.load(Ordering::Relaxed)) {
        let mut burst: Vec<Request> = std::mem::take(&mut retries);
        burst.shuffle(rng);
        let retried = burst.len();
        let count = *[1, 1, 1, 4].choose(rng).expect("a choice");
        burst.extend((0..count).map(|_| requests.any(rng)));
        burst.extend(requests.follow(rng));
        let attempts = burst
            .into_iter()
            .map(|request| key.attempt(Some(client), request, context.clone()));
        for (index, (attempt, seen)) in join_all(attempts).await.into_iter().enumerate() {
            let is_retried = attempt.outcome == Outcome::Unknown || rng.random_ratio(1, 6);
            if index >= retried && attempt.request.has_id && is_retried {
                retries.push(attempt.request.clone());
            }
            context = seen.map(|seen| (history.attempts.len(), seen)).or(context);
            history.attempts.push(attempt);
        }
        tokio::time::sleep(Duration::from_millis(rng.random_range(2..700))).await;
    }
    history
}
