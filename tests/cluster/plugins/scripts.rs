//! Scripts on real nodes: their versions, and their way through an unmerge and a backup.

use crate::harness::{Harness, Node, getting, putting, texts};
use rejoin_wire::proto::v1 as proto;

pub const PATIENT: &str = "--resolver-limit wall=2s";
const TAGS: &str = r#"export const examples = [{ tags: ["a"] }, { tags: ["b", "c"] }];
export function merge(a, b) {
  return { tags: [...new Set([...a.tags, ...b.tags])].sort() };
}
"#;

/// Pushes with an empty `PATH`, and returns the report.
pub async fn push(harness: &Harness, file: &str, source: &str) -> serde_json::Value {
    let path = harness.folder().join(file);
    std::fs::write(&path, source).expect("a writable folder");
    let mut command = harness.command(0, &format!("plugin push {}", path.display()));
    let output = command.env("PATH", "").output().await.expect("it runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    harness.all_agree().await;
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// With the bucket's own quorum.
pub async fn read(node: &Node, bucket: &str, key: &str) -> proto::GetResponse {
    node.try_get(getting(bucket, key)).await.expect("the get")
}

async fn tag(node: &Node, value: &str) {
    let put = node.try_put(putting("posts", "1", value)).await;
    put.expect("the put");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn wrong_merges_of_a_script_are_undone_and_it_comes_back_from_a_backup() {
    let harness = Harness::of(2).await;
    let node = harness.node(1).await;
    let lossy = TAGS.replace(".sort()", ".sort().slice(-1)");
    assert_eq!(push(&harness, "Tags.js", &lossy).await["version"], "1.0.0");
    harness
        .edit(&format!(
            "bucket create posts --n 2 --resolver tags {PATIENT}"
        ))
        .await;
    tag(&node, r#"{"tags": ["rust"]}"#).await;
    tag(&node, r#"{"tags": ["dynamo"]}"#).await;
    assert_eq!(
        texts(&read(&node, "posts", "1").await),
        [r#"{"tags":["rust"]}"#]
    );

    let second = push(&harness, "tags.js", TAGS).await;
    assert_eq!(second["version"], "2.0.0");
    assert_eq!(
        push(&harness, "tags.js", &TAGS.replace('\n', "\r\n")).await["digest"],
        second["digest"]
    );
    harness.edit("plugin activate posts tags").await;
    harness.edit("plugin unmerge posts --from tags@1.0.0").await;
    assert_eq!(
        texts(&read(&node, "posts", "1").await),
        [r#"{"tags":["dynamo","rust"]}"#]
    );

    let backup = harness.folder().join("posts.backup");
    harness
        .edit(&format!("backup create --out {}", backup.display()))
        .await;
    let other = Harness::of(2).await;
    other
        .edit(&format!("backup restore {}", backup.display()))
        .await;
    let node = other.node(0).await;
    tag(&node, r#"{"tags": ["wasm"]}"#).await;
    let stored = node.record("posts", "1").await;
    assert_eq!(stored.siblings.len(), 1, "it was merged on put");
    assert_eq!(
        texts(&read(&node, "posts", "1").await),
        [r#"{"tags":["dynamo","rust","wasm"]}"#]
    );
    assert_eq!(
        push(&other, "tags.js", TAGS).await["digest"],
        second["digest"]
    );
    other.end().await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn edits_of_a_script_leave_four_versions_and_those_in_use() {
    let harness = Harness::of(1).await;
    for edit in 1..=6 {
        let source =
            format!("export function validate(next) {{ if (next === {edit}) throw 'no'; }}");
        push(&harness, "rule.js", &source).await;
        if edit == 1 {
            harness
                .edit("bucket create used --n 1 --r 1 --w 1 --validator rule")
                .await;
        }
    }
    let listed = harness.run(0, "plugin list").await.unwrap();
    let own = listed.iter().filter(|plugin| plugin["name"] == "rule");
    let mut versions: Vec<&str> = own
        .map(|plugin| plugin["version"].as_str().unwrap())
        .collect();
    versions.sort_unstable();
    assert_eq!(versions, ["1.0.0", "3.0.0", "4.0.0", "5.0.0", "6.0.0"]);
    harness.end().await;
}

#[tokio::test]
async fn rules_of_the_module_merge_on_put_with_the_ancestor() {
    let harness = Harness::of(2).await;
    let source = r#"import { record, byId, edited, newest } from "rejoin";
        export const merge = record({ items: byId("sku", edited), seen: newest("at") }, edited);"#;
    push(&harness, "list.js", source).await;
    harness
        .edit(&format!(
            "bucket create posts --n 2 --resolver list --edits=false --ancestors 2 {PATIENT}"
        ))
        .await;
    let node = harness.node(1).await;
    tag(&node, r#"{"items":[{"sku":1},{"sku":2}],"title":"old"}"#).await;
    let context = read(&node, "posts", "1").await.context;
    for value in [
        r#"{"items":[{"sku":2}],"seen":{"at":"2024-01-15 10:00:00-05:00"},"title":"old"}"#,
        r#"{"items":[{"sku":3},{"sku":1},{"sku":2}],"seen":{"at":"2024-01-15T12:00Z"},"title":"new"}"#,
    ] {
        let put = proto::PutRequest {
            context: context.clone(),
            ..putting("posts", "1", value)
        };
        node.try_put(put).await.expect("the put");
    }
    assert_eq!(node.record("posts", "1").await.siblings.len(), 1);
    assert_eq!(
        texts(&read(&node, "posts", "1").await),
        [
            r#"{"items":[{"sku":2},{"sku":3}],"seen":{"at":"2024-01-15 10:00:00-05:00"},"title":"new"}"#
        ]
    );
    harness.end().await;
}
