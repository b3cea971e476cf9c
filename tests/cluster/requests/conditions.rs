//! Conditional puts: one winner on a healthy cluster, at the cost of availability and never of a write.

use crate::harness::{Harness, Node, error_info, putting, texts, until};
use crate::support::shared;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use rejoin_sim::suite;
use rejoin_wire::proto::v1 as proto;
use tonic::{Code, Status};

async fn notes() -> (Harness, Vec<Node>) {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    (harness, nodes)
}

/// The indexes of a key's three primaries, in the order of its preference list.
pub async fn primaries(harness: &Harness, bucket: &str, key: &str) -> [usize; 3] {
    let listed = harness.node(0).await.preference(bucket, key).await;
    std::array::from_fn(|rank| {
        let mut names = harness.cluster.names();
        let index = names.position(|name| name == listed.nodes[rank]);
        index.expect("a member")
    })
}

async fn put_if(
    node: &Node,
    condition: proto::Condition,
    value: &str,
    context: &Bytes,
) -> Result<proto::PutResponse, Status> {
    let asked = proto::PutRequest {
        condition: condition.into(),
        context: context.clone(),
        ..putting("notes", "key", value)
    };
    node.try_put(asked).await
}

async fn put_if_absent(node: &Node, value: &str) -> Result<proto::PutResponse, Status> {
    put_if(node, proto::Condition::IfAbsent, value, &Bytes::new()).await
}

/// What a refusal says to programs: how many live values there are, and the dots in the way.
fn refused(outcome: Result<proto::PutResponse, Status>) -> (String, String) {
    let status = outcome.expect_err("the condition is not fulfilled");
    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    let (reason, metadata) = error_info(&status);
    assert_eq!(reason, "CONDITION_FAILED");
    assert_eq!(metadata["outcome"], "not-stored");
    (metadata["live"].clone(), metadata["dots"].clone())
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_put_if_absent_is_made_once_and_again_after_a_delete_or_an_expiry() {
    let (harness, nodes) = notes().await;
    let first = put_if_absent(&nodes[0], "first")
        .await
        .expect("it is absent");
    let (live, dots) = refused(put_if_absent(&nodes[1], "second").await);
    assert_eq!((live.as_str(), dots), ("1", first.dot));
    assert_eq!(texts(&nodes[2].get("notes", "key").await), ["first"]);
    nodes[2].delete("notes", "key", &first.context).await;
    let again = put_if_absent(&nodes[1], "third").await;
    let again = again.expect("it was deleted");
    assert_eq!(again.siblings, 1);
    let found = nodes[0].get("notes", "key").await;
    assert_eq!(texts(&found), ["third"]);
    assert_eq!(found.siblings.len(), 1, "the delete is covered");

    let short = proto::PutRequest {
        ttl_ms: Some(1),
        context: found.context,
        w: Some(3),
        ..putting("notes", "key", "short")
    };
    nodes[0].try_put(short).await.expect("the put");
    until("it expires", async || {
        nodes[1].get("notes", "key").await.values.is_empty()
    })
    .await;
    let fourth = put_if_absent(&nodes[2], "fourth").await;
    assert_eq!(fourth.expect("it expired").siblings, 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_put_if_context_is_made_only_by_who_has_seen_all_that_stands() {
    let (harness, nodes) = notes().await;
    let if_context = proto::Condition::IfContext;
    let first = put_if(&nodes[0], if_context, "first", &Bytes::new()).await;
    let first = first.expect("nobody has put anything yet");
    let second = put_if(&nodes[1], if_context, "second", &first.context).await;
    let second = second.expect("the first is covered");
    let (live, dots) = refused(put_if(&nodes[2], if_context, "late", &first.context).await);
    assert_eq!((live.as_str(), dots), ("1", second.dot));
    refused(put_if(&nodes[2], if_context, "blind", &Bytes::new()).await);
    let deleted = nodes[0].delete("notes", "key", &second.context).await;
    let (live, dots) = refused(put_if(&nodes[1], if_context, "old", &second.context).await);
    assert_eq!((live.as_str(), dots), ("0", deleted.dot), "a delete counts");
    let found = nodes[1].get("notes", "key").await;
    let last = put_if(&nodes[2], if_context, "last", &found.context).await;
    assert_eq!(last.expect("the delete is covered").siblings, 1);
    assert_eq!(texts(&nodes[0].get("notes", "key").await), ["last"]);
    harness.end().await;
}

#[tokio::test]
async fn exactly_one_of_two_simultaneous_puts_if_absent_wins() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    nodes[0]
        .create_again("notes", proto::Properties::default())
        .await;
    harness.all_agree().await;
    let race = async |round: usize| {
        let key = format!("key-{round}");
        let put = async |node: usize, value: &str| {
            let asked = proto::PutRequest {
                condition: proto::Condition::IfAbsent.into(),
                request_id: value.to_owned().into(),
                ..putting("notes", &key, value)
            };
            let mut outcome = nodes[node % 3].try_put(asked.clone()).await;
            until("the put has a definite outcome", async || {
                let is_open = outcome
                    .as_ref()
                    .is_err_and(|status| status.code() != Code::FailedPrecondition);
                if is_open {
                    outcome = nodes[node % 3].try_put(asked.clone()).await;
                }
                !is_open
            })
            .await;
            outcome
        };
        let (winner, loser) = match tokio::join!(put(round, "a"), put(round + 1, "b")) {
            (Ok(_), loser) => ("a", loser),
            (loser, Ok(_)) => ("b", loser),
            neither => panic!("{key}: {neither:?}"),
        };
        refused(loser);
        assert_eq!(texts(&nodes[2].get("notes", &key).await), [winner]);
    };
    let rounds = stream::iter(0..suite::size(1_000));
    rounds.for_each_concurrent(4, race).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn conditional_delete_and_repeated_put_take_effect_once() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    nodes[0]
        .create_again("notes", proto::Properties::default())
        .await;
    harness.all_agree().await;
    let original = proto::PutRequest {
        condition: proto::Condition::IfAbsent.into(),
        request_id: "first".into(),
        ..putting("notes", "key", "first")
    };
    let first = nodes[0].try_put(original.clone()).await.expect("absent");
    for node in &nodes {
        let again = node.try_put(original.clone()).await.expect("a replay");
        assert!(again.replayed && !first.replayed);
        assert_eq!((again.dot, again.siblings), (first.dot.clone(), 1));
    }
    let second = put_if(
        &nodes[1],
        proto::Condition::IfPresent,
        "second",
        &Bytes::new(),
    )
    .await;
    let second = second.expect("present");
    let delete = async |node: &Node, condition: proto::Condition, context: &Bytes| {
        let asked = proto::DeleteRequest {
            bucket: "notes".to_owned(),
            key: "key".into(),
            context: context.clone(),
            condition: condition.into(),
            ..proto::DeleteRequest::default()
        };
        let reply = node.connection.kv().delete(asked).await;
        reply.map(drop).map_err(|status| error_info(&status).0)
    };
    for node in &nodes {
        let stale = delete(node, proto::Condition::IfContext, &first.context).await;
        assert_eq!(stale, Err("CONDITION_FAILED".to_owned()));
    }
    let absurd = delete(&nodes[0], proto::Condition::IfAbsent, &Bytes::new()).await;
    assert_eq!(absurd, Err("BAD_CONDITION".to_owned()));
    assert_eq!(texts(&nodes[2].get("notes", "key").await), ["second"]);
    assert_eq!(
        delete(&nodes[2], proto::Condition::IfContext, &second.context).await,
        Ok(())
    );
    let gone = delete(&nodes[0], proto::Condition::IfPresent, &Bytes::new()).await;
    assert_eq!(gone, Err("CONDITION_FAILED".to_owned()));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_condition_that_cannot_be_checked_stores_nothing() {
    let (mut harness, nodes) = notes().await;
    // A write that is forwarded to a node in the moment of its death would have an unknown outcome.
    let [first, second, third] = primaries(&harness, "notes", "key").await;
    harness.kill(second).await;
    harness.kill(third).await;
    let status = put_if_absent(&nodes[first], "value")
        .await
        .expect_err("no majority");
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    let (reason, metadata) = error_info(&status);
    assert_eq!(reason, "TOO_FEW_PRIMARIES");
    assert!(status.message().contains("cannot be reached"), "{status}");
    assert_eq!(metadata["outcome"], "not-stored");
    let record = nodes[first].record("notes", "key").await;
    assert!(record.siblings.is_empty(), "nothing was stored");
    harness.restart(second).await;
    harness.restart(third).await;
    harness.end().await;
}
