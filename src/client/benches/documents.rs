//! The client's CPU time for opening and saving 200 KB, over that of a get and an apply with plain `serde_json`.
//!
//! ```text
//! clients/conformance/cluster.py cargo bench -p rejoin-client --bench documents
//! ```

#![allow(clippy::print_stdout)]

use rejoin_client::proto::Properties;
use rejoin_client::{Bucket, Client};
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

const DOCUMENT_BYTES: usize = 200_000;
const ROUNDS: u64 = 30;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// It drops the field `note` of each item.
#[derive(Default, Serialize, Deserialize)]
struct Typed {
    items: Vec<Item>,
}

#[derive(Serialize, Deserialize)]
struct Item {
    id: u64,
    price: f64,
    text: String,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let client = Client::connect(std::env::var("REJOIN_NODES")?.split(',')).await?;
    let properties = Properties {
        edits: Some(true),
        ..Properties::default()
    };
    client.ensure_bucket("documents", properties).await?;
    let bucket = client.bucket("documents");
    for (name, text_bytes, first_id) in [
        ("text", 2_000, 1),
        ("small items", 8, 1),
        ("64-bit ids", 8, 1 << 60),
    ] {
        let item = |index: u64| json!({"id": first_id + index, "price": index as f64 / 7.0, "text": "x".repeat(text_bytes), "note": 1});
        let count = DOCUMENT_BYTES / item(1_000).to_string().len();
        let document = json!({"items": Value::from_iter((0..count as u64).map(item))}).to_string();
        let untyped =
            |value: &mut Value, round: u64| value["items"][3]["text"] = round.to_string().into();
        let typed = |value: &mut Typed, round: u64| value.items[3].text = round.to_string();
        compare(&bucket, &format!("{name}, untyped"), &document, untyped).await?;
        compare(&bucket, &format!("{name}, typed"), &document, typed).await?;
    }
    Ok(())
}

async fn compare<T: Serialize + DeserializeOwned + Default>(
    bucket: &Bucket,
    name: &str,
    document: &str,
    edit: impl Fn(&mut T, u64),
) -> Outcome {
    let plain_key = format!("{name}, plain");
    for key in [name, &plain_key] {
        bucket.put(key, document.to_owned()).await?;
    }
    let [mut get, mut apply, mut open, mut save] = [Duration::ZERO; 4];
    for round in 0..ROUNDS {
        let mut lap = cpu_time()?;
        let mut count_as = |total: &mut Duration| {
            let now = cpu_time()?;
            *total += now - std::mem::replace(&mut lap, now);
            Outcome::Ok(())
        };
        let read = bucket.get(&plain_key).await?;
        let old = &read.found.one().ok_or("no document")?.bytes;
        let mut value: T = serde_json::from_slice(old)?;
        count_as(&mut get)?;
        edit(&mut value, round);
        let operation = [
            br#"{"from":"#,
            &old[..],
            br#","to":"#,
            &serde_json::to_vec(&value)?[..],
            b"}",
        ]
        .concat();
        let applied = bucket
            .apply(&plain_key, operation)
            .context(read.context.clone())
            .await?;
        value = serde_json::from_slice(&applied.view.ok_or("no view")?)?;
        count_as(&mut apply)?;
        drop(value);

        let mut opened = bucket.open_as::<T>(name).await?;
        count_as(&mut open)?;
        edit(&mut opened.value, round);
        opened.save().await?;
        count_as(&mut save)?;
    }
    println!(
        "{name}: open {:.2}, save {:.2}",
        open.div_duration_f64(get),
        save.div_duration_f64(apply)
    );
    Ok(())
}

fn cpu_time() -> Outcome<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}
