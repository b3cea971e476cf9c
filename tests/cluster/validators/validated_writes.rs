//! Validators that see views, previous values and callers (`docs/validators.md`).

use crate::harness::{
    Harness, Node, bound, error_info, most_time, putting, rejoin_binary, texts, until,
};
use crate::plugins::scripts::{PATIENT, push, read};
use crate::security::access::callers::{Kind, SecuredNode, of_one_node};
use bytes::Bytes;
use futures_util::future::join_all;
use rejoin_core::causality::context::Context;
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;

/// Allows the numbers from 1 on in their order, and tells what it saw of any other write.
const STEPS: &str = r#"export function validate(next, { previous, action, operation }) {
  if (action === "merge" || next === (previous ?? 0) + 1) return;
  throw `${action} ${JSON.stringify(operation)}: ${previous} to ${next}`;
}"#;
const OWNERS: &str = r#"export function validate(next, { previous, caller }) {
  if ((previous ?? next)?.owner !== caller) throw Object.assign(new Error(`${caller} is not the owner`), { code: "not-owner" });
}"#;

async fn refusal(harness: &Harness, place: usize, line: &str) -> String {
    harness.run(place, line).await.expect_err(line)
}

async fn stored(node: &Node, bucket: &str, value: &str) -> bool {
    node.try_put(putting(bucket, "k", value)).await.is_ok()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn each_write_is_judged_beside_the_one_before_or_not_stored() {
    let mut harness = Harness::of(3).await;
    push(&harness, "steps.js", STEPS).await;
    let validated = "--validator steps --validator-limit wall=2s";
    harness
        .edit(&format!(
            "bucket create highest --resolver max {PATIENT} {validated}"
        ))
        .await;
    harness
        .edit(&format!(
            "bucket create counts --type counter {PATIENT} {validated}"
        ))
        .await;
    harness
        .edit(&format!("bucket create plain {validated}"))
        .await;
    let nodes = harness.nodes().await;

    // `previous` is what a get shows, and only one of the racing writers gets each step.
    for step in 1..=4 {
        let value = step.to_string();
        let racers = nodes
            .iter()
            .chain(&nodes)
            .map(|node| stored(node, "highest", &value));
        assert_eq!(
            join_all(racers).await.iter().filter(|won| **won).count(),
            1,
            "step {step}"
        );
    }
    assert!(
        refusal(&harness, 1, "delete highest k")
            .await
            .contains("delete undefined: 4 to undefined")
    );

    // Siblings from before the validator are each shown as `previous`.
    harness.edit("bucket create older").await;
    assert!(stored(&nodes[0], "older", "1").await && stored(&nodes[1], "older", "2").await);
    harness.edit(&format!("bucket set older {validated}")).await;
    assert!(
        refusal(&harness, 2, "put older k 3 --replace")
            .await
            .contains("1 to 3")
    );

    for place in 0..3 {
        harness
            .run(place, r#"apply counts k {"increment":1}"#)
            .await
            .unwrap();
    }
    let error = refusal(&harness, 0, r#"apply counts k {"increment":5}"#).await;
    assert!(
        error.contains(r#"apply {\"increment\":5}: 3 to 8"#)
            || error.contains(r#"apply {"increment":5}: 3 to 8"#),
        "{error}"
    );
    // A put of another key's state is merged into this one, and is judged by the result.
    harness
        .run(0, r#"apply counts other {"increment":1}"#)
        .await
        .unwrap();
    let state = nodes[0]
        .record("counts", "k")
        .await
        .siblings
        .remove(0)
        .value
        .unwrap()
        .value;
    let put = proto::PutRequest {
        value: state,
        ..putting("counts", "other", "")
    };
    let error = nodes[1].try_put(put).await.unwrap_err();
    assert!(error.message().contains("put undefined: 1 to "), "{error}");
    assert_eq!(texts(&nodes[2].get("counts", "other").await), ["1"]);

    // One primary cannot know that the key is new.
    harness.kill(1).await;
    harness.kill(2).await;
    let lone = proto::PutRequest {
        w: Some(1),
        ..putting("plain", "new", "1")
    };
    let error = nodes[0].try_put(lone.clone()).await.unwrap_err();
    assert_eq!(error_info(&error).1["outcome"], "not-stored", "{error}");
    harness
        .run(0, "bucket set plain --validator-warns")
        .await
        .unwrap();
    until("a bucket that only warns is writable", async || {
        nodes[0].try_put(lone.clone()).await.is_ok()
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn only_the_owner_may_write_and_a_forged_context_hides_nothing() {
    let secured = SecuredNode::open(&[]).await;
    let (admin, writer) = (
        secured.node(Kind::Admin).await,
        secured.node(Kind::Writer).await,
    );
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("owners.js"), OWNERS).unwrap();
    let mut command = tokio::process::Command::new(rejoin_binary());
    command.args(["plugin", "push", "owners.js", "--server", &secured.url()]);
    command
        .env("REJOIN_TOKEN", secured.token(Kind::Admin))
        .current_dir(&folder);
    assert!(command.output().await.unwrap().status.success());
    let properties = proto::Properties {
        validator: Some(bound("owners")),
        validator_limits: most_time(),
        ..of_one_node()
    };
    admin.create("mine", properties).await;

    let owned = r#"{"owner":"writer"}"#;
    assert!(stored(&writer, "mine", owned).await);
    let context = read(&admin, "mine", "k").await.context;
    let error = admin
        .try_put(proto::PutRequest {
            context: context.clone(),
            ..putting("mine", "k", r#"{"owner":"admin"}"#)
        })
        .await
        .unwrap_err();
    assert!(
        error
            .message()
            .contains("not-owner: admin is not the owner (owners.js:2)"),
        "{error}"
    );
    let delete = proto::DeleteRequest {
        bucket: "mine".to_owned(),
        key: "k".into(),
        ..Default::default()
    };
    let error = admin.connection.unary(delete.clone()).await.unwrap_err();
    assert!(
        format!("{error:#}").contains("admin is not the owner"),
        "{error}"
    );

    let key = Key::new(BucketName::new("mine").unwrap(), "k".into()).unwrap();
    let seen = Context::decode(context, &key).unwrap();
    let forged: Bytes =
        Context::from_clock(seen.clock().map(|(actor, count)| (actor, count + 1_000))).encode(&key);
    writer
        .try_put(proto::PutRequest {
            context: forged,
            ..putting("mine", "k", owned)
        })
        .await
        .unwrap();
    let after = Context::decode(read(&admin, "mine", "k").await.context, &key).unwrap();
    assert!(after.clock().all(|(_, count)| count <= 2), "{after:?}");

    writer.connection.unary(delete).await.unwrap();
    assert!(read(&admin, "mine", "k").await.values.is_empty());
    secured.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn json_schema_judges_the_views_of_a_typed_bucket() {
    let harness = Harness::of(1).await;
    let schema = harness.folder().join("schema.json");
    std::fs::write(&schema, r#"{"maxItems": 2}"#).unwrap();
    let create = |rest: &str| {
        format!("bucket create tags --n 1 --r 1 --w 1 {PATIENT} --validator-limit wall=2s {rest}")
    };
    let by_schema = format!(
        "--validator json-schema --validator-params {}",
        schema.display()
    );
    for unfit in [
        "--type cart --validator cart-validator",
        &format!("--type yjs {by_schema}"),
    ] {
        let error = refusal(&harness, 0, &create(unfit)).await;
        assert!(error.contains("would refuse every write"), "{error}");
    }
    harness
        .edit(&create(&format!("--type set {by_schema}")))
        .await;
    harness
        .run(0, r#"apply tags k {"add":["a","b"]}"#)
        .await
        .unwrap();
    let error = refusal(&harness, 0, r#"apply tags k {"add":["c"]}"#).await;
    assert!(
        error.contains("REFUSED_BY_VALIDATOR") || error.contains("validator refused"),
        "{error}"
    );
    let dry_run = format!(
        "bucket validate tags --plugin json-schema --params {}",
        schema.display()
    );
    harness
        .run(0, &dry_run)
        .await
        .expect("the stored view is valid");
    harness.run(0, "delete tags k").await.unwrap();
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn type_is_its_own_validator_in_each_version_and_refuses_no_retry() {
    const SEATS: &str = r#"export const operations = [{ take: 1 }];
        export const apply = (state, { take }, { actor, counter }) => ({ [`${actor}/${counter}`]: take });
        export const merge = (a, b) => Object.fromEntries(Object.keys({ ...a, ...b }).map((id) => [id, Math.max(a[id] ?? 0, b[id] ?? 0)]));
        export const view = (state) => Object.values(state).reduce((sum, taken) => sum + taken, 0);
        export function validate(next, { previous = 0, operation }) {
          if (operation && previous + operation.take > 40) throw new Error("sold out");
        }"#;
    let mut harness = Harness::of(1).await;
    push(&harness, "seats.js", SEATS).await;
    harness
        .edit(&format!(
            "bucket create seats --n 1 --r 1 --w 1 --type seats --exact {PATIENT}"
        ))
        .await;
    harness
        .edit("bucket set seats --validator-limit wall=2s")
        .await;
    let take = |id: usize| format!(r#"apply seats k {{"take":1}} --request-id {id}"#);
    for id in 0..40 {
        harness.run(0, &take(id)).await.unwrap();
    }
    assert!(refusal(&harness, 0, &take(40)).await.contains("sold out"));
    // Only the state remembers the first operation now.
    harness.kill(0).await;
    harness.restart(0).await;
    until("the retry is acknowledged", async || {
        harness.run(0, &take(0)).await.is_ok()
    })
    .await;

    push(&harness, "seats.js", &SEATS.replace("40", "41")).await;
    harness.edit("plugin activate seats seats").await;
    harness.run(0, &take(40)).await.unwrap();
    assert!(refusal(&harness, 0, &take(41)).await.contains("sold out"));
    harness.end().await;
}
