//! A validator either sees the write and has the level `stored`, or sees the value and guards what reads merge.

use crate::harness::{Harness, error_info, getting, resolved, texts};
use crate::plugins::scripts::{PATIENT, push};
use crate::support::http_client::Http;
use crate::validators::forum::WALL;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

const NO_DELETES: &str = r#"export function validate(next, { action }) {
  if (action === "delete") throw new Error("never deleted");
}"#;
const AT_MOST_THREE: &str = r#"export function validate(next) {
  if (Object.keys(next).length > 3) throw new Error("at most three");
}"#;

#[tokio::test]
async fn script_that_declares_no_level_and_forbids_deletes_also_forbids_an_early_expiry() {
    let harness = Harness::of(1).await;
    push(&harness, "kept.js", NO_DELETES).await;
    let create = format!("bucket create b --n 1 --validator kept {WALL}");
    harness.edit(&create).await;
    harness.run(0, "put b k 1").await.unwrap();
    let refused = harness.run(0, "put b k 2 --replace --ttl 1s").await;
    assert!(refused.unwrap_err().contains("counts as a delete"));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn setting_that_prevents_a_check_stops_no_write_and_status_names_the_remedy() {
    let harness = Harness::of(1).await;
    push(&harness, "kept.js", NO_DELETES).await;
    let upgrading = r#"export const validates = "stored", examples = [{ n: 1 }];
        export const upgrade = ({ n, ...rest }) => (n ? { ...rest, count: n } : rest);"#;
    push(&harness, "newer.js", &format!("{upgrading}{NO_DELETES}")).await;
    let counter = format!("--n 1 --type counter --exact {PATIENT} --validator kept");
    for (bucket, options, write, remedy) in [
        (
            "a",
            counter.as_str(),
            r#"apply a k {"increment":1}"#,
            "not `exact`",
        ),
        (
            "c",
            "--n 1 --validator newer",
            "put c k {}",
            "stop exporting `upgrade`",
        ),
    ] {
        harness
            .edit(&format!("bucket create {bucket} {options} {WALL}"))
            .await;
        harness.run(0, write).await.expect(write);
        let refused = harness.run(0, &format!("delete {bucket} k")).await;
        assert!(refused.unwrap_err().contains("never deleted"));
        let warnings = harness.node(0).await.status().await.warnings;
        let prefix = format!("bucket {bucket}: ");
        assert!(
            warnings
                .iter()
                .any(|line| line.starts_with(&prefix) && line.contains(remedy)),
            "{warnings:?}"
        );
    }
    harness.edit("bucket set c --validator kept").await;
    let warnings = harness.node(0).await.status().await.warnings;
    assert!(!warnings.join("").contains("bucket c"), "{warnings:?}");
    harness.end().await;
}

#[tokio::test]
async fn no_read_serves_a_merge_that_a_validator_of_values_refuses() {
    let mut harness = Harness::of(2).await;
    push(&harness, "three.js", AT_MOST_THREE).await;
    for (bucket, options) in [
        (
            "sets",
            format!("--resolver grow-only-set {PATIENT} --changes 1d"),
        ),
        ("documents", "--edits".to_owned()),
        ("typed", format!("--type set {PATIENT}")),
    ] {
        let quorums = "--n 2 --r 1 --w 1";
        let line = format!("bucket create {bucket} {quorums} {options} --validator three {WALL}");
        harness.edit(&line).await;
    }
    // Each node takes its writes alone. Those of `k` have four items together, and those of `fits` three.
    for (place, [a, b]) in [(0, ["a", "b"]), (1, ["c", "d"])] {
        harness.kill(1 - place).await;
        if place == 1 {
            harness.restart(1).await;
        }
        for (key, b) in [("k", b), ("fits", "z")] {
            for line in [
                format!("put sets {key} {}", json!([a, b])),
                format!("put documents {key} {}", json!({ a: 1, b: 1 })),
                format!("apply typed {key} {}", json!({ "add": [a, b] })),
            ] {
                harness.run(place, &line).await.expect(&line);
            }
        }
    }
    harness.restart(0).await;
    harness.all_connected().await;
    let node = harness.node(1).await;
    let get = |bucket, key| {
        node.try_get(proto::GetRequest {
            r: Some(2),
            ..getting(bucket, key)
        })
    };
    for bucket in ["sets", "documents", "typed"] {
        let merged = get(bucket, "fits").await.expect(bucket);
        assert_eq!(merged.values.len(), 1, "{bucket}");
    }
    for (bucket, siblings) in [
        ("sets", [r#"["a","b"]"#, r#"["c","d"]"#]),
        ("documents", [r#"{"a":1,"b":1}"#, r#"{"c":1,"d":1}"#]),
    ] {
        let found = get(bucket, "k").await.expect(bucket);
        assert_eq!(texts(&found), siblings);
        assert!(resolved(&found.resolved).1.contains("at most three"));
    }
    let error = get("typed", "k").await.unwrap_err();
    assert_eq!(error_info(&error).0, "VIEW_FAILED");
    assert!(error.message().contains("at most three"), "{error}");

    let http = Http::at(harness.cluster.url(1));
    for path in ["sets/keys?values=true&r=2", "sets/changes"] {
        let reply = http.send(&format!("GET /v1/buckets/{path}"), &[], "").await;
        let text = String::from_utf8_lossy(&reply.body);
        assert!(text.contains("at most three"), "{path}: {text}");
    }

    // Each key stays writable, and a valid value ends the conflict.
    let context = get("documents", "k").await.unwrap().context;
    let save = json!({"from": [{"a": 1, "b": 1}, {"c": 1, "d": 1}], "to": {"a": 1, "d": 1}});
    let saved = node.connection.unary(proto::ApplyRequest {
        bucket: "documents".to_owned(),
        key: "k".into(),
        context,
        operation: save.to_string().into(),
        ..Default::default()
    });
    saved.await.unwrap();
    for line in [
        r#"put sets k ["a"] --replace"#,
        r#"apply typed k {"remove":["a"]}"#,
    ] {
        harness.run(1, line).await.expect(line);
    }
    for (bucket, value) in [
        ("sets", r#"["a"]"#),
        ("documents", r#"{"a":1,"d":1}"#),
        ("typed", r#"["b","c","d"]"#),
    ] {
        assert_eq!(texts(&get(bucket, "k").await.expect(bucket)), [value]);
    }
    harness.end().await;
}
