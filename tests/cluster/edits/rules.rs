//! A rule can be tried, changed and paused, because the concurrent values stay.

use super::lists::{List, assert_fails, printed, push, warnings};
use crate::harness::Harness;
use crate::plugins::scripts::PATIENT;
use serde_json::json;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn new_rule_applies_at_once_and_a_rollback_undoes_it() {
    let harness = Harness::of(1).await;
    for rule in ["min", "latest"] {
        let script = format!(
            r#"import {{ record, {rule} }} from "rejoin"; export const merge = record({{}}, {rule});"#
        );
        push(&harness, &format!("take-{rule}.js"), &script).await;
    }
    assert_fails(
        &harness,
        "bucket create plain --resolver take-latest",
        "--edits",
    )
    .await;
    assert_eq!(
        warnings(
            &harness,
            &format!("bucket create lists --edits --n 1 --resolver take-min {PATIENT}")
        )
        .await,
        ""
    );
    let list = List::new(&harness, 0, "lists");
    assert_eq!(list.conflict().await.json(), json!({"milk": 2, "tea": 1}));
    harness.edit("plugin shadow lists take-min").await;
    let replayed = printed(&harness, "plugin shadow-report lists --replay").await;
    assert_eq!(replayed[0]["same"], 1, "{replayed:?}");
    for (line, milk) in [
        ("plugin activate lists take-latest --accept", 3),
        ("plugin rollback lists", 2),
    ] {
        let warned = warnings(&harness, line).await;
        assert!(
            !warned.contains("merge on put") && !warned.contains("unmerge"),
            "{warned}"
        );
        assert_eq!(list.get().await.value, json!({"milk": milk, "tea": 1}));
        assert_eq!(
            printed(&harness, "explain lists k").await[0]["conflicts"],
            json!([{"path": "/milk", "values": ["3", "2"], "chosen": milk.to_string()}])
        );
        assert!(printed(&harness, "bucket conflicts lists").await.is_empty());
    }
    harness.edit("plugin pause lists").await;
    assert_eq!(list.try_get().await.status, 300);
    assert_eq!(printed(&harness, "bucket conflicts lists").await.len(), 1);
    harness.end().await;
}
