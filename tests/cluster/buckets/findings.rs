//! The changes that a deploy and the single commands stop at, and those that they let pass.

use super::deploy::{DIFFERS, FINDINGS, Project, REFUSED};
use crate::edits::lists::List;
use crate::harness::{Harness, putting};
use crate::security::access::callers::{Kind, SecuredNode};
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::bucket_plan_request::Part;
use rejoin_wire::proto::v1::buckets_client::BucketsClient;
use serde_json::json;
use tonic::Code;

const FILE: &str = "[b]\nn = 1\nedits = true\nrules = 'doc.js'\nresolver-limit.wall = '2s'\n";

fn rule(fields: &str) -> String {
    format!(
        "import {{ record, byId, union, latest, max, min }} from 'rejoin';
export const merge = record({{ {fields} }}, latest);"
    )
}

/// Deploys the first rule.
async fn with_rule(fields: &str) -> (Harness, Project, List) {
    let harness = Harness::of(1).await;
    let project = Project::new(harness.cluster.url(0));
    project.write("doc.js", rule(fields));
    project.deploy(0, FILE, "").await;
    let key = List::new(&harness, 0, "b");
    (harness, project, key)
}

/// The dry run and the deploy print the same, and change nothing.
async fn assert_stops(harness: &Harness, project: &Project, finding: &str) {
    let node = harness.node(0).await;
    let catalog = node.status().await.metadata_hash;
    let dry = project.deploy(FINDINGS, FILE, "--dry-run").await.output;
    assert!(dry.contains(finding), "{dry}");
    assert_eq!(project.deploy(FINDINGS, FILE, "").await.output, dry);
    assert_eq!(node.status().await.metadata_hash, catalog);
}

#[tokio::test]
async fn declaring_an_array_stops_where_a_removed_member_would_be_back() {
    let (harness, project, key) = with_rule("").await;
    let first = key.create(json!({"members": ["ann", "bob"]})).await;
    key.save(&first, json!({"members": ["ann"]})).await;
    let added = json!({"members": ["ann", "bob", "cy"]});
    key.try_save(&first, added).await;
    let shown = key.try_get().await.json();

    project.write("doc.js", rule("members: union"));
    let finding = "1 of 1 sampled keys would show another value: k: ";
    assert_stops(&harness, &project, finding).await;
    project.run(0, "plugin push doc.js").await;
    for line in ["plugin activate b doc", "bucket set b --resolver doc"] {
        let refused = project.run(FINDINGS, line).await.errors;
        assert!(refused.contains(finding), "{refused}");
    }
    assert_eq!(key.try_get().await.json(), shown);
    let accepted = project.run(0, "plugin activate b doc --accept").await;
    assert!(accepted.errors.contains(finding), "{}", accepted.errors);
    let back = project.run(0, "plugin rollback b").await.errors;
    assert!(back.contains(finding), "{back}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn mistyped_id_is_stopped_and_its_correction_can_be_reverted() {
    let (harness, project, key) = with_rule("").await;
    let parts = json!({"parts": [{"id": 1, "name": "bolt"}, {"id": 2, "name": "bolt"}]});
    key.create(parts).await;
    for id in ["partId", "name"] {
        project.write("doc.js", rule(&format!("parts: byId('{id}', latest)")));
        let finding = format!(
            "would not fit the rule: k: each item of /parts must be an object with a field `{id}`"
        );
        assert_stops(&harness, &project, &finding).await;
    }
    project.write("doc.js", rule("parts: byId('id', latest)"));
    let deployed = project.deploy(0, FILE, "--keys all").await.output;
    assert!(
        deployed.contains("tried 1 key, the whole bucket"),
        "{deployed}"
    );
    key.save(&key.get().await, json!({"parts": [{"id": 2}]}))
        .await;

    project.write("doc.js", rule(""));
    assert_stops(&harness, &project, "/parts would be single values again").await;
    project.deploy(0, FILE, "--accept").await;
    project.deploy(0, FILE, "--check").await;
    let saved = key.save(&key.get().await, json!({"parts": [1]})).await;
    assert_eq!(saved.value, json!({"parts": [1]}));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn version_that_a_rollback_has_left_is_a_finding_until_it_is_accepted() {
    let (mut harness, mut project, _) = with_rule("qty: max").await;
    project.write("doc.js", rule("qty: min"));
    project.deploy(0, FILE, "").await;
    project.run(0, "plugin rollback b").await;
    harness.kill(0).await;
    harness.restart(0).await;
    project.url = harness.cluster.url(0);
    let finding = "a rollback has left doc@2.0.0";
    assert_stops(&harness, &project, finding).await;
    project.run(FINDINGS, "plugin activate b doc").await;
    project.write("doc.js", rule("qty: min") + "\n");
    let warned = project.deploy(0, FILE, "--dry-run").await.errors;
    assert!(warned.contains("was a rollback"), "{warned}");
    project.write("doc.js", rule("qty: min"));
    let history = project.run(0, "plugin history b").await.output;
    assert!(history.contains("1 (rolled back)"), "{history}");
    project.deploy(0, FILE, "--accept").await;
    for fields in ["qty: max", "qty: min"] {
        project.write("doc.js", rule(fields));
        project.deploy(0, FILE, "").await;
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn validator_that_looks_at_the_caller_has_only_the_findings_of_its_other_checks() {
    let (harness, project, key) = with_rule("").await;
    key.create(json!({"qty": 50, "team": {"members": ["ann"]}}))
        .await;
    for (stranger, limit, status) in [
        ("!next.team.members.includes(caller)", 100, 0),
        ("caller !== 'orders-service'", 100, 0),
        ("!/^user-[0-9]+$/.test(caller)", 100, 0),
        ("!next.team.members.includes(caller)", 10, FINDINGS),
        ("caller === 'intern'", 10, FINDINGS),
        ("caller === 'boss') return; if (false", 10, FINDINGS),
    ] {
        let validator = format!(
            "export const validates = 'stored';
export function validate(next, {{ action, caller }}) {{
  if (action !== 'put') return;
  if ({stranger}) throw new Error(`${{caller}} may not`);
  if (next.qty > {limit}) throw new Error('too many');
}}"
        );
        project.write("who.js", validator);
        let file = format!("{FILE}validator = 'who.js'");
        let found = project.deploy(status, &file, "--dry-run").await.output;
        assert_eq!(found.contains("k: too many"), status == FINDINGS, "{found}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn secured_node_tries_the_callers_of_its_access_file_but_no_administrator() {
    let secured = SecuredNode::open(&[]).await;
    let mut project = Project::new(secured.url());
    project.token = Some(secured.token(Kind::Admin));
    project.deploy(0, "[mine]\nn = 1", "").await;
    let writer = secured.node(Kind::Writer).await;
    let put = putting("mine", "k", r#"{"owner":"writer"}"#);
    writer.try_put(put).await.expect("the put");
    for (field, status) in [("owner", 0), ("ownr", FINDINGS)] {
        let validator = format!(
            "export const validates = 'stored';
export function validate(next, {{ action, caller }}) {{
  if (action === 'put' && caller !== 'admin' && caller !== next.{field}) throw new Error('not yours');
}}"
        );
        project.write("own.js", validator);
        let file = "[mine]\nn = 1\nrules = 'own.js'";
        project.deploy(status, file, "--dry-run").await;
    }
    secured.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn trial_takes_conflicts_first_and_says_when_it_has_left_keys_out() {
    let harness = Harness::of(1).await;
    let project = Project::new(harness.cluster.url(0));
    let node = harness.node(0).await;
    let file = "[b]\nn = 1\nack = 'buffered'\n";
    project.deploy(0, file, "").await;
    for number in 0..1_100 {
        let put = putting("b", &number.to_string(), "1");
        node.try_put(put).await.expect("the put");
    }
    node.try_put(putting("b", "7", "2")).await.expect("the put");
    for (keys, tried, extent) in [("2", 2, "`--keys all`"), ("all", 1_100, "keys, the whole")] {
        let options = format!("--dry-run --keys {keys}");
        let file = format!("{file}rules = 'max'");
        let found = project.deploy(FINDINGS, &file, &options).await.output;
        let finding = format!("1 of {tried} sampled keys have siblings that would be merged: 7: ");
        assert!(
            found.contains(&finding) && found.contains(extent),
            "{found}"
        );
    }
    let warned = project.run(0, "plugin activate b max").await.errors;
    assert!(warned.contains("only 1000 of the stored keys"), "{warned}");

    project.deploy(DIFFERS, "# nothing\n", "--check").await;
    project.deploy(REFUSED, "", "").await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn trial_without_a_quorum_does_not_claim_the_whole_bucket() {
    let mut harness = Harness::of(3).await;
    harness.all_agree().await;
    let project = Project::new(harness.cluster.url(0));
    project.deploy(0, "[b]\nvalue-bytes-max = 100", "").await;
    let node = harness.node(0).await;
    node.try_put(putting("b", "k", "1")).await.expect("the put");
    harness.kill(1).await;
    harness.kill(2).await;
    let found = project.deploy(FINDINGS, "[b]", "--keys all").await.output;
    assert!(found.contains("fewer replicas have answered"), "{found}");
    assert!(!found.contains("the whole bucket"), "{found}");
    let line = "bucket set b --reset value-bytes-max";
    let warned = project.run(0, line).await.errors;
    assert!(warned.contains("fewer replicas have answered"), "{warned}");
    harness.end().await;
}

#[tokio::test]
async fn plan_is_not_applied_to_a_bucket_that_has_changed_since() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create b --n 1").await;
    let mut client = BucketsClient::connect(harness.cluster.url(0))
        .await
        .expect("a node");
    let properties = proto::Properties {
        n: Some(1),
        ttl_ms: Some(60_000),
        ..Default::default()
    };
    let start = proto::BucketPlanStart {
        bucket: "b".to_owned(),
        wanted: Some(proto::WantedBucket {
            properties: Some(properties),
            ..Default::default()
        }),
        keys_max: None,
    };
    let request = proto::BucketPlanRequest {
        part: Some(Part::Start(start)),
    };
    let events = client.plan(tokio_stream::once(request)).await;
    let mut events = events.expect("a plan").into_inner();
    let plan = loop {
        let event = events.message().await.expect("a plan").expect("its end");
        if let Some(plan) = event.plan {
            break plan;
        }
    };
    let request = proto::ApplyPlanRequest {
        bucket: "b".to_owned(),
        id: plan.id,
        wanted: plan.wanted,
        dry_run: false,
    };
    harness.edit("bucket set b --retain 2d").await;
    let overtaken = client.apply_plan(request.clone()).await;
    assert_eq!(overtaken.expect_err("it has changed").code(), Code::Aborted);
    harness.edit("bucket set b --reset retain").await;
    let applied = client.apply_plan(request).await.expect("it is as it was");
    assert_eq!(applied.into_inner().bucket, plan.after);
    harness.end().await;
}
