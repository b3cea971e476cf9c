//! A client that has seen nothing deletes nothing; only a delete without a context is blind (invariant 9).

use crate::harness::{Harness, putting, texts};
use crate::requests::batches::put_batch;
use crate::support::raw_http::RawHttp;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;

async fn notes(nodes: usize) -> Harness {
    let harness = Harness::of(nodes).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    harness
}

/// Of four nodes, one forwards each write.
#[tokio::test]
async fn no_context_from_a_reply_deletes_a_value_that_its_holder_has_not_seen() {
    let harness = notes(4).await;
    let nodes = harness.nodes().await;
    for (index, node) in nodes.iter().enumerate() {
        let found_nothing = node.get("notes", &format!("k{index}")).await.context;
        assert!(!found_nothing.is_empty());
    }
    let mut contexts = vec![nodes[0].get("notes", "k").await.context];
    nodes[0].put("notes", "k", "anna").await;
    for node in &nodes {
        contexts.push(node.put("notes", "k", "bert").await.context);
    }
    let batch = put_batch(&nodes[0], vec![putting("notes", "k", "bert")]).await;
    let proto::batch_put_response::Outcome::Response(stored) = &batch[&0] else {
        panic!("{batch:?}");
    };
    contexts.push(stored.context.clone());

    for context in &contexts {
        for node in &nodes {
            let deleted = node.delete("notes", "k", context).await;
            assert!(!deleted.context.is_empty());
        }
    }
    let values = texts(&nodes[0].get("notes", "k").await);
    assert!(values.contains(&"anna".to_owned()), "{values:?}");

    let blind = nodes[0].delete("notes", "k", &Bytes::new()).await;
    assert_eq!(blind.siblings, 0);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_empty_header_or_flag_is_not_taken_for_a_blind_write() {
    const GET: &str = "GET /v1/buckets/notes/keys/k?r=3";
    const PUT: &str = "PUT /v1/buckets/notes/keys/k?w=3";
    const DELETE: &str = "DELETE /v1/buckets/notes/keys/k?w=3";
    let harness = notes(3).await;
    let mut http = RawHttp::connect(&harness, 0).await;
    let missing = http.call(GET, "", "").await;
    assert_eq!(missing.status, 404);
    let if_unchanged = format!("If-Match: {}\r\n", missing.header("etag"));
    assert_eq!(http.call(PUT, &if_unchanged, "anna").await.status, 200);

    let seen_nothing = format!("Rejoin-Context: {}\r\n", missing.header("rejoin-context"));
    for (line, headers, status) in [
        (DELETE, "If-Match: \r\n", 412),
        (DELETE, "Rejoin-Context: \r\n", 400),
        (PUT, "If-Match: \r\n", 412),
        (PUT, if_unchanged.as_str(), 412),
        (DELETE, if_unchanged.as_str(), 412),
        (DELETE, seen_nothing.as_str(), 200),
    ] {
        let response = http.call(line, headers, "").await;
        assert_eq!(response.status, status, "{line} {headers}: {response:?}");
        assert_eq!(http.call(GET, "", "").await.body, "anna", "{headers}");
    }
    let refused = harness.run(0, "delete notes k --context=").await;
    assert!(refused.expect_err("refused").contains("--context is empty"));
    assert_eq!(http.call(GET, "", "").await.body, "anna");

    assert_eq!(http.call(DELETE, "", "").await.status, 200);
    assert_eq!(http.call(GET, "", "").await.status, 404);
    drop(http);
    harness.end().await;
}
