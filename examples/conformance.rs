//! Translates the requests of the conformance script (`clients/conformance`) into calls of `rejoin-client`.
//!
//! ```text
//! cargo build --example conformance
//! REJOIN=target/debug/rejoin clients/conformance/run target/debug/examples/conformance
//! ```

use anyhow::{Context as _, bail};
use bytes::Bytes;
use rejoin_client::proto::{Binding, Condition, Properties};
use rejoin_client::{
    BearerToken, Bucket, Client, Delete, Error, Get, KeyListing, OpaqueContext, Options, Put, Read,
    Session, Tls, Value, Watch, WatchEvent, Written, batch,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The fields of all operations, and of the items of a batch.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Request {
    id: u64,
    op: String,
    client: String,
    session: Option<String>,
    watch: String,
    nodes: Vec<String>,
    timeout_ms: u64,
    ca_file: Option<String>,
    token: Option<String>,
    file: String,
    bucket: String,
    n: Option<u32>,
    resolver: Option<String>,
    key: String,
    keys: Vec<String>,
    items: Vec<Request>,
    prefix: String,
    page_size: Option<u32>,
    value: String,
    add: String,
    context: Option<String>,
    content_type: String,
    metadata: BTreeMap<String, String>,
    ttl_ms: Option<u64>,
    if_absent: bool,
    r: Option<u8>,
    w: Option<u8>,
}

/// What earlier requests have made, by name.
#[derive(Default)]
struct Adapter {
    clients: Mutex<BTreeMap<String, Client>>,
    sessions: Mutex<BTreeMap<(String, String), Session>>,
    watches: Mutex<BTreeMap<String, Watch>>,
}

fn main() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let adapter = Arc::new(Adapter::default());
    for line in std::io::stdin().lines() {
        let request: Request = serde_json::from_str(&line?)?;
        let adapter = Arc::clone(&adapter);
        runtime.spawn(async move {
            let mut reply = reply_of(adapter.serve(&request).await);
            reply["id"] = json!(request.id);
            println!("{reply}");
        });
    }
    Ok(())
}

impl Adapter {
    async fn serve(&self, request: &Request) -> anyhow::Result<Json> {
        match request.op.as_str() {
            "connect" => {
                let client = Client::with_options(&request.nodes, request.options()?).await?;
                let mut clients = self.clients.lock().await;
                clients.insert(request.client.clone(), client);
            }
            "create_bucket" => {
                let client = self.client(request).await?;
                let created = client.create_bucket(&request.bucket, request.properties());
                created.await?;
            }
            "push_plugin" => {
                let wasm = std::fs::read(&request.file)?;
                let plugin = self.client(request).await?.push_plugin(wasm).await?;
                return Ok(json!({"digest": plugin.digest, "name": plugin.name}));
            }
            "watch" => {
                let watch = self.client(request).await?.watch(&request.bucket).await?;
                let mut watches = self.watches.lock().await;
                watches.insert(request.watch.clone(), watch);
            }
            "next" => return self.next(&request.watch).await,
            _ => return serve_in_bucket(&self.bucket(request).await?, request).await,
        }
        Ok(json!({}))
    }

    async fn client(&self, request: &Request) -> anyhow::Result<Client> {
        let clients = self.clients.lock().await;
        let client = clients.get(&request.client).cloned();
        client.context("no such client")
    }

    async fn bucket(&self, request: &Request) -> anyhow::Result<Bucket> {
        let client = self.client(request).await?;
        let Some(name) = &request.session else {
            return Ok(client.bucket(&request.bucket));
        };
        let mut sessions = self.sessions.lock().await;
        let session = sessions.entry((request.client.clone(), name.clone()));
        let session = session.or_insert_with(|| client.session());
        Ok(session.bucket(&request.bucket))
    }

    async fn next(&self, watch: &str) -> anyhow::Result<Json> {
        let mut watches = self.watches.lock().await;
        let watch = watches.get_mut(watch).context("no such watch")?;
        Ok(match watch.next().await? {
            WatchEvent::Changed { key, is_live, .. } => {
                json!({"key": text(&key), "is_live": is_live})
            }
            WatchEvent::Resync { .. } => json!({"resync": true}),
        })
    }
}

async fn serve_in_bucket(bucket: &Bucket, request: &Request) -> anyhow::Result<Json> {
    let key = raw(&request.key);
    Ok(match request.op.as_str() {
        "get" => of_read(optional(bucket.get(key), request.r, Get::r).await?),
        "put" => of_written(request.put(bucket).await?),
        "delete" => {
            let delete = optional(bucket.delete(key), request.context(), Delete::context);
            of_written(delete.await?)
        }
        "update" => {
            let insert = |sets: &[Value]| anyhow::Ok(union_with(sets, &request.add));
            of_written(bucket.update(key, insert).await?)
        }
        "keys" => {
            let listing = bucket.keys(raw(&request.prefix));
            let mut listing = optional(listing, request.page_size, KeyListing::page_size);
            let mut keys = Vec::new();
            while let Some(key) = listing.next().await? {
                keys.push(text(&key));
            }
            json!({"keys": keys})
        }
        "batch_get" => {
            let gets = batch(request.keys.iter().map(|key| bucket.get(raw(key))));
            of_batch(gets.await, of_read)
        }
        "batch_put" => {
            let puts = batch(request.items.iter().map(|item| item.put(bucket)));
            of_batch(puts.await, of_written)
        }
        other => bail!("there is no operation {other}"),
    })
}

impl Request {
    fn options(&self) -> anyhow::Result<Options> {
        let authorities = self.ca_file.as_ref().map(std::fs::read).transpose()?;
        Ok(Options {
            deadline: Duration::from_millis(self.timeout_ms),
            tls: authorities.map(Tls::trusting).transpose()?,
            token: self.token.as_deref().map(BearerToken::new).transpose()?,
            ..Options::default()
        })
    }

    fn properties(&self) -> Properties {
        let binding = |plugin| Binding {
            plugin,
            ..Binding::default()
        };
        Properties {
            n: self.n,
            resolver: self.resolver.clone().map(binding),
            ..Properties::default()
        }
    }

    fn context(&self) -> Option<OpaqueContext> {
        self.context.as_deref().map(raw).map(OpaqueContext)
    }

    fn put(&self, bucket: &Bucket) -> Put {
        let mut put = bucket.put(raw(&self.key), raw(&self.value));
        put = optional(put, self.context(), Put::context);
        put = optional(put, self.w, Put::w);
        put = optional(put, self.ttl_ms.map(Duration::from_millis), Put::ttl);
        put = optional(
            put,
            self.if_absent.then_some(Condition::IfAbsent),
            Put::condition,
        );
        for (name, value) in &self.metadata {
            put = put.metadata(name, value);
        }
        put.content_type(&self.content_type)
    }
}

fn optional<R, T>(request: R, value: Option<T>, set: fn(R, T) -> R) -> R {
    match value {
        Some(value) => set(request, value),
        None => request,
    }
}

/// The script carries each byte as one character.
fn raw(text: &str) -> Bytes {
    text.chars().map(|character| character as u8).collect()
}

fn text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn union_with(sets: &[Value], member: &str) -> Bytes {
    let sets: Vec<String> = sets.iter().map(|set| text(&set.bytes)).collect();
    let members = sets.iter().flat_map(|set| set.split(','));
    let members: BTreeSet<&str> = members.chain([member]).collect();
    raw(&Vec::from_iter(members).join(","))
}

fn of_read(read: Read) -> Json {
    let values = read.found.values();
    json!({
        "values": Vec::from_iter(values.iter().map(|value| text(&value.bytes))),
        "context": text(&read.context.0),
        "content_type": values.first().map(|value| &value.content_type),
        "metadata": values.first().map(|value| &value.metadata),
    })
}

fn of_written(written: Written) -> Json {
    json!({"context": text(&written.context.0), "siblings": written.siblings})
}

fn of_batch<T>(results: Vec<Result<T, Error>>, of_one: fn(T) -> Json) -> Json {
    let replies = results.into_iter().map(|result| Ok(of_one(result?)));
    json!({"results": Vec::from_iter(replies.map(reply_of))})
}

fn reply_of(result: anyhow::Result<Json>) -> Json {
    result.unwrap_or_else(|error| {
        let (class, reason) = match error.downcast_ref::<Error>() {
            Some(Error::Refused { reason, .. }) => ("refused", reason.as_str()),
            Some(error) if error.may_be_stored() => ("unknown-outcome", ""),
            Some(error) if error.is_retry_safe() => ("unavailable", ""),
            _ => ("other", ""),
        };
        json!({"error": class, "reason": reason, "message": error.to_string()})
    })
}
