//! A node that does not know never says "absent" (invariant 17).

use crate::harness::{ENGINES, Harness, Node, error_info, getting, putting, texts, until};
use crate::support::http_client::Http;
use rejoin_client::{Client, Found};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

pub const KEYS: usize = 30;

pub fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("key-{number}"))
}

/// Creates the bucket `notes`, and waits until every owner has every key.
pub async fn fill(harness: &Harness, options: &str) {
    harness
        .edit(&format!("bucket create notes {options}"))
        .await;
    let node = harness.node(0).await;
    for key in keys() {
        node.try_put(putting("notes", &key, &key))
            .await
            .expect("the put");
        crate::zones::zoned::replicated(harness, "notes", &key).await;
    }
    harness.edit("bucket create synced").await; // Its sync covers the keys.
}

pub async fn assert_all(harness: &Harness, place: usize) {
    let node = harness.node(place).await;
    for key in keys() {
        assert_eq!(
            texts(&node.try_get(getting("notes", &key)).await.expect("the get")),
            [key]
        );
    }
    for line in ["scan notes", "keys notes"] {
        assert_eq!(harness.run(place, line).await.expect(line).len(), KEYS);
    }
}

pub async fn owners(harness: &Harness) -> Vec<usize> {
    crate::zones::zoned::primaries(harness, "notes", "key-0").await
}

pub async fn assert_refused(harness: &Harness, place: usize, line: &str, why: &str) {
    let error = harness.run(place, line).await.expect_err(line);
    assert!(error.contains(why), "{line}: {error}");
}

/// The path of a key whose primaries are these nodes.
async fn path_on(harness: &Harness, bucket: &str, places: &[usize]) -> String {
    for key in (0..1_000).map(|number| number.to_string()) {
        let primaries = crate::zones::zoned::primaries(harness, bucket, &key).await;
        if primaries.iter().all(|place| places.contains(place)) {
            return format!("/v1/buckets/{bucket}/keys/{key}");
        }
    }
    panic!("no key of {bucket} is on {places:?}");
}

async fn knows_bucket(harness: &Harness, place: usize) -> Node {
    until("it has the buckets", async || {
        harness.run(place, "bucket describe notes").await.is_ok()
    })
    .await;
    harness.node(place).await
}

async fn has_lost_partitions(node: &Node) {
    until("the loss is reported", async || {
        node.members().await.partitions_lost > 0
    })
    .await;
}

#[tokio::test]
async fn without_any_owner_reads_fail_or_are_marked_and_writes_go_on() {
    let mut harness = Harness::of(5).await;
    fill(&harness, "--w 3").await;
    harness.edit("bucket create single").await;
    harness.edit("bucket create balances --type counter").await;
    let mut down = owners(&harness).await;
    harness.edit("bucket create lists --edits").await;
    let account = path_on(&harness, "balances", &down).await;
    let list = format!("PUT {}", path_on(&harness, "lists", &down).await);
    let deposit = format!("PATCH {account}");
    let before = Http::at(harness.cluster.url(0));
    assert_eq!(before.ok(&deposit, r#"{"increment": 500}"#).await, 500);
    before.ok(&list, r#"{"eggs": 6}"#).await;
    down.sort_unstable();
    let up = (0..5).find(|place| !down.contains(place)).expect("two are");
    for place in &down {
        harness.kill(*place).await;
    }
    for line in [
        "scan notes",
        "keys notes",
        "export notes",
        "bucket remove single",
    ] {
        assert_refused(&harness, up, line, "whole partition").await;
    }
    let file = harness.folder().join("out").display().to_string();
    let without: String = down
        .iter()
        .map(|place| format!(" --without n{}", place + 1))
        .collect();
    assert_refused(
        &harness,
        up,
        &format!("backup create --out {file}s/ --keep 1{without}"),
        "no whole copy",
    )
    .await;
    let exported = harness
        .run(up, &format!("export notes --allow-partial --out {file}"))
        .await
        .expect("a part");
    assert_eq!(exported[0]["is_partial"], true);
    for line in ["get notes key-0", "delete notes key-0 --w 1"] {
        assert_refused(&harness, up, line, "whole partition").await;
    }
    let partial = "get notes key-0 --allow-partial";
    assert_refused(&harness, up, partial, "no owner confirmed").await;

    let http = Http::at(harness.cluster.url(up));
    let deposited = http.send(&deposit, &[], r#"{"increment": 1}"#).await;
    assert_eq!(deposited.status, 204, "{deposited:?}");
    let reset = http.send(&deposit, &[], r#"{"reset": true}"#).await;
    assert_eq!(
        (reset.status, &reset.json()["outcome"]),
        (503, &"not-stored".into())
    );
    let balance = format!("GET {account}");
    http.ask(&balance).await.is_problem(503, "NO_WHOLE_REPLICA");
    let part = http.ask(&format!("{balance}?allow_partial=true")).await;
    assert_eq!(
        (part.json(), part.header("rejoin-unconfirmed")),
        (1.into(), "true")
    );
    let stale = http.send(&list, &[], r#"{"eggs": 6, "milk": 1}"#).await;
    assert_eq!(
        (stale.status, &stale.json()["outcome"]),
        (503, &"not-stored".into())
    );
    let path = "GET /v1/buckets/notes/keys/key-0";
    http.ask(path).await.is_problem(503, "NO_WHOLE_REPLICA");
    let missing = http.ask(&format!("{path}?allow_partial=true")).await;
    missing.is_problem(404, "NO_SUCH_KEY");
    assert_eq!(missing.header("rejoin-unconfirmed"), "true");
    http.ask("GET /v1/buckets/notes/keys?order=asc")
        .await
        .is_problem(503, "NO_WHOLE_REPLICA");
    for query in ["order=asc&allow_partial=true", "allow_partial=true"] {
        assert_eq!(
            http.ask(&format!("GET /v1/buckets/notes/keys?{query}"))
                .await
                .json()["is_partial"],
            true
        );
    }

    let notes = Client::connect([harness.cluster.url(up)])
        .await
        .expect("it connects")
        .bucket("notes");
    let error = notes.get("key-0").await.expect_err("the key may exist");
    assert!(error.to_string().contains("whole partition"), "{error}");
    let got = notes.get("key-0").allow_partial().with_details();
    let got = got.await.expect("the get");
    assert_eq!((got.read.found, got.is_unconfirmed), (Found::Nothing, true));
    let mut scan = notes.scan("").allow_partial();
    while scan.next().await.expect("a page").is_some() {}
    assert!(scan.is_partial());

    let node = harness.node(up).await;
    let put = proto::PutRequest {
        w: Some(1),
        ..putting("notes", "key-0", "new")
    };
    let creation = proto::PutRequest {
        condition: proto::Condition::IfAbsent.into(),
        ..put.clone()
    };
    let refused = node.try_put(creation).await.expect_err("the key may exist");
    assert_eq!(error_info(&refused).1["outcome"], "not-stored");
    node.try_put(put).await.expect("it is always writable");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn local_read_asks_another_zone_when_its_own_cannot_answer() {
    for per_zone in ["1 --r 1 --w 1", "2 --r 2 --w 2"] {
        let mut harness = Harness::in_zones(2, 4, 0, &[]).await;
        fill(
            &harness,
            &format!("--quorum local --replicas-per-zone {per_zone}"),
        )
        .await;
        assert!(harness.cluster.stop_node(2).await.expect("it stops"));
        assert_all(&harness, 0).await;
        let absent = harness
            .node(0)
            .await
            .try_get(getting("notes", "other"))
            .await
            .expect("the get");
        assert!(absent.values.is_empty());
        harness.end().await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn wiped_zone_denies_no_key_and_is_refilled_without_anti_entropy() {
    let mut harness = Harness::in_zones(2, 4, 0, &[("REJOIN_ANTI_ENTROPY_INTERVAL", "0")]).await;
    fill(&harness, "--quorum local --replicas-per-zone 2").await;
    harness.wipe(0).await;
    harness.wipe(2).await;
    harness.restart(0).await;
    harness.restart(2).await;
    harness.all_connected().await;
    let node = knows_bucket(&harness, 0).await;
    for key in keys().take(KEYS / 2) {
        let strict = proto::GetRequest {
            pr: Some(2),
            ..getting("notes", &key)
        };
        assert_eq!(texts(&node.try_get(strict).await.expect("the get")), [key]);
    }
    knows_bucket(&harness, 2).await;
    for place in [2, 0] {
        harness
            .run(place, "cluster members --wait")
            .await
            .expect("the refills end");
    }
    harness.kill(1).await;
    harness.kill(3).await;
    assert_all(&harness, 0).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn lost_partitions_stay_unknown_over_a_restart_until_the_loss_is_accepted() {
    for &storage in ENGINES {
        let mut harness = Harness::stored_in(storage, 3).await;
        fill(&harness, "--n 1 --r 1 --w 1").await;
        let owner = owners(&harness).await[0];
        harness.wipe(owner).await;
        harness.restart(owner).await;
        has_lost_partitions(&harness.node(owner).await).await;
        harness.kill(owner).await;
        harness.restart(owner).await;
        harness.all_connected().await;
        let node = harness.node(owner).await;
        let shown = harness
            .run(owner, "cluster accept-loss")
            .await
            .expect("it shows the loss");
        assert_eq!(
            shown[0]["partitions_lost"]
                .as_object()
                .expect("a map")
                .keys()
                .collect::<Vec<_>>(),
            ["notes"]
        );
        assert_refused(&harness, owner, "get notes key-0", "whole partition").await;
        assert_refused(&harness, owner, "export notes", "whole partition").await;
        assert_refused(&harness, owner, "bucket set notes --n 2", "refilled").await;
        harness
            .run(owner, "export synced")
            .await
            .expect("other buckets are whole");
        harness
            .run(owner, "cluster accept-loss --force")
            .await
            .expect("it accepts");
        harness
            .run(owner, "cluster members --wait")
            .await
            .expect("the refill ends");
        let lost = node.try_get(getting("notes", "key-0")).await;
        assert_eq!(lost.expect("the get").values, []);
        assert!(
            (1..KEYS).contains(
                &harness
                    .run(owner, "scan notes")
                    .await
                    .expect("what is left")
                    .len()
            )
        );
        harness.end().await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn member_that_joined_by_a_seed_notices_that_it_was_wiped() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    fill(&harness, "--n 1 --r 1 --w 1").await;
    harness.restart(3).await;
    harness.node(0).await.settles_with(4).await;
    assert_all(&harness, 0).await;
    harness.wipe(3).await;
    harness.restart(3).await;
    has_lost_partitions(&harness.node(0).await).await;
    assert_refused(&harness, 0, "scan notes", "whole partition").await;
    harness.end().await;
}
