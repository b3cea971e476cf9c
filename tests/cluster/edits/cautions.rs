//! A save whose result may surprise its writer says so.

use super::lists::{List, push, warnings};
use crate::harness::Harness;
use crate::plugins::scripts::PATIENT;
use crate::support::http_client::Reply;
use serde_json::{Value, json};

const BOARD: &str = r#"import { record, union, max } from "rejoin";
export const merge = record({ todo: union, doing: union, done: union, votes: max });"#;

#[track_caller]
fn assert_warns(reply: &Reply, text: &str) {
    assert!(reply.header("rejoin-warning").contains(text), "{reply:?}");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn arrays_that_do_not_merge_as_their_writers_expect_give_a_warning() {
    let harness = Harness::of(1).await;
    push(&harness, "board.js", BOARD).await;
    harness
        .edit("bucket create lists --edits --n 1 --last-write-wins")
        .await;
    let board = List::new(&harness, 0, "lists");
    let first = board
        .create(json!({"todo": [1], "doing": [], "done": []}))
        .await;
    let with = |todo: &[u8], doing: &[u8], done: &[u8]| json!({"todo": todo, "doing": doing, "done": done});
    board.save(&first, with(&[1, 2], &[], &[])).await;
    assert_warns(
        &board.try_save(&first, with(&[1, 3], &[], &[])).await,
        "counts as one value",
    );

    let said = warnings(
        &harness,
        &format!("bucket set lists --resolver board --accept {PATIENT}"),
    )
    .await;
    assert!(
        said.contains(r#""todo":[1,3]} -> {"doing":[],"done":[],"todo":[1,3,2]}"#),
        "{said}"
    );
    let stale = board.try_save(&first, with(&[], &[], &[])).await;
    stale.is_problem(409, "WRITE_CONFLICT");

    let second = board.get().await;
    let moved = board.try_save(&second, with(&[2, 3], &[1], &[])).await;
    assert!(!moved.headers.contains_key("rejoin-warning"), "{moved:?}");
    assert_warns(
        &board.try_save(&second, with(&[2, 3], &[], &[1])).await,
        "two lists",
    );
    assert_warns(
        &board
            .try_save(&board.get().await, with(&[2, 3, 2], &[], &[]))
            .await,
        "stored once",
    );
    let third = board.get().await;
    let mut emptied = third.value.clone();
    emptied["todo"] = Value::Null;
    board.save(&third, emptied.clone()).await;
    emptied["todo"] = json!([2]);
    assert_warns(
        &board.try_save(&third, emptied).await,
        "replaced the list /todo",
    );

    let said = warnings(&harness, "plugin rollback lists").await;
    assert!(said.contains("single values again"), "{said}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn save_that_loses_another_writers_change_gives_a_warning() {
    let harness = Harness::of(1).await;
    harness
        .edit("bucket create lists --edits --n 1 --last-write-wins")
        .await;
    let cart = List::new(&harness, 0, "lists");
    let with =
        |total: u8, stock: u8, gift: Value| json!({"total": total, "stock": stock, "gift": gift});
    let first = cart.create(with(10, 10, json!({}))).await;
    cart.save(&first, with(15, 9, json!({"for": "Ben"}))).await;
    for (to, warning) in [
        (with(13, 10, json!({})), "/total too, and only the later"),
        (with(10, 9, json!({})), "/stock to the same number"),
        (with(10, 10, Value::Null), "/gift since you read it"),
    ] {
        assert_warns(&cart.try_save(&first, to).await, warning);
    }
    let current = cart
        .try_save(&cart.get().await, with(1, 1, json!({})))
        .await;
    assert!(
        !current.headers.contains_key("rejoin-warning"),
        "{current:?}"
    );
    let context = [("rejoin-context", &first.context[..])];
    assert_warns(&cart.send("DELETE", &context, "").await, "deleted too");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn siblings_differ_only_in_the_field_that_no_rule_decides() {
    let harness = Harness::of(1).await;
    push(&harness, "board.js", BOARD).await;
    harness
        .edit(&format!(
            "bucket create lists --edits --n 1 --resolver board {PATIENT}"
        ))
        .await;
    let board = List::new(&harness, 0, "lists");
    let first = board.create(json!({"title": "a", "votes": 0})).await;
    board.save(&first, json!({"title": "b", "votes": 9})).await;
    board
        .try_save(&first, json!({"title": "c", "votes": 3}))
        .await;
    let found = board.try_get().await.json();
    let siblings: Vec<&Value> = found["values"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["value"])
        .collect();
    assert_eq!(
        siblings,
        [r#"{"title":"b","votes":9}"#, r#"{"title":"c","votes":9}"#]
    );
    harness.end().await;
}
