//! The clients: each does one thing after the other, through whatever node it meets, and writes down what it was told.
//!
//! All values are JSON arrays of elements, or counters that stand for them. An element is brought in by one write only. Judges
//! nothing.
//!
//! Invariant: a client that has no answer does not know. It never asks the same again, except in an exact bucket.

use super::buckets::{
    BLIND, COUNTERS, COUNTS, DELETES, EXACT, EXPIRING, LAST_WRITE, SIBLINGS, UNION,
};
use super::doors::Doors;
use super::history::{History, Record};
use crate::checker::elements::counters::{self, INCREMENTS_PER_KEY};
use crate::checker::elements::operation::{Action, Outcome};
use crate::harness::{getting, putting};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tonic::Status;
use tonic_types::StatusExt as _;

/// Puts of a key that a team shares, before the workload goes on to the next; bounds its value.
const PUTS_PER_KEY: u64 = 40;
/// Keys of a workload that are written at a time; of last-write-wins it is one, so that its writers do meet.
const WRITERS: u64 = 3;
/// A node that did not answer well is left alone for so long.
const AVOID: Duration = Duration::from_secs(1);
/// Values that a key of `deletes` has had when it is left.
const LIVES: u64 = 3;
/// Attempts of one increment in an exact bucket.
const ATTEMPTS: usize = 4;
const TTL_MS: u64 = 100;

/// What a client does, in which bucket, how many of a team do it, and how long each rests in between.
pub struct Style {
    pub bucket: &'static str,
    pub clients: u32,
    /// Teams beyond the first write only what must not be lost.
    in_all_teams: bool,
    pause_ms: std::ops::Range<u64>,
}

/// Some 130 requests in a second, of one team.
pub const STYLES: [Style; 8] = [
    Style {
        bucket: UNION,
        clients: 3,
        in_all_teams: true,
        pause_ms: 120..280,
    },
    Style {
        bucket: SIBLINGS,
        clients: 3,
        in_all_teams: true,
        pause_ms: 120..280,
    },
    Style {
        bucket: LAST_WRITE,
        clients: 3,
        in_all_teams: false,
        pause_ms: 120..280,
    },
    Style {
        bucket: BLIND,
        clients: 2,
        in_all_teams: false,
        pause_ms: 250..350,
    },
    Style {
        bucket: DELETES,
        clients: 2,
        in_all_teams: true,
        pause_ms: 120..280,
    },
    Style {
        bucket: COUNTS,
        clients: 2,
        in_all_teams: true,
        pause_ms: 120..280,
    },
    Style {
        bucket: EXACT,
        clients: 2,
        in_all_teams: true,
        pause_ms: 120..280,
    },
    Style {
        bucket: EXPIRING,
        clients: 1,
        in_all_teams: true,
        pause_ms: 120..280,
    },
];

/// What all clients share.
pub struct Crowd {
    pub doors: Arc<Doors>,
    pub history: Arc<History>,
    pub stopping: AtomicBool,
    teams: u64,
    /// Elements so far, by team and bucket.
    elements: BTreeMap<(u64, &'static str), AtomicU64>,
}

impl Crowd {
    /// Each team has keys of its own.
    pub fn new(doors: Arc<Doors>, history: Arc<History>, teams: u64) -> Self {
        let places = |team| STYLES.map(|style| ((team, style.bucket), AtomicU64::new(0)));
        Self {
            doors,
            history,
            stopping: AtomicBool::new(false),
            teams,
            elements: (0..teams).flat_map(places).collect(),
        }
    }
}

/// Starts all clients; they end soon after `stopping`.
pub fn start(crowd: &Arc<Crowd>, seed: u64) -> tokio::task::JoinSet<()> {
    let mut tasks = tokio::task::JoinSet::new();
    let mut number = 0;
    for team in 0..crowd.teams {
        let styles = STYLES.into_iter();
        for style in styles.filter(|style| team == 0 || style.in_all_teams) {
            for _ in 0..style.clients {
                number += 1;
                let client = Client {
                    number,
                    team,
                    bucket: style.bucket,
                    pause_ms: style.pause_ms.clone(),
                    rng: StdRng::seed_from_u64(seed.wrapping_add(u64::from(number))),
                    crowd: Arc::clone(crowd),
                    avoided: BTreeMap::new(),
                };
                tasks.spawn(client.work());
            }
        }
    }
    tasks
}

struct Client {
    number: u32,
    team: u64,
    bucket: &'static str,
    pause_ms: std::ops::Range<u64>,
    rng: StdRng,
    crowd: Arc<Crowd>,
    avoided: BTreeMap<usize, Instant>,
}

/// What a read showed.
#[derive(Default)]
struct Seen {
    elements: BTreeSet<String>,
    context: Bytes,
}

impl Client {
    async fn work(mut self) {
        let mut own = 0;
        while !self.crowd.stopping.load(Ordering::Relaxed) {
            let pause = self.rng.random_range(self.pause_ms.clone());
            tokio::time::sleep(Duration::from_millis(pause)).await;
            match self.bucket {
                DELETES => {
                    let key = format!("c{}-{}", self.number, own / LIVES);
                    own += u64::from(self.live_and_die(&key).await);
                }
                COUNTS | EXACT => self.count().await,
                EXPIRING => own = self.count_and_expire(own).await,
                BLIND => {
                    let (key, element) = self.next();
                    self.add(&key, element, Seen::default()).await;
                }
                // Half of these puts merge with what they have not seen.
                UNION if self.rng.random_bool(0.5) => {
                    let (key, element) = self.next();
                    self.add(&key, element, Seen::default()).await;
                }
                _ => {
                    let (key, element) = self.next();
                    if let Some(seen) = self.read(&key).await {
                        self.add(&key, element, seen).await;
                    }
                }
            }
        }
    }

    /// The key that it is now the turn of, and an element that nobody else has.
    fn next(&mut self) -> (String, String) {
        let team = self.team;
        let number = self.crowd.elements[&(team, self.bucket)].fetch_add(1, Ordering::Relaxed);
        let writers = match self.bucket {
            LAST_WRITE => 1,
            _ => WRITERS,
        };
        let writer = self.rng.random_range(0..writers);
        let key = format!("{team}-{}-{writer}", number / (PUTS_PER_KEY * writers));
        (key, format!("{}-{number}", self.number))
    }

    /// Puts where nothing is, or deletes what is there. True: a delete went well.
    async fn live_and_die(&mut self, key: &str) -> bool {
        let Some(seen) = self.read(key).await else {
            return false;
        };
        if !seen.elements.is_empty() {
            return self.delete(key, seen).await;
        }
        let (_, element) = self.next();
        self.add(key, element, seen).await;
        false
    }

    /// Increments the team's current counter, and sometimes deletes it.
    async fn count(&mut self) {
        let number = self.crowd.elements[&(self.team, self.bucket)].fetch_add(1, Ordering::Relaxed);
        let key = format!("{}-{}", self.team, number / INCREMENTS_PER_KEY);
        self.increment(&key, number % INCREMENTS_PER_KEY).await;
        if self.rng.random_bool(0.2)
            && let Some(seen) = self.read(&key).await
            && self.rng.random_bool(0.3)
        {
            self.delete(&key, seen).await;
        }
    }

    /// Makes this client's increment with that number, lets the key expire after every twelfth, and returns the next number.
    async fn count_and_expire(&mut self, number: u64) -> u64 {
        let key = format!("c{}-{}", self.number, number / INCREMENTS_PER_KEY);
        let place = number % INCREMENTS_PER_KEY;
        self.increment(&key, place).await;
        if place % 12 != 11 {
            return number + 1;
        }
        let (door, node) = self.door().await;
        let covered = (0..=place).map(|place| counters::element(&key, place));
        let op = self.begin(door, &key, Action::Delete(covered.collect()));
        let asked = self.applying(&key, r#"{"increment": 0}"#.to_owned(), op, TTL_MS);
        if !self.stored(op, door, apply(&node, asked).await) {
            // It may still arrive, and would then make later increments expire too.
            return (number + 1).next_multiple_of(INCREMENTS_PER_KEY);
        }
        tokio::time::sleep(Duration::from_millis(2 * TTL_MS)).await;
        number + 1
    }

    async fn increment(&mut self, key: &str, place: u64) {
        let (mut door, mut node) = self.door().await;
        let op = self.begin(door, key, Action::Add(counters::element(key, place)));
        let asked = self.applying(key, counters::operation(place), op, 0);
        let mut reply = apply(&node, asked.clone()).await;
        for _ in 1..ATTEMPTS {
            if self.bucket != EXACT || !reply.as_ref().is_err_and(|status| !is_refusal(status)) {
                break;
            }
            self.avoided.insert(door, Instant::now());
            (door, node) = self.door().await;
            // A refusal of this attempt says nothing about the first.
            reply = apply(&node, asked.clone()).await.or(reply);
        }
        self.stored(op, door, reply);
    }

    fn applying(&self, key: &str, operation: String, op: u64, ttl_ms: u64) -> proto::ApplyRequest {
        proto::ApplyRequest {
            bucket: self.bucket.to_owned(),
            key: key.to_owned().into(),
            operation: operation.into(),
            request_id: op.to_string().into(),
            ttl_ms: Some(ttl_ms),
            ..proto::ApplyRequest::default()
        }
    }

    /// A node that is up and was not silent lately.
    async fn door(&mut self) -> (usize, crate::harness::Node) {
        loop {
            self.avoided.retain(|_, since| since.elapsed() < AVOID);
            let mut up = self.crowd.doors.all();
            up.retain(|(place, _)| !self.avoided.contains_key(place));
            if let Some((place, node)) = up.choose(&mut self.rng) {
                return (*place, node.clone());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn begin(&self, node: usize, key: &str, action: Action) -> u64 {
        let op = self.crowd.history.next_op();
        self.crowd.history.write(Record::Began {
            op,
            client: self.number,
            node,
            bucket: self.bucket.to_owned(),
            key: key.to_owned(),
            action,
        });
        op
    }

    async fn read(&mut self, key: &str) -> Option<Seen> {
        let (place, node) = self.door().await;
        let op = self.begin(place, key, Action::Read);
        let found = match node.try_get(getting(self.bucket, key)).await {
            Ok(found) => found,
            Err(status) => {
                self.failed(op, place, &status, true);
                return None;
            }
        };
        let elements = shown(self.bucket, key, &found.values);
        self.crowd.history.write(Record::Ended {
            op,
            outcome: Outcome::Ok,
            seen: elements.iter().cloned().collect(),
            siblings: found.values.len(),
            primaries: found.primaries_answered,
            why: String::new(),
        });
        Some(Seen {
            elements,
            context: found.context,
        })
    }

    /// What was seen, and one element more, in the place of what was seen.
    async fn add(&mut self, key: &str, element: String, seen: Seen) -> bool {
        let (place, node) = self.door().await;
        let mut elements = seen.elements;
        elements.insert(element.clone());
        let value = serde_json::to_string(&elements).expect("texts");
        let op = self.begin(place, key, Action::Add(element));
        let asked = proto::PutRequest {
            context: seen.context,
            ..putting(self.bucket, key, &value)
        };
        let stored = node.try_put(asked).await;
        self.stored(op, place, stored.map(|stored| stored.primaries_answered))
    }

    async fn delete(&mut self, key: &str, seen: Seen) -> bool {
        let (place, node) = self.door().await;
        let covered = seen.elements.into_iter().collect();
        let op = self.begin(place, key, Action::Delete(covered));
        let asked = proto::DeleteRequest {
            bucket: self.bucket.to_owned(),
            key: key.to_owned().into(),
            context: seen.context,
            ..proto::DeleteRequest::default()
        };
        let asked = node.connection.request(asked);
        let deleted = node.connection.kv().delete(asked).await;
        let deleted = deleted.map(|reply| reply.into_inner().primaries_answered);
        self.stored(op, place, deleted)
    }

    fn stored(&mut self, op: u64, place: usize, reply: Result<u32, Status>) -> bool {
        match reply {
            Ok(primaries) => {
                self.crowd.history.write(Record::Ended {
                    op,
                    outcome: Outcome::Ok,
                    seen: Vec::new(),
                    siblings: 0,
                    primaries,
                    why: String::new(),
                });
                true
            }
            Err(status) => {
                self.failed(op, place, &status, false);
                false
            }
        }
    }

    fn failed(&mut self, op: u64, place: usize, status: &Status, is_read: bool) {
        self.avoided.insert(place, Instant::now());
        let is_certain = is_read || is_refusal(status);
        self.crowd.history.write(Record::Ended {
            op,
            outcome: match is_certain {
                true => Outcome::Refused,
                false => Outcome::Unknown,
            },
            seen: Vec::new(),
            siblings: 0,
            primaries: 0,
            why: status.message().to_owned(),
        });
    }
}

async fn apply(node: &crate::harness::Node, asked: proto::ApplyRequest) -> Result<u32, Status> {
    let asked = node.connection.request(asked);
    let reply = node.connection.kv().apply(asked).await?;
    Ok(reply.into_inner().primaries_answered)
}

fn is_refusal(status: &Status) -> bool {
    let info = status.get_error_details().error_info().cloned();
    let outcome = info.and_then(|info| info.metadata.get("outcome").cloned());
    outcome.as_deref() == Some("not-stored")
}

fn shown(bucket: &str, key: &str, values: &[proto::Value]) -> BTreeSet<String> {
    if COUNTERS.contains(&bucket) {
        let increments = |value: &proto::Value| counters::elements(key, &value.value);
        values.iter().flat_map(increments).collect()
    } else {
        values.iter().flat_map(elements).collect()
    }
}

fn elements(value: &proto::Value) -> Vec<String> {
    let text = String::from_utf8_lossy(&value.value).into_owned();
    // What is no list of ours was invented, and the checker has to see it.
    serde_json::from_slice(&value.value).unwrap_or_else(|_| vec![text])
}

/// What the key shows in the end, and what its primaries hold. None: some node did not answer.
pub async fn last_look(
    doors: &Doors,
    names: &[String],
    (bucket, key): (&str, &str),
) -> Option<Vec<Record>> {
    let all = doors.all();
    let (_, node) = all.get(key.len() % all.len().max(1))?;
    let asked = proto::PreferenceListRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned().into(),
    };
    let asked = node.connection.request(asked);
    let list = node.connection.cluster().preference_list(asked).await;
    let list = list.ok()?.into_inner();
    let asked = proto::GetRequest {
        r: Some(list.n),
        quorum: proto::Quorum::Global.into(),
        ..getting(bucket, key)
    };
    let found = node.try_get(asked).await.ok()?;
    let seen = shown(bucket, key, &found.values);
    let mut records = vec![Record::Final {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        seen: seen.into_iter().collect(),
        siblings: found.values.len(),
    }];
    for name in list.nodes.iter().take(list.n as usize) {
        let place = names.iter().position(|known| known == name)?;
        let owner = doors.node(place)?;
        let asked = proto::LocalRecordRequest {
            bucket: bucket.to_owned(),
            key: key.to_owned().into(),
        };
        let asked = owner.connection.request(asked);
        let record = owner.connection.cluster().local_record(asked).await;
        records.push(Record::Copy {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            node: name.clone(),
            hash: record.ok()?.into_inner().object_hash,
        });
    }
    Some(records)
}
