//! Sends the checker's requests: operations and deletes through the Rust client, exports through the command line, and the rest
//! to any node, since the client does not show all of their replies.

use super::message::Message;
use crate::checker::combination::Plugin;
use crate::checker::feed_copy::{FeedCopy, KeyChange};
use crate::checker::formats::facts;
use crate::checker::history::{Attempt, Outcome, Reply, View};
use crate::checker::request::{Action, Request};
use crate::harness::{Node, getting, rejoin_binary};
use crate::nemesis::workloads::Crowd;
use bytes::Bytes;
use rand::seq::IndexedRandom as _;
use rejoin_client::{Bucket, Client, Error, OpaqueContext};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::mem::take;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tonic_types::StatusExt as _;

/// A consumer that has not caught up by then goes on in its next call, so that it does not hold up the writes.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(1);

/// The reply with the context of its view.
type Answer = Result<(Reply, Option<Bytes>), Outcome>;

pub struct KeyClient {
    pub crowd: Arc<Crowd>,
    pub plugin: Plugin,
    pub bucket: String,
    pub key: String,
    /// What the puts have sent, by call.
    pub states: Mutex<BTreeMap<usize, Bytes>>,
    /// The next request of the key's consumer, and its copy.
    pub consumer: tokio::sync::Mutex<(proto::ChangesRequest, FeedCopy)>,
}

impl KeyClient {
    pub async fn attempt(
        &self,
        client: Option<&Client>,
        mut request: Request,
        context: Option<(usize, Bytes)>,
    ) -> (Attempt, Option<Bytes>) {
        let (read, context) = request.choose_context(context);
        let (context, start) = (context.unwrap_or_default(), self.crowd.history.now_ms());
        let client = || client.expect("a write has a client");
        let answer = match Message::new(self.plugin, &self.bucket, &self.key, &request, context) {
            Some(Message::Apply(apply)) => self.apply(client(), apply).await,
            Some(Message::Put(put)) => self.put(client(), put, request.call).await,
            Some(Message::Delete(message)) => delete(client(), message).await,
            Some(Message::Get(get)) => self.get(get).await.ok_or(Outcome::NotStored),
            Some(Message::Scan(scan)) => self.scan(scan).await.ok_or(Outcome::NotStored),
            None if request.action == Action::Follow => self
                .follow()
                .await
                .map(|reply| (reply, None))
                .ok_or(Outcome::NotStored),
            None => self
                .export(request.call)
                .await
                .map(|reply| (reply, None))
                .ok_or(Outcome::NotStored),
        };
        let (outcome, seen) = answer.map_or_else(
            |outcome| (outcome, None),
            |(reply, seen)| (Outcome::Done(reply), seen),
        );
        (
            Attempt {
                request,
                node: None,
                context: read,
                time: start..self.crowd.history.now_ms(),
                outcome,
            },
            seen,
        )
    }

    async fn apply(&self, client: &Client, mut message: proto::ApplyRequest) -> Answer {
        let mut apply = client
            .bucket(take(&mut message.bucket))
            .apply(take(&mut message.key), take(&mut message.operation))
            .request_id(take(&mut message.request_id))
            .condition(take(&mut message.condition).try_into().expect("known"))
            .context(OpaqueContext(take(&mut message.context)));
        if let Some(ttl_ms) = message.ttl_ms.take() {
            apply = apply.ttl(Duration::from_millis(ttl_ms));
        }
        if take(&mut message.omit_value) {
            apply = apply.omit_value();
        }
        assert_eq!(message, proto::ApplyRequest::default(), "not sent");
        let applied = apply.await.map_err(|failed| outcome(failed.error))?;
        let value = applied.view.map(|value| proto::Value {
            value,
            expires_at_ms: applied.expires_at_ms,
            ..proto::Value::default()
        });
        let seen = value.is_some().then_some(applied.context.0);
        let shown = value.map(|value| self.shown(&[value])).unwrap_or_default();
        Ok((
            Reply {
                changed: applied.changed,
                is_replayed: applied.is_replayed,
                ..shown
            },
            seen,
        ))
    }

    async fn put(&self, client: &Client, put: proto::PutRequest, call: usize) -> Answer {
        let bucket = client.bucket(&self.bucket);
        let (node, value) = self
            .node()
            .zip(self.value_for(bucket, put.value, call).await)
            .ok_or(Outcome::NotStored)?;
        let put = proto::PutRequest { value, ..put };
        let stored =
            node.try_put(put)
                .await
                .map_err(|status| match status.get_details_error_info() {
                    Some(info) if info.reason == "CONDITION_FAILED" => Outcome::ConditionFailed,
                    Some(info)
                        if info
                            .metadata
                            .get("outcome")
                            .is_some_and(|outcome| outcome == "not-stored") =>
                    {
                        Outcome::NotStored
                    }
                    _ => Outcome::Unknown,
                })?;
        Ok((
            Reply {
                is_replayed: stored.replayed,
                leaves_others: stored.siblings > 1,
                ..Reply::default()
            },
            None,
        ))
    }

    /// In a typed bucket, the state of another key after the change. A retry puts the same bytes.
    async fn value_for(&self, bucket: Bucket, operation: Bytes, call: usize) -> Option<Bytes> {
        if self.plugin == Plugin::Resolver {
            return Some(operation);
        }
        if let Some(state) = self.states.lock().expect("no panic").get(&call) {
            return Some(state.clone());
        }
        let donor = format!("donor-{}", rand::random::<u64>());
        bucket.apply(&donor, operation).await.ok()?;
        let state = bucket
            .get(&donor)
            .raw()
            .await
            .ok()?
            .found
            .one()?
            .bytes
            .clone();
        self.states
            .lock()
            .expect("no panic")
            .insert(call, state.clone());
        Some(state)
    }

    async fn get(&self, get: proto::GetRequest) -> Option<(Reply, Option<Bytes>)> {
        let got = self.node()?.try_get(get).await.ok()?;
        Some((
            Reply {
                is_from_primary: got.primaries_answered > 0 || got.values.is_empty(),
                ..self.shown(&got.values)
            },
            Some(got.context),
        ))
    }

    async fn scan(&self, scan: proto::ScanRequest) -> Option<(Reply, Option<Bytes>)> {
        let connection = self.node()?.connection;
        let mut page = connection
            .kv()
            .scan(connection.request(scan))
            .await
            .ok()?
            .into_inner();
        match page.items.pop() {
            Some(item) => Some((self.shown(&item.values), Some(item.context))),
            None => page.next_page_token.is_empty().then(|| {
                (
                    Reply {
                        is_from_primary: true,
                        ..self.shown(&[])
                    },
                    None,
                )
            }),
        }
    }

    async fn follow(&self) -> Option<Reply> {
        let catch_up = async {
            while !self.read_page().await? {}
            Some(())
        };
        tokio::time::timeout(FOLLOW_TIMEOUT, catch_up)
            .await
            .ok()??;
        let (_, copy) = &*self.consumer.lock().await;
        copy.reply(self.plugin, self.crowd.history.now_ms())
    }

    /// Applies a page from any node, and returns whether the consumer has caught up.
    pub async fn read_page(&self) -> Option<bool> {
        let (request, copy) = &mut *self.consumer.lock().await;
        let connection = self.node()?.connection;
        let page = connection
            .kv()
            .changes(connection.request(request.clone()))
            .await
            .ok()?
            .into_inner();
        if page.collection != request.collection.clone().unwrap_or_default() {
            return None; // An older node answers with the whole bucket.
        }
        let is_own = |change: &proto::FeedChange| change.key == self.key;
        assert!(
            request.collection.is_none() || page.changes.iter().all(is_own),
            "{} is alone in its collection: {page:?}",
            self.key
        );
        let since_origin = |at_ms: u64| at_ms.saturating_sub(self.crowd.history.origin_ms);
        let change = page
            .changes
            .into_iter()
            .rfind(is_own)
            .map(|change| KeyChange {
                partition: change.partition,
                values: change
                    .values
                    .iter()
                    .map(|it| (it.value.to_vec(), it.expires_at_ms.map(since_origin)))
                    .collect(),
                stale_at_ms: change.stale_at_ms.map(since_origin),
                has_error: !change.error.is_empty(),
            });
        copy.apply(&page.resets, change, &page.resets_done);
        request.cursor = page.cursor;
        Some(page.caught_up)
    }

    /// What the key shows after its export has been imported under another name.
    async fn export(&self, call: usize) -> Option<Reply> {
        let line = self
            .run(&["export", &self.bucket, "--prefix", &self.key], "")
            .await?;
        if line.is_empty() {
            return Some(self.shown(&[]));
        }
        let copy = format!("copy-{call}-{}", self.key);
        let line: serde_json::Value =
            serde_json::from_str(&line.replacen(&self.key, &copy, 1)).expect("one line");
        // Siblings are imported one by one, and a get could come between them.
        line.get("siblings").is_none().then_some(())?;
        self.run(&["import", &self.bucket], &line.to_string())
            .await?;
        let got = self
            .node()?
            .try_get(getting(&self.bucket, &copy))
            .await
            .ok()?;
        (!got.values.is_empty()).then(|| self.shown(&got.values))
    }

    async fn run(&self, arguments: &[&str], input: &str) -> Option<String> {
        let url = self.crowd.doors.urls().choose(&mut rand::rng())?.clone();
        let mut command = tokio::process::Command::new(rejoin_binary());
        command
            .args(arguments)
            .args(["--server", &url])
            .kill_on_drop(true);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the binary");
        child.stdin.take()?.write_all(input.as_bytes()).await.ok()?;
        let output = tokio::time::timeout(Duration::from_secs(5), child.wait_with_output())
            .await
            .ok()?
            .ok()?;
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn node(&self) -> Option<Node> {
        Some(self.crowd.doors.all().choose(&mut rand::rng())?.1.clone())
    }

    fn shown(&self, values: &[proto::Value]) -> Reply {
        let values = values.iter().map(|value| {
            (
                facts(self.plugin, &value.value),
                value
                    .expires_at_ms
                    .map(|at_ms| at_ms.saturating_sub(self.crowd.history.origin_ms)),
            )
        });
        Reply {
            view: Some(View::of(values.collect())),
            ..Reply::default()
        }
    }
}

async fn delete(client: &Client, mut message: proto::DeleteRequest) -> Answer {
    let delete = client
        .bucket(take(&mut message.bucket))
        .delete(take(&mut message.key))
        .context(OpaqueContext(take(&mut message.context)))
        .condition(take(&mut message.condition).try_into().expect("known"));
    assert_eq!(message, proto::DeleteRequest::default(), "not sent");
    let reply = Reply {
        leaves_others: delete.await.map_err(outcome)?.siblings > 0,
        ..Reply::default()
    };
    Ok((reply, None))
}

fn outcome(error: Error) -> Outcome {
    match error {
        Error::Refused { reason, .. } if reason == "CONDITION_FAILED" => Outcome::ConditionFailed,
        error if error.may_be_stored() => Outcome::Unknown,
        _ => Outcome::NotStored,
    }
}
