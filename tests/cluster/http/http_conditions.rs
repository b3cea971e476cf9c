//! ETags and conditional requests as RFC 9110 has them, and the repetition of a put.

use crate::harness::{Harness, until};
use crate::support::http_client::Http;
use crate::support::shared;

const GET: &str = "GET /v1/buckets/notes/keys/k?r=3";
const HEAD: &str = "HEAD /v1/buckets/notes/keys/k?r=3";
const PUT: &str = "PUT /v1/buckets/notes/keys/k?w=3";
const DELETE: &str = "DELETE /v1/buckets/notes/keys/k?w=3";
const STRICT_DELETE: &str = "DELETE /v1/buckets/notes/keys/k?w=3&strict=true";

async fn notes(harness: &Harness) -> [Http; 3] {
    let nodes = [0, 1, 2].map(|index| Http::at(harness.cluster.url(index)));
    nodes[0].ok("PUT /v1/buckets/notes", "").await;
    harness.all_agree().await;
    nodes
}

async fn status(http: &Http, line: &str, name: &str, value: &str) -> u16 {
    let body = if line == PUT { "next" } else { "" };
    http.send(line, &[(name, value)], body).await.status
}

async fn etag(http: &Http) -> String {
    http.ask(GET).await.header("etag").to_owned()
}

#[tokio::test]
async fn a_value_has_one_etag_at_every_node_and_it_works_as_a_context_in_every_spelling() {
    let harness = shared::cluster().await;
    let nodes = notes(&harness).await;
    let put = nodes[0].send(PUT, &[], "first").await;
    for node in &nodes {
        assert_eq!(etag(node).await, put.header("etag"));
    }
    let http = &nodes[1];
    let weak = format!("W/{}", etag(http).await);
    assert_eq!(status(http, PUT, "if-match", &weak).await, 200);
    let suffixed = format!("{}-gzip\"", etag(http).await.trim_end_matches('"'));
    assert_eq!(status(http, PUT, "if-match", &suffixed).await, 200);
    let bare = etag(http).await.replace('"', "");
    assert_eq!(status(http, PUT, "rejoin-context", &bare).await, 200);
    let printed = harness.run(0, "get notes k --r 3").await.expect("a get");
    let hexadecimal = printed[0]["context"].as_str().expect("a context");
    assert_eq!(status(http, PUT, "rejoin-context", hexadecimal).await, 200);
    let last = http.ask(GET).await;
    assert_eq!(last.status, 200, "each put replaced the last: {last:?}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_get_is_not_modified_only_while_it_shows_the_same() {
    let harness = shared::cluster().await;
    let [http, other, _] = notes(&harness).await;
    assert_eq!(status(&http, GET, "if-none-match", "*").await, 404);
    http.ok(PUT, "one").await;
    let tag = etag(&http).await;
    let (weak, list) = (format!("W/{tag}"), format!("\"other\", {tag}"));
    for line in [GET, HEAD] {
        for (name, value, expected) in [
            ("if-none-match", &*tag, 304),
            ("if-none-match", &*weak, 304),
            ("if-none-match", &*list, 304),
            ("if-none-match", "*", 304),
            ("if-none-match", "\"other\"", 200),
            ("if-match", &*list, 200),
            ("if-match", "*", 200),
            ("if-match", "\"other\"", 412),
        ] {
            let reply = other.send(line, &[(name, value)], "").await;
            assert_eq!(reply.status, expected, "{line} {name}: {value}");
            assert_eq!(reply.header("etag"), tag);
        }
    }
    for (accept, expected) in [
        ("application/vnd.rejoin+json", 200),
        ("application/vnd.rejoin+json; q=0", 304),
    ] {
        let headers = [("if-none-match", &*tag), ("accept", accept)];
        assert_eq!(
            http.send(GET, &headers, "").await.status,
            expected,
            "{accept}"
        );
    }

    // A new policy changes the response without a write.
    other.ok(PUT, "two").await;
    let of_siblings = etag(&http).await;
    assert_eq!(status(&http, GET, "if-none-match", &of_siblings).await, 300);
    let update = r#"{"bucket": "notes", "properties": {"policy": "POLICY_LAST_WRITE_WINS"}, "update_mask": "policy"}"#;
    http.ok("POST /v1/rpc/Buckets/Update", update).await;
    harness.all_agree().await;
    assert_eq!(status(&http, GET, "if-none-match", &of_siblings).await, 200);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn writes_evaluate_stars_and_lists_and_a_strict_delete_changes_nothing_when_stale() {
    let harness = shared::cluster().await;
    let [http, ..] = notes(&harness).await;
    assert_eq!(status(&http, PUT, "if-match", "*").await, 412);
    assert_eq!(status(&http, DELETE, "if-match", "*").await, 412);
    http.ok(PUT, "one").await;
    let stale = etag(&http).await;
    assert_eq!(status(&http, PUT, "if-match", "*").await, 200);
    let current = etag(&http).await;
    let stale_list = format!("{stale}, \"other\"");
    for (line, name, value) in [
        (PUT, "if-match", &*stale),
        (PUT, "if-match", &*stale_list),
        (PUT, "if-match", "\"other\""),
        (PUT, "if-none-match", &*current),
        (DELETE, "if-match", &*stale),
        (DELETE, "if-match", &*stale_list),
        (DELETE, "if-none-match", "*"),
        (STRICT_DELETE, "if-match", &*stale),
        (STRICT_DELETE, "rejoin-context", stale.trim_matches('"')),
    ] {
        let refused = http.send(line, &[(name, value)], "").await;
        assert_eq!(
            refused.is_problem(412, "CONDITION_FAILED")["outcome"],
            "not-stored"
        );
        assert_eq!(etag(&http).await, current, "{line} {name}: {value}");
    }
    let list = format!("{stale}, W/{current}");
    assert_eq!(status(&http, PUT, "if-match", &list).await, 200);
    let current = etag(&http).await;
    assert_eq!(
        status(&http, STRICT_DELETE, "if-match", &current).await,
        200
    );
    assert_eq!(http.ask(GET).await.status, 404);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_tag_of_an_expired_value_does_not_renew_it() {
    let harness = shared::cluster().await;
    let [http, ..] = notes(&harness).await;
    let lease = http.send(&format!("{PUT}&ttl=50ms"), &[], "mine").await;
    until("the lease expires", async || {
        http.ask(GET).await.status == 404
    })
    .await;
    for line in [PUT, STRICT_DELETE] {
        assert_eq!(
            status(&http, line, "if-match", lease.header("etag")).await,
            412
        );
    }
    let of_nothing = etag(&http).await;
    assert_eq!(status(&http, PUT, "if-match", &of_nothing).await, 200);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_put_repeated_at_another_node_with_its_idempotency_key_is_stored_once() {
    let harness = shared::cluster().await;
    let nodes = notes(&harness).await;
    let twice = async |headers: &[(&str, &str)]| {
        for (node, replayed) in [(&nodes[0], ""), (&nodes[1], "true")] {
            let put = node.send(PUT, headers, "value").await;
            assert_eq!(put.status, 200, "{headers:?}: {put:?}");
            assert_eq!(put.header("idempotent-replayed"), replayed);
        }
        assert_eq!(nodes[2].ask(GET).await.status, 200);
    };
    twice(&[("idempotency-key", "\"create\""), ("if-none-match", "*")]).await;
    let tag = etag(&nodes[0]).await;
    twice(&[("idempotency-key", "update"), ("if-match", &tag)]).await;
    let reused = nodes[0]
        .send(PUT, &[("idempotency-key", "update")], "other")
        .await;
    reused.is_problem(422, "REQUEST_ID_REUSED");
    harness.end().await;
}
