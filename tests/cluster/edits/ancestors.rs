//! A bucket with ancestors says when it needs edits instead.

use super::lists::{List, warnings};
use crate::harness::{Harness, resolved, texts};
use crate::plugins::scripts::{PATIENT, read};

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn values_whose_shared_ancestor_is_lost_stay_siblings() {
    let harness = Harness::of(1).await;
    for (bucket, merge_on_put, behind) in [("near", true, 1), ("put", true, 3), ("get", false, 3)] {
        harness.edit(&format!("bucket create {bucket} --n 1 --resolver shopping-cart --edits=false --ancestors 2 --merge-on-put {merge_on_put} {PATIENT}")).await;
        let list = List::new(&harness, 0, bucket);
        list.send("PUT", &[], r#"{"items":{"milk":1}}"#).await;
        let first = list.get().await;
        for _ in 0..behind {
            list.send(
                "PUT",
                &[("rejoin-context", &list.get().await.context)],
                r#"{"items":{}}"#,
            )
            .await;
        }
        list.send(
            "PUT",
            &[("rejoin-context", &first.context)],
            r#"{"items":{"jam":1,"milk":1}}"#,
        )
        .await;
        let got = read(&harness.node(0).await, bucket, "k").await;
        let wanted: &[&str] = match bucket {
            "near" => &[r#"{"items":{"jam":1}}"#],
            _ => &[r#"{"items":{"jam":1,"milk":1}}"#, r#"{"items":{}}"#],
        };
        assert_eq!(texts(&got), wanted, "{bucket}");
        assert_eq!(
            resolved(&got.resolved).1.contains("--edits"),
            bucket != "near"
        );
    }
    assert!(
        harness
            .node(0)
            .await
            .counter("merges_without_ancestor")
            .await
            >= 3
    );
    for line in [
        "bucket set near --ttl 1h",
        "bucket create brief --n 1 --resolver shopping-cart --edits=false --ancestors 2 --ttl 1h",
    ] {
        assert!(warnings(&harness, line).await.contains("--edits"), "{line}");
    }
    harness.end().await;
}
