//! Saves of a list whose rule has changed since the list was last edited.

use super::lists::{List, assert_fails, push};
use crate::harness::Harness;
use serde_json::{Value, json};

fn rule(id: &str) -> String {
    format!(
        r#"import {{ record, byId, latest }} from "rejoin";
export const merge = record({{ items: byId("{id}", latest) }}, latest);"#
    )
}

fn list(title: &str, ids: &[u32]) -> Value {
    let items = ids
        .iter()
        .map(|id| json!({"id": id, "name": format!("n{id}")}));
    json!({"title": title, "items": Value::from_iter(items)})
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn list_is_converted_by_a_writer_who_has_seen_it_and_refused_to_one_who_has_not() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create lists --edits --n 1").await;
    push(&harness, "by-name.js", &rule("name")).await;
    push(&harness, "by-id.js", &rule("id")).await;
    harness.edit("plugin activate lists by-name").await;
    let key = List::new(&harness, 0, "lists");
    let early = key.create(list("a", &[1, 2])).await;
    key.save(&early, list("a", &[1, 2, 3])).await;
    let activate = "plugin activate lists by-id";
    assert_fails(&harness, activate, "splits `/items` in another way").await;
    harness.edit(&format!("{activate} --accept")).await;

    let has_missed_an_item = key.try_save(&early, list("a", &[1, 2, 5])).await;
    has_missed_an_item.is_problem(409, "WRITE_CONFLICT");
    let read = key.get().await;
    key.save(&read, list("b", &[1, 2, 3])).await;
    let merged = key.save(&read, list("a", &[1, 2, 3, 4])).await;
    assert_eq!(merged.value, list("b", &[1, 2, 3, 4]));
    let has_missed_the_conversion = key.try_save(&read, list("a", &[1, 3])).await;
    has_missed_the_conversion.is_problem(409, "WRITE_CONFLICT");
    assert_eq!(key.get().await.value, merged.value);
    harness.end().await;
}
