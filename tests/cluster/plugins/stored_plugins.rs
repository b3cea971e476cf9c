//! Plugins that a cluster or a backup already has are exempt from the rules for new uploads.

use crate::harness::{
    Harness, bound, error_info, getting, most_time, putting, rejoin_binary, texts, until,
};
use crate::security::access::callers::{Kind, SecuredNode};
use crate::support::written_plugins::{KEEP, resolve, translate};
use bytes::Bytes;
use rejoin_cli::plugin::{push, push_restored};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::path::Path;
use tokio::process::Command;

/// Describes the plugin with 40 samples; zeroed memory reads as empty ones.
const FORTY_SAMPLES: &str = "(i32.store (i32.const 148) (i32.const 2048))
    (i32.store (i32.const 152) (i32.const 40)) (i32.const 128)";

/// Refuses the empty value, and has 40 samples.
fn validator() -> Bytes {
    let function = r#"(func (export "cm32p2|rejoin:plugin/validator@1|validate")
        (param i32 i32) (param i32 i32 i32 i32 i32 i32 i64 i32 i32) (param i32 i32 i32 i32) (result i32)
        (call $answer (i32.eqz (local.get 3)) (i32.const 352) (i32.const 4)))"#;
    translate(
        "sampled",
        &[("validator", function), ("describe", FORTY_SAMPLES)],
    )
}

async fn backup(harness: &Harness, command: &[&str], file: &Path) {
    let output = Command::new(rejoin_binary())
        .arg("backup")
        .args(command)
        .arg(file)
        .args(["--server", &harness.cluster.url(0)])
        .kill_on_drop(true)
        .output();
    let output = output.await.expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
}

async fn assert_validates(harness: &Harness, key: &str) {
    let node = harness.node(0).await;
    until("the validator accepts a value", async || {
        node.try_put(putting("notes", key, "milk")).await.is_ok()
    })
    .await;
    let refused = node.try_put(putting("notes", key, "")).await;
    assert_eq!(error_info(&refused.unwrap_err()).0, "REFUSED_BY_VALIDATOR");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn validator_with_many_samples_survives_a_restart_and_a_restore_under_lower_limits() {
    let mut source = Harness::of(1).await;
    let node = source.node(0).await;
    let plugin = node.push(validator()).await.plugin.expect("a description");
    let properties = proto::Properties {
        n: Some(1),
        validator: Some(bound(&plugin.digest)),
        validator_limits: most_time(),
        ..proto::Properties::default()
    };
    node.create("notes", properties).await;
    source.cluster.stop_node(0).await.expect("it stops");
    source.restart(0).await;
    assert_validates(&source, "before").await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup");
    backup(&source, &["create", "--out"], &file).await;
    source.end().await;

    let strict = [("REJOIN_PLUGIN_BYTES_MAX", "100")];
    let target = Harness::with_settings(StorageEngine::Sled, 2, 0, &strict).await;
    let node = target.node(0).await;
    let refused = push(validator(), &node.connection).await.unwrap_err();
    assert!(format!("{refused:#}").contains("P002"), "{refused:#}");
    backup(&target, &["restore"], &file).await;
    target.all_agree().await;
    let peer = target.node(1).await;
    until("the peer has fetched the plugin", async || {
        peer.plugins().await.iter().any(|plugin| plugin.is_ready)
    })
    .await;
    let found = node.try_get(getting("notes", "before")).await;
    assert_eq!(texts(&found.expect("the restored value"))[0], "milk");
    assert_validates(&target, "after").await;
    target.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn restored_resolver_that_fails_the_upload_check_is_kept_without_a_grade() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    // Its one sample has params, which it refuses.
    let describe = "(i32.store (i32.const 400) (i32.const 352)) (i32.store (i32.const 404) (i32.const 4))
        (i32.store (i32.const 148) (i32.const 384)) (i32.store (i32.const 152) (i32.const 1)) (i32.const 128)";
    let function = resolve(KEEP);
    let bytes = translate(
        "faulted",
        &[("resolver", &function), ("describe", describe)],
    );
    let refused = push(bytes.clone(), &node.connection).await.unwrap_err();
    assert!(format!("{refused:#}").contains("P052"), "{refused:#}");
    let restored = push_restored(bytes, &node.connection).await;
    let plugin = restored.expect("it is kept").plugin.expect("a description");
    assert_eq!(plugin.law_check, None);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn only_an_administrator_can_say_that_a_plugin_is_restored() {
    let secured = SecuredNode::open(&[("REJOIN_PLUGIN_BYTES_MAX", "100")]).await;
    let author = secured.node(Kind::Author).await;
    let refused = push_restored(validator(), &author.connection).await;
    let refused = format!("{:#}", refused.unwrap_err());
    assert!(refused.contains("P002"), "{refused}");
    let admin = secured.node(Kind::Admin).await;
    let restored = push_restored(validator(), &admin.connection).await;
    restored.expect("the limit does not apply");
    secured.end().await;
}
