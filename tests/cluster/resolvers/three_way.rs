//! What a resolver gets besides the siblings as they were written: their common ancestor, and their upgraded form.

use crate::harness::{Harness, converged, getting, putting, texts};
use crate::support::shared;
use rejoin_wire::proto::v1 as proto;

fn cart(items: &str) -> String {
    let items: Vec<String> = items
        .split_whitespace()
        .map(|item| format!("\"{item}\":1"))
        .collect();
    format!(r#"{{"items":{{{}}}}}"#, items.join(","))
}

#[tokio::test]
async fn an_item_removed_on_one_side_of_a_cut_stays_removed_only_with_ancestors() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    for plugin in ["shopping-cart.wasm", "json-merge.wasm"] {
        nodes[0].push_file(plugin).await;
    }
    let buckets = [
        ("merging", "shopping-cart --ancestors 2", "bread eggs tea"),
        (
            "viewing",
            "shopping-cart --ancestors 2 --merge-on-put false",
            "bread eggs tea",
        ),
        ("json", "json-merge --ancestors 2", "bread eggs tea"),
        ("plain", "shopping-cart", "bread eggs milk tea"),
    ];
    let mut bases = Vec::new();
    for (bucket, settings, _) in buckets {
        harness
            .edit(&format!(
                "bucket create {bucket} --w 1 --resolver-limit wall=2s --edits=false --resolver {settings}"
            ))
            .await;
        bases.push(nodes[0].put(bucket, "k", &cart("bread milk")).await.context);
    }
    harness.cluster.isolate(2);
    // A node that has not noticed the cut would later seem to be connected again.
    for (node, peers) in nodes.iter().zip([1, 1, 0]) {
        node.reaches(peers).await;
    }
    for ((bucket, ..), base) in buckets.iter().zip(bases) {
        let put = async |at: usize, items, context| {
            nodes[at]
                .try_put(proto::PutRequest {
                    context,
                    ..putting(bucket, "k", &cart(items))
                })
                .await
                .unwrap()
                .context
        };
        let removed = put(0, "bread", base.clone()).await;
        put(0, "bread tea", removed).await;
        put(2, "bread eggs milk", base).await;
    }
    harness.cluster.rejoin(2);
    harness.all_connected().await;
    for (bucket, _, expected) in buckets {
        for node in &nodes {
            assert_eq!(
                texts(&node.get(bucket, "k").await),
                [cart(expected)],
                "{bucket}"
            );
        }
        converged(&nodes, bucket, "k").await;
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_writer_who_does_not_read_between_removing_and_adding_keeps_the_item() {
    let harness = Harness::of(2).await;
    let nodes = harness.nodes().await;
    nodes[0].push_file("shopping-cart.wasm").await;
    harness
        .edit(
            "bucket create b --n 1 --resolver shopping-cart --edits=false --ancestors 4 --resolver-limit wall=2s",
        )
        .await;
    // One of the nodes forwards.
    for node in &nodes {
        let put = async |items, context| {
            node.try_put(proto::PutRequest {
                context,
                ..putting("b", "k", &cart(items))
            })
            .await
            .unwrap()
        };
        let base = put(
            "milk",
            node.try_get(getting("b", "k")).await.unwrap().context,
        )
        .await
        .context;
        put("eggs milk", base.clone()).await;
        let removed = put("", base.clone()).await;
        assert_eq!(removed.merged.unwrap().value, cart("eggs"));
        assert_eq!(
            put("milk tea", base).await.merged.unwrap().value,
            cart("eggs tea")
        );
        assert_eq!(put("milk", removed.context).await.merged, None);
        let found = node.try_get(getting("b", "k")).await.unwrap();
        assert_eq!(texts(&found), [cart("eggs tea"), cart("milk")]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn such_a_writer_keeps_the_item_also_after_changing_to_another_coordinator() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    nodes[0].push_file("shopping-cart.wasm").await;
    harness
        .edit("bucket create b --resolver shopping-cart --edits=false --ancestors 4 --merge-on-put false --resolver-limit wall=2s")
        .await;
    let mut context = nodes[0].put("b", "k", &cart("milk")).await.context;
    nodes[0]
        .put_after("b", "k", &cart("eggs milk"), &context)
        .await;
    for (at, items) in [(0, ""), (1, "milk"), (1, "milk tea")] {
        context = nodes[at]
            .put_after("b", "k", &cart(items), &context)
            .await
            .context;
    }
    let siblings = texts(&nodes[2].get("b", "k").await);
    for kept in ["eggs milk", "milk tea"] {
        assert!(siblings.contains(&cart(kept)), "{siblings:?}");
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn siblings_of_two_formats_merge_into_the_newer_one() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.push_file("../corpus/bin/upgraded-tags.wasm").await;
    for (bucket, siblings) in [("true", 1), ("false", 2)] {
        harness
            .edit(&format!(
                "bucket create {bucket} --resolver upgraded-tags --merge-on-put {bucket} --resolver-limit wall=2s"
            ))
            .await;
        node.put(bucket, "k", "v1:pear,apple").await;
        assert_eq!(node.put(bucket, "k", "v2:plum").await.siblings, siblings);
        assert_eq!(texts(&node.get(bucket, "k").await), ["v2:apple;pear;plum"]);
    }
    harness.end().await;
}
