//! Conflicts under real scripts with their default limits, in documents of real sizes.

use super::lists::{List, Read, push};
use crate::harness::Harness;
use crate::plugins::scripts::PATIENT;
use serde_json::{Value, json};

const RULES: &str = r#"import { record, byId, each, max, latest, whole } from "rejoin";
export const merge = record({ items: byId("id", record({ n: max }, latest)), counts: each(max), dates: whole }, latest);
"#;
const VALIDATOR: &str = r#"export const examples = [{ items: [{ id: 1, n: 1 }], counts: { a: 1 } }, { items: [{ id: 1, n: 2 }] }];
export const validates = "stored";
export function validate(next) {
  if (next?.closed) throw new Error("it is closed");
}"#;

async fn bucket(options: &str, script: &str) -> (Harness, List) {
    let harness = Harness::of(1).await;
    push(&harness, "list.js", script).await;
    let line = format!("bucket create lists --edits --n 1 --resolver list {PATIENT} {options}");
    harness.edit(line.trim_end()).await;
    let list = List::new(&harness, 0, "lists");
    (harness, list)
}

fn items(count: usize, n: usize) -> Value {
    json!({ "items": Value::from_iter((0..count).map(|id| json!({ "id": id, "n": n }))) })
}

#[tokio::test]
async fn array_without_a_rule_loses_no_item_and_whole_takes_the_later_value() {
    let (harness, list) = bucket("", RULES).await;
    let first = list.create(json!({"log": [], "dates": [1, 9]})).await;
    list.save(&first, json!({"log": ["a"], "dates": [5, 9]}))
        .await;
    let later = json!({"log": ["b"], "dates": [1, 3]});
    assert!(list.try_save(&first, later.clone()).await.status < 300);
    let siblings = list.try_get().await;
    assert_eq!(siblings.status, 300);

    let mut read = Read {
        value: later.clone(),
        context: siblings.json()["context"].as_str().unwrap().to_owned(),
    };
    let appended = json!({"log": ["b", "c"], "dates": [1, 3]});
    let refusal = list.try_save(&read, appended).await;
    assert_eq!(refusal.status, 409);
    assert!(refusal.json().to_string().contains("/log"), "{refusal:?}");

    read.value = json!([later, {"log": ["a"], "dates": [1, 3]}]);
    let settled = json!({"log": ["a", "b", "c"], "dates": [1, 3]});
    assert_eq!(list.save(&read, settled.clone()).await.value, settled);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn rule_decides_a_thousand_conflicts_at_once() {
    let (harness, list) = bucket("", RULES).await;
    let counts =
        |n: u8| json!({ "counts": Value::from_iter((0..1_000).map(|id| (id.to_string(), n))) });
    let first = list.create(counts(0)).await;
    list.save(&first, counts(2)).await;
    assert_eq!(list.save(&first, counts(1)).await.value, counts(2));
    assert_eq!(list.get().await.value, counts(2));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn script_with_rules_and_a_validator_takes_many_small_items() {
    const ITEMS: usize = 5_000;
    let options = "--validator list --validator-limit wall=2s";
    let (harness, list) = bucket(options, &format!("{RULES}{VALIDATOR}")).await;
    let first = list.create(items(ITEMS, 1)).await;
    let second = list.save(&first, items(ITEMS, 2)).await;
    let mut odd = second.value.clone();
    odd["items"][4_321]["n"] = json!("many");
    let refusal = list.try_save(&second, odd).await;
    assert_eq!(refusal.status, 422);
    let message = refusal.json().to_string();
    assert!(message.contains(".items[id=4321].n"), "{message}");
    harness.end().await;
}
