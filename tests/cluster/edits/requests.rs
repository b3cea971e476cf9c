//! The forms of a save, and what is refused.

use super::lists::{AT_MOST_THREE, List, Read, assert_fails, printed, push};
use crate::harness::{Harness, getting, putting, until};
use crate::security::access::callers::Kind;
use crate::validators::forum::{Forum, assert_refused};
use rejoin_core::limits::VALUE_BYTES_MAX;
use serde_json::json;

async fn lists(options: &str) -> (Harness, List) {
    let harness = Harness::of(1).await;
    harness
        .edit(format!("bucket create lists --edits --n 1 {options}").trim())
        .await;
    let list = List::new(&harness, 0, "lists");
    (harness, list)
}

#[tokio::test]
async fn repeated_put_counts_no_sibling_once_its_document_is_deleted() {
    let (harness, _) = lists("").await;
    let node = harness.nodes().await.remove(0);
    let mut put = putting("lists", "k", r#"{"milk": 1}"#);
    put.request_id = "once".into();
    let first = node.try_put(put.clone()).await.expect("the put");
    assert_eq!(first.siblings, 1);
    harness.edit("delete lists k").await;
    assert_eq!(node.try_put(put).await.expect("the repeat").siblings, 0);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn what_cannot_work_is_refused_by_name() {
    let (harness, list) = lists("").await;
    let first = list.create(json!({"milk": 1})).await;
    list.save(&first, json!({})).await;
    for (line, why) in [
        ("bucket create b --edits --type counter", "`type`"),
        ("bucket create b --edits --ancestors 2", "`ancestors`"),
        ("bucket set lists --ancestors 2", "`ancestors`"),
        (
            "bucket set lists --last-write-wins --merge-on-put true",
            "`merge_on_put`",
        ),
        ("plugin unmerge lists", "no `unmerge`"),
        ("put lists k {} --ttl 1h", "expiry"),
        ("put lists new [1]", "object"),
    ] {
        assert_fails(&harness, line, why).await;
    }
    for body in [
        r#"{"increment": 1}"#,
        r#"{"to": 1}"#,
        r#"{"from": {"a": 1}, "to": {}}"#,
        r#"[null, {"a": 1}]"#,
    ] {
        list.send("PATCH", &[], body)
            .await
            .is_problem(400, "OPERATION_REFUSED");
    }
    list.send("PATCH", &[("rejoin-context", "?")], r#"{"to": {}}"#)
        .await
        .is_problem(400, "BAD_CONTEXT");
    list.send("PUT", &[("rejoin-context", &first.context)], "{}")
        .await
        .is_problem(409, "BASE_REQUIRED");
    // Each would bring back what was removed.
    let stale = first.value.to_string();
    list.send("PUT", &[], &stale)
        .await
        .is_problem(409, "BASE_REQUIRED");
    let without_from = json!({"to": first.value}).to_string();
    list.send(
        "PATCH",
        &[("rejoin-context", &first.context)],
        &without_from,
    )
    .await
    .is_problem(409, "BASE_REQUIRED");
    assert_eq!(list.get().await.value, json!({}));
    assert_eq!(
        printed(&harness, "bucket describe lists").await[0]["edits"],
        true
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn save_works_with_a_tag_in_a_batch_and_at_full_size() {
    let (harness, list) = lists("").await;
    let first = list.create(json!({"milk": 1})).await;
    let got = list.try_get().await;
    for status in [200, 412] {
        let reply = list
            .send(
                "PATCH",
                &[("if-match", got.header("etag"))],
                r#"{"from": {"milk": 1}, "to": {}}"#,
            )
            .await;
        assert_eq!(reply.status, status, "{reply:?}");
    }
    let line = json!({"key": "k", "context": first.context, "operation": {"from": first.value, "to": {"milk": 2, "jam": 1}}});
    let reply = list
        .http
        .ok("POST /v1/buckets/lists/batch/apply", line.to_string())
        .await;
    assert!(
        reply.to_string().contains("/milk have no effect"),
        "{reply}"
    );
    let tea = r#"put lists k {"tea":1} --dry-run"#;
    assert_fails(&harness, tea, "without its context").await;
    let preview = printed(&harness, &format!("{tea} --if-present")).await;
    assert_eq!(preview[0]["siblings"], 1, "{preview:?}");
    let mut read = list.get().await;
    assert_eq!(read.value, json!({"jam": 1}));
    for letter in ["a", "b"] {
        let full = json!({"t": letter.repeat(VALUE_BYTES_MAX - 8)});
        read = list.save(&read, full.clone()).await;
        assert!(read.value == full);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn undecided_field_waits_in_the_inbox_while_its_writer_goes_on() {
    let (harness, list) = lists("--ttl 1h").await;
    let reply = list.conflict().await;
    assert_eq!(
        (
            reply.status,
            reply.header("rejoin-siblings"),
            reply.header("rejoin-warning")
        ),
        (204, "2", "")
    );
    list.try_save(&Read::own(&reply, json!({"milk": 3})), json!({"milk": 4}))
        .await;
    assert_eq!(
        printed(&harness, "explain lists k").await[0]["conflicts"],
        json!([{"path": "/milk", "values": ["4", "2"], "chosen": null}])
    );
    assert_eq!(
        printed(&harness, "inbox list lists").await[0]["siblings"],
        2
    );
    push(
        &harness,
        "most.js",
        r#"import { record, max } from "rejoin"; export const merge = record({}, max);"#,
    )
    .await;
    printed(&harness, "inbox resolve lists k --plugin most --dry-run").await;
    assert_eq!(printed(&harness, "bucket conflicts lists").await.len(), 1);
    printed(&harness, "inbox resolve lists k --plugin most").await;
    assert_eq!(list.get().await.value, json!({"milk": 4, "tea": 1}));
    assert!(printed(&harness, "bucket conflicts lists").await.is_empty());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn each_save_renews_the_buckets_time_to_live() {
    let (harness, list) = lists("--ttl 1h").await;
    let node = harness.node(0).await;
    let first = list.create(json!({"milk": 1})).await;
    harness.edit("bucket set lists --ttl 2h").await;
    list.save(&first, json!({})).await;
    let saved = &node.try_get(getting("lists", "k")).await.unwrap().values[0];
    assert_eq!(saved.expires_at_ms, Some(saved.written_at_ms + 7_200_000));

    list.send("DELETE", &[], "").await;
    harness.edit("bucket set lists --ttl 1s").await;
    let brief = list.create(json!({"milk": 1})).await;
    until("it expires", async || list.try_get().await.status == 404).await;
    list.try_save(&brief, json!({"milk": 2}))
        .await
        .is_problem(409, "DOCUMENT_GONE");
    assert_eq!(
        list.create(json!({"jam": 1})).await.value,
        json!({"jam": 1})
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn writer_who_sees_no_document_goes_on_from_its_own_and_the_validator_sees_all() {
    let forum = Forum::open(AT_MOST_THREE, "--edits").await;
    forum
        .send(Kind::Admin, "PUT", "", &[], r#"{"tea": 1}"#)
        .await;
    for (kind, prefer) in [
        (Kind::Admin, "return=minimal"),
        (Kind::Writer, "return=representation"),
    ] {
        let save = async |context: &str, body: &'static str| {
            forum
                .send(
                    kind,
                    "PATCH",
                    "",
                    &[("prefer", prefer), ("rejoin-context", context)],
                    body,
                )
                .await
        };
        let added = save("", r#"{"to": {"milk": 1}}"#).await;
        assert_eq!(added.status, 204, "{added:?}");
        let context = added.header("rejoin-context");
        assert_refused(
            &save(
                context,
                r#"{"from": {"milk": 1}, "to": {"milk": 1, "a": 1, "b": 1}}"#,
            )
            .await,
            "at most three",
        );
        assert_eq!(
            save(context, r#"{"from": {"milk": 1}, "to": {}}"#)
                .await
                .status,
            204
        );
        assert_eq!(forum.get("").await.json(), json!({"tea": 1}));
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn json_patch_of_two_steps_is_not_taken_for_a_save() {
    let (harness, list) = lists("").await;
    let first = list.create(json!({"milk": 1})).await;
    let patch = r#"[{"op": "remove", "path": "/milk"}, {"op": "add", "path": "/tea", "value": 1}]"#;
    list.send("PATCH", &[("rejoin-context", &first.context)], patch)
        .await
        .is_problem(400, "OPERATION_REFUSED");
    assert_eq!(list.get().await.value, first.value);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn save_with_another_from_is_no_repetition() {
    let (harness, list) = lists("").await;
    let first = list.create(json!({"milk": 1})).await;
    let second = list.save(&first, json!({"milk": 1, "tea": 1})).await;
    let send = async |from: &Read| {
        let headers = [("rejoin-context", &*from.context), ("idempotency-key", "1")];
        let save = json!({"from": from.value, "to": {}});
        list.send("PATCH", &headers, &save.to_string()).await
    };
    assert_eq!(send(&first).await.json(), json!({"tea": 1}));
    assert_eq!(send(&first).await.header("idempotent-replayed"), "true");
    send(&second).await.is_problem(422, "REQUEST_ID_REUSED");
    harness.end().await;
}
