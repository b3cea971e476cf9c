//! Documents that are larger than their bucket allows, as a partition can leave them.

use super::lists::{List, Read, file, printed};
use crate::harness::Harness;
use serde_json::json;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn overfilled_document_is_imported_and_accepts_only_removals() {
    let harness = Harness::of(2).await;
    harness.edit("bucket create lists --edits --n 1").await;
    let half = "x".repeat(900_000);
    let mut document = json!({"a": half, "b": half, "c": 1, "d": 1, "e": "long"});
    let line = json!({"key": "k", "value": document.to_string()});
    let path = file(&harness, "export.jsonl", &format!("{line}\n"));
    printed(&harness, &format!("import lists {path}")).await;
    let mut own = None;
    // One of the two nodes has to forward the save.
    for (node, field) in [(0, "c"), (1, "d")] {
        let list = List::new(&harness, node, "lists");
        let read = list.get().await;
        assert!(read.value == document);
        let mut changed = document.clone();
        changed["e"] = "".into();
        assert_eq!(
            list.try_save(&read, changed).await.json()["reason"],
            "KEY_FULL"
        );
        document.as_object_mut().unwrap().remove(field);
        let saved = list.try_save(&read, document.clone()).await;
        assert_eq!(saved.status, 204);
        own = Some(Read::own(&saved, document.clone()));
    }
    let Read { value, context } = own.unwrap();
    let save = json!({"from": value, "to": {"e": 1}}).to_string();
    let path = file(&harness, "save.json", &save);
    printed(
        &harness,
        &format!("apply lists k --file {path} --context {context}"),
    )
    .await;
    assert_eq!(
        List::new(&harness, 0, "lists").get().await.value,
        json!({"e": 1})
    );
    harness.end().await;
}
