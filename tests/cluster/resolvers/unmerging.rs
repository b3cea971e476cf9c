//! An unmerge is right, or it leaves the key alone and fails.

use crate::harness::{Harness, Node, getting, putting, texts, until};
use crate::plugins::scripts::{PATIENT, push, read};
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;

const BOTH: &str = r#"["eggs","milk"]"#;

/// The bucket `carts`, in which a resolver has dropped one of two values of each key.
async fn spoil(harness: &Harness, keys: &[&str]) {
    let create = format!("bucket create carts --resolver last-writer {PATIENT}");
    harness.edit(&create).await;
    let node = harness.node(0).await;
    for key in keys {
        for value in [r#"["milk"]"#, r#"["eggs"]"#] {
            node.put("carts", key, value).await;
        }
    }
}

async fn delete(node: &Node, key: &str, context: Bytes) {
    let delete = node.connection.request(proto::DeleteRequest {
        bucket: "carts".to_owned(),
        key: key.to_owned().into(),
        context,
        ..proto::DeleteRequest::default()
    });
    let deleted = node.connection.kv().delete(delete).await;
    assert_eq!(deleted.expect("the delete").into_inner().survivors, 0);
}

/// Runs an unmerge that must fail, name the key, say how to go on, and change nothing. Returns what it has said.
async fn refusal(harness: &Harness, bucket: &str, key: &str) -> String {
    let node = harness.node(0).await;
    let before = node.record(bucket, key).await.object_hash;
    let mut error = String::new();
    for flag in [" --dry-run", ""] {
        let line = format!("plugin unmerge {bucket}{flag}");
        error = harness.run(0, &line).await.expect_err(&line);
        assert!(error.contains(&format!("{key}: left as it is")), "{error}");
        assert!(
            error.contains(&format!("rejoin explain {bucket} KEY")),
            "{error}"
        );
    }
    assert_eq!(node.record(bucket, key).await.object_hash, before);
    error
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_that_has_missed_writes_revives_no_cart_and_overlooks_none() {
    let harness = Harness::of(3).await;
    let deleted = ["anna", "bert", "carl", "dora", "emil", "fred"];
    spoil(&harness, &deleted).await;
    let nodes = harness.nodes().await;
    harness.cluster.isolate(0);
    for (node, peers) in nodes.iter().zip([0, 1, 1]) {
        node.reaches(peers).await;
    }
    for key in deleted {
        delete(&nodes[1], key, read(&nodes[1], "carts", key).await.context).await;
        for value in [r#"["milk"]"#, r#"["eggs"]"#] {
            let put = nodes[1].try_put(putting("carts", &format!("new-{key}"), value));
            put.await.expect("the put");
        }
    }
    let isolated = nodes[0].status().await.node;
    let activate = format!("plugin activate carts grow-only-set --without {isolated}");
    harness.run(1, &activate).await.expect(&activate);
    let error = harness.run(1, "plugin unmerge carts").await.unwrap_err();
    assert!(error.contains("needs all primaries"), "{error}");

    harness.cluster.rejoin(0);
    harness.all_connected().await;
    harness.all_agree().await;
    until("the unmerge succeeds", async || {
        harness.run(0, "plugin unmerge carts").await.is_ok()
    })
    .await;
    for key in deleted {
        assert_eq!(texts(&nodes[0].get("carts", key).await), [""; 0], "{key}");
        let spoiled = nodes[0].get("carts", &format!("new-{key}")).await;
        assert_eq!(texts(&spoiled), [BOTH], "{key}");
    }
    harness.end().await;
}

#[tokio::test]
async fn client_that_read_before_the_unmerge_can_still_remove() {
    const ODD: &str = r#"import { union } from "rejoin";
export const examples = [["a"], ["b"]];
export const merge = (a, b) => union(union(a, b), ["salt"]);
"#;
    let harness = Harness::of(3).await;
    spoil(&harness, &["deleted", "edited"]).await;
    let node = harness.node(0).await;
    let deleted = node.get("carts", "deleted").await.context;
    let edited = node.get("carts", "edited").await.context;
    // The first correction is wrong too.
    push(&harness, "odd.js", ODD).await;
    for (resolver, shown) in [
        ("odd", r#"["eggs","milk","salt"]"#),
        ("grow-only-set", BOTH),
    ] {
        harness
            .edit(&format!("plugin activate carts {resolver}"))
            .await;
        harness.edit("plugin unmerge carts").await;
        assert_eq!(texts(&node.get("carts", "edited").await), [shown]);
    }

    delete(&node, "deleted", deleted).await;
    assert_eq!(texts(&node.get("carts", "deleted").await), [""; 0]);
    node.put_after("carts", "edited", r#"["jam"]"#, &edited)
        .await;
    assert_eq!(texts(&node.get("carts", "edited").await), [r#"["jam"]"#]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn inputs_become_siblings_without_a_resolver_and_under_one_that_keeps_them() {
    const SAME: &str = r#"import { same } from "rejoin"; export const merge = same;"#;
    let harness = Harness::of(3).await;
    push(&harness, "same.js", SAME).await;
    let node = harness.node(0).await;
    for change in [
        "bucket set carts --unbind-resolver",
        "plugin activate carts same",
    ] {
        spoil(&harness, &["anna"]).await;
        node.put("carts", "anna", r#"["jam"]"#).await;
        harness.edit(change).await;
        harness.edit("plugin unmerge carts").await;
        let found = node.get("carts", "anna").await;
        assert_eq!(texts(&found), [r#"["eggs"]"#, r#"["jam"]"#, r#"["milk"]"#]);
        node.put_after("carts", "anna", BOTH, &found.context).await;
        assert_eq!(texts(&node.get("carts", "anna").await), [BOTH]);
        harness.edit("bucket remove carts --force").await;
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn several_merges_with_ancestors_are_left_alone_and_one_is_repeated() {
    let harness = Harness::of(3).await;
    let options = format!("--ancestors 2 --resolver last-writer {PATIENT}");
    harness
        .edit(&format!("bucket create carts {options}"))
        .await;
    let node = harness.node(0).await;
    let saves = [
        r#"{"items":{"bread":1}}"#,
        r#"{"items":{"bread":1,"eggs":1,"milk":1}}"#,
        r#"{"items":{"bread":1,"jam":1,"milk":1}}"#,
    ];
    for (key, count) in [("once", 2), ("twice", 3)] {
        let base = node.put("carts", key, r#"{"items":{"bread":1,"milk":1}}"#);
        let base = base.await.context;
        for save in &saves[..count] {
            node.put_after("carts", key, save, &base).await;
        }
    }
    node.push_file("shopping-cart.wasm").await;
    harness
        .edit("plugin activate carts shopping-cart --edits=false")
        .await;
    let error = refusal(&harness, "carts", "twice").await;
    assert!(error.contains("common ancestors"), "{error}");
    let once = node.get("carts", "once").await;
    assert_eq!(texts(&once), [r#"{"items":{"bread":1,"eggs":1}}"#]);
    let explained = harness
        .run(0, "explain carts twice")
        .await
        .expect("a report");
    assert!(explained[0].to_string().contains("eggs"), "{explained:?}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn value_that_lost_its_merge_does_not_get_past_a_validator_of_outcomes() {
    const FIRST: &str = r#"export const examples = [["a"], ["b"]];
export function merge(a, b) { return JSON.stringify(a) <= JSON.stringify(b) ? a : b; }
"#;
    const EDITORS: &str = r#"export const validates = "stored";
export function validate(next, { previous, action }) {
  if (action === "put" && previous && next.some((name) => !previous.includes(name))) throw new Error("no new editors");
}
"#;
    let harness = Harness::of(3).await;
    push(&harness, "first.js", FIRST).await;
    push(&harness, "editors.js", EDITORS).await;
    let options =
        format!("--resolver first {PATIENT} --validator editors --validator-limit wall=2s");
    harness
        .edit(&format!("bucket create pages {options}"))
        .await;
    let node = harness.node(0).await;
    for editors in [r#"["anna"]"#, r#"["stranger"]"#] {
        node.put("pages", "home", editors).await;
    }
    harness.edit("plugin activate pages grow-only-set").await;
    let error = refusal(&harness, "pages", "home").await;
    assert!(error.contains("never judged"), "{error}");
    let found = node
        .try_get(getting("pages", "home"))
        .await
        .expect("the get");
    assert_eq!(texts(&found), [r#"["anna"]"#]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn changed_limit_hides_no_bad_resolver_and_earlier_ones_are_named() {
    let harness = Harness::of(3).await;
    spoil(&harness, &["early"]).await;
    let node = harness.node(0).await;
    for resolver in ["grow-only-set", "last-writer"] {
        harness
            .edit(&format!("plugin activate carts {resolver}"))
            .await;
    }
    for value in [r#"["milk"]"#, r#"["eggs"]"#] {
        node.put("carts", "late", value).await;
    }
    harness.edit("plugin rollback carts --role resolver").await;
    harness
        .edit("bucket set carts --resolver-limit wall=1900ms")
        .await;
    let output = harness.command(0, "plugin unmerge carts").output().await;
    let warning = String::from_utf8(output.expect("it runs").stderr).expect("text");
    assert!(
        warning.contains("made in epoch 0 are not undone"),
        "{warning}"
    );
    assert_eq!(texts(&node.get("carts", "late").await), [BOTH]);

    harness.edit("plugin unmerge carts --from 0").await;
    assert_eq!(texts(&node.get("carts", "early").await), [BOTH]);
    harness.end().await;
}
