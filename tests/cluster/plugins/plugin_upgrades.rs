//! Newer versions of shipped plugins reach existing buckets, and a type changes only to a version that reads its states.

use crate::commands::command_line::{Shell, exit};
use crate::commands::data_commands::{stderr, stdout, words};
use crate::feeds::changes::follow;
use crate::harness::{Harness, Node, getting, texts, until_slowly};
use crate::support::http_client::Http;
use crate::support::written_plugins::{chooser, greatest_type};
use crate::types::typed_buckets::{add, apply, reason, shipped_version};
use bytes::Bytes;
use rejoin_server::config::StorageEngine;
use serde_json::Value;

const RELEASED_COUNTER: &[u8] = include_bytes!("../../golden-plugins/counter.wasm");
const RELEASED_VALIDATOR: &[u8] = include_bytes!("../../golden-plugins/cart-validator.wasm");

async fn create_typed(harness: &Harness, bucket: &str, data_type: &str) {
    let line = format!("bucket create {bucket} --n 1 --type {data_type} --resolver-limit wall=2s");
    harness.edit(&line).await;
}

async fn upgrades(harness: &Harness, bucket: &str) -> Vec<Value> {
    let described = harness.run(0, &format!("bucket describe {bucket}")).await;
    let upgrades = &described.expect("the bucket")[0]["upgrades"];
    upgrades.as_array().expect("a list").clone()
}

async fn available(node: &Node) -> u64 {
    node.counter("plugin_upgrades_available").await
}

#[tokio::test]
async fn newer_shipped_version_is_reported_and_one_command_activates_it() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    node.push(Bytes::from_static(RELEASED_COUNTER)).await;
    node.push(Bytes::from_static(RELEASED_VALIDATOR)).await;
    node.push(chooser("shopping-cart", "0.0.1", false)).await;
    create_typed(&harness, "likes", "counter@1.0.0").await;
    create_typed(&harness, "halted", "counter@1.0.0").await;
    create_typed(&harness, "new", "counter").await;
    harness
        .edit("bucket create carts --n 1 --validator cart-validator@1.1.1")
        .await;
    harness
        .edit("bucket create own --n 1 --resolver shopping-cart")
        .await;
    harness
        .edit("bucket create checked --n 1 --validator cart-validator")
        .await;
    harness.edit("plugin pause halted").await;
    assert_eq!(add(&node, "likes", 5).await, "5");

    let offered = upgrades(&harness, "likes").await;
    assert_eq!(offered[0]["active_version"], "1.0.0");
    assert_eq!(offered[0]["shipped_version"], shipped_version("counter"));
    assert_eq!(upgrades(&harness, "carts").await[0]["is_validator"], true);
    assert!(upgrades(&harness, "new").await.is_empty());
    assert!(upgrades(&harness, "checked").await.is_empty());
    assert!(upgrades(&harness, "own").await.is_empty());
    harness.edit("plugin upgrade likes --dry-run").await;
    assert_eq!(available(&node).await, 3);

    let before = node.properties("likes").await.expect("the bucket");
    let failed = harness.run(0, "plugin upgrade --all").await;
    let failed = failed.expect_err("one bucket is paused");
    assert!(
        failed.contains("could not upgrade counter in halted"),
        "{failed}"
    );
    assert_eq!(available(&node).await, 1);
    let after = node.properties("likes").await.expect("the bucket");
    assert_eq!(
        offered[0]["digest"],
        after.resolver.expect("its type").plugin
    );
    assert_eq!(after.resolver_limits, before.resolver_limits);
    assert_eq!(add(&node, "likes", 1).await, "6");
    assert_eq!(harness.run(0, "plugin upgrade likes").await, Ok(Vec::new()));

    harness.edit("plugin rollback likes").await;
    assert_eq!(upgrades(&harness, "likes").await, offered);
    assert_eq!(add(&node, "likes", 1).await, "7");

    harness.edit("plugin upgrade halted --include-paused").await;
    assert_eq!(add(&node, "halted", 1).await, "1");
    apply(&node, "halted", "k", r#"{"reset":true}"#)
        .await
        .expect("the new version has it");
    let refusal = harness
        .run(0, "plugin rollback halted")
        .await
        .expect_err("a newer state");
    assert!(refusal.contains("could not be read: k:"), "{refusal}");
    harness
        .edit("bucket set carts --validator cart-validator")
        .await;
    assert_eq!(available(&node).await, 1, "only the rollback is behind");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn own_plugin_keeps_its_name_beside_a_shipped_one_also_after_a_restore() {
    let source = Harness::of(1).await;
    let node = source.node(0).await;
    node.push(Bytes::from_static(RELEASED_VALIDATOR)).await;
    source
        .edit("bucket create carts --n 1 --validator cart-validator@1.1.1")
        .await;
    let version = shipped_version("cart-validator");
    let fork = node.push(chooser("cart-validator", version, false)).await;
    let fork = fork.plugin.expect("it is accepted").digest;
    source.edit("plugin upgrade carts").await;
    source
        .edit(&format!(
            "bucket create own --n 1 --resolver cart-validator@{version}"
        ))
        .await;
    create_typed(&source, "likes", "counter").await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("backup");
    source
        .edit(&format!("backup create --out {}", file.display()))
        .await;
    source.end().await;

    let target = Harness::of(1).await;
    target
        .edit(&format!("backup restore {}", file.display()))
        .await;
    let node = target.node(0).await;
    assert_eq!(available(&node).await, 0);
    let counter = node.push(chooser("counter", "0.0.1", false)).await;
    let counter = counter.plugin.expect("it is accepted").digest;
    for (name, digest) in [("cart-validator", fork), ("counter", counter)] {
        target
            .edit(&format!("bucket create {name} --n 1 --resolver {name}"))
            .await;
        let properties = node.properties(name).await.expect("the bucket");
        assert_eq!(properties.resolver.expect("a resolver").plugin, digest);
    }
    target.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn rollback_to_a_version_that_cannot_read_a_stored_state_needs_force() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    node.push(greatest_type("1.0.0", 100)).await;
    node.push(greatest_type("2.0.0", 200)).await;
    create_typed(&harness, "words", "greatest@1.0.0").await;
    harness.edit("plugin activate words greatest@2.0.0").await;
    apply(&node, "words", "short", "a").await.expect("it fits");
    harness.edit("plugin rollback words").await;

    harness
        .edit("plugin activate words greatest@2.0.0 --accept")
        .await;
    let long = "z".repeat(150);
    apply(&node, "words", "long", &long).await.expect("it fits");
    let get = || node.try_get(getting("words", "long"));
    for line in [
        "plugin rollback words",
        "plugin rollback words --to 0",
        "plugin activate words greatest@1.0.0",
        "bucket set words --resolver greatest@1.0.0",
    ] {
        let refused = harness.run(0, line).await.expect_err(line);
        assert!(refused.contains("could not be read: long:"), "{refused}");
    }
    assert_eq!(texts(&get().await.expect("the view")), [&*long]);

    harness.edit("plugin rollback words --force").await;
    let failed = get().await;
    assert_eq!(reason(&failed.expect_err("too long")), "VIEW_FAILED");
    harness.edit("plugin rollback words").await;
    assert_eq!(texts(&get().await.expect("the view")), [long]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn key_whose_view_fails_is_an_event_of_the_feed_beside_the_others() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    node.push(greatest_type("1.0.0", 100)).await;
    node.push(greatest_type("2.0.0", 200)).await;
    create_typed(&harness, "words", "greatest@1.0.0").await;
    harness.edit("bucket set words --changes 1h").await;
    harness.edit("plugin activate words greatest@2.0.0").await;
    let long = "z".repeat(150);
    apply(&node, "words", "short", "a").await.expect("it fits");
    apply(&node, "words", "long", &long).await.expect("it fits");
    let http = Http::at(harness.cluster.url(0));
    let mut cursor = String::new();
    let (changes, _) = follow(&http, "words/changes?wait=0", &mut cursor).await;
    assert_eq!(changes["long"]["value"], long);

    harness.edit("plugin rollback words --force").await;
    let (changes, _) = follow(&http, "words/changes?wait=0", &mut cursor).await;
    assert_eq!(changes["short"]["value"], "a");
    let failed = &changes["long"];
    assert!(
        failed["error"].is_string() && failed["deleted"].is_null(),
        "{failed}"
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn keys_whose_views_fail_block_neither_an_export_nor_a_scan_that_allows_them() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    node.push(greatest_type("1.0.0", 100)).await;
    node.push(greatest_type("2.0.0", 200)).await;
    create_typed(&harness, "words", "greatest@1.0.0").await;
    harness.edit("plugin activate words greatest@2.0.0").await;
    for (key, length) in [("a", 150), ("b", 1), ("c", 150), ("d", 2)] {
        let word = "z".repeat(length);
        apply(&node, "words", key, &word).await.expect("it fits");
    }
    harness.edit("plugin rollback words --force").await;
    let shell = Shell {
        url: harness.cluster.url(0),
    };

    let scan = shell.run(&words("scan words --values"), "").await;
    assert_eq!(scan.status.code(), Some(exit::SKIPPED), "{scan:?}");
    assert_eq!(stdout(&scan), "b\tz\nd\tzz\n");
    assert!(stderr(&scan).contains("left out 2 keys"), "{scan:?}");

    let export = shell.run(&words("export words"), "").await;
    assert!(export.status.success(), "{export:?}");
    let has = |field| Vec::from_iter(stdout(&export).lines().map(|line| line.contains(field)));
    assert_eq!(has("\"state"), [true; 4]);
    assert_eq!(has("\"view"), [false, true, false, true]);
    assert!(stderr(&export).contains("2 keys with the state"));

    let http = Http::at(harness.cluster.url(0));
    let line = "GET /v1/buckets/words/keys?values=true";
    assert_eq!(http.ask(line).await.json()["reason"], "VIEW_FAILED");
    let page = http
        .ok(&format!("{line}&allow_failed_views=true"), "")
        .await;
    assert!(page["keys"][2]["error"].is_string(), "{page}");
    assert_eq!(page["keys"][3]["value"], "zz");
    harness.end().await;
}

/// The released set breaks `replay`.
#[tokio::test]
#[ignore = "long"]
async fn exact_bucket_of_a_faulty_version_keeps_working_and_is_upgraded_after_a_restore() {
    let unupgraded = [("REJOIN_UPGRADE_PLUGINS", "false")];
    let source = Harness::with_settings(StorageEngine::Sled, 1, 0, &unupgraded).await;
    source
        .node(0)
        .await
        .push(Bytes::from_static(include_bytes!(
            "../../golden-plugins/set.wasm"
        )))
        .await;
    create_typed(&source, "tags", "set@1.0.0 --exact").await;
    create_typed(&source, "loose", "set@1.0.0").await;
    assert!(upgrades(&source, "loose").await[0]["warning"].is_null());
    source
        .edit("bucket set tags --validator cart-validator --validator-warns")
        .await;
    apply(&source.node(0).await, "tags", "k", r#"{"add":[1]}"#)
        .await
        .expect("it works");
    let file = source.folder().join("backup");
    source
        .edit(&format!("backup create --out {}", file.display()))
        .await;

    let target = Harness::of(1).await;
    target
        .edit(&format!("backup restore {}", file.display()))
        .await;
    assert_eq!(
        apply(&target.node(0).await, "tags", "k", r#"{"add":[2]}"#)
            .await
            .expect("it works"),
        "[1,2]"
    );
    assert!(
        upgrades(&source, "tags").await[0]["warning"]
            .to_string()
            .contains("can lose operations")
    );
    until_slowly("the faulty version is replaced", async || {
        upgrades(&target, "tags").await.is_empty()
    })
    .await;
    assert_eq!(upgrades(&target, "loose").await.len(), 1);
    source.end().await;
    target.end().await;
}
