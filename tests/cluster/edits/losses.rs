//! The inbox lists what a document has lost, and a restore does not bring removed items back unasked.

use super::lists::{List, Read, assert_fails, printed};
use crate::harness::{Harness, until};
use serde_json::{Value, json};

/// The path, value and cause of each entry.
pub async fn discarded(harness: &Harness, bucket: &str) -> Vec<Value> {
    let lines = printed(harness, &format!("inbox list {bucket} --discarded")).await;
    let mut found =
        Vec::from_iter((lines.iter()).map(|it| json!([it["path"], it["value"], it["cause"]])));
    found.sort_by_key(ToString::to_string);
    found
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn voided_and_overruled_changes_are_listed_and_an_old_conflict_ends() {
    let harness = Harness::of(1).await;
    harness
        .edit("bucket create lists --edits --n 1 --last-write-wins")
        .await;
    let list = List::new(&harness, 0, "lists");
    let first = list.create(json!({"milk": {}, "title": "a"})).await;
    assert_eq!(discarded(&harness, "lists").await, [] as [Value; 0]);
    list.save(&first, json!({"title": "b"})).await;
    list.save(&first, json!({"milk": {"note": "oat"}, "title": "c"}))
        .await;
    let expected = [
        json!(["/milk/note", r#""oat""#, "voided"]),
        json!(["/title", r#""b""#, "overruled"]),
    ];
    assert_eq!(discarded(&harness, "lists").await, expected);
    assert_eq!(
        printed(&harness, "inbox list lists").await,
        [] as [Value; 0]
    );

    harness.edit("bucket set lists --retain 1s").await;
    until("a save ends the conflict", async || {
        list.save(&list.get().await, json!({"title": "c"})).await;
        printed(&harness, "explain lists k").await[0]["conflicts"] == json!([])
    })
    .await;
    assert_eq!(list.get().await.value, json!({"title": "c"}));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn open_conflict_keeps_its_age_when_another_field_is_saved() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create lists --edits --n 1").await;
    let list = List::new(&harness, 0, "lists");
    list.conflict().await;
    let old = async || {
        printed(&harness, "inbox list lists --older-than 2s")
            .await
            .len()
    };
    until("the conflict is old", async || old().await == 1).await;
    let read = Read::own(&list.try_get().await, json!({"milk": 2, "tea": 1}));
    let saved = list
        .try_save(&read, json!({"milk": 2, "tea": 1, "jam": 1}))
        .await;
    assert_eq!((saved.status, old().await), (204, 1));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn backup_is_merged_into_another_document_only_on_request() {
    let harness = Harness::of(1).await;
    let create = "bucket create lists --edits --n 1";
    harness.edit(create).await;
    let list = List::new(&harness, 0, "lists");
    list.create(json!({"milk": 1})).await;
    let path = harness.folder().join("old.backup").display().to_string();
    printed(&harness, &format!("backup create --out {path}")).await;
    let restore = format!("backup restore {path}");
    list.save(&list.get().await, json!({"tea": 1})).await;
    printed(&harness, &restore).await;
    assert_eq!(list.get().await.value, json!({"tea": 1}));

    // The cluster now knows as little of the old document as after its tombstone has gone.
    harness.edit("bucket remove lists --force").await;
    harness.edit(create).await;
    list.create(json!({"jam": 1})).await;
    assert_fails(&harness, &restore, "lists/k").await;
    assert_eq!(list.get().await.value, json!({"jam": 1}));
    printed(&harness, &format!("{restore} --merge-documents")).await;
    assert_eq!(list.get().await.value, json!({"milk": 1, "jam": 1}));
    harness.end().await;
}
