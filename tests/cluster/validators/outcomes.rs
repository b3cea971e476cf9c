//! Validators that judge what a write does (`docs/validators.md`).

use crate::harness::{Harness, putting};
use crate::plugins::scripts::{PATIENT, push};
use crate::security::access::callers::Kind;
use crate::types::typed_answers::Key;
use crate::validators::forum::{Forum, WALL, assert_refused};
use futures_util::future::join_all;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

const SEATS: &str = r#"export const validates = "stored";
export function validate(next) {
  if (next?.length > 3) throw new Error("at most three seats");
}"#;
const POSTS: &str = r#"export const validates = "stored";
export function validate(next, { previous, caller, action, expiresAt, now, contentType, metadata }) {
  while (next?.spins);
  if (metadata.tell) throw new Error(`saw ${expiresAt - now} ${contentType} ${metadata.tell}`);
  if (action === "merge" || action === "check" || (previous ?? next)?.owner === caller) return;
  if (!previous || next?.owner !== previous.owner) throw new Error("only the owner");
}"#;
const FIRST: &str = r#"export const examples = [["a"], ["b"]];
export const merge = (a, b) => (JSON.stringify(a) < JSON.stringify(b) ? a : b);"#;

#[tokio::test]
async fn like_can_neither_end_a_post_nor_bring_a_state_of_its_own() {
    let forum = Forum::open(POSTS, &format!("--type lww-map {PATIENT}")).await;
    let like = async |kind, query| {
        forum
            .send(kind, "PATCH", query, &[], r#"{"increment":{"likes":1}}"#)
            .await
    };
    let created = forum
        .send(
            Kind::Admin,
            "PATCH",
            "",
            &[],
            r#"{"set":{"owner":"admin"}}"#,
        )
        .await;
    assert_eq!(created.status, 200, "{created:?}");
    assert_refused(&like(Kind::Writer, "ttl=1ms").await, "counts as a delete");
    like(Kind::Writer, "").await;
    like(Kind::Admin, "ttl=1h").await;
    like(Kind::Writer, "ttl=2h").await;
    assert_refused(&like(Kind::Writer, "ttl=1h").await, "only the owner");
    assert_eq!(
        forum.get("").await.json(),
        json!({"owner": "admin", "likes": 3})
    );

    let state = forum.get("raw=true").await.body;
    assert_refused(
        &forum
            .send(Kind::Writer, "PUT", "", &[], state.clone())
            .await,
        "raw-state",
    );
    assert_eq!(
        forum.send(Kind::Admin, "PUT", "", &[], state).await.status,
        200
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn document_has_one_owner_and_bad_input_costs_only_its_sender() {
    let forum = Forum::open(POSTS, "").await;
    let [annas, berts] = [r#"{"owner":"admin"}"#, r#"{"owner":"writer"}"#];
    assert_eq!(
        forum.send(Kind::Admin, "PUT", "", &[], annas).await.status,
        200
    );
    assert_refused(
        &forum.replace(Kind::Writer, "ttl=1ms", annas).await,
        "counts as a delete",
    );
    forum
        .send(Kind::Admin, "PUT", "", &[], berts)
        .await
        .is_problem(409, "WRITE_CONFLICT");
    let headers = [
        ("if-match", "*"),
        ("content-type", "text/x-post"),
        ("rejoin-metadata", "tell=me"),
    ];
    assert_refused(
        &forum
            .send(Kind::Admin, "PUT", "ttl=5s", &headers, annas)
            .await,
        "saw 5000 text/x-post me",
    );
    assert_eq!(forum.replace(Kind::Admin, "", berts).await.status, 200);

    let spin = || forum.replace(Kind::Admin, "", r#"{"spins":true}"#);
    for _ in 0..5 {
        assert_refused(&spin().await, "R00");
    }
    let resting = spin().await;
    assert_refused(&resting, "R010");
    resting.is_problem(503, "NOT_STORED");
    assert_eq!(forum.replace(Kind::Writer, "", berts).await.status, 200);
    assert_eq!(
        forum.send(Kind::Writer, "DELETE", "", &[], "").await.status,
        200
    );
    assert_eq!(forum.get("").await.status, 404);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn three_seats_stay_three_whichever_node_is_asked() {
    let harness = Harness::of(3).await;
    push(&harness, "seats.js", SEATS).await;
    for (bucket, policy, taken) in [
        ("merged", "--resolver grow-only-set", 3),
        (
            "unmerged",
            "--resolver grow-only-set --merge-on-put false",
            1,
        ),
    ] {
        harness
            .edit(&format!(
                "bucket create {bucket} {policy} {PATIENT} --validator seats {WALL}"
            ))
            .await;
        let nodes = harness.nodes().await;
        let puts = (0..9).map(|seat| {
            nodes[seat % 3].try_put(proto::PutRequest {
                w: Some(1),
                dw: Some(0),
                ..putting(bucket, "k", &format!("[\"{seat}\"]"))
            })
        });
        let replies = Vec::from_iter(join_all(puts).await.into_iter().flatten());
        assert_eq!(replies.len(), taken);
        assert!(
            replies.iter().all(|reply| reply.durable_answered >= 2),
            "{replies:?}"
        );
        let seats = Key::at(&harness, 0, bucket).get().await.json();
        assert_eq!(seats.as_array().map(Vec::len), Some(taken));
    }

    // Siblings from before the rule.
    harness.edit("bucket create old").await;
    let key = Key::at(&harness, 0, "old");
    let first = key.send("PUT", "", &[], r#"["a","b"]"#).await;
    key.send("PUT", "", &[], r#"["c","d"]"#).await;
    harness
        .edit(&format!("bucket set old --validator seats {WALL}"))
        .await;
    let context = [("rejoin-context", first.header("rejoin-context"))];
    key.send("DELETE", "", &context, "")
        .await
        .is_problem(409, "WRITE_CONFLICT");
    let error = harness
        .run(0, "inbox resolve old k --plugin grow-only-set --dry-run")
        .await
        .unwrap_err();
    assert!(error.contains("at most three seats"), "{error}");

    push(&harness, "first.js", FIRST).await;
    harness
        .edit(&format!(
            "bucket create lossy --resolver first {PATIENT} --validator seats {WALL}"
        ))
        .await;
    for seats in [r#"["a","b"]"#, r#"["c","d"]"#] {
        harness
            .run(0, &format!("put lossy k {seats}"))
            .await
            .unwrap();
    }
    harness.edit("plugin activate lossy grow-only-set").await;
    let output = harness
        .command(0, "plugin unmerge lossy --dry-run")
        .output()
        .await
        .unwrap();
    assert!(
        !output.status.success() && format!("{output:?}").contains("at most three seats"),
        "{output:?}"
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn large_post_does_not_pay_for_a_value_that_would_lock_its_owner_out() {
    let forum = Forum::open(POSTS, "").await;
    let post = format!(r#"{{"owner":"admin","text":"{}"}}"#, "x".repeat(20_000));
    assert_eq!(
        forum.send(Kind::Admin, "PUT", "", &[], post).await.status,
        200
    );
    let costly = format!(
        r#"{{"owner":"admin","likes":[{}]}}"#,
        ["9e-323"; 2_000].join(",")
    );
    assert_refused(
        &forum.replace(Kind::Writer, "", costly).await,
        "VALIDATOR_FAILED",
    );
    assert_eq!(
        forum.send(Kind::Admin, "DELETE", "", &[], "").await.status,
        200
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn first_expiry_that_a_caller_names_must_pass_as_a_delete_of_the_new_value() {
    const ORDERS: &str = r#"export const validates = "stored";
export function validate(next, { action, previous }) {
  if (action === "delete" && !previous?.draft) throw new Error("orders are never deleted");
}"#;
    for (bucket, method, wrap) in [
        (String::new(), "PUT", ["", ""]),
        (
            format!("--type lww-map {PATIENT}"),
            "PATCH",
            [r#"{"set":"#, "}"],
        ),
    ] {
        let forum = Forum::open(ORDERS, &format!("--ttl 1h {bucket}")).await;
        let write = async |query, headers: &[(&str, &str)], draft: bool| {
            forum
                .send(
                    Kind::Admin,
                    method,
                    query,
                    headers,
                    wrap.join(&json!({ "draft": draft }).to_string()),
                )
                .await
        };
        let replace = [("if-match", "*")];
        assert_refused(&write("ttl=10m", &[], false).await, "never deleted");
        assert_eq!(write("ttl=30m", &[], true).await.status, 200);
        assert_refused(&write("ttl=10m", &replace, false).await, "never deleted");
        assert_eq!(write("ttl=40m", &replace, false).await.status, 200);
        for query in ["", "ttl=1h", "ttl=2h"] {
            forum.run("delete mine k --force").await.unwrap();
            assert_eq!(write(query, &[], false).await.status, 200);
        }
    }
}
