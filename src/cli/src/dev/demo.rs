//! `rejoin dev --demo`: a counter and the paper's shopping cart across a real partition (Dynamo 4.4, 6).
//!
//! Invariant: every result that is printed has been checked. The first unexpected one ends the demo.

use crate::connection::Connection;
use crate::failure::CommandEffect;
use crate::plugin::push;
use crate::retry::retrying;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use rejoin_core::escape::escape;
use rejoin_system::platform::HAS_DURABLE_WRITES;
use rejoin_testkit::local::LocalCluster;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::Code;

/// The resolver that the demo uploads.
const CART_PLUGIN: &[u8] = include_bytes!("../../embedded/plugins/bin/shopping-cart.wasm");
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const HEAL_TIMEOUT: Duration = Duration::from_secs(30);

const LIKES: &str = "likes";
const POST: &str = "post-1";
/// The folder may have a bucket `carts` already, which cannot be made to merge edits.
const CARTS: &str = "demo-carts";
const ANNA: &str = "anna";
const FIRST: &str = r#"{"items":{"eggs":6,"milk":1}}"#;
const LEFT: &str = r#"{"items":{"eggs":12}}"#;
const RIGHT: &str = r#"{"items":{"eggs":10,"jam":1,"milk":1}}"#;
const MERGED: &str = r#"{"items":{"eggs":12,"jam":1}}"#;
const STALE: &str = r#"{"items":{"eggs":6,"milk":1,"tea":1}}"#;
const LAST: &str = r#"{"items":{"eggs":12,"tea":1,"jam":1}}"#;

/// Runs the demo on a cluster of three nodes that know each other.
pub async fn tell(cluster: &LocalCluster) -> anyhow::Result<()> {
    let mut nodes = Vec::new();
    for index in 0..3 {
        nodes.push(Connection::to(&cluster.url(index), REQUEST_TIMEOUT).await?);
    }
    step("Three nodes are running, each in its own process.");
    for (index, name) in cluster.names().enumerate() {
        say(&format!("{name}  {}", cluster.url(index)));
    }

    step(
        "Create a bucket of counters, and a bucket of carts that merges edits, with an uploaded WebAssembly resolver.",
    );
    let (plugin, ()) = tokio::try_join!(create_carts(&nodes[0]), create_likes(&nodes[1]))?;
    say(&format!("{LIKES}  type counter"));
    say(&format!("{CARTS}  edits, resolver {}", plugin.name));
    say("both have N = 3, R = 2 and W = 1, so a node that is cut off still takes writes");

    step("A post gets its first like, and Anna puts eggs and milk in her cart.");
    clear(&nodes[0]).await?;
    increment(&nodes[0], "n1", 1, 3, "1").await?;
    put(&nodes[0], FIRST).await?;
    say(&format!("n1  put {FIRST}"));
    let seen = get(&nodes[2], CARTS, ANNA).await?;
    ensure!(values(&seen) == [FIRST], "n3 shows {:?}", values(&seen));
    for node in &nodes {
        shows_likes(node, "1").await?;
    }

    step("The network fails and cuts off n3. Both sides still accept writes.");
    cluster.isolate(2);
    connected(&nodes[2..], 0).await?;
    connected(&nodes[..2], 1).await?;
    increment(&nodes[0], "n1", 2, 1, "3").await?;
    increment(&nodes[2], "n3", 4, 1, "5").await?;
    save(&nodes[0], LEFT, &seen).await?;
    say(&format!(
        "n1  save {LEFT}  (her phone removes the milk, and wants 12 eggs)"
    ));
    save(&nodes[2], RIGHT, &seen).await?;
    say(&format!(
        "n3  save {RIGHT}  (her laptop adds jam, and wants 10 eggs)"
    ));

    step("The network recovers. The counter has every increment: 1 + 2 + 4.");
    cluster.rejoin(2);
    connected(&nodes, 2).await?;
    shows_likes(&nodes[1], "7").await?;
    say(&format!("n2  get {POST}  ->  7"));

    step(
        "The milk stays removed, and the jam stays. Only the eggs conflict, and the resolver keeps the larger number.",
    );
    let merged = get(&nodes[1], CARTS, ANNA).await?;
    show_merge(&merged, &plugin)?;

    step("Her tablet still has the first cart, and adds tea. It undoes nobody's edit.");
    save(&nodes[1], STALE, &seen).await?;
    say(&format!("n2  save {STALE}"));
    converged(&nodes).await?;
    for node in &nodes {
        let cart = values(&get(node, CARTS, ANNA).await?);
        ensure!(cart == [LAST], "the cart is {cart:?}, not {LAST}");
    }
    say(&format!("all three nodes show {LAST}"));
    Ok(())
}

fn step(text: &str) {
    outln!("\n* {text}");
}

fn say(text: &str) {
    outln!("    {text}");
}

async fn create_carts(node: &Connection) -> anyhow::Result<proto::Plugin> {
    let reply = push(Bytes::from_static(CART_PLUGIN), node)
        .await
        .context("uploading the resolver")?;
    let plugin = reply.plugin.context("the upload returned no plugin")?;
    ensure!(
        reply.nodes_ready == 3,
        "{} of 3 nodes have the plugin",
        reply.nodes_ready
    );
    let resolver = proto::Binding {
        plugin: plugin.digest.clone(),
        ..proto::Binding::default()
    };
    let properties = proto::Properties {
        resolver: Some(resolver),
        edits: Some(true),
        ..proto::Properties::default()
    };
    create_bucket(node, CARTS, properties).await?;
    Ok(plugin)
}

async fn create_likes(node: &Connection) -> anyhow::Result<()> {
    let properties = proto::Properties {
        r#type: "counter".to_owned(),
        ..proto::Properties::default()
    };
    create_bucket(node, LIKES, properties).await
}

/// With W = 1, so that a node that is cut off can still write.
async fn create_bucket(
    node: &Connection,
    bucket: &str,
    mut properties: proto::Properties,
) -> anyhow::Result<()> {
    properties.n = Some(3);
    properties.r = Some(2);
    properties.w = Some(1);
    if !HAS_DURABLE_WRITES {
        say(&format!(
            "durable writes need Linux, so {bucket} is buffered"
        ));
    }
    let request = node.binding_request(proto::CreateBucketRequest {
        bucket: bucket.to_owned(),
        properties: Some(properties.clone()),
        allow_unlawful: false,
    });
    let nodes_reached = match node.buckets().create(request).await {
        // An earlier demo has used the same folder.
        Err(status) if status.code() == Code::AlreadyExists => {
            let mut paths = ["n", "r", "w"].map(str::to_owned).to_vec();
            paths.extend(properties.resolver.as_ref().map(|_| "resolver".to_owned()));
            let request = node.binding_request(proto::UpdateBucketRequest {
                bucket: bucket.to_owned(),
                properties: Some(properties),
                update_mask: Some(prost_types::FieldMask { paths }),
                allow_unlawful: false,
                accept: true,
            });
            let updated = node.buckets().update(request).await?;
            updated.into_inner().nodes_reached
        }
        created => created?.into_inner().nodes_reached,
    };
    ensure!(
        nodes_reached == 3,
        "{nodes_reached} of 3 nodes know the bucket {bucket}"
    );
    Ok(())
}

/// Deletes what an earlier demo has left in the same folder.
async fn clear(node: &Connection) -> anyhow::Result<()> {
    for (bucket, key) in [(LIKES, POST), (CARTS, ANNA)] {
        let found = get(node, bucket, key).await?;
        if !found.values.is_empty() {
            let request = node.request(proto::DeleteRequest {
                bucket: bucket.to_owned(),
                key: key.into(),
                context: found.context,
                w: Some(3),
                ..proto::DeleteRequest::default()
            });
            node.kv().delete(request).await?;
        }
    }
    Ok(())
}

async fn increment(
    node: &Connection,
    name: &str,
    by: u32,
    w: u32,
    expected: &str,
) -> anyhow::Result<()> {
    let operation = format!(r#"{{"increment":{by}}}"#);
    let request = proto::ApplyRequest {
        bucket: LIKES.to_owned(),
        key: POST.into(),
        operation: operation.clone().into(),
        w: Some(w),
        ..proto::ApplyRequest::default()
    };
    let attempt = async || node.kv().apply(node.request(request.clone())).await;
    let reply = retrying(CommandEffect::Writes, attempt).await;
    let reply = reply.with_context(|| format!("incrementing the counter at {name}"))?;
    let count = escape(&reply.into_inner().view.unwrap_or_default().value);
    ensure!(count == expected, "{name} counts {count}, not {expected}");
    say(&format!("{name}  apply {operation}  ->  {count}"));
    Ok(())
}

/// Waits, because a node may still be compiling the counter's plugin.
async fn shows_likes(node: &Connection, expected: &str) -> anyhow::Result<()> {
    let end = Instant::now() + HEAL_TIMEOUT;
    loop {
        let found = get(node, LIKES, POST).await.map(|reply| values(&reply));
        if found.as_ref().is_ok_and(|found| *found == [expected]) {
            return Ok(());
        }
        if Instant::now() >= end {
            anyhow::bail!("the counter is {:?}, not {expected}", found?);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn put(node: &Connection, cart: &str) -> anyhow::Result<()> {
    let request = proto::PutRequest {
        bucket: CARTS.to_owned(),
        key: ANNA.into(),
        value: Bytes::copy_from_slice(cart.as_bytes()),
        w: Some(3),
        content_type: "application/json".to_owned(),
        ..proto::PutRequest::default()
    };
    let reply = node.kv().put(node.request(request)).await;
    reply.with_context(|| format!("storing {cart}"))?;
    Ok(())
}

/// Saves a cart that was made from `FIRST`, which `seen` has returned.
async fn save(node: &Connection, cart: &str, seen: &proto::GetResponse) -> anyhow::Result<()> {
    let request = proto::ApplyRequest {
        bucket: CARTS.to_owned(),
        key: ANNA.into(),
        operation: format!(r#"{{"from":{FIRST},"to":{cart}}}"#).into(),
        context: seen.context.clone(),
        ..proto::ApplyRequest::default()
    };
    let attempt = async || node.kv().apply(node.request(request.clone())).await;
    let reply = retrying(CommandEffect::Writes, attempt).await;
    reply.with_context(|| format!("saving {cart}"))?;
    Ok(())
}

/// Reads from all three nodes.
async fn get(node: &Connection, bucket: &str, key: &str) -> anyhow::Result<proto::GetResponse> {
    let request = proto::GetRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned().into(),
        r: Some(3),
        ..proto::GetRequest::default()
    };
    let attempt = async || node.kv().get(node.request(request.clone())).await;
    Ok(retrying(CommandEffect::Reads, attempt).await?.into_inner())
}

fn values(reply: &proto::GetResponse) -> Vec<String> {
    reply
        .values
        .iter()
        .map(|value| escape(&value.value))
        .collect()
}

fn show_merge(merged: &proto::GetResponse, plugin: &proto::Plugin) -> anyhow::Result<()> {
    let resolved = merged.resolved.clone().unwrap_or_default();
    ensure!(
        values(merged) == [MERGED],
        "the cart is {:?}: {}",
        values(merged),
        resolved.reason
    );
    ensure!(
        resolved.plugin == plugin.digest,
        "{:?} answered",
        resolved.plugin
    );
    say(&format!("n2  get {ANNA}  ->  {MERGED}"));
    Ok(())
}

/// Waits until each of these nodes reaches so many peers.
async fn connected(nodes: &[Connection], peers: usize) -> anyhow::Result<()> {
    let end = Instant::now() + HEAL_TIMEOUT;
    for node in nodes {
        loop {
            let request = node.request(proto::StatusRequest {});
            let status = node.cluster().status(request).await?.into_inner();
            let reached = status.peers.iter().filter(|peer| peer.is_connected).count();
            if reached == peers {
                break;
            }
            ensure!(
                Instant::now() < end,
                "{} reaches {reached} peers, not {peers}",
                status.node
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

/// Waits until all nodes hold the same one version, byte for byte.
async fn converged(nodes: &[Connection]) -> anyhow::Result<()> {
    let end = Instant::now() + HEAL_TIMEOUT;
    loop {
        let mut hashes = Vec::new();
        let mut versions = Vec::new();
        for node in nodes {
            let request = node.request(proto::LocalRecordRequest {
                bucket: CARTS.to_owned(),
                key: ANNA.into(),
            });
            let record = node.cluster().local_record(request).await?.into_inner();
            hashes.push(record.object_hash);
            versions.push(record.siblings);
        }
        let same = hashes.iter().all(|hash| *hash == hashes[0]);
        if same && versions.iter().all(|stored| stored.len() == 1) {
            return Ok(());
        }
        ensure!(Instant::now() < end, "the nodes hold {hashes:x?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
