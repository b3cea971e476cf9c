//! A shopping cart that two devices change at the same time, with the crate `rejoin-client`.
//!
//! Compare with `quickstart`, which does by hand, against one node, what a session does here (Dynamo 4.1, 6.4).
//!
//! ```text
//! cargo run -- dev                         # in one terminal
//! cargo run --example client               # in another; REJOIN_NODES names other nodes
//! ```

use anyhow::ensure;
use rejoin_client::proto::{Binding, Properties};
use rejoin_client::{Client, Error, Value, WatchEvent};
use serde_json::json;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let nodes = std::env::var("REJOIN_NODES");
    let nodes = nodes.unwrap_or_else(|_| "http://127.0.0.1:7001".to_owned());
    let client = Client::connect(nodes.split(',')).await?;
    create_carts(&client).await?;
    let carts = client.bucket("carts");
    let key = format!("cart-{:x}", rand::random::<u64>());
    carts.update(&key, |cart| add(cart, "milk", 1)).await?;

    // Each device has a session. Both read the cart before either writes, so neither write replaces the other.
    let phone = client.session().bucket("carts");
    let laptop = client.session().bucket("carts");
    let with_bread = add(phone.get(&key).await?.found.values(), "bread", 2)?;
    let with_eggs = add(laptop.get(&key).await?.found.values(), "eggs", 12)?;
    let mut watch = client.watch("carts").await?;
    phone.put(&key, with_bread).await?;
    laptop.put(&key, with_eggs).await?;
    match watch.next().await? {
        WatchEvent::Changed { key, .. } => println!("{} has changed", key.escape_ascii()),
        WatchEvent::Resync { .. } => println!("some carts may have changed"),
    }

    let read = carts.get(&key).await?;
    let merged = parse(read.found.values())?;
    println!("merged: {merged}");
    ensure!(merged == json!({"items": {"bread": 2, "eggs": 12, "milk": 1}}));
    carts.delete(&key).context(read.context).await?;
    Ok(())
}

/// Creates the bucket with a shipped resolver, unless it exists.
async fn create_carts(client: &Client) -> Result<(), Error> {
    let resolver = Binding {
        plugin: "shopping-cart".to_owned(),
        ..Binding::default()
    };
    let properties = Properties {
        resolver: Some(resolver),
        edits: Some(false), // These carts only grow.
        ..Properties::default()
    };
    client.ensure_bucket("carts", properties).await
}

fn parse(values: &[Value]) -> anyhow::Result<serde_json::Value> {
    match values {
        [] => Ok(json!({"items": {}})),
        [cart] => Ok(serde_json::from_slice(&cart.bytes)?),
        siblings => anyhow::bail!("the resolver left {} carts", siblings.len()),
    }
}

fn add(values: &[Value], item: &str, count: u64) -> anyhow::Result<String> {
    let mut cart = parse(values)?;
    let before = cart["items"][item].as_u64().unwrap_or(0);
    cart["items"][item] = json!(before + count);
    Ok(cart.to_string())
}
