//! A rule that is wrong, or does not suit its bucket or a value, is reported, and its correction restores merge on put.

use crate::harness::{Harness, putting, texts, until};
use crate::plugins::scripts::{PATIENT, push, read};
use crate::requests::batches::put_batch;
use crate::support::http_client::Http;
use rejoin_wire::proto::v1::batch_put_response::Outcome;

/// One node, with the faulty resolver `first-wins` and the lawful `union-of-lines`.
async fn with_resolvers() -> Harness {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    for name in ["first-wins", "union-of-lines"] {
        node.push_file(&format!("../corpus/bin/{name}.wasm")).await;
    }
    harness
}

/// The standard error of a command that succeeds.
pub async fn warnings(harness: &Harness, line: &str) -> String {
    let output = harness.command(0, line).output().await.expect("it runs");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{line}: {errors}");
    errors
}

pub async fn assert_warns(harness: &Harness, line: &str, parts: &[&str]) {
    let said = warnings(harness, line).await;
    assert!(
        parts.iter().all(|part| said.contains(part)),
        "{line}: {said}"
    );
}

async fn merges_on_put(harness: &Harness, bucket: &str) -> bool {
    let properties = harness.node(0).await.properties(bucket).await;
    properties.expect("the bucket").merge_on_put()
}

#[tokio::test]
async fn faulty_resolver_is_bound_only_with_an_override_and_its_correction_merges_on_put() {
    let harness = with_resolvers().await;
    let finding = [
        "first-wins@",
        "not commutative",
        "merge on put is off until",
    ];
    let http = Http::at(harness.cluster.url(0));
    let refused = http
        .send("PUT /v1/buckets/web", &[], r#"{"resolver": "first-wins"}"#)
        .await;
    assert!(refused.json().to_string().contains("UNLAWFUL_RESOLVER"));
    harness
        .edit("bucket create edited --n 1 --resolver first-wins --edits")
        .await;
    harness.edit("bucket create c --n 1").await;
    for line in [
        "bucket create viewed --n 1 --resolver first-wins --merge-on-put false",
        "bucket create b --n 1 --resolver first-wins",
        "plugin activate c first-wins --dry-run",
        "bucket set c --resolver first-wins",
    ] {
        let refusal = harness.run(0, line).await.expect_err(line);
        assert!(
            refusal.contains(finding[1]) && refusal.contains("--allow-unlawful"),
            "{refusal}"
        );
        assert_warns(&harness, &format!("{line} --allow-unlawful"), &finding[..2]).await;
    }
    let http = Http::at(harness.cluster.url(0));
    let properties = r#"{"n": 1, "resolver": "first-wins"}"#;
    let refused = http.send("PUT /v1/buckets/d", &[], properties).await;
    assert_eq!(refused.json()["reason"], "UNLAWFUL_RESOLVER");
    http.ok("PUT /v1/buckets/d?allow_unlawful=true", properties)
        .await;
    assert_warns(&harness, "plugin activate c first-wins", &finding).await;
    assert_eq!(warnings(&harness, "bucket set b --ttl 1h").await, "");
    for (line, warned) in [
        ("plugin activate b union-of-lines", ""),
        (
            "bucket set b --resolver union-of-lines --accept",
            "warning: a rollback has left union-of-lines@1.0.0 with these params, and this would bring it back\n",
        ),
    ] {
        assert!(!merges_on_put(&harness, "b").await);
        assert_eq!(warnings(&harness, line).await, warned);
        assert!(merges_on_put(&harness, "b").await, "{line}");
        let refused = harness.run(0, "plugin activate b first-wins").await;
        assert!(refused.unwrap_err().contains("was not bound"));
        assert_warns(&harness, "plugin rollback b", &finding).await;
    }
    assert_warns(&harness, "bucket set b --ancestors 2", &["ignores them"]).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn operators_choice_outlasts_a_faulty_resolver_a_restart_and_a_restore() {
    let mut harness = with_resolvers().await;
    for line in [
        "bucket create withheld --n 1 --resolver first-wins --allow-unlawful",
        "bucket create early --n 1 --resolver first-wins --allow-unlawful --merge-on-put false",
        "bucket create late --n 1 --resolver first-wins --allow-unlawful",
        "bucket set late --merge-on-put false",
    ] {
        assert_warns(&harness, line, &["not commutative"]).await;
    }
    harness.edit("bucket set late --ttl 1h").await;
    harness.kill(0).await;
    harness.restart(0).await;
    let backup = harness.folder().join("all.backup");
    harness
        .edit(&format!("backup create --out {}", backup.display()))
        .await;
    let restored = Harness::of(1).await;
    let restore = format!("backup restore {}", backup.display());
    assert_warns(&restored, &restore, &["withheld: warning: first-wins@"]).await;
    for cluster in [restored, harness] {
        for bucket in ["early", "late"] {
            let line = format!("plugin activate {bucket} union-of-lines");
            assert_warns(&cluster, &line, &["an operator turned it off"]).await;
            assert!(!merges_on_put(&cluster, bucket).await, "{bucket}");
        }
        cluster
            .edit("plugin activate withheld union-of-lines")
            .await;
        assert!(merges_on_put(&cluster, "withheld").await);
        cluster.end().await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn validator_that_refuses_merges_is_no_fault_of_the_resolver() {
    let harness = Harness::of(1).await;
    harness.node(0).await.push_file("cart-validator.wasm").await;
    harness
        .edit("bucket create b --n 1 --resolver shopping-cart --edits=false")
        .await;
    let schema = harness.folder().join("schema.json");
    std::fs::write(&schema, r#"{"properties":{"items":{"maxProperties":2}}}"#).unwrap();
    let line = format!(
        "bucket set b --validator cart-validator --validator-params {}",
        schema.display()
    );
    assert_eq!(warnings(&harness, &line).await, "");
    harness.edit("bucket set b --reset merge-on-put").await;
    assert!(merges_on_put(&harness, "b").await);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn put_of_a_value_that_the_script_cannot_merge_is_stored_with_a_warning() {
    const MISFIT: &str = r#"{"best":1,"title":"new"}"#;
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let source = "export const examples = [{ best: 1 }, { best: 2 }];
        export const merge = (a, b) => ({ best: Math.max(a.best, b.best) });";
    push(&harness, "best.js", source).await;
    harness
        .edit(&format!("bucket create b --n 1 --resolver best {PATIENT}"))
        .await;
    let request = |key: &str, value: &str| {
        let mut request = putting("b", key, value);
        request.w = None;
        request
    };
    let names_field = |text: &str| text.contains("title") && text.contains("export `upgrade`");
    let fitting = node
        .try_put(request("fits", r#"{"best":1}"#))
        .await
        .unwrap();
    assert_eq!(fitting.warnings, [""; 0]);

    // A busy machine may skip a check, so each path has several tries, each with a new key.
    let mut keys = (0..).map(|number: u32| number.to_string());
    let mut key = || keys.next().unwrap();
    for value in [MISFIT.to_owned(), MISFIT.replace("new", &"x".repeat(4_000))] {
        until("a put warns", async || {
            let stored = node.try_put(request(&key(), &value)).await.unwrap();
            names_field(&stored.warnings.concat())
        })
        .await;
    }
    assert_eq!(texts(&read(&node, "b", "0").await), [MISFIT]);
    until("a batch warns", async || {
        let outcomes = put_batch(&node, vec![request(&key(), MISFIT)]).await;
        matches!(&outcomes[&0], Outcome::Response(stored) if names_field(&stored.warnings.concat()))
    })
    .await;
    let http = Http::at(harness.cluster.url(0));
    until("HTTP warns", async || {
        let stored = http
            .ok(&format!("PUT /v1/buckets/b/keys/{}", key()), MISFIT)
            .await;
        names_field(&stored["warnings"].to_string())
    })
    .await;
    let file = harness.folder().join("records.jsonl");
    until("an import warns", async || {
        std::fs::write(&file, MISFIT.replace("new", &key())).unwrap();
        let line = format!("import b {} --key-field title", file.display());
        names_field(&warnings(&harness, &line).await)
    })
    .await;
    let stats = harness.run(0, "plugin stats").await.unwrap();
    assert!(stats.is_empty(), "a check is no merge: {stats:?}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn script_that_uses_the_ancestor_warns_while_the_bucket_retains_none() {
    let harness = Harness::of(1).await;
    let source = r#"import { edited, record } from "rejoin";
        export const merge = record({ title: edited });"#;
    push(&harness, "page.js", source).await;
    assert_warns(
        &harness,
        "bucket create b --n 1 --resolver page --edits=false",
        &["retains none"],
    )
    .await;
    assert_eq!(warnings(&harness, "bucket set b --ancestors 2").await, "");
    assert_warns(&harness, "bucket set b --ancestors 0", &["retains none"]).await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn script_type_that_gains_a_field_is_activated_once_it_exports_upgrade() {
    let harness = Harness::of(1).await;
    let first = "export const operations = [{ score: 1 }, { score: 2 }];
        export const apply = (state, { score }) => ({ best: score });
        export const merge = (a, b) => ({ best: Math.max(a.best, b.best) });";
    push(&harness, "range.js", first).await;
    harness
        .edit(&format!("bucket create b --n 1 --type range {PATIENT}"))
        .await;
    harness.edit(r#"apply b k {"score":5}"#).await;
    let second = first
        .replace("best: score", "best: score, worst: score")
        .replace("b.best)", "b.best), worst: Math.min(a.worst, b.worst)");
    push(&harness, "range.js", &second).await;
    let refused = harness.run(0, "plugin activate b range").await.unwrap_err();
    assert!(refused.contains("export `upgrade(state)`"), "{refused}");
    let third = second + "export const upgrade = (state) => ({ worst: state.best, ...state });";
    push(&harness, "range.js", &third).await;
    harness.edit("plugin activate b range --accept").await;
    harness.edit(r#"apply b k {"score":7}"#).await;
    let found = read(&harness.node(0).await, "b", "k").await;
    assert_eq!(texts(&found), [r#"{"best":7,"worst":5}"#]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn script_warns_and_merges_as_suits_its_bucket() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let source = r#"import { each, max, record } from "rejoin";
        export const examples = [{ votes: { a: 1 } }];
        export const merge = record({ at: max, votes: each((a, b) => max(a, b)) });"#;
    push(&harness, "poll.js", source).await;
    let create = |bucket| format!("bucket create {bucket} --n 1 --resolver poll {PATIENT}");
    assert_warns(
        &harness,
        &create("whole --edits=false"),
        &["the removal is undone"],
    )
    .await;
    assert_eq!(warnings(&harness, &create("edits --edits")).await, "");

    let values = [1, 2].map(|at| format!(r#"{{"at":{at},"rate":0.10000000000000001}}"#));
    for (bucket, shown) in [("whole", &values[..]), ("edits", &values[1..])] {
        for value in values.iter().rev() {
            let write = if bucket == "edits" {
                format!(r#"apply edits k {{"to":{value}}}"#)
            } else {
                format!("put whole k {value}")
            };
            harness.run(0, &write).await.unwrap();
        }
        assert_eq!(texts(&read(&node, bucket, "k").await), shown);
    }

    harness.end().await;
}
