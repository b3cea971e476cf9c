//! Write tokens: a write that is repeated with its token is stored at most once, over gRPC, over HTTP and by the Rust client.

use crate::harness::{
    Harness, Node, converged, error_info, most_time, putting, rejoin_binary, texts, until,
};
use crate::support::http_client::Http;
use crate::support::shared;
use bytes::Bytes;
use rejoin_client::Client;
use rejoin_server::config::StorageEngine;
use rejoin_testkit::proxy::Link;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, UNIX_EPOCH};
use tonic::{Code, Status};

const NOTHING: [&str; 0] = [];

/// Creates `notes`, and `likes` for counters that are not exact.
async fn create_buckets(harness: &Harness) -> Vec<Node> {
    let nodes = harness.nodes().await;
    let counter = proto::Properties {
        r#type: "counter".to_owned(),
        resolver_limits: most_time(),
        ..proto::Properties::default()
    };
    nodes[0].create("likes", counter).await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    nodes
}

async fn try_issue(node: &Node, bucket: &str, key: &str) -> Result<Bytes, Status> {
    let asked = node.connection.request(proto::IssueWriteTokenRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned().into(),
        ..proto::IssueWriteTokenRequest::default()
    });
    let issued = node.connection.kv().issue_write_token(asked).await?;
    Ok(issued.into_inner().write_token)
}

/// A put into `notes` with a new token, for all three replicas.
async fn put_with_token(node: &Node, key: &str) -> proto::PutRequest {
    proto::PutRequest {
        write_token: try_issue(node, "notes", key).await.expect("a token"),
        w: Some(3),
        ..putting("notes", key, "value")
    }
}

async fn uses_tokens(node: &Node, bucket: &str) -> bool {
    let bucket = bucket.to_owned();
    let request = proto::DescribeBucketRequest { bucket };
    let described = node.connection.buckets().describe(request).await;
    let described = described.expect("the bucket");
    let described = described.into_inner().bucket.expect("a description");
    described.uses_write_tokens
}

async fn token_time_ms(node: &Node) -> u64 {
    let asked = node.connection.request(proto::RingRequest {});
    let ring = node.connection.cluster().ring(asked).await;
    ring.expect("the ring").into_inner().token_time_ms
}

/// Asserts the code and the reason of a put's error. Returns what it says of the token, and the outcome.
async fn refusal(node: &Node, put: proto::PutRequest, code: Code, reason: &str) -> [String; 2] {
    let status = node.try_put(put).await.expect_err(reason);
    let (found, mut metadata) = error_info(&status);
    assert_eq!((status.code(), &*found), (code, reason), "{status}");
    ["write_token", "outcome"].map(|name| metadata.remove(name).unwrap_or_default())
}

#[tokio::test]
async fn a_repeat_of_a_stored_put_is_not_refused_by_a_later_validator() {
    let harness = Harness::of(3).await;
    let nodes = create_buckets(&harness).await;
    let with_id = |key: &str| proto::PutRequest {
        request_id: "once".into(),
        w: Some(3),
        ..putting("notes", key, "value")
    };
    let mut stored = Vec::new();
    for put in [with_id("a"), put_with_token(&nodes[0], "b").await] {
        let first = nodes[0].try_put(put.clone()).await.expect("the put");
        stored.push((put, first.dot));
    }
    nodes[0].push_file("cart-validator.wasm").await;
    harness
        .edit("bucket set notes --validator cart-validator")
        .await;
    harness.all_agree().await;

    for node in &nodes {
        for (put, dot) in &stored {
            let repeat = node.try_put(put.clone()).await.expect("a repeat");
            assert_eq!(&repeat.dot, dot);
        }
        for put in [with_id("c"), put_with_token(node, "d").await] {
            let code = Code::FailedPrecondition;
            let [_, outcome] = refusal(node, put, code, "REFUSED_BY_VALIDATOR").await;
            assert_eq!(outcome, "not-stored");
        }
    }
    for key in ["c", "d"] {
        assert_eq!(texts(&nodes[0].get("notes", key).await), NOTHING);
    }
}

#[tokio::test]
async fn a_write_repeated_at_every_node_is_stored_once_and_undoes_no_later_write() {
    let harness = shared::cluster().await;
    let nodes = create_buckets(&harness).await;

    let put = put_with_token(&nodes[0], "k").await;
    let first = nodes[0].try_put(put.clone()).await.expect("the put");
    for node in &nodes {
        let repeat = node.try_put(put.clone()).await.expect("a repeat");
        assert_eq!(repeat.dot, first.dot);
    }
    assert_eq!(nodes[0].get("notes", "k").await.siblings.len(), 1);

    let delete = proto::DeleteRequest {
        bucket: "notes".to_owned(),
        key: "k".into(),
        write_token: try_issue(&nodes[1], "notes", "k").await.expect("a token"),
        w: Some(3),
        ..proto::DeleteRequest::default()
    };
    let deleted = nodes[1].connection.unary(delete.clone()).await;
    let deleted = deleted.expect("the delete");
    for node in &nodes {
        node.try_put(put.clone()).await.expect("a repeat");
        assert_eq!(texts(&node.get("notes", "k").await), NOTHING);
    }
    nodes[2].put("notes", "k", "later").await;
    for node in &nodes {
        let repeat = node.connection.unary(delete.clone()).await;
        assert_eq!(repeat.expect("a repeat").dot, deleted.dot);
        assert_eq!(texts(&node.get("notes", "k").await), ["later"]);
    }

    let plain = proto::ApplyRequest {
        bucket: "likes".to_owned(),
        key: "k".into(),
        operation: r#"{"increment": 5}"#.into(),
        w: Some(3),
        ..proto::ApplyRequest::default()
    };
    let increment = proto::ApplyRequest {
        write_token: try_issue(&nodes[2], "likes", "k").await.expect("a token"),
        ..plain.clone()
    };
    let view = async |node: &Node, asked: &proto::ApplyRequest| {
        let applied = node.connection.unary(asked.clone()).await;
        applied.expect("the increment").view.expect("a view").value
    };
    assert_eq!(view(&nodes[2], &increment).await, "5");
    assert_eq!(view(&nodes[0], &plain).await, "10");
    for node in &nodes {
        assert_eq!(view(node, &increment).await, "5", "its own view");
    }
    let total = nodes[0].get("likes", "k").await;
    assert_eq!(texts(&total), ["10"]);
    nodes[0].delete("likes", "k", &total.context).await;
    for node in &nodes {
        let repeat = node.connection.unary(increment.clone()).await;
        repeat.expect("a repeat");
        assert_eq!(texts(&node.get("likes", "k").await), NOTHING);
    }
    harness.end().await;
}

#[tokio::test]
async fn a_failed_condition_spends_the_token_and_a_misused_token_stores_nothing() {
    let harness = shared::cluster().await;
    let nodes = create_buckets(&harness).await;
    let taken = nodes[0].put("notes", "k", "taken").await;
    let creation = proto::PutRequest {
        condition: proto::Condition::IfAbsent.into(),
        ..put_with_token(&nodes[0], "k").await
    };
    let code = Code::FailedPrecondition;
    let told = refusal(&nodes[0], creation.clone(), code, "CONDITION_FAILED").await;
    assert_eq!(told, ["spent", "not-stored"]);
    nodes[0].delete("notes", "k", &taken.context).await;
    for node in &nodes {
        let repeat = node.try_put(creation.clone()).await;
        let status = repeat.expect_err("the condition holds, but the token is spent");
        assert_eq!(error_info(&status).1["write_token"], "spent", "{status}");
        assert_eq!(texts(&node.get("notes", "k").await), NOTHING);
    }

    let put = put_with_token(&nodes[0], "k").await;
    let short = proto::PutRequest {
        write_token: put.write_token.slice(1..),
        ..put.clone()
    };
    refusal(&nodes[0], short, Code::InvalidArgument, "BAD_WRITE_TOKEN").await;
    for (is_sole_attempt, expected) in [(false, ["unused", "unknown"]), (true, ["", "not-stored"])]
    {
        let for_one = proto::PutRequest {
            w: Some(1),
            is_sole_attempt,
            ..put.clone()
        };
        let told = refusal(&nodes[0], for_one, Code::Unavailable, "TOKEN_UNUSABLE").await;
        assert_eq!(told, expected);
    }
    // Over HTTP, an unknown outcome must not invite a repeat.
    let http = crate::support::http_client::Http::at(harness.cluster.url(0));
    let issued = http.ok("POST /v1/buckets/notes/write-tokens/k", "").await;
    let token = [(
        "rejoin-write-token",
        issued["write_token"].as_str().expect("a token"),
    )];
    let reply = http
        .send("PUT /v1/buckets/notes/keys/k?w=1", &token, "v")
        .await;
    assert_eq!(
        reply.is_problem(504, "TOKEN_UNUSABLE")["outcome"],
        "unknown"
    );
    assert_eq!(reply.header("retry-after"), "");
    assert_eq!(texts(&nodes[0].get("notes", "k").await), NOTHING);

    nodes[0].try_put(put.clone()).await.expect("it is unused");
    for node in &nodes {
        let other = proto::PutRequest {
            value: "other".into(),
            ..put.clone()
        };
        refusal(node, other, Code::InvalidArgument, "TOKEN_REUSED").await;
    }
    assert_eq!(texts(&nodes[0].get("notes", "k").await), ["value"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn http_writes_with_one_token_are_stored_once() {
    let harness = shared::cluster().await;
    let nodes = create_buckets(&harness).await;
    let https = [0, 1, 2].map(|place| Http::at(harness.cluster.url(place)));
    let issue = async |bucket: &str| {
        let line = format!("POST /v1/buckets/{bucket}/write-tokens/a/b");
        let issued = https[0].ok(&line, "").await;
        issued["write_token"].as_str().expect("a token").to_owned()
    };
    let send_to_all = async |method: &str, bucket: &str, token: &str, body: &'static str| {
        let line = format!("{method} /v1/buckets/{bucket}/keys/a/b?w=3");
        for http in &https {
            let headers = [("rejoin-write-token", token)];
            let reply = http.send(&line, &headers, body).await;
            assert_eq!(reply.status, 200, "{line}: {reply:?}");
        }
    };
    send_to_all("PUT", "notes", &issue("notes").await, "value").await;
    assert_eq!(nodes[0].get("notes", "a/b").await.siblings.len(), 1);

    let increment = r#"{"increment": 5}"#;
    send_to_all("PATCH", "likes", &issue("likes").await, increment).await;
    assert_eq!(texts(&nodes[0].get("likes", "a/b").await), ["5"]);

    let token = issue("notes").await;
    send_to_all("DELETE", "notes", &token, "").await;
    nodes[0].put("notes", "a/b", "later").await;
    send_to_all("DELETE", "notes", &token, "").await;

    for bad in ["", "not base64", "AAAA"] {
        let (line, headers) = (
            "PUT /v1/buckets/notes/keys/a/b",
            [("rejoin-write-token", bad)],
        );
        let refused = https[0].send(line, &headers, "bad").await;
        refused.is_problem(400, "BAD_WRITE_TOKEN");
    }
    assert_eq!(texts(&nodes[0].get("notes", "a/b").await), ["later"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_token_outlasts_a_restart() {
    let mut harness = Harness::of(3).await;
    let nodes = create_buckets(&harness).await;
    let used = put_with_token(&nodes[0], "used").await;
    nodes[0].try_put(used.clone()).await.expect("the put");
    let unused = put_with_token(&nodes[0], "unused").await;
    harness.kill(0).await;
    harness.restart(0).await;
    harness.all_connected().await;
    let nodes = harness.nodes().await;
    for (key, put) in [("used", used), ("unused", unused)] {
        // The new process cannot know what the old one has backed.
        let told = refusal(&nodes[0], put.clone(), Code::Unavailable, "TOKEN_UNUSABLE").await;
        assert_eq!(told, ["unused", "unknown"]);
        let first = nodes[1].try_put(put.clone()).await.expect(key);
        assert_eq!(nodes[2].try_put(put).await.expect(key).dot, first.dot);
        assert_eq!(converged(&nodes, "notes", key).await.siblings.len(), 1);
    }

    assert!(token_time_ms(&nodes[1]).await > 0);
    assert!(uses_tokens(&nodes[1], "notes").await);
    harness.edit("bucket set notes --write-tokens false").await;
    harness
        .edit("bucket create exact --type counter --exact --write-tokens false")
        .await;
    assert!(!uses_tokens(&nodes[1], "notes").await);
    assert!(uses_tokens(&nodes[1], "exact").await);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_client_whose_clock_is_an_hour_ahead_repeats_a_broken_put() {
    let mut harness = Harness::of(3).await;
    for place in 0..3 {
        harness.kill(place).await;
        harness.configure(place, |config| {
            drop(config.insert("clock_offset".into(), "-1h".into()))
        });
        harness.restart(place).await;
    }
    harness.all_connected().await;
    let nodes = create_buckets(&harness).await;
    harness.edit("bucket set notes --write-tokens true").await;
    let time = Duration::from_millis(token_time_ms(&nodes[0]).await);
    let behind = UNIX_EPOCH.elapsed().expect("after 1970") - time;
    assert_eq!((behind.as_secs() + 1_800) / 3_600, 1, "hours");

    let mut link = Link::open().await.expect("a link");
    let address = harness.cluster.url(0).replace("http://", "");
    link.lead_to(address.parse().expect("an address"));
    let names = harness.cluster.names();
    let addresses = names.map(|name| (name, link.address().to_string()));
    let client = Client::with_addresses(addresses).await.expect("a client");
    harness.pause(2).await;
    let put = client.bucket("notes").put("k", "value").w(3);
    let put = tokio::spawn(put.deadline(Duration::from_secs(10)).into_future());
    until(
        "it is stored, and waits for the third replica",
        async || !nodes[0].record("notes", "k").await.siblings.is_empty(),
    )
    .await;
    link.cut();
    link.heal();
    harness.cluster.resume(2);
    let written = put.await.expect("it ends");
    written.expect("without a token, its outcome would be unknown");
    assert_eq!(converged(&nodes, "notes", "k").await.siblings.len(), 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn first_attempt_with_a_token_from_before_a_join_is_refused_at_once() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    let mut puts = Vec::new();
    for key in (0..24).map(|number| format!("key-{number}")) {
        puts.push(proto::PutRequest {
            is_sole_attempt: true,
            ..put_with_token(&node, &key).await
        });
    }
    harness.restart(3).await;
    node.settles_with(4).await;
    node.reaches(3).await;
    harness.all_agree().await;
    let mut moved = 0;
    for put in puts {
        let owners = node
            .preference("notes", &String::from_utf8_lossy(&put.key))
            .await;
        if owners.nodes[..3].iter().any(|it| it == "n4") {
            let facts = refusal(&node, put, Code::Unavailable, "TOKEN_UNUSABLE").await;
            assert_eq!(facts, ["", "not-stored"]);
            moved += 1;
        } else {
            node.try_put(put).await.expect("its deciders are the same");
        }
    }
    assert!((1..24).contains(&moved), "{moved}");
    harness.end().await;
}

#[tokio::test]
async fn a_command_whose_connection_breaks_repeats_its_write_at_another_node() {
    let harness = Harness::of(3).await;
    let nodes = create_buckets(&harness).await;
    let mut link = Link::open().await.expect("a link");
    let address = harness.cluster.url(0).replace("http://", "");
    link.lead_to(address.parse().expect("an address"));
    harness.pause(2).await;
    let put = tokio::process::Command::new(rejoin_binary())
        .args(["--timeout", "10s", "--server"])
        .arg(format!("http://{}", link.address()))
        .args(["put", "notes", "k", "value", "--w", "3"])
        .output();
    let interrupt = async {
        until("it waits for the third replica", async || {
            !nodes[0].record("notes", "k").await.siblings.is_empty()
        })
        .await;
        link.cut();
        harness.cluster.resume(2);
    };
    let output = tokio::join!(put, interrupt).0.expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(converged(&nodes, "notes", "k").await.siblings.len(), 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_ring_has_a_time_for_tokens_before_all_members_have_been_heard() {
    let mut harness = Harness::of(3).await;
    for place in 0..3 {
        harness.wipe(place).await;
    }
    harness.restart(0).await;
    assert!(token_time_ms(&harness.node(0).await).await > 0);
    harness.end().await;
}
