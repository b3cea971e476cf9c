//! Stale writers who count, move and write in one document at once, as `tests/checker/totals` draws them.

use super::guarded::is_not_stored;
use super::lists::{any_node, is_running};
use crate::checker::totals::oracle::{Ledger, SaveFate};
use crate::checker::totals::renovation::{RULE, first_document};
use crate::checker::totals::writer::{FRESHNESS, Renovator};
use crate::harness::{Harness, bound, getting, most_time, putting, until};
use crate::nemesis::history::Record;
use crate::nemesis::workloads::Crowd;
use bytes::Bytes;
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const BUCKET: &str = "renovations";
const SAVES_PER_WRITER: usize = 20;
const ATTEMPTS_MAX: usize = 3;
const PAUSE_MS_MAX: u64 = 800;

pub struct TotalsKey {
    crowd: Arc<Crowd>,
    key: String,
    ledger: Mutex<Ledger>,
}

pub async fn create_bucket(harness: &Harness) {
    crate::plugins::scripts::push(harness, "renovation.js", RULE).await;
    let properties = proto::Properties {
        edits: Some(true),
        resolver: Some(bound("renovation")),
        resolver_limits: most_time(),
        ..proto::Properties::default()
    };
    harness.node(0).await.create(BUCKET, properties).await;
}

pub async fn work(crowd: Arc<Crowd>, seed: u64) -> Vec<TotalsKey> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut keys = Vec::new();
    for number in (0_u64..).take_while(|_| is_running(&crowd)) {
        let key = TotalsKey {
            crowd: Arc::clone(&crowd),
            key: number.to_string(),
            ledger: Mutex::default(),
        };
        let first = putting(BUCKET, &key.key, &first_document().to_string());
        if let Some(node) = any_node(&crowd)
            && node.try_put(first).await.is_ok()
        {
            join_all(FRESHNESS.map(|freshness| key.edit(freshness, rng.random()))).await;
            keys.push(key);
        } else {
            tokio::time::sleep(Duration::from_millis(PAUSE_MS_MAX)).await;
        }
    }
    keys
}

impl TotalsKey {
    /// Reads the key in the settled cluster, and records the verdict.
    pub async fn look_back(self) {
        let mut shown = None;
        until("the document is read", async || {
            shown = self.get().await;
            shown.is_some()
        })
        .await;
        let (siblings, _) = shown.expect("it was read");
        let verdict = match &siblings[..] {
            [_] => {
                (self.ledger.lock().unwrap().judge_all(&siblings)).map_err(|it| format!("{it:?}"))
            }
            _ => Err(format!("it has not one document, but {siblings:?}")),
        };
        let key = format!("{BUCKET}/{}", self.key);
        self.crowd.history.write(Record::Totals { key, verdict });
    }

    async fn edit(&self, freshness: f64, seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut held = None;
        for _ in (0..SAVES_PER_WRITER).take_while(|_| is_running(&self.crowd)) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..PAUSE_MS_MAX))).await;
            if (held.is_none() || rng.random_bool(freshness))
                && let Some((siblings, context)) = self.get().await
                && let Ok([plan]) = <[Value; 1]>::try_from(siblings)
            {
                held = Some((Renovator::new(plan, &self.ledger.lock().unwrap()), context));
            }
            if let Some((writer, context)) = held.take() {
                let (number, next) = writer.edit(&mut self.ledger.lock().unwrap(), rng);
                let save = proto::ApplyRequest {
                    bucket: BUCKET.to_owned(),
                    key: self.key.clone().into(),
                    operation: json!({"from": writer.plan, "to": next.plan})
                        .to_string()
                        .into(),
                    context,
                    request_id: format!("save-{number}").into(),
                    omit_value: true,
                    ..proto::ApplyRequest::default()
                };
                let (fate, context) = self.send(save).await;
                self.ledger.lock().unwrap().saves[number].2 = fate;
                held = context.map(|context| (next, context));
            }
        }
    }

    async fn send(&self, save: proto::ApplyRequest) -> (SaveFate, Option<Bytes>) {
        let mut fate = SaveFate::NotStored;
        for _ in 0..ATTEMPTS_MAX {
            let Some(node) = any_node(&self.crowd) else {
                break;
            };
            let request = node.connection.request(save.clone());
            match node.connection.kv().apply(request).await {
                Ok(reply) => return (SaveFate::Stored, Some(reply.into_inner().context)),
                Err(status) if is_not_stored(&status) => {}
                Err(_) => fate = SaveFate::Unknown,
            }
        }
        (fate, None)
    }

    async fn get(&self) -> Option<(Vec<Value>, Bytes)> {
        let got = any_node(&self.crowd)?
            .try_get(getting(BUCKET, &self.key))
            .await
            .ok()?;
        let parse = |value: &proto::Value| serde_json::from_slice(&value.value).expect("JSON");
        Some((got.values.iter().map(parse).collect(), got.context))
    }
}
