//! The answers of typed buckets where two features meet: retries, restarts, deletes, expiry, batches and full keys.

use crate::harness::{Harness, converged, until};
use crate::security::access::callers::{Kind, SecuredNode};
use crate::support::http_client::{Http, Reply};
use bytes::Bytes;
use futures_util::future::join_all;
use rejoin_server::config::StorageEngine;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

/// Nothing repairs behind a test's back.
const QUIET: [(&str, &str); 1] = [("REJOIN_ANTI_ENTROPY_INTERVAL", "1h")];
const PATIENT: (&str, &str) = ("rejoin-timeout", "10s");

/// One key, as one node serves it.
pub struct Key {
    http: Http,
    path: String,
}

impl Key {
    pub fn at(harness: &Harness, place: usize, bucket: &str) -> Self {
        Self::named(harness, place, bucket, "k")
    }

    pub fn named(harness: &Harness, place: usize, bucket: &str, key: &str) -> Self {
        Self {
            http: Http::at(harness.cluster.url(place)),
            path: format!("/v1/buckets/{bucket}/keys/{key}"),
        }
    }

    pub async fn send(
        &self,
        method: &str,
        query: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Reply {
        let (line, headers, body) = (
            format!("{method} {}?{query}", self.path),
            [headers, &[PATIENT]].concat(),
            body.into(),
        );
        let mut last = None;
        // On a busy machine, a plugin can run out of time.
        until("the node is available", async || {
            let reply = last.insert(self.http.send(&line, &headers, body.clone()).await);
            reply.status != 503 || reply.json()["outcome"] != "not-stored"
        })
        .await;
        last.expect("a reply")
    }

    pub async fn apply(&self, query: &str, id: &str, operation: Value) -> Reply {
        let id = (!id.is_empty()).then_some(("idempotency-key", id));
        let reply = self
            .send("PATCH", query, id.as_slice(), operation.to_string())
            .await;
        assert_eq!(reply.status, 200, "{reply:?}");
        reply
    }

    pub async fn add(&self, query: &str, id: &str, amount: i64) -> Reply {
        self.apply(query, id, json!({"increment": amount})).await
    }

    pub async fn get(&self) -> Reply {
        self.send("GET", "", &[], "").await
    }
}

pub async fn cluster(nodes: usize, buckets: &[&str]) -> Harness {
    let harness = Harness::with_settings(StorageEngine::Sled, nodes, 0, &QUIET).await;
    for bucket in buckets {
        harness
            .edit(&format!(
                "bucket create {bucket} --n {nodes} --resolver-limit wall=2s"
            ))
            .await;
    }
    harness
}

async fn split(harness: &Harness) {
    harness.cluster.isolate(0);
    for node in harness.nodes().await {
        until("the node is alone", async || {
            node.status()
                .await
                .peers
                .iter()
                .all(|peer| !peer.is_connected)
        })
        .await;
    }
}

async fn heal(harness: &Harness, buckets: &[&str]) {
    harness.cluster.rejoin(0);
    harness.all_connected().await;
    for bucket in buckets {
        converged(&harness.nodes().await, bucket, "k").await;
    }
}

fn expiry(reply: &Reply) -> Option<u128> {
    reply.header("rejoin-expires-at-ms").parse().ok()
}

#[tokio::test]
async fn both_sides_of_a_partition_keep_their_operations() {
    let buckets = [
        "tags --type set --exact",
        "form --type map --exact",
        "order --type lww-map",
        "hits --type counter",
    ];
    let harness = cluster(2, &buckets).await;
    let names = ["tags", "form", "order", "hits"];
    let [tags, form, order, hits] =
        names.map(|bucket| [0, 1].map(|place| Key::at(&harness, place, bucket)));
    hits[0].add("", "", 100).await;
    split(&harness).await;
    for (side, ids) in [["a", "b"], ["b", "a"]].into_iter().enumerate() {
        for id in ids {
            tags[side].apply("w=1", id, json!({"add": ["x"]})).await;
            form[side]
                .apply("w=1", id, json!({"set": {"by": id}}))
                .await;
        }
    }
    order[0]
        .apply(
            "w=1",
            "",
            json!({"set": {"state": "processing", "paid": false}}),
        )
        .await;
    hits[0].add("w=1", "", 1).await;
    hits[1].apply("w=1", "", json!({"reset": true})).await;
    order[1]
        .apply(
            "w=1",
            "",
            json!({"set": {"state": "shipped", "paid": true}}),
        )
        .await;
    heal(&harness, &names).await;
    assert_eq!(tags[0].get().await.json(), json!(["x"]));
    assert_eq!(form[0].get().await.json(), json!({"by": "a"}));
    assert_eq!(
        order[0].get().await.json(),
        json!({"state": "shipped", "paid": true})
    );
    assert_eq!(hits[0].get().await.json(), 1);
    harness.end().await;
}

#[tokio::test]
async fn restarted_primary_learns_what_it_has_missed() {
    let mut harness = cluster(
        3,
        &[
            "hits --type counter --collection-separator /",
            "sets --resolver grow-only-set",
            "plain --resolver max --merge-on-put false",
        ],
    )
    .await;
    let first = harness
        .node(0)
        .await
        .preference("hits", "c/")
        .await
        .nodes
        .remove(0);
    let first = harness
        .cluster
        .names()
        .position(|name| name == first)
        .expect("a member");
    let keys = |harness: &Harness, place| {
        ["c/deleted", "c/retried", "c/expiring"].map(|key| Key::named(harness, place, "hits", key))
    };
    for key in keys(&harness, first) {
        key.add("w=3", "", 100).await;
    }
    let (second, node) = ((first + 1) % 3, harness.node(first).await);
    node.put("sets", "k", "[1]").await;
    assert!(harness.cluster.stop_node(first).await.expect("it stops"));

    let [deleted, retried, expiring] = keys(&harness, second);
    until("the key is deleted", async || {
        deleted.send("DELETE", "", &[], "").await.status == 200
    })
    .await;
    let once = retried
        .send(
            "PATCH",
            "",
            &[("idempotency-key", "once")],
            r#"{"increment":1}"#,
        )
        .await;
    assert_eq!(once.json(), 101);
    let expires = expiry(&expiring.add("ttl=1h", "", 1).await);
    // The node that has the hints stays away, which is what a long backlog amounts to.
    let holder = harness
        .node(second)
        .await
        .preference("hits", "c/")
        .await
        .nodes
        .remove(1);
    let holder = harness
        .cluster
        .names()
        .position(|name| name == holder)
        .expect("a member");
    assert_eq!(
        Key::at(&harness, holder, "sets")
            .send("DELETE", "", &[], "")
            .await
            .status,
        200
    );
    assert_eq!(
        Key::at(&harness, holder, "plain")
            .send("PUT", "", &[], "1")
            .await
            .status,
        200
    );
    harness.kill(holder).await;
    harness.restart(first).await;
    let node = harness.node(first).await;
    node.reaches(1).await;
    until("it has the plugins", async || {
        node.plugins().await.iter().all(|plugin| plugin.is_ready)
    })
    .await;

    let [deleted, retried, expiring] = keys(&harness, first);
    assert_eq!(deleted.add("", "", 1).await.json(), 1);
    let replay = retried.add("", "once", 1).await;
    assert_eq!(
        (
            replay.header("rejoin-view-is-later"),
            replay.header("rejoin-changed")
        ),
        ("true", "")
    );
    assert_eq!(retried.get().await.json(), 101);
    assert_eq!(
        expiry(&expiring.add("", "", 1).await),
        Some(expires.expect("an expiry"))
    );
    let [set, plain] = ["sets", "plain"].map(|bucket| Key::at(&harness, first, bucket));
    set.send("PUT", "", &[], "[2]").await;
    assert_eq!(set.get().await.json(), json!([2]));
    plain.send("DELETE", "", &[], "").await;
    assert_eq!(plain.get().await.status, 404);
    harness.end().await;
}

#[tokio::test]
async fn each_operation_of_a_burst_has_its_own_answer() {
    let harness = cluster(1, &["hits --type counter", "likes --type set"]).await;
    let (hits, likes) = (Key::at(&harness, 0, "hits"), Key::at(&harness, 0, "likes"));
    let ids = Vec::from_iter((0..60).map(|id| id.to_string()));
    let replies = join_all(ids.iter().map(|id| hits.add("", id, 1))).await;
    let counts = BTreeSet::from_iter(replies.iter().filter_map(|reply| reply.json().as_u64()));
    assert_eq!(counts, (1..=60).collect());
    for (id, first) in ids.iter().zip(&replies) {
        let again = hits.add("", id, 1).await;
        assert_eq!(
            (&again.body, again.header("rejoin-changed")),
            (&first.body, "true")
        );
        if first.json() != 60 {
            // Its context does not cover a later operation.
            hits.send("DELETE", "", &[("if-match", first.header("etag"))], "")
                .await
                .is_problem(412, "CONDITION_FAILED");
        }
    }
    hits.send("DELETE", "", &[], "").await;
    for reply in &replies {
        hits.send(
            "PATCH",
            "",
            &[("if-match", reply.header("etag"))],
            r#"{"increment":1}"#,
        )
        .await
        .is_problem(412, "CONDITION_FAILED");
    }
    let clicks = join_all(
        ids.iter()
            .map(|id| likes.apply("", id, json!({"add": ["ann"]}))),
    )
    .await;
    assert_eq!(
        clicks
            .iter()
            .filter(|click| click.header("rejoin-changed") == "false")
            .count(),
        59
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn late_delete_takes_only_the_life_that_it_saw_and_late_removal_can_be_refused() {
    let harness = cluster(1, &["hits --type counter"]).await;
    let hits = Key::at(&harness, 0, "hits");
    let seen = hits.add("", "", 100).await;
    let printed = harness.run(0, "get hits k").await.expect("a value");
    hits.add("", "", 1).await;
    let context = [("rejoin-context", seen.header("rejoin-context"))];
    for survivors in [0, 1] {
        let delete = hits.send("DELETE", "", &context, "").await;
        assert_eq!(
            (delete.status, &delete.json()["survivors"]),
            (200, &json!(survivors))
        );
        if survivors == 0 {
            assert_eq!(hits.add("", "", 101).await.json(), 101);
        }
    }
    let line = format!(
        "delete hits k --context {}",
        printed[0]["context"].as_str().expect("a context")
    );
    assert!(
        harness
            .run(0, &line)
            .await
            .expect_err("a survivor")
            .contains("still has 1 value")
    );

    let reset = r#"{"reset":true}"#;
    for header in [("if-match", seen.header("etag")), ("if-none-match", "*")] {
        hits.send("PATCH", "", &[header], reset)
            .await
            .is_problem(412, "CONDITION_FAILED");
    }
    hits.send("PATCH", "", &context, reset)
        .await
        .is_problem(400, "BAD_CONDITION");
    let current = hits.get().await;
    assert_eq!(current.json(), 101);
    assert_eq!(
        hits.send("PATCH", "", &[("if-match", current.header("etag"))], reset)
            .await
            .json(),
        0
    );
    assert_eq!(
        hits.send("PATCH", "", &[], r#"{"increment":1}"#)
            .await
            .json(),
        1
    );

    let writer = async {
        loop {
            hits.add("", "", 1).await;
        }
    };
    let deletes = async {
        for _ in 0..10 {
            hits.add("", "", 1_000_000).await;
            harness
                .run(0, "delete hits k")
                .await
                .expect("it tries again");
            assert!(hits.add("", "", 1).await.json().as_u64() < Some(1_000_000));
        }
    };
    tokio::select! { () = writer => {}, () = deletes => {} }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn typed_key_has_one_expiry() {
    let harness = cluster(2, &["hits --type counter"]).await;
    let hits = [0, 1].map(|place| Key::at(&harness, place, "hits"));
    hits[0].add("", "", 100).await;
    split(&harness).await;
    let renewed = expiry(&hits[0].add("w=1&ttl=1h", "", 1).await);
    let short = expiry(&hits[1].add("w=1&ttl=1s", "", 5).await);
    heal(&harness, &["hits"]).await;
    until("the short expiry has passed", async || {
        UNIX_EPOCH.elapsed().ok().map(|now| now.as_millis()) > short
    })
    .await;
    let healed = hits[1].get().await;
    assert_eq!((healed.json(), expiry(&healed)), (json!(106), renewed));

    let state = hits[0].send("GET", "raw=true", &[], "").await.body;
    let put = async |query| {
        assert_eq!(
            hits[0].send("PUT", query, &[], state.clone()).await.status,
            200
        );
        expiry(&hits[0].get().await)
    };
    assert_eq!(put("").await, renewed);
    assert_eq!(put("ttl=0").await, None);
    assert!(
        put("ttl=10m")
            .await
            .is_some_and(|at_ms| Some(at_ms) < renewed)
    );
    assert_eq!(hits[0].get().await.json(), 106);
    harness.end().await;
}

/// `.ci/run` runs it alone: beside several busy clusters, a call on these keys exceeds the longest time limit of a plugin.
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn full_key_accepts_removals() {
    let harness = cluster(
        2,
        &[
            "big --type set",
            "exact --type set --exact --value-bytes-max 1000",
        ],
    )
    .await;
    let exact = Key::at(&harness, 0, "exact");
    for id in 0.. {
        let reply = exact
            .send(
                "PATCH",
                "",
                &[("idempotency-key", &id.to_string())],
                r#"{"add":[1]}"#,
            )
            .await;
        if reply.status != 200 {
            assert_eq!(reply.json()["reason"], "KEY_FULL");
            break;
        }
    }
    assert_eq!(
        exact.apply("", "last", json!({"remove": [1]})).await.json(),
        json!([])
    );

    for id in 0..8 {
        exact
            .apply("", &format!("again-{id}"), json!({"clear": true}))
            .await;
    }

    let big = [0, 1].map(|place| Key::at(&harness, place, "big"));
    let members = |range: std::ops::Range<usize>| {
        Vec::from_iter(range.map(|number| format!("{number:-<400}")))
    };
    split(&harness).await;
    big[0]
        .apply("w=1", "", json!({"add": members(0..1_700)}))
        .await;
    big[1]
        .apply("w=1", "", json!({"add": members(1_700..3_400)}))
        .await;
    heal(&harness, &["big"]).await;
    // Each of these fails to merge the siblings, which must not shut the key to operations.
    for key in big.iter().cycle().take(12) {
        key.send("GET", "raw=true", &[], "").await;
    }
    let probe = big[0]
        .http
        .send(&format!("PATCH {}", big[0].path), &[PATIENT], "{}")
        .await;
    assert!(
        !String::from_utf8_lossy(&probe.body).contains("R010"),
        "{probe:?}"
    );
    assert_eq!(
        big[0].send("PATCH", "", &[], r#"{"add":[1]}"#).await.json()["reason"],
        "KEY_FULL"
    );
    for (removed, left) in [(1_450..1_950, 2_900), (0..1, 2_899), (1..500, 2_400)] {
        let reply = big[0]
            .apply("", "", json!({"remove": members(removed)}))
            .await;
        assert_eq!(reply.json().as_array().map(Vec::len), Some(left));
        assert!(big[1].get().await.body == reply.body);
    }
    big[0].apply("", "", json!({"add": [1]})).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn request_ids_are_per_caller_unless_the_bucket_shares_them() {
    for (request_ids, count) in [("shared", 1), ("per-caller", 2), ("", 2)] {
        let secured = SecuredNode::open(&[]).await;
        let http = Http::at(secured.url());
        let by = async |kind, line: &str, header, body: Value| {
            let token = secured.header(kind).expect("a token");
            http.send(line, &[("authorization", &token), header], body.to_string())
                .await
        };
        let bucket = json!({"n": 1, "type": "counter", "exact": true, "request_ids": request_ids});
        assert_eq!(
            by(Kind::Admin, "PUT /v1/buckets/mine", PATIENT, bucket)
                .await
                .status,
            201
        );
        let (patch, id) = (
            "PATCH /v1/buckets/mine/keys/k",
            ("idempotency-key", "order-1"),
        );
        for kind in [Kind::Writer, Kind::Admin, Kind::Writer, Kind::Admin] {
            let reply = by(kind, patch, id, json!({"increment": 1})).await;
            assert!(
                reply.status == 200 || (reply.status, reply.header("rejoin-changed")) == (204, ""),
                "{reply:?}"
            );
        }
        assert_eq!(
            by(
                Kind::Reader,
                "GET /v1/buckets/mine/keys/k",
                PATIENT,
                Value::Null
            )
            .await
            .json(),
            count
        );
        assert_eq!(
            by(
                Kind::Writer,
                patch,
                ("if-match", "*"),
                json!({"reset": true})
            )
            .await
            .status,
            403
        );
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn exact_retry_does_not_fail_on_its_own_condition() {
    let mut harness = cluster(1, &["hits --type counter --exact"]).await;
    let create = async |harness: &Harness, id| {
        Key::at(harness, 0, "hits")
            .send(
                "PATCH",
                "",
                &[("if-none-match", "*"), ("idempotency-key", id)],
                r#"{"increment":1}"#,
            )
            .await
    };
    create(&harness, "first").await;
    for id in 0..40 {
        Key::at(&harness, 0, "hits")
            .add("", &id.to_string(), 1)
            .await;
    }
    harness.kill(0).await;
    harness.restart(0).await;
    create(&harness, "other")
        .await
        .is_problem(412, "CONDITION_FAILED");
    let again = create(&harness, "first").await;
    assert_eq!(
        (again.json(), again.header("idempotent-replayed")),
        (json!(41), "true")
    );
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn restarted_zone_learns_of_a_key_that_it_never_had() {
    let mut harness = Harness::in_zones(3, 3, 0, &QUIET).await;
    harness
        .edit("bucket create hits --type counter --replicas-per-zone 1 --quorum local")
        .await;
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    Key::at(&harness, 1, "hits").add("", "", 100).await;
    converged(&[harness.node(1).await, harness.node(2).await], "hits", "k").await;
    // It has the hint.
    harness.kill(1).await;
    harness.restart(0).await;
    harness.node(0).await.reaches(1).await;
    assert_eq!(
        Key::at(&harness, 0, "hits").add("", "", 1).await.json(),
        101
    );
    harness.end().await;
}
