//! The conflict inbox, through the command line: list, watch, claim and resolve.

use crate::harness::{Harness, WAIT_MAX, texts};
use crate::support::shared::{self, SharedCluster};
use serde_json::Value;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Under `anna` and `bert` are values that the resolver keeps; those under `cart` it merges.
async fn with_conflicts() -> SharedCluster {
    let harness = shared::cluster().await;
    let node = harness.node(0).await;
    node.push_file("shopping-cart.wasm").await;
    node.create("b", Default::default()).await;
    node.remove("b").await;
    harness
        .edit("bucket create b --resolver shopping-cart --edits=false --merge-on-put false --resolver-limit wall=2s")
        .await;
    for (key, values) in [
        ("anna", ["pear", "plum"]),
        ("bert", ["fig", "kiwi"]),
        ("cart", [r#"{"items":{}}"#, r#"{"items":{"a":1}}"#]),
    ] {
        for value in values {
            node.put("b", key, value).await;
        }
    }
    node.put("b", "single", "pear").await;
    harness
}

async fn list(harness: &Harness, at: usize) -> Vec<Value> {
    let mut conflicts = harness.run(at, "inbox list b").await.unwrap();
    conflicts.sort_by_key(|conflict| conflict["key"].to_string());
    conflicts
}

#[tokio::test]
async fn the_inbox_lists_exactly_the_unresolved_keys_until_a_put_or_another_resolver_ends_them() {
    let harness = with_conflicts().await;
    let conflicts = list(&harness, 1).await;
    assert_eq!(
        Vec::from_iter(conflicts.iter().map(|conflict| &conflict["key"])),
        ["anna", "bert"]
    );
    assert!(
        conflicts[0]["reason"]
            .as_str()
            .unwrap()
            .contains("not a cart")
    );
    assert!(list(&harness, 1).await[0]["age_ms"].as_u64() > conflicts[0]["age_ms"].as_u64());
    assert!(
        harness
            .run(1, "inbox list b --older-than 1h")
            .await
            .unwrap()
            .is_empty()
    );
    harness
        .run(
            2,
            &format!(
                "put b anna both --context {}",
                conflicts[0]["context"].as_str().unwrap()
            ),
        )
        .await
        .unwrap();

    let node = harness.node(0).await;
    node.push_file("../corpus/bin/union-of-lines.wasm").await;
    let kept = harness
        .run(0, "inbox resolve b bert --plugin shopping-cart")
        .await
        .unwrap_err();
    assert!(kept.contains("keeps the siblings too"), "{kept}");
    let tried = harness
        .run(0, "inbox resolve b bert --plugin union-of-lines --dry-run")
        .await
        .unwrap();
    assert_eq!(list(&harness, 2).await.len(), 1);
    harness
        .run(0, "inbox resolve b bert --plugin union-of-lines")
        .await
        .unwrap();
    let stored = texts(&node.get("b", "bert").await).concat();
    assert_eq!(
        (stored.trim_end(), &tried[0]["value"]["value"]),
        ("fig\nkiwi", &Value::from(&*stored))
    );
    assert!(list(&harness, 2).await.is_empty());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn of_three_workers_at_three_nodes_one_gets_the_claim() {
    let harness = with_conflicts().await;
    let claim = async |at: usize, ms: u64| {
        harness
            .run(
                at,
                &format!("inbox claim b anna --owner w{at} --lease {ms}ms"),
            )
            .await
    };
    let claims = futures_util::future::join_all((0..3).map(|at| claim(at, 3_600_000))).await;
    assert_eq!(claims.iter().flatten().count(), 1, "{claims:?}");
    let winner = claims.iter().position(Result::is_ok).unwrap();
    let loser = (winner + 1) % 3;
    assert_eq!(
        list(&harness, loser).await[0]["claim"]["owner"],
        format!("w{winner}")
    );
    assert!(claim(loser, 0).await.unwrap_err().contains("has claimed"));
    claim(winner, 0).await.unwrap();
    claim(loser, 3_600_000).await.unwrap();

    harness
        .run(0, "put b anna both --replace --w 3")
        .await
        .unwrap();
    assert!(
        claim(winner, 1)
            .await
            .unwrap_err()
            .contains("no unresolved siblings")
    );
    harness.run(0, "put b anna again --w 3").await.unwrap();
    assert_eq!(
        list(&harness, 0).await[0]["claim"],
        Value::Null,
        "a new conflict is unclaimed"
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_watcher_is_told_of_a_conflict_and_of_its_end() {
    let harness = with_conflicts().await;
    let mut watcher = harness
        .command(1, "inbox watch b --limit 2")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut errors = BufReader::new(watcher.stderr.take().unwrap()).lines();
    assert_eq!(
        errors.next_line().await.unwrap().unwrap(),
        "watching the inbox of b"
    );
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines();
    let mut next = async || -> Value {
        serde_json::from_str(
            &tokio::time::timeout(WAIT_MAX, lines.next_line())
                .await
                .unwrap()
                .unwrap()
                .unwrap(),
        )
        .unwrap()
    };
    let node = harness.node(0).await;
    node.put("b", "cart", r#"{"items":{"b":1}}"#).await;
    node.put("b", "single", "plum").await;
    let conflict = next().await;
    assert!(
        conflict["key"] == "single" && conflict["siblings"] == 2,
        "{conflict}"
    );
    harness.run(2, "put b single both --replace").await.unwrap();
    assert_eq!(
        next().await,
        serde_json::json!({ "key": "single", "resolved": true })
    );
    assert!(watcher.wait().await.unwrap().success());
    harness.end().await;
}
