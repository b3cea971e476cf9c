//! Saves from the Rust client and the command line. The conformance script covers what all clients share.

use crate::clients::client_calls::connect;
use crate::support::shared;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Known {
    prices: Vec<f64>,
    tags: BTreeSet<String>,
    set: u32,
    unset: u32,
}

#[tokio::test]
async fn what_a_struct_rounds_drops_sorts_or_adds_is_no_change() {
    let cluster = shared::cluster().await;
    cluster.edit("bucket create structs --edits").await;
    let bucket = connect(&cluster).await.bucket("structs");
    let stored = r#"{"other":1,"prices":[0.1234567890123456789012],"tags":["b","a"]}"#;
    bucket.put("k", stored).await.unwrap();
    let mut document = bucket.open_as::<Known>("k").await.unwrap();
    document.value.prices.push(2.5);
    document.value.tags.remove("a");
    document.value.set = 1;
    tokio::spawn(async move { document.save().await })
        .await
        .unwrap()
        .unwrap();
    let read = bucket.get("k").await.unwrap();
    assert_eq!(
        read.found.one().unwrap().bytes,
        r#"{"other":1,"prices":[0.1234567890123456789012,2.5],"set":1,"tags":["b"]}"#
    );
    cluster.end().await;
}

#[tokio::test]
async fn commands_save_from_an_earlier_get() {
    let cluster = shared::cluster().await;
    cluster.edit("bucket create saved --edits").await;
    let run = async |line: &str| cluster.run(0, line).await.expect(line).remove(0);
    run(r#"put saved k {"milk":1}"#).await;
    let read = run("get saved k").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().display();
    std::fs::write(&file, read.to_string()).unwrap();
    let stale = format!(r#"put saved k {{"milk":1,"jam":1,"ham":1}} --from {path}"#);
    run(r#"put saved k {"tea":1} --replace"#).await;
    run(&stale).await;
    run(r#"put saved k {"tea":1,"jam":1} --replace"#).await;
    run(&stale).await; // A repetition does not add the ham again.

    let context = read["context"].as_str().unwrap();
    let adding = |name: &str| json!({"from": {"milk": 1}, "to": {"milk": 1, name: 1}});
    run(&format!(
        "apply saved k {} --context {context}",
        adding("figs")
    ))
    .await;
    let line = json!({"key": "k", "operation": adding("rice"), "context": context});
    std::fs::write(&file, line.to_string()).unwrap();
    run(&format!("apply saved --batch {path}")).await;
    let document = connect(&cluster).await.bucket("saved").open("k").await;
    assert_eq!(
        document.unwrap().value,
        json!({"tea": 1, "jam": 1, "figs": 1, "rice": 1})
    );

    let complaint = cluster.run(0, &stale).await.unwrap_err();
    assert!(complaint.contains("not the output of"), "{complaint}");
    cluster.edit("bucket create counted --type counter").await;
    let unguarded = format!(r#"apply counted k {{"increment":1}} --context {context}"#);
    let output = cluster.command(0, &unguarded).output().await.unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{complaint}");
    assert!(complaint.contains("needs --if-context"), "{complaint}");
    cluster.end().await;
}
