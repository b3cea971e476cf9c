//! Buckets with a type: their properties, their views, and the plugins that come with the binary.

use crate::feeds::scans::{page, pages, scanning};
use crate::harness::{
    Harness, Node, bound, error_info, getting, most_time, plugin_bytes, putting, texts, until,
};
use crate::support::shared;
use crate::support::written_plugins::{KEEP, resolver};
use bytes::Bytes;
use rejoin_core::limits::scans::SCAN_PAGE_BYTES;
use rejoin_server::config::StorageEngine;
use rejoin_server::plugins::shipped::SHIPPED;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

fn typed(name: &str) -> proto::Properties {
    proto::Properties {
        r#type: name.to_owned(),
        resolver_limits: most_time(),
        ..proto::Properties::default()
    }
}

pub async fn apply(
    node: &Node,
    bucket: &str,
    key: &str,
    operation: &str,
) -> Result<String, Status> {
    let asked = node.connection.request(proto::ApplyRequest {
        bucket: bucket.to_owned(),
        key: Bytes::copy_from_slice(key.as_bytes()),
        operation: Bytes::copy_from_slice(operation.as_bytes()),
        ..proto::ApplyRequest::default()
    });
    let reply = node.connection.kv().apply(asked).await?.into_inner();
    Ok(String::from_utf8_lossy(&reply.view.expect("a view").value).into_owned())
}

pub async fn add(node: &Node, bucket: &str, amount: i64) -> String {
    let operation = format!(r#"{{"increment": {amount}}}"#);
    apply(node, bucket, "k", &operation)
        .await
        .expect("the increment")
}

async fn refusal(node: &Node, bucket: &str, properties: proto::Properties) -> Status {
    let asked = proto::CreateBucketRequest {
        bucket: bucket.to_owned(),
        properties: Some(properties),
        allow_unlawful: false,
    };
    node.try_create(asked).await.expect_err("it is refused")
}

pub fn reason(status: &Status) -> String {
    error_info(status).0
}

pub fn shipped_version(name: &str) -> &'static str {
    let plugin = SHIPPED.iter().find(|plugin| plugin.name == name);
    plugin.expect("it is shipped").build().version
}

/// A shipped plugin that claims to be of major version 9.
pub fn later_version(name: &str) -> Bytes {
    let mut bytes = plugin_bytes(&format!("{name}.wasm")).to_vec();
    let shipped = shipped_version(name).as_bytes();
    let start = bytes
        .windows(shipped.len())
        .position(|window| window == shipped)
        .expect("its version");
    bytes[start] = b'9';
    bytes.into()
}

#[tokio::test]
async fn get_returns_the_view_and_raw_the_state() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    nodes[0].create("likes", typed("counter")).await;
    harness.all_agree().await;
    assert!(nodes[1].get("likes", "k").await.values.is_empty());
    assert_eq!(add(&nodes[0], "likes", 1).await, "1");
    assert_eq!(add(&nodes[1], "likes", 2).await, "3");

    let found = nodes[2].get("likes", "k").await;
    assert_eq!((texts(&found), found.is_view), (vec!["3".to_owned()], true));
    assert_eq!(found.values[0].content_type, "application/json");
    let raw = proto::GetRequest {
        raw: true,
        ..getting("likes", "k")
    };
    let raw = nodes[2].try_get(raw).await.expect("the state");
    assert!(!raw.is_view && raw.values[0].value != "3");

    let view_put_back = nodes[0].try_put(putting("likes", "k", "3")).await;
    assert_eq!(
        reason(&view_put_back.expect_err("a view is no state")),
        "INVALID_STATE"
    );
    let mut copy = putting("likes", "l", "");
    copy.value = raw.values[0].value.clone();
    nodes[0].try_put(copy).await.expect("a state can be put");
    for is_raw in [false, true] {
        let asked = nodes[1].connection.request(proto::ScanRequest {
            bucket: "likes".to_owned(),
            raw: is_raw,
            ..proto::ScanRequest::default()
        });
        let page = nodes[1].connection.kv().scan(asked).await.expect("a page");
        let item = &page.get_ref().items[0];
        assert_eq!(
            (item.is_view, item.values[0].value == "3"),
            (!is_raw, !is_raw)
        );
    }

    let unknown = apply(&nodes[0], "likes", "k", r#"{"add": 1}"#)
        .await
        .expect_err("no such operation");
    assert!(
        unknown.message().contains(r#"{"increment": INTEGER}"#),
        "{unknown}"
    );

    harness.edit("plugin pause likes").await;
    let paused = apply(&nodes[0], "likes", "k", r#"{"increment": 1}"#)
        .await
        .expect_err("it is paused");
    assert_eq!(error_info(&paused).1["outcome"], "not-stored");
    assert_eq!(texts(&nodes[2].get("likes", "k").await), ["3"]);
    harness.edit("plugin resume likes").await;
    assert_eq!(add(&nodes[2], "likes", 1).await, "4");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn type_is_fixed_and_a_bad_one_is_refused() {
    let harness = shared::cluster().await;
    let node = harness.node(0).await;
    let exact = proto::Properties {
        exact: Some(true),
        ..typed("counter@1.0.0")
    };
    node.create("likes", exact).await;
    node.create("plain", proto::Properties::default()).await;
    let described = node.properties("likes").await.expect("it is there");
    assert_eq!(
        (
            &described.r#type[..],
            described.exact,
            described.merge_on_put
        ),
        ("counter", Some(true), Some(true))
    );
    node.create("copy", described.clone()).await;
    assert_eq!(node.properties("copy").await, Some(described));

    let other = proto::Properties {
        merge_on_put: Some(false),
        policy: proto::Policy::LastWriteWins.into(),
        ..typed("set")
    };
    for paths in [
        &["type"][..],
        &["exact"],
        &["resolver"],
        &["policy"],
        &["policy", "resolver"],
        &["merge_on_put"],
    ] {
        let refused = node.update("likes", other.clone(), paths).await;
        assert_eq!(
            reason(&refused.expect_err(paths[0])),
            "BAD_PROPERTIES",
            "{paths:?}"
        );
    }
    let refused = node.update("plain", typed("counter"), &["type"]).await;
    assert_eq!(reason(&refused.expect_err("too late")), "BAD_PROPERTIES");
    let updated = node
        .update(
            "likes",
            proto::Properties {
                r: Some(1),
                ..other.clone()
            },
            &["r"],
        )
        .await;
    let after = updated
        .expect("another property")
        .after
        .and_then(|bucket| bucket.properties)
        .expect("its properties");
    assert_eq!((&after.r#type[..], after.exact), ("counter", Some(true)));

    let only_exact = proto::Properties {
        exact: Some(true),
        ..proto::Properties::default()
    };
    for (bucket, properties, why) in [
        ("new", only_exact, "has no type"),
        ("new", other, "omit the policy"),
        (
            "new",
            typed("countr"),
            "the shipped types are counter, set, map, lww-map, cart, max, min",
        ),
        ("new", typed("last-writer"), "defines no operations"),
    ] {
        let refused = refusal(&node, bucket, properties).await;
        assert!(refused.message().contains(why), "{refused}");
    }
    for (bucket, properties) in [
        ("likes", proto::Properties::default()),
        ("plain", typed("counter")),
    ] {
        let refused = node.update(bucket, properties, &["type"]).await;
        let refused = refused.expect_err(bucket);
        assert!(
            refused.message().contains("fixed when a bucket is created"),
            "{refused}"
        );
    }
    assert_eq!(node.properties("new").await, None);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn view_that_fails_is_an_error_and_the_state_stays_readable() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("likes", typed("counter")).await;
    harness.all_agree().await;
    add(&node, "likes", 1).await;
    let backup = harness.folder().join("likes.backup").display().to_string();
    harness.edit(&format!("backup create --out {backup}")).await;
    // A fuel that fails the law check gets in only the way a restore brings it.
    let mut starved = node.properties("likes").await.expect("it is there");
    starved.resolver.as_mut().expect("the type's plugin").fuel = 10;
    starved.merge_on_put = Some(false);
    harness.edit("bucket remove likes --force").await;
    let asked = proto::CreateBucketRequest {
        bucket: "likes".to_owned(),
        properties: Some(starved),
        allow_unlawful: false,
    };
    node.try_create(asked).await.expect("the bucket");
    harness.all_agree().await;
    harness.edit(&format!("backup restore {backup}")).await;

    let failed = node
        .try_get(getting("likes", "k"))
        .await
        .expect_err("no fuel");
    assert_eq!(reason(&failed), "VIEW_FAILED");
    assert!(failed.message().contains("R002"), "{failed}");
    let raw = proto::GetRequest {
        raw: true,
        ..getting("likes", "k")
    };
    assert_eq!(node.try_get(raw).await.expect("the state").values.len(), 1);

    let failed = page(&node, scanning("likes", ""))
        .await
        .expect_err("no fuel");
    assert_eq!(reason(&failed), "VIEW_FAILED");
    let raw = proto::ScanRequest {
        raw: true,
        ..scanning("likes", "")
    };
    assert_eq!(page(&node, raw).await.expect("the state").items.len(), 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn scan_shows_the_views_that_gets_show_and_states_on_request() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    let properties = proto::Properties {
        collection_separator: "/".to_owned(),
        ..typed("counter")
    };
    nodes[0].create("likes", properties).await;
    harness.all_agree().await;
    for (node, amount) in nodes.iter().zip(1..) {
        let operation = format!(r#"{{"increment": {amount}}}"#);
        for key in &["anna/1", "anna/2", "bert/1", "bert/2"][amount..] {
            apply(node, "likes", key, &operation).await.expect(key);
        }
        apply(node, "likes", "anna/1", &operation)
            .await
            .expect("one");
    }
    nodes[0].delete("likes", "bert/1", &Bytes::new()).await;

    for raw in [false, true] {
        let request = proto::ScanRequest {
            raw,
            page_size: Some(2),
            ..scanning("likes", "")
        };
        let items = pages(&nodes, request).await.concat();
        let expected = [("anna/1", "6"), ("anna/2", "1"), ("bert/2", "6")];
        assert_eq!(items.len(), expected.len());
        for (item, (key, view)) in items.iter().zip(expected) {
            let get = proto::GetRequest {
                raw,
                ..getting("likes", key)
            };
            let got = nodes[1].try_get(get).await.expect("the get");
            assert_eq!(item.key, key);
            assert_eq!(item.values, got.values);
            assert_eq!(item.is_view, !raw);
            assert_eq!(item.values[0].value == view, !raw, "{item:?}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn expensive_views_end_a_page_before_its_bytes_do() {
    const KEYS: usize = 24;
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let properties = proto::Properties {
        n: Some(1),
        ..typed("set")
    };
    nodes[0].create("sets", properties).await;
    let members = Vec::from_iter(0..4_000);
    let operation = serde_json::json!({ "add": members }).to_string();
    for key in 0..KEYS {
        let applied = apply(&nodes[0], "sets", &format!("{key:02}"), &operation).await;
        applied.expect("the operation");
    }
    let raw = proto::ScanRequest {
        raw: true,
        ..scanning("sets", "")
    };
    let states = pages(&nodes, raw).await.concat();
    let bytes: usize = states.iter().map(|item| item.values[0].value.len()).sum();
    assert!(bytes < SCAN_PAGE_BYTES / 2, "{bytes} bytes");

    let viewed = pages(&nodes, scanning("sets", "")).await;
    assert!(viewed.len() > 1, "one page has all views");
    let items = viewed.concat();
    assert_eq!(items.len(), KEYS);
    for (item, state) in items.iter().zip(&states) {
        let view: Vec<u32> = serde_json::from_slice(&item.values[0].value).expect("an array");
        assert!(item.key == state.key && view == members, "{:?}", item.key);
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn shipped_plugins_are_bound_by_name_unless_an_upload_has_it() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let resolver_of = async |bucket: &str, name: &str| {
        node.create_resolved(bucket, name).await;
        harness.all_agree().await;
        let properties = node.properties(bucket).await.expect("it is there");
        properties.resolver.expect("a resolver").plugin
    };
    let shipped = resolver_of("a", "max").await;
    node.put("a", "k", "7").await;
    node.put("a", "k", "9").await;
    assert_eq!(
        texts(&node.try_get(getting("a", "k")).await.expect("a get")),
        ["9"]
    );
    let uploaded = node
        .push(resolver("max", KEEP))
        .await
        .plugin
        .expect("it is accepted")
        .digest;
    assert_eq!(resolver_of("b", "max").await, uploaded);
    assert_eq!(resolver_of("c", "max@1.2.0").await, shipped);

    // Neither of the two plain resolvers hides the type.
    harness
        .edit("bucket create peaks --type max --resolver-limit wall=2s")
        .await;
    assert_eq!(
        node.properties("peaks").await.expect("it is there").r#type,
        "max"
    );
    apply(&node, "peaks", "k", r#"{"offer": 10}"#)
        .await
        .expect("an offer");
    assert_eq!(
        apply(&node, "peaks", "k", r#"{"offer": 9}"#)
            .await
            .expect("an offer"),
        "10"
    );
    let other_type = proto::Properties {
        resolver: Some(bound("min")),
        ..proto::Properties::default()
    };
    let refused = node
        .update("peaks", other_type, &["resolver.plugin"])
        .await
        .expect_err("another type");
    assert!(
        refused.message().contains("only another version"),
        "{refused}"
    );
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn another_version_of_a_type_is_shadowed_activated_and_restored() {
    let settings = [("REJOIN_AUDIT_ONE_IN", "1")];
    let harness = Harness::with_settings(StorageEngine::Sled, 2, 0, &settings).await;
    let nodes = harness.nodes().await;
    let node = &nodes[0];
    let exact = proto::Properties {
        exact: Some(true),
        n: Some(2),
        ..typed("counter")
    };
    node.create("likes", exact).await;
    harness.all_agree().await;
    let next = node
        .push(later_version("counter"))
        .await
        .plugin
        .expect("it is accepted")
        .digest;
    harness.edit("plugin shadow likes counter").await;
    let mut count = 0;
    until("operations were audited and shadowed", async || {
        count += 1;
        assert_eq!(add(node, "likes", 1).await, count.to_string());
        let report = harness
            .run(0, "plugin shadow-report likes")
            .await
            .expect("a report")
            .remove(0);
        assert_eq!(
            (&report["different"], &report["failed"]),
            (&0.into(), &0.into()),
            "{report}"
        );
        let audited =
            nodes[0].counter("merges_audited").await + nodes[1].counter("merges_audited").await;
        report["same"] != 0 && audited > 0
    })
    .await;
    let plain = harness
        .run(0, "plugin activate likes last-writer")
        .await
        .expect_err("no type");
    assert!(plain.contains("defines no operations"), "{plain}");

    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("backup");
    harness.edit("plugin shadow likes --off").await;
    let before = node.properties("likes").await.expect("it is there");
    harness
        .run(0, &format!("backup create --out {}", file.display()))
        .await
        .expect("a backup");

    let asked = node.connection.binding_request(proto::ActivateRequest {
        bucket: "likes".to_owned(),
        plugin: "counter".to_owned(),
        ..proto::ActivateRequest::default()
    });
    let activated = node
        .connection
        .plugins()
        .activate(asked)
        .await
        .expect("the new version");
    assert_eq!(activated.get_ref().digest, next);
    harness.all_agree().await;
    assert_eq!(add(node, "likes", 1).await, (count + 1).to_string());
    harness.end().await;

    let target = Harness::of(2).await;
    target
        .edit(&format!("backup restore {}", file.display()))
        .await;
    let node = target.node(1).await;
    assert_eq!(node.properties("likes").await, Some(before));
    assert_eq!(add(&node, "likes", 10).await, (count + 10).to_string());
    target.end().await;
}
