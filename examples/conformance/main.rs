//! Translates the requests of the conformance script (`clients/conformance`) into calls of `rejoin-client`.
//!
//! ```text
//! cargo build --example conformance
//! REJOIN=target/debug/rejoin clients/conformance/run target/debug/examples/conformance
//! ```

mod model;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use model::Model;
use rejoin_client::proto::{Binding, Condition, Properties};
use rejoin_client::{
    AppliedView, Apply, BearerToken, Bucket, CallRouting, CartItems, Client, Delete, Error,
    FailedApply, FeedChange, FeedReader, Found, Get, KeyListing, KeyScan, OpaqueContext,
    OpenDocument, Options, Put, Read, Session, Tls, UpdateOptions, Value, Watch, WatchEvent,
    Written, batch, batch_apply,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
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
    r: Option<u8>,
    w: Option<u8>,
    r#type: String,
    exact: Option<bool>,
    edits: Option<bool>,
    if_absent: bool,
    document: String,
    model: bool,
    steps: Vec<Vec<Json>>,
    dump: String,
    field: String,
    set: BTreeMap<String, Json>,
    remove: Vec<String>,
    collection_separator: String,
    method: String,
    arguments: Vec<Json>,
    operation: String,
    request_id: Option<String>,
    condition: Option<String>,
    require_first_primary: bool,
    omit_value: bool,
    raw: bool,
    start: String,
    end: String,
    reverse: bool,
    pipelining: Option<bool>,
    write_tokens: Option<bool>,
    keys_only: bool,
    allow_failed_views: bool,
    limit: Option<u64>,
}

/// What earlier requests have made, by name.
#[derive(Default)]
struct Adapter {
    clients: Mutex<BTreeMap<String, Client>>,
    sessions: Mutex<BTreeMap<(String, String), Session>>,
    documents: Mutex<BTreeMap<String, OpenDocument>>,
    /// Each with the program's own copy.
    models: Mutex<BTreeMap<String, (OpenDocument<Model>, Model)>>,
    watches: Mutex<BTreeMap<String, Watch>>,
    /// Each with the changes that it has read and `next` has not returned.
    feeds: Mutex<BTreeMap<String, (FeedReader, VecDeque<FeedChange>)>>,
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
                let mut routing = CallRouting::default();
                routing.pipelining = request.pipelining.unwrap_or(routing.pipelining);
                let client =
                    Client::with_routing(&request.nodes, request.options()?, routing).await?;
                let client = client.write_tokens(request.write_tokens.unwrap_or(true));
                let mut clients = self.clients.lock().await;
                clients.insert(request.client.clone(), client);
            }
            "create_bucket" => {
                let client = self.client(request).await?;
                if request.if_absent {
                    client
                        .ensure_bucket(&request.bucket, request.properties())
                        .await?;
                } else {
                    client
                        .create_bucket(&request.bucket, request.properties())
                        .await?;
                }
            }
            "push_plugin" => {
                let wasm = std::fs::read(&request.file)?;
                let plugin = self.client(request).await?.push_plugin(wasm).await?;
                return Ok(json!({"digest": plugin.digest, "name": plugin.name}));
            }
            "watch" => {
                let client = self.client(request).await?;
                let watch = client
                    .watch_prefix(&request.bucket, raw(&request.prefix))
                    .await?;
                let mut watches = self.watches.lock().await;
                watches.insert(request.watch.clone(), watch);
            }
            "feed" => {
                let mut feed = self.bucket(request).await?.changes(Bytes::new());
                while !feed.next().await?.caught_up {}
                let mut feeds = self.feeds.lock().await;
                feeds.insert(request.watch.clone(), (feed, VecDeque::new()));
            }
            "typed" => {
                let view = serve_typed(&self.client(request).await?, request).await?;
                return Ok(json!({"view": view}));
            }
            _ if request.model || !request.steps.is_empty() => {
                return self.serve_model(request).await;
            }
            "open" | "edit" => return self.serve_document(request).await,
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

    async fn serve_document(&self, request: &Request) -> anyhow::Result<Json> {
        let mut documents = self.documents.lock().await;
        if request.op == "open" {
            let document = self.bucket(request).await?.open(raw(&request.key)).await?;
            documents.insert(request.document.clone(), document);
        }
        let document = documents
            .get_mut(&request.document)
            .context("no such document")?;
        let fields = document.value.as_object_mut().context("not an object")?;
        fields.extend(request.set.clone());
        fields.retain(|name, _| !request.remove.contains(name));
        match (request.method.as_str(), request.condition()) {
            ("save", None) => document.save().await?,
            ("save", Some(condition)) => document.save_if(condition).await?,
            ("settle", None) => document.settle().await?,
            ("settle", Some(condition)) => document.settle_if(condition).await?,
            ("reload", _) => document.reload().await?,
            ("delete", _) => document.delete().await?,
            _ => {}
        }
        let warned = !document.warnings().is_empty();
        Ok(json!({"view": document.value, "siblings": document.siblings().len(), "warned": warned}))
    }

    async fn serve_model(&self, request: &Request) -> anyhow::Result<Json> {
        let mut models = self.models.lock().await;
        if request.model {
            let bucket = self.bucket(request).await?;
            let document: OpenDocument<Model> = if request.op == "restore" {
                bucket.restore_as(&request.dump)?
            } else {
                bucket.open_as(raw(&request.key)).await?
            };
            let copy = document.value.clone();
            models.insert(request.document.clone(), (document, copy));
            return Ok(json!({}));
        }
        let (document, copy) = models
            .get_mut(&request.document)
            .context("no such document")?;
        // `kept` changes nothing here, because no reference outlives a save.
        if request.method == "save_copy" {
            copy.edit(&request.steps)?;
            match request.condition() {
                Some(condition) => document.save_copy_if(copy.clone(), condition).await?,
                None => document.save_copy(copy.clone()).await?,
            }
            return Ok(json!({}));
        }
        document.value.edit(&request.steps)?;
        if request.method == "dump" {
            return Ok(json!({"dump": document.dump()?}));
        }
        match request.condition() {
            Some(condition) => document.save_if(condition).await?,
            None => document.save().await?,
        }
        Ok(json!({}))
    }

    async fn next(&self, watch: &str) -> anyhow::Result<Json> {
        if let Some((feed, changes)) = self.feeds.lock().await.get_mut(watch) {
            loop {
                if let Some(change) = changes.pop_front() {
                    return Ok(json!({"key": text(&change.key), "is_live": !change.deleted}));
                }
                changes.extend(feed.next().await?.changes);
            }
        }
        let mut watches = self.watches.lock().await;
        let watch = watches.get_mut(watch).context("no such watch")?;
        Ok(match watch.next().await? {
            WatchEvent::Changed {
                key, is_live, dots, ..
            } => {
                json!({"key": text(&key), "is_live": is_live, "is_early": dots.is_empty()})
            }
            WatchEvent::Resync { .. } => json!({"resync": true}),
        })
    }
}

async fn serve_in_bucket(bucket: &Bucket, request: &Request) -> anyhow::Result<Json> {
    let key = raw(&request.key);
    Ok(match request.op.as_str() {
        "get" => {
            let get = optional(bucket.get(key), request.r, Get::r);
            of_read(flagged(get, request.raw, Get::raw).await?)
        }
        "apply" => of_applied(request.apply(bucket).await?),
        "count_field" => {
            let count = |values: &[Value]| plus_one_in(&request.field, values);
            of_written(bucket.update(key, count).await?)
        }
        "count" => {
            let updated = bucket
                .update_with(key, UpdateOptions::default(), plus_one)
                .await?;
            json!({"unconditional": updated.is_unconditional})
        }
        "scan" => {
            let mut scan = request.scan(bucket);
            let mut items = Vec::new();
            while let Some(item) = scan.next().await? {
                let values = texts(&item.found);
                let failed = item.error.is_some();
                items.push(json!({"key": text(&item.key), "values": values, "failed": failed}));
            }
            json!({"items": items})
        }
        "put" => of_written(request.put(bucket).await?),
        "delete" => {
            let delete = optional(bucket.delete(key), request.context(), Delete::context);
            let delete = optional(delete, request.condition(), Delete::condition);
            of_written(
                flagged(
                    delete,
                    request.require_first_primary,
                    Delete::require_first_primary,
                )
                .await?,
            )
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
        "batch_apply" => {
            let operations = batch_apply(request.items.iter().map(|item| item.apply(bucket)));
            of_batch(operations.await, of_applied)
        }
        other => bail!("there is no operation {other}"),
    })
}

async fn serve_typed(client: &Client, request: &Request) -> anyhow::Result<Json> {
    let Request { bucket, key, .. } = request;
    let first = request.arguments.first().cloned().unwrap_or_default();
    let second = request.arguments.get(1).cloned().unwrap_or_default();
    let name = first.as_str().unwrap_or_default();
    let amount = request
        .arguments
        .last()
        .and_then(Json::as_i64)
        .unwrap_or_default();
    let quantity = amount.unsigned_abs();
    let cart = |applied: AppliedView<CartItems>| json!(applied.view.map(|cart| cart.items));
    Ok(match (request.r#type.as_str(), request.method.as_str()) {
        ("counter", "get") => json!(client.counter(bucket).get(key).await?),
        ("counter", "increment") => {
            json!(client.counter(bucket).increment_by(key, amount).await?.view)
        }
        ("set", "get") => json!(client.set(bucket).get(key).await?),
        ("set", "contains") => json!(client.set(bucket).contains(key, first).await?),
        ("set", "size") => json!(client.set(bucket).size(key).await?),
        ("map", "fields") => json!(client.map(bucket).fields(key, [name]).await?),
        ("set", "add") => json!(client.set(bucket).add(key, [first]).await?.view),
        ("set", "remove") => json!(client.set(bucket).remove(key, [first]).await?.view),
        ("map", "get") => json!(client.map(bucket).get(key).await?),
        ("map", "set") => json!(client.map(bucket).set(key, name, second).await?.view),
        ("map", "remove") => json!(client.map(bucket).remove(key, name).await?.view),
        ("map", "increment") => json!(client.map(bucket).increment(key, name, amount).await?.view),
        ("map", "add") => json!(client.map(bucket).add(key, name, [second]).await?.view),
        ("map", "discard") => json!(client.map(bucket).discard(key, name, [second]).await?.view),
        ("cart", "get") => json!(client.cart(bucket).get(key).await?.items),
        ("cart", "add") => cart(client.cart(bucket).add(key, name, quantity).await?),
        ("cart", "set") => cart(client.cart(bucket).set(key, name, quantity).await?),
        ("cart", "remove") => cart(client.cart(bucket).remove(key, name).await?),
        ("max", "get") => json!(client.max(bucket).get(key).await?),
        ("max", "offer") => json!(client.max(bucket).offer(key, first).await?.view),
        ("min", "offer") => json!(client.min(bucket).offer(key, first).await?.view),
        (data_type, method) => bail!("there is no method {method} of {data_type}"),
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
            r#type: self.r#type.clone(),
            exact: self.exact,
            write_tokens: self.write_tokens,
            edits: self.edits,
            collection_separator: self.collection_separator.clone(),
            resolver: self.resolver.clone().map(binding),
            ..Properties::default()
        }
    }

    fn context(&self) -> Option<OpaqueContext> {
        self.context.as_deref().map(raw).map(OpaqueContext)
    }

    fn condition(&self) -> Option<Condition> {
        let name = self.condition.as_ref()?.replace('-', "_").to_uppercase();
        Condition::from_str_name(&format!("CONDITION_{name}"))
    }

    fn scan(&self, bucket: &Bucket) -> KeyScan {
        let mut scan = bucket.scan(raw(&self.prefix));
        scan = optional(scan, self.limit, KeyScan::limit);
        scan = optional(scan, self.page_size, KeyScan::page_size);
        scan = flagged(scan, self.reverse, KeyScan::reverse);
        scan = flagged(scan, self.keys_only, KeyScan::keys_only);
        scan = flagged(scan, self.raw, KeyScan::raw);
        scan = flagged(scan, self.allow_failed_views, KeyScan::allow_failed_views);
        scan.start(raw(&self.start)).end(raw(&self.end))
    }

    fn apply(&self, bucket: &Bucket) -> Apply {
        let mut apply = bucket.apply(raw(&self.key), raw(&self.operation));
        apply = optional(
            apply,
            self.request_id.as_deref().map(raw),
            Apply::request_id,
        );
        apply = optional(apply, self.context(), Apply::context);
        apply = flagged(apply, self.omit_value, Apply::omit_value);
        flagged(
            apply,
            self.require_first_primary,
            Apply::require_first_primary,
        )
    }

    fn put(&self, bucket: &Bucket) -> Put {
        let mut put = bucket.put(raw(&self.key), raw(&self.value));
        put = optional(put, self.context(), Put::context);
        put = optional(put, self.w, Put::w);
        put = optional(put, self.ttl_ms.map(Duration::from_millis), Put::ttl);
        put = optional(put, self.condition(), Put::condition);
        put = flagged(put, self.require_first_primary, Put::require_first_primary);
        put = flagged(put, self.omit_value, Put::omit_value);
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

fn flagged<R>(request: R, is_set: bool, set: fn(R) -> R) -> R {
    if is_set { set(request) } else { request }
}

/// The script carries each byte as one character.
fn raw(text: &str) -> Bytes {
    text.chars().map(|character| character as u8).collect()
}

fn text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn texts(found: &Found) -> Vec<String> {
    found
        .values()
        .iter()
        .map(|value| text(&value.bytes))
        .collect()
}

fn plus_one(values: &[Value]) -> anyhow::Result<String> {
    let count: u64 = match values {
        [] => 0,
        [value] => text(&value.bytes).parse()?,
        _ => bail!("the count has siblings"),
    };
    Ok((count + 1).to_string())
}

fn plus_one_in(field: &str, values: &[Value]) -> anyhow::Result<String> {
    let mut counts: Json =
        serde_json::from_slice(values.first().map_or(&b"{}"[..], |value| &value.bytes[..]))?;
    counts[field] = json!(counts[field].as_u64().unwrap_or(0) + 1);
    Ok(counts.to_string())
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
        "values": texts(&read.found),
        "context": text(&read.context.0),
        "content_type": values.first().map(|value| &value.content_type),
        "metadata": values.first().map(|value| &value.metadata),
    })
}

fn of_written(written: Written) -> Json {
    json!({"context": text(&written.context.0), "siblings": written.siblings, "merged": written.merged.is_some()})
}

fn of_applied(applied: AppliedView) -> Json {
    json!({"view": text(&applied.view.unwrap_or_default()), "replayed": applied.is_replayed})
}

fn of_batch<T, E: Into<anyhow::Error>>(results: Vec<Result<T, E>>, of_one: fn(T) -> Json) -> Json {
    let replies = results
        .into_iter()
        .map(|result| result.map(of_one).map_err(Into::into));
    json!({"results": Vec::from_iter(replies.map(reply_of))})
}

fn reply_of(result: anyhow::Result<Json>) -> Json {
    result.unwrap_or_else(|error| {
        let apply = error.downcast_ref::<FailedApply>();
        let (class, reason) = match apply.map(|failed| &failed.error).or(error.downcast_ref()) {
            Some(Error::Refused { reason, .. }) => ("refused", reason.as_str()),
            Some(Error::NotStored { reason, .. }) => ("unavailable", reason.as_str()),
            Some(error) if error.may_be_stored() => ("unknown-outcome", ""),
            Some(error) if error.is_retry_safe() => ("unavailable", ""),
            _ => ("other", ""),
        };
        let request_id = apply.map(|failed| text(&failed.request_id));
        json!({"error": class, "reason": reason, "message": error.to_string(), "request_id": request_id})
    })
}
