//! The client's CPU time for opening and saving 200 KB, over that of a get or an apply with `serde_json`.
//!
//! ```text
//! clients/conformance/cluster.py cargo run --release -p rejoin-client --example document_cost
//! ```
#![expect(clippy::print_stdout, reason = "it prints its results")]

use anyhow::{Context as _, Result};
use rejoin_client::Client;
use rejoin_client::bucket::Bucket;
use rejoin_client::proto::Properties;
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

const DOCUMENT_BYTES: usize = 200_000;
const ROUNDS: usize = 21;

#[derive(Serialize, Deserialize)]
struct List<Item> {
    title: String,
    items: Vec<Item>,
}

impl<Item> Default for List<Item> {
    fn default() -> Self {
        Self {
            title: String::new(),
            items: Vec::new(),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Task {
    name: String,
    id: usize,
    done: bool,
    note: Option<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let nodes = std::env::var("REJOIN_NODES").context("REJOIN_NODES")?;
    let client = Client::connect(nodes.split(',')).await?;
    let properties = Properties {
        edits: Some(true),
        ..Properties::default()
    };
    client.ensure_bucket("documents", properties).await?;
    let bucket = client.bucket("documents");
    let text = |n| format!("{n}{}", " a line of \"prose\"\n".repeat(50));
    let task = |id| Task {
        name: format!("task {id}"),
        id,
        done: false,
        note: None,
    };
    measure_list(&bucket, "text", text).await?;
    measure_list(&bucket, "small objects", task).await?;
    measure_list(&bucket, "floats", |n| (n as f64).sqrt()).await?;
    measure_list(&bucket, "64-bit ids", |n| (1 << 62) + n as u64).await
}

/// Each save changes one item in the middle.
async fn measure_list<Item: Serialize + DeserializeOwned>(
    bucket: &Bucket,
    name: &str,
    item: impl Fn(usize) -> Item,
) -> Result<()> {
    let mut items = Vec::new();
    let mut bytes = 0;
    while bytes < DOCUMENT_BYTES {
        items.push(json!(item(items.len())));
        bytes += items[items.len() - 1].to_string().len() + 1;
    }
    let middle = items.len() / 2;
    let document = json!({ "title": name, "items": items }).to_string();
    let typed = |list: &mut List<Item>, n| list.items[middle] = item(n);
    measure(bucket, &format!("{name}, typed"), &document, typed).await?;
    let untyped = |list: &mut Value, n| list["items"][middle] = json!(item(n));
    measure(bucket, &format!("{name}, untyped"), &document, untyped).await
}

async fn measure<T: Serialize + DeserializeOwned + Default>(
    bucket: &Bucket,
    key: &str,
    document: &str,
    change: impl Fn(&mut T, usize),
) -> Result<()> {
    bucket.put(key, document.to_owned()).await?;
    let mut opening = Vec::new();
    let mut saving = Vec::new();
    for round in 0..ROUNDS {
        let ((read, mut value), get) = timed(async {
            let read = bucket.get(key).await?;
            let value: T = serde_json::from_slice(&read.found.values()[0].bytes)?;
            Ok((read, value))
        })
        .await?;
        let (_, apply) = timed(async {
            change(&mut value, DOCUMENT_BYTES + 2 * round);
            let from = &read.found.values()[0].bytes;
            let to = serde_json::to_vec(&value)?;
            let operation = [br#"{"from":"#, &from[..], br#","to":"#, &to, b"}"].concat();
            let applied = bucket.apply(key, operation).context(read.context).await?;
            value = serde_json::from_slice(&applied.view.context("no view")?)?;
            Ok(())
        })
        .await?;
        let (mut opened, open) = timed(async { Ok(bucket.open_as::<T>(key).await?) }).await?;
        let (_, save) = timed(async {
            change(&mut opened.value, DOCUMENT_BYTES + 2 * round + 1);
            Ok(opened.save().await?)
        })
        .await?;
        opening.push(open.div_duration_f64(get));
        saving.push(save.div_duration_f64(apply));
    }
    println!(
        "{key}: open {:.1} times a get, save {:.1} times an apply",
        median(opening),
        median(saving)
    );
    Ok(())
}

async fn timed<T>(call: impl Future<Output = Result<T>>) -> Result<(T, Duration)> {
    let now = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    let start = now()?;
    let output = call.await?;
    Ok((output, now()? - start))
}

fn median(mut ratios: Vec<f64>) -> f64 {
    ratios.sort_by(f64::total_cmp);
    ratios[ratios.len() / 2]
}
