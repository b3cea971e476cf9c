//! Backups, exports, and saves whose context names writes that will never arrive.

use super::lists::{AT_MOST_THREE, List, assert_fails, file, printed, push};
use crate::harness::{Harness, until_slowly};
use crate::validators::forum::WALL;
use serde_json::json;

/// A node, and the commands that create `open` and `guarded` on it.
async fn node() -> (Harness, [(&'static str, String); 2]) {
    let harness = Harness::of(1).await;
    push(&harness, "three.js", AT_MOST_THREE).await;
    let guarded = format!("bucket create guarded --edits --n 1 --validator three {WALL}");
    (
        harness,
        [
            ("open", "bucket create open --edits --n 1".to_owned()),
            ("guarded", guarded),
        ],
    )
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn old_context_works_after_a_restore_and_is_refused_after_an_import() {
    let (harness, buckets) = node().await;
    for (bucket, create) in buckets {
        harness.edit(&create).await;
        let list = List::new(&harness, 0, bucket);
        let first = list.create(json!({"milk": 1})).await;
        let second = list.save(&first, json!({"tea": 1})).await;
        let path = harness.folder().join(bucket).display().to_string();
        printed(&harness, &format!("backup create --out {path}.backup")).await;
        let lost = list.save(&second, json!({"tea": 2})).await;
        let remove = format!("bucket remove {bucket} --force");
        let restore = format!("backup restore {path}.backup");
        harness.edit(&remove).await;
        harness.edit(&format!("bucket create {bucket} --n 1")).await;
        assert_fails(&harness, &restore, "--edits").await;
        harness.edit(&remove).await;
        harness.edit(&restore).await;
        list.save(&first, json!({"milk": 1, "jam": 1})).await;
        let merged = list.save(&lost, json!({"tea": 3})).await;
        assert_eq!(merged.value, json!({"tea": 3, "jam": 1}));
        harness.edit(&restore).await;

        printed(&harness, &format!("export {bucket} --out {path}.jsonl")).await;
        harness.edit(&remove).await;
        harness.edit(&create).await;
        for count in ["imported", "unchanged"] {
            assert_eq!(
                printed(&harness, &format!("import {bucket} {path}.jsonl")).await[0][count],
                1
            );
        }
        list.try_save(&merged, json!({}))
            .await
            .is_problem(409, "DOCUMENT_GONE");
        assert_eq!(list.get().await.value, merged.value);
        harness.edit(&remove).await;
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn repeated_import_adds_nothing_and_drops_no_expiry_silently() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create lists --edits --n 1").await;
    let lines = [
        json!({"key": "k", "siblings": [{"value": r#"{"a": 1}"#}, {"value": r#"{"a": 2}"#}]}),
        json!({"key": "brief", "value": "{ }", "ttl_ms": 3_600_000}),
    ];
    let import = format!(
        "import lists {}",
        file(
            &harness,
            "in.jsonl",
            &format!("{}\n{}\n", lines[0], lines[1])
        )
    );
    assert_fails(&harness, &format!("{import} --dry-run"), "no time to live").await;
    harness.edit("bucket set lists --ttl 1h").await;
    for (options, count) in [
        (" --dry-run", "imported"),
        ("", "imported"),
        (" --if-exists replace", "unchanged"),
    ] {
        assert_eq!(
            printed(&harness, &format!("{import}{options}")).await[0][count],
            2
        );
    }
    assert_eq!(List::new(&harness, 0, "lists").try_get().await.status, 300);
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn old_context_revives_nothing_after_the_tombstone_is_removed() {
    let (harness, buckets) = node().await;
    let mut deleted = Vec::new();
    for (bucket, create) in buckets {
        harness.edit(&create).await;
        let list = List::new(&harness, 0, bucket);
        let first = list.create(json!({"milk": 1})).await;
        assert_eq!(list.send("DELETE", &[], "").await.status, 200);
        deleted.push((bucket, list, first));
    }
    let node = harness.node(0).await;
    for (bucket, list, first) in deleted {
        until_slowly("the tombstone is removed", async || {
            printed(&harness, "cluster reap --now").await;
            node.record(bucket, "k").await.actors == 0
        })
        .await;
        list.try_save(&first, json!({"milk": 2}))
            .await
            .is_problem(409, "DOCUMENT_GONE");
        assert_eq!(
            list.create(json!({"jam": 1})).await.value,
            json!({"jam": 1})
        );
    }
    harness.end().await;
}
