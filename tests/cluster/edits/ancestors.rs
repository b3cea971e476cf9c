//! A bucket with ancestors says when it needs edits instead.

use super::lists::{List, printed, warnings};
use crate::harness::Harness;
use crate::scripts::PATIENT;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn merge_without_the_shared_ancestor_is_reported() {
    let harness = Harness::of(1).await;
    for (bucket, merge_on_put, behind) in [("near", true, 1), ("put", true, 3), ("get", false, 3)] {
        harness.edit(&format!("bucket create {bucket} --n 1 --resolver shopping-cart --ancestors 2 --merge-on-put {merge_on_put} {PATIENT}")).await;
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
        let put = list
            .send(
                "PUT",
                &[("rejoin-context", &first.context)],
                r#"{"items":{"jam":1,"milk":1}}"#,
            )
            .await;
        let got = list.try_get().await;
        let explained = printed(&harness, &format!("explain {bucket} k")).await;
        let is_revived = bucket != "near";
        assert_eq!(got.json()["items"]["milk"] == 1, is_revived);
        let said = [
            put.json()["warnings"].to_string(),
            got.header("rejoin-warning").to_owned(),
            explained[0]["warnings"].to_string(),
        ];
        assert_eq!(
            said.map(|text| text.contains("--edits")),
            [bucket == "put", bucket == "get", is_revived],
            "{bucket}"
        );
    }
    assert_eq!(
        harness
            .node(0)
            .await
            .counter("merges_without_ancestor")
            .await,
        2
    );
    for line in [
        "bucket set near --ttl 1h",
        "bucket create brief --n 1 --resolver shopping-cart --ancestors 2 --ttl 1h",
    ] {
        assert!(warnings(&harness, line).await.contains("--edits"), "{line}");
    }
    harness.end().await;
}
