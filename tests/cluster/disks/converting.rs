//! `rejoin storage convert`: a node goes on with another engine, as the same member with the same records.

use crate::harness::{Harness, error_info, getting, putting, rejoin_binary, texts, until};
use rejoin_wire::proto::v1 as proto;
use std::process::Output;
use tokio::process::Command;

async fn convert(harness: &Harness, engine: &str) -> Output {
    let mut command = Command::new(rejoin_binary());
    command.args(["storage", "convert", "--to", engine, "--data"]);
    let command = command.arg(harness.cluster.folder(0));
    command.output().await.expect("it runs")
}

#[tokio::test]
async fn a_node_serves_the_same_siblings_and_contexts_after_each_conversion() {
    conversions_keep_everything(&["sled", "redb", "sled"]).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_is_converted_between_rocksdb_and_each_other_engine() {
    conversions_keep_everything(&["sled", "rocksdb", "redb", "rocksdb", "sled"]).await;
}

async fn conversions_keep_everything(engines: &[&str]) {
    let mut harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let alone = proto::Properties {
        n: Some(1),
        ..proto::Properties::default()
    };
    node.create("notes", alone).await;
    let values = ["small".to_owned(), "v".repeat(900_000)];
    for value in &values {
        let put = node.try_put(putting("notes", "key", value)).await;
        put.expect("a put");
    }
    let before = node.try_get(getting("notes", "key")).await.expect("a get");
    let refused = convert(&harness, "redb").await;
    assert!(String::from_utf8_lossy(&refused.stderr).contains("in use by another rejoin process"));

    for (&from, &to) in engines.iter().zip(&engines[1..]) {
        assert!(harness.cluster.stop_node(0).await.expect("it stops"));
        let converted = convert(&harness, to).await;
        assert!(converted.status.success(), "{converted:?}");
        assert!(!harness.cluster.folder(0).join(from).exists());
        let file = harness.cluster.config_file(0);
        let config = std::fs::read_to_string(&file).expect("its configuration");
        std::fs::write(
            file,
            config.replace(&format!("{from:?}"), &format!("{to:?}")),
        )
        .expect("written");
        harness.restart(0).await;
        let node = harness.node(0).await;
        assert_eq!(node.status().await.storage, to);
        until("its shards know the bucket", async || {
            let got = node.try_get(getting("notes", "key")).await;
            !got.is_err_and(|status| error_info(&status).0 == "NO_NEWS")
        })
        .await;
        let after = node.try_get(getting("notes", "key")).await.expect("a get");
        assert!(texts(&after) == values && after.context == before.context);
    }
    harness.end().await;
}
