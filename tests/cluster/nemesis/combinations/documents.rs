//! Writers who keep a document open in buckets that merge edits, as `tests/checker/documents` draws them.

use super::guarded::is_not_stored;
use super::lists::{any_node, is_running};
use super::message::condition;
use crate::checker::documents::log::{Entry, Fate, Health, Log, View, Write, dots};
use crate::checker::documents::setting::{RULE, Resolver, Setting, VALIDATOR};
use crate::checker::documents::writer::{self, WRITERS, Writer};
use crate::harness::{Harness, Node, bound, getting, most_time, putting, until};
use crate::nemesis::history::Record;
use crate::nemesis::workloads::Crowd;
use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rejoin_core::causality::context::Context;
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Each has a name and a resolver, and may be guarded.
const BUCKETS: [(&str, Resolver, bool); 3] = [
    ("documents", Resolver::Script, false),
    ("plain-documents", Resolver::None, false),
    ("guarded-documents", Resolver::Script, true),
];
const WRITES_PER_KEY: usize = 30;
/// The checker tries every order in which these could have been stored.
const UNKNOWN_OUTCOMES_MAX: usize = 5;
const PAUSE: Duration = Duration::from_millis(100);

pub struct DocumentKey {
    crowd: Arc<Crowd>,
    bucket: &'static str,
    key: String,
    log: Log,
}

struct Reply {
    dot: String,
    context: Bytes,
    is_replayed: bool,
    merged: Option<proto::Value>,
}

pub async fn create_buckets(harness: &Harness) {
    for (file, source) in [RULE, VALIDATOR] {
        crate::plugins::scripts::push(harness, file, source).await;
    }
    let node = harness.node(0).await;
    for (name, resolver, is_guarded) in BUCKETS {
        node.create(name, properties(resolver, is_guarded)).await;
    }
}

pub fn properties(resolver: Resolver, is_guarded: bool) -> proto::Properties {
    let has_script = resolver == Resolver::Script;
    proto::Properties {
        edits: Some(true),
        resolver: has_script.then(|| bound("document")),
        resolver_limits: most_time().filter(|_| has_script),
        validator: is_guarded.then(|| bound("lucky")),
        ..proto::Properties::default()
    }
}

pub async fn work(crowd: Arc<Crowd>, mut rng: StdRng) -> Vec<DocumentKey> {
    let mut keys = Vec::new();
    while is_running(&crowd) {
        let (bucket, resolver, is_guarded) = BUCKETS[keys.len() % BUCKETS.len()];
        let mut key = DocumentKey {
            crowd: Arc::clone(&crowd),
            bucket,
            key: keys.len().to_string(),
            log: Log {
                setting: Setting::draw(resolver, is_guarded, &mut rng),
                entries: Vec::new(),
            },
        };
        key.edit(&mut rng).await;
        keys.push(key);
    }
    keys
}

impl DocumentKey {
    /// Reads the key in the settled cluster, and records its log.
    pub async fn look_back(mut self) {
        until("the document is read", async || {
            self.get(Entry::Settled).await.is_some()
        })
        .await;
        self.crowd.history.write(Record::Document {
            key: format!("{}/{}", self.bucket, self.key),
            log: self.log,
        });
    }

    async fn edit(&mut self, rng: &mut StdRng) {
        let mut writers: [Writer<Bytes>; WRITERS] = Default::default();
        for _ in 0..WRITES_PER_KEY {
            let is_unknown = |entry: &&Entry| matches!(entry, Entry::Write(_, Fate::Unknown, _));
            if !is_running(&self.crowd)
                || self.log.entries.iter().filter(is_unknown).count() == UNKNOWN_OUTCOMES_MAX
            {
                return;
            }
            tokio::time::sleep(PAUSE).await;
            let writer = &mut writers[writer::choose(rng)];
            if writer.wants_to_read(rng)
                && let Some((view, context)) = self.get(Entry::Read).await
            {
                writer.on_view(view, context);
            }
            if let Some(node) = any_node(&self.crowd) {
                let write = writer.draw(self.log.setting, rng);
                let outcome = self
                    .send(&node, &write, writer.context.clone(), rng.random())
                    .await;
                self.note(writer, &write, outcome);
            }
        }
    }

    fn note(&mut self, writer: &mut Writer<Bytes>, write: &Write, outcome: Result<Reply, Status>) {
        let fate = match &outcome {
            Ok(reply) => Fate::Stored {
                dot: reply.dot.clone(),
                is_replayed: reply.is_replayed,
            },
            Err(status) if is_not_stored(status) => Fate::NotStored(status.message().to_owned()),
            Err(_) => {
                writer.on_silence(write);
                Fate::Unknown
            }
        };
        self.log
            .entries
            .push(Entry::Write(write.clone(), fate, Health::Doubtful));
        match outcome {
            Ok(Reply {
                merged: Some(merged),
                context,
                ..
            }) => {
                let view = self.view(&[merged], &context);
                self.log.entries.push(Entry::Read(view.clone()));
                writer.on_view(view, context);
            }
            Ok(reply) => writer.on_stored(write, &reply.dot, reply.context),
            Err(_) => {}
        }
    }

    async fn get(&mut self, entry: fn(View) -> Entry) -> Option<(View, Bytes)> {
        let got = any_node(&self.crowd)?
            .try_get(getting(self.bucket, &self.key))
            .await
            .ok()?;
        let view = self.view(&got.values, &got.context);
        self.log.entries.push(entry(view.clone()));
        Some((view, got.context))
    }

    async fn send(
        &self,
        node: &Node,
        write: &Write,
        context: Bytes,
        has_token: bool,
    ) -> Result<Reply, Status> {
        let bucket = self.bucket.to_owned();
        let key = self.key.clone().into();
        let condition = condition(write.condition).into();
        let request_id = write.request_id.clone().into();
        let connection = &node.connection;
        let mut write_token = Bytes::new();
        if has_token {
            let asked = connection.request(proto::IssueWriteTokenRequest {
                bucket: self.bucket.to_owned(),
                key: self.key.clone().into(),
                ..proto::IssueWriteTokenRequest::default()
            });
            let issued = connection.kv().issue_write_token(asked).await;
            write_token = issued.map_or(write_token, |issued| issued.into_inner().write_token);
        }
        let (dot, context, is_replayed, merged) = match &write.to {
            None => {
                let delete = connection.request(proto::DeleteRequest {
                    bucket,
                    key,
                    context,
                    condition,
                    write_token,
                    ..proto::DeleteRequest::default()
                });
                let reply = connection.kv().delete(delete).await?.into_inner();
                (reply.dot, reply.context, false, None)
            }
            Some(to) if write.is_put => {
                let put = proto::PutRequest {
                    context,
                    condition,
                    write_token,
                    request_id,
                    ..putting(self.bucket, &self.key, &to.to_string())
                };
                let reply = node.try_put(put).await?;
                (reply.dot, reply.context, reply.replayed, None)
            }
            Some(to) => {
                let operation = match &write.from.documents[..] {
                    [] => json!({ "to": to }),
                    [only] => json!({ "from": only, "to": to }),
                    siblings => json!({ "from": siblings, "to": to }),
                };
                let save = connection.request(proto::ApplyRequest {
                    bucket,
                    key,
                    operation: operation.to_string().into(),
                    context,
                    condition,
                    write_token,
                    request_id,
                    omit_value: write.omits_value,
                    ..proto::ApplyRequest::default()
                });
                let reply = connection.kv().apply(save).await?.into_inner();
                (reply.dot, reply.context, reply.replayed, reply.view)
            }
        };
        Ok(Reply {
            dot,
            context,
            is_replayed,
            merged,
        })
    }

    fn view(&self, values: &[proto::Value], context: &Bytes) -> View {
        let bucket = BucketName::new(self.bucket).expect("a name");
        let key = Key::new(bucket, self.key.clone().into()).expect("a key");
        let parse = |value: &proto::Value| serde_json::from_slice(&value.value).expect("JSON");
        View {
            documents: values.iter().map(parse).collect(),
            dots: dots(
                Context::decode(context.clone(), &key)
                    .expect("a context")
                    .clock(),
            ),
        }
    }
}
