//! A client that tries every write option against the rules of `tests/checker/guards.js`, on one key after the other.
//!
//! The cluster has no authentication, so the client is an admin, and "only the owner" is left to the simulator.
//!
//! Invariant: PR + PW > N and writes are sent one at a time, so no partition or crash excuses a breach.

use super::SKEW_MS;
use super::message::{Message, TokenPlan};
use crate::checker::guarded::{Guard, GuardedHistory, Round, SCRIPT, Shown};
use crate::checker::guarded_write::{Caller, Store, Verb, Write};
use crate::harness::{Harness, Node, bound, getting};
use crate::nemesis::history::Record;
use crate::nemesis::workloads::Crowd;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::Status;
use tonic_types::StatusExt as _;

const ROUNDS_PER_KEY: usize = 30;
const PAUSE: Duration = Duration::from_millis(100);

struct GuardedKey<'a> {
    crowd: &'a Crowd,
    bucket: String,
    key: String,
    gets: Vec<(BTreeSet<u32>, Bytes)>,
}

pub async fn create_buckets(harness: &Harness) {
    crate::plugins::scripts::push(harness, "guards.js", SCRIPT).await;
    let node = harness.node(0).await;
    for store in Store::ALL {
        node.create(&bucket(store), properties(store)).await;
    }
}

pub fn properties(store: Store) -> proto::Properties {
    let mut properties = proto::Properties {
        pr: Some(2),
        pw: Some(2),
        validator: Some(bound("guards")),
        ..proto::Properties::default()
    };
    match store {
        Store::Siblings => {}
        Store::LastWriteWins => properties.set_policy(proto::Policy::LastWriteWins),
        Store::MergeOnPut | Store::MergeOnGet => {
            properties.resolver = Some(bound("grow-only-set"));
            properties.merge_on_put = Some(store == Store::MergeOnPut);
        }
        Store::Typed | Store::Exact => {
            "set".clone_into(&mut properties.r#type);
            properties.exact = Some(store == Store::Exact);
        }
    }
    properties
}

pub async fn work(crowd: Arc<Crowd>, mut rng: StdRng) {
    let is_running = || !crowd.stopping.load(Ordering::Relaxed);
    let mut number = 0;
    while is_running() {
        number += 1;
        let store = *Store::ALL.choose(&mut rng).expect("a choice");
        let guard = [Guard::NeverBackwards, Guard::AtMostThree][number % 2];
        let mut key = GuardedKey {
            crowd: &crowd,
            bucket: bucket(store),
            key: format!("{guard:?}-{number}"),
            gets: Vec::new(),
        };
        let began_ms = crowd.history.now_ms();
        let mut rounds: Vec<Round> = Vec::new();
        // The judge excuses what follows an unknown outcome.
        while rounds.len() < ROUNDS_PER_KEY
            && rounds.iter().all(|round| round.unknown.is_empty())
            && is_running()
        {
            tokio::time::sleep(PAUSE).await;
            let write = Write {
                caller: Caller::Admin,
                deadline_ms: None,
                ..Write::draw(store, &mut rng)
            };
            let plan = TokenPlan::draw(&key.bucket, &key.key, &write, &mut rng);
            rounds.extend(key.round(write, plan).await);
        }
        crowd.history.write(Record::Guarded {
            key: format!("{}/{}", key.bucket, key.key),
            origin_ms: crowd.history.origin_ms,
            began_ms,
            history: GuardedHistory {
                guard,
                is_strict: true,
                rounds,
            },
        });
    }
}

impl GuardedKey<'_> {
    /// None if the write was not sent.
    async fn round(&mut self, write: Write, plan: Option<TokenPlan>) -> Option<Round> {
        let connection = self.node()?.connection;
        let token = match plan {
            Some(plan) => {
                let asked = connection.request(plan.request);
                let issued = connection.kv().issue_write_token(asked).await.ok()?;
                (issued.into_inner().write_token, plan.is_sole_attempt)
            }
            None => (Bytes::new(), false),
        };
        let wall_ms = self.wall_ms();
        let message = Message::guarded(&self.bucket, &self.key, &write, &self.gets, wall_ms, token);
        let reply = match message {
            Message::Put(mut put) => {
                if write.verb == Verb::PutState {
                    put.value = self.get(true).await?.values.pop()?.value;
                }
                connection.kv().put(connection.request(put)).await.map(drop)
            }
            Message::Apply(apply) => connection
                .kv()
                .apply(connection.request(apply))
                .await
                .map(drop),
            Message::Delete(delete) => connection
                .kv()
                .delete(connection.request(delete))
                .await
                .map(drop),
            Message::Get(_) | Message::Scan(_) => unreachable!("it is a write"),
        };
        let mut round = Round::default();
        match reply {
            Ok(()) => round.accepted.push(write),
            Err(status) if is_not_stored(&status) => {}
            Err(_) => round.unknown.push(write),
        }
        if let Some(got) = self.get(false).await {
            let shown = Vec::from_iter(
                got.values
                    .iter()
                    .map(|value| Shown::new(&value.value, value.expires_at_ms)),
            );
            let members = shown.iter().flat_map(|value| value.members.clone());
            self.gets.push((members.collect(), got.context));
            round.shown = Some(shown);
        }
        round.wall_ms = self.wall_ms() + SKEW_MS;
        Some(round)
    }

    async fn get(&self, raw: bool) -> Option<proto::GetResponse> {
        let get = proto::GetRequest {
            raw,
            ..getting(&self.bucket, &self.key)
        };
        self.node()?.try_get(get).await.ok()
    }

    fn node(&self) -> Option<Node> {
        Some(self.crowd.doors.all().choose(&mut rand::rng())?.1.clone())
    }

    fn wall_ms(&self) -> u64 {
        self.crowd.history.origin_ms + self.crowd.history.now_ms()
    }
}

fn bucket(store: Store) -> String {
    format!("guarded-{store:?}").to_lowercase()
}

/// Whether this attempt has stored nothing.
pub fn is_not_stored(status: &Status) -> bool {
    let info = status.get_details_error_info();
    info.is_some_and(|info| {
        info.metadata.contains_key("write_token")
            || info
                .metadata
                .get("outcome")
                .is_some_and(|outcome| outcome == "not-stored")
    })
}
