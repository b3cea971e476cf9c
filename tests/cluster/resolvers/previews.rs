//! Merges that are only shown: a put that is previewed, and a bucket's resolver in the client's process.

use crate::harness::{Harness, error_info, getting, plugin_bytes, putting};
use bytes::Bytes;
use futures_util::StreamExt as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rejoin_client::Client;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::verdict::Verdict;
use rejoin_sandbox::local::LocalResolver;
use rejoin_server::config::StorageEngine;
use rejoin_sim::suite;
use rejoin_wire::key_value::decode_key;
use rejoin_wire::proto::v1 as proto;

/// A busy machine must not decide what is merged.
const BUCKET: &str = "--n 1 --ack buffered --resolver shopping-cart --edits=false --ancestors 2 --resolver-limit wall=2s";

/// One in twenty is no cart.
fn cart(rng: &mut StdRng) -> String {
    let item = |name| {
        rng.random_bool(0.6)
            .then(|| format!("\"{name}\":{}", rng.random_range(0..3)))
    };
    let items: Vec<String> = ["tea", "käse", "milk", "チーズ"]
        .into_iter()
        .filter_map(item)
        .collect();
    let field = if rng.random_bool(0.05) {
        "other"
    } else {
        "items"
    };
    format!(r#"{{"{field}":{{{}}}}}"#, items.join(","))
}

#[tokio::test]
#[ignore = "long"]
async fn a_preview_says_what_the_put_then_does_and_stores_nothing() {
    let harness = Harness::of(1).await;
    let (node, rng) = (harness.node(0).await, &mut StdRng::seed_from_u64(1));
    node.push_file("shopping-cart.wasm").await;
    for bucket in ["true", "false"] {
        harness
            .edit(&format!(
                "bucket create {bucket} {BUCKET} --merge-on-put {bucket}"
            ))
            .await;
        let mut contexts = vec![Bytes::new()];
        for _ in 0..150 {
            let missed = rng.random_range(0..contexts.len().min(3));
            let put = proto::PutRequest {
                context: contexts[contexts.len() - 1 - missed].clone(),
                ..putting(bucket, "k", &cart(rng))
            };
            let before = node.record(bucket, "k").await;
            let preview = node
                .connection
                .kv()
                .preview(put.clone())
                .await
                .unwrap()
                .into_inner();
            assert_eq!(node.record(bucket, "k").await, before);
            assert_eq!(preview.is_concurrent, missed > 0);
            assert_eq!(preview.siblings, node.try_put(put).await.unwrap().siblings);
            let read = node.try_get(getting(bucket, "k")).await.unwrap();
            let merged =
                (missed > 0 && read.values.len() == 1).then(|| read.values[0].value.clone());
            assert_eq!(preview.merged.map(|merged| merged.value), merged);
            contexts.push(read.context);
        }
    }
    node.push_file("cart-validator.wasm").await;
    harness
        .edit("bucket set true --validator cart-validator --validator-limit wall=2s")
        .await;
    for put in ["put true k nonsense", "put false k {} --if-absent"] {
        assert_eq!(
            harness
                .run(0, &format!("{put} --dry-run"))
                .await
                .unwrap_err(),
            harness.run(0, put).await.unwrap_err()
        );
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_downloaded_resolver_gives_the_nodes_bytes_and_fuel_on_ten_thousand_random_sets() {
    let harness = Harness::stored_in(StorageEngine::Memory, 1).await;
    let node = harness.node(0).await;
    let digest = node.push_file("shopping-cart.wasm").await;
    harness
        .edit(&format!("bucket create b {BUCKET} --merge-on-put false"))
        .await;
    let client = Client::connect([harness.cluster.url(0)]).await.unwrap();
    let module = client
        .bucket("b")
        .resolver()
        .await
        .unwrap()
        .expect("a resolver");
    assert!(LocalResolver::new(&plugin_bytes("max.wasm"), &module.bucket).is_err());
    let local = LocalResolver::new(&module.bytes, &module.bucket).unwrap();
    let compare = async |seed: u64| {
        let (key, rng) = (seed.to_string(), &mut StdRng::seed_from_u64(seed));
        let base = node
            .try_put(putting("b", &key, &cart(rng)))
            .await
            .unwrap()
            .context;
        let (context, puts) = if seed.is_multiple_of(4) {
            (base, 2)
        } else {
            (Bytes::new(), rng.random_range(1..3))
        };
        for _ in 0..puts {
            node.try_put(proto::PutRequest {
                context: context.clone(),
                ..putting("b", &key, &cart(rng))
            })
            .await
            .unwrap();
        }
        let read = node.try_get(getting("b", &key)).await.unwrap();
        assert_eq!(read.ancestor.is_some(), seed.is_multiple_of(4));
        let values = read
            .siblings
            .into_iter()
            .filter_map(|sibling| sibling.value);
        let siblings = values
            .map(|value| Version::value(value.value, value.written_at_ms))
            .collect();
        let resolved = read.resolved.unwrap();
        match local.resolve(
            decode_key("b", key.into()).unwrap(),
            siblings,
            read.ancestor.as_ref(),
        ) {
            Verdict::One { version, fuel } => assert_eq!(
                (version.bytes(), fuel),
                (Some(&read.values[0].value), resolved.fuel),
                "seed {seed}: {resolved:?}"
            ),
            Verdict::Siblings { reason } => assert_eq!(reason, resolved.reason, "seed {seed}"),
        }
    };
    futures_util::stream::iter(0..suite::size(10_000))
        .for_each_concurrent(8, compare)
        .await;

    harness
        .edit("bucket create other --n 1 --ack buffered")
        .await;
    let foreign = proto::DownloadRequest {
        bucket: "other".to_owned(),
        digest,
        as_component: false,
    };
    assert_eq!(
        error_info(
            &node
                .connection
                .plugins()
                .download(foreign)
                .await
                .unwrap_err()
        )
        .0,
        "NO_SUCH_PLUGIN"
    );
    harness.end().await;
}
