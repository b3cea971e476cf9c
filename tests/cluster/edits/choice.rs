//! A rule that merges the parts of a value needs a choice about edits, and items that it can tell apart.

use super::lists::{assert_fails, file, push};
use crate::harness::{Harness, putting, texts};
use crate::plugins::scripts::{PATIENT, read};

const LIST: &str = r#"import { record, byId, same } from "rejoin";
export const merge = record({ items: byId("id", same) });"#;
const ASKED: &str = "say whether the bucket merges edits";

#[tokio::test]
async fn rule_that_could_undo_removals_is_bound_only_after_a_choice() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create plain --n 1").await;
    for line in [
        "bucket create b --n 1 --resolver shopping-cart",
        "bucket create b --n 1 --resolver json-merge --ancestors 2",
        "bucket set plain --resolver shopping-cart",
        "plugin activate plain shopping-cart",
    ] {
        assert_fails(&harness, line, ASKED).await;
    }
    assert_fails(
        &harness,
        "plugin activate plain shopping-cart --edits",
        "is fixed",
    )
    .await;
    for line in [
        "bucket create whole --n 1 --resolver shopping-cart --edits=false",
        "bucket create edited --n 1 --resolver shopping-cart --edits",
        "bucket set plain --resolver shopping-cart --edits=false",
        "plugin activate plain json-merge",
    ] {
        harness.edit(line).await;
    }

    let deploy = |more: &str| {
        let table = format!("[whole]\nn = 1\nresolver = 'shopping-cart'\n{more}");
        format!("deploy --check {}", file(&harness, "buckets.toml", &table))
    };
    assert_fails(&harness, &deploy(""), "`edits = false` in a file").await;
    harness.edit(&deploy("edits = false")).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn item_with_a_blank_id_is_refused_with_and_without_edits() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    push(&harness, "list.js", LIST).await;
    assert_fails(&harness, "bucket create b --n 1 --resolver list", ASKED).await;
    for edits in ["true", "false"] {
        let create =
            format!("bucket create {edits} --n 1 --resolver list --edits={edits} {PATIENT}");
        harness.edit(&create).await;
        let list = |id: &str| format!(r#"{{"items":[{{"id":{id}}}]}}"#);
        for id in ["null", r#""""#, "[]", "{}"] {
            let refusal = node
                .try_put(putting(edits, "k", &list(id)))
                .await
                .unwrap_err();
            assert!(
                refusal
                    .message()
                    .contains("/items has a null or empty `id`"),
                "{refusal}"
            );
        }
        node.try_put(putting(edits, "k", &list("0"))).await.unwrap();
        assert_eq!(texts(&read(&node, edits, "k").await), [list("0")]);
    }
    harness.end().await;
}
