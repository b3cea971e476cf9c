//! Nodes that left for good and come back with their disks: they bring nothing in, whatever was deleted since (laws 9, 13).

use crate::harness::{Harness, Node, WAIT_MAX, rejoin_binary, until};
use bytes::Bytes;
use rejoin_core::limits::TOMBSTONE_HORIZON_MS_MIN;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::timeout;

const KEYS: usize = 20;

fn key(number: usize) -> String {
    format!("key-{number}")
}

/// What a command prints at a node, as JSON.
async fn shown(harness: &Harness, place: usize, arguments: &[&str]) -> serde_json::Value {
    let output = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(place), "--json"])
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, output).await.expect("it ends");
    let output = output.expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {errors}");
    let line = output.stdout.split(|byte| *byte == b'\n').next();
    serde_json::from_slice(line.unwrap_or_default()).unwrap_or_default()
}

async fn records(nodes: &[Node]) -> usize {
    let mut found = 0;
    for node in nodes {
        for number in 0..KEYS {
            found += usize::from(node.record("notes", &key(number)).await.actors > 0);
        }
    }
    found
}

/// Deletes all keys and waits until their tombstones have left the disks of these nodes.
async fn delete_for_good(harness: &Harness, places: &[usize], contexts: &[Bytes]) {
    let mut nodes = Vec::new();
    for place in places {
        nodes.push(harness.node(*place).await);
    }
    for (number, context) in contexts.iter().enumerate() {
        nodes[number % nodes.len()]
            .delete("notes", &key(number), context)
            .await;
    }
    let patience = 3 * WAIT_MAX + Duration::from_millis(TOMBSTONE_HORIZON_MS_MIN);
    let gone = timeout(patience, async {
        while records(&nodes).await > 0 {
            for place in places {
                shown(harness, *place, &["cluster", "reap", "--now"]).await;
            }
        }
    });
    gone.await.expect("all of them go in the end");
}

async fn nothing_is_found(harness: &Harness, places: &[usize]) {
    for place in places {
        let node = harness.node(*place).await;
        for number in 0..KEYS {
            let found = node.get("notes", &key(number)).await;
            assert!(found.values.is_empty(), "{number} at {place}: {found:?}");
        }
    }
}

async fn filled(harness: &Harness) -> Vec<Bytes> {
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let mut contexts = Vec::new();
    for number in 0..KEYS {
        let stored = node.put("notes", &key(number), "value").await;
        contexts.push(stored.context);
    }
    contexts
}

#[tokio::test]
async fn a_replaced_node_that_comes_back_with_its_disk_resurrects_nothing() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 4, 1).await;
    let contexts = filled(&harness).await;
    let node = harness.node(0).await;
    let policy = proto::SetPolicyRequest {
        auto_join: Some(false),
        ..proto::SetPolicyRequest::default()
    };
    node.set_policy(policy).await;
    harness.all_agree().await;
    harness.kill(1).await;
    harness.restart(4).await;
    until("the spare is heard of", async || {
        let members = node.members().await;
        let mut nodes = members.nodes.iter();
        nodes.any(|node| node.node == "n5" && node.role() == proto::Role::WantsToJoin)
    })
    .await;
    let replace = proto::change_request::Wish::Replace(proto::Replacement {
        gone: "n2".to_owned(),
        new: "n5".to_owned(),
    });
    node.change(replace, true).await;
    node.settles_with(4).await;
    let members = [0, 2, 3, 4];
    for place in members {
        harness.node(place).await.settles_with(4).await;
    }
    delete_for_good(&harness, &members, &contexts).await;

    harness.restart(1).await;
    let back = harness.node(1).await;
    until("n2 hears that it has left", async || {
        !back.status().await.departed.is_empty()
    })
    .await;
    let departed = back.status().await.departed;
    assert!(departed.contains("replace n2 by n5"), "{departed}");
    let refused = back
        .try_get(crate::harness::getting("notes", &key(0)))
        .await;
    let refused = refused.expect_err("it serves nothing");
    assert_eq!(crate::harness::error_info(&refused).0, "DEPARTED");
    harness.logs(1, "this node left the cluster by").await;
    until("the members say so", async || {
        let mut told = 0;
        for place in members {
            told += usize::from(harness.log(place).contains("is back with its old data"));
            let seen = harness.node(place).await.members().await;
            let past = seen.nodes.iter().find(|node| node.node == "n2");
            let past = past.expect("it is remembered");
            assert_eq!(past.role(), proto::Role::Past);
            assert!(past.departed.contains("replace n2 by n5"), "{past:?}");
        }
        told > 0
    })
    .await;
    // All owners compare all that they hold, and the one that is back has had time for its sweep.
    for place in members {
        shown(&harness, place, &["cluster", "repair", "--now"]).await;
    }
    assert_eq!(back.counter("strays_handed_over").await, 0);
    nothing_is_found(&harness, &members).await;

    // What it holds is listed, and an operator may merge it.
    let member = harness.cluster.url(0);
    let listed = shown(&harness, 1, &["cluster", "departed", "--member", &member]).await;
    let held = listed["records"].as_u64().expect("a number");
    assert!(held > 0 && held <= KEYS as u64, "{listed}");
    let file = harness.cluster.log_file(1).with_extension("backup");
    let file = file.display().to_string();
    shown(&harness, 1, &["backup", "create", "--out", &file]).await;
    shown(&harness, 0, &["backup", "restore", &file]).await;
    let mut found = 0;
    for number in 0..KEYS {
        found += u64::from(!node.get("notes", &key(number)).await.values.is_empty());
    }
    assert_eq!(found, held);
    let listed = shown(&harness, 1, &["cluster", "departed", "--member", &member]).await;
    assert_eq!(listed["records"], 0, "{listed}");

    // It joins again with an empty data folder, and not with this one.
    let join = proto::change_request::Wish::Join(proto::Nodes {
        nodes: vec!["n2".to_owned()],
    });
    let asked = proto::ChangeRequest {
        wish: Some(join.clone()),
        commit: true,
        ..proto::ChangeRequest::default()
    };
    let asked = node.connection.request(asked);
    let refused = node.connection.cluster().change(asked).await;
    let refused = refused.expect_err("with its old disk");
    assert!(refused.message().contains("empty data folder"), "{refused}");
    harness.kill(1).await;
    std::fs::remove_dir_all(harness.cluster.folder(1)).expect("its folder");
    harness.restart(1).await;
    until("n2 is heard of with another disk", async || {
        let asked = proto::ChangeRequest {
            wish: Some(join.clone()),
            commit: true,
            ..proto::ChangeRequest::default()
        };
        let asked = node.connection.request(asked);
        node.connection.cluster().change(asked).await.is_ok()
    })
    .await;
    node.settles_with(5).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_left_alive_joins_anew_once_it_has_handed_over_everything() {
    let mut harness = Harness::of(4).await;
    filled(&harness).await;
    let node = harness.node(0).await;
    node.change(proto::change_request::Wish::Leave("n4".to_owned()), true)
        .await;
    node.settles_with(3).await;
    until("n4 holds nothing any more", async || {
        let seen = node.members().await;
        let past = seen.nodes.iter().find(|node| node.node == "n4");
        let departed = past.expect("it is remembered").departed.clone();
        departed.contains("leave n4") && !departed.contains("hands over")
    })
    .await;
    until("n4 has ended", async || harness.cluster.has_left(3)).await;
    harness.restart(3).await;
    let leaver = harness.node(3).await;
    assert_eq!(records(std::slice::from_ref(&leaver)).await, 0);
    until("n4 joins anew", async || {
        let asked = proto::ChangeRequest {
            wish: Some(proto::change_request::Wish::Join(proto::Nodes {
                nodes: vec!["n4".to_owned()],
            })),
            commit: true,
            ..proto::ChangeRequest::default()
        };
        let asked = node.connection.request(asked);
        node.connection.cluster().change(asked).await.is_ok()
    })
    .await;
    node.settles_with(4).await;
    leaver.settles_with(4).await;
    for number in 0..KEYS {
        let found = leaver.get("notes", &key(number)).await;
        assert_eq!(found.values.len(), 1, "{number}");
    }
    harness.end().await;
}
