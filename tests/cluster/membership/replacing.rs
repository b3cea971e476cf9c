//! A member that stays away is replaced by a node that waits, if the policy says so; one that comes back is not.

use crate::commands::command_line::{Shell, exit};
use crate::harness::{Harness, Node, WAIT_MAX, getting, putting, rejoin_binary, until};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::Value;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;
use tokio::time::timeout;

/// The shortest that a policy may say.
const WINDOW: Duration = Duration::from_secs(5);
/// Long enough for a busy machine to miss a node and start it again.
const LONG_WINDOW: Duration = Duration::from_secs(30);
const KEYS: usize = 40;

/// Four members, a node that waits, and a policy that replaces; no node joins by itself.
async fn with_a_node_in_waiting(window: Duration) -> Harness {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 4, 1).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    let policy = proto::SetPolicyRequest {
        auto_join: Some(false),
        replace_after_ms: Some(window.as_millis() as u64),
        paused: None,
    };
    node.set_policy(policy).await;
    harness.all_agree().await;
    harness.restart(4).await;
    let waits = proto::Role::WantsToJoin;
    for place in 0..4 {
        let node = harness.node(place).await;
        until("the spare is heard of", async || {
            role(&node.members().await, "n5") == Some(waits)
        })
        .await;
    }
    for number in 0..KEYS {
        node.try_put(putting("notes", &format!("key-{number}"), "value"))
            .await
            .expect("the put");
    }
    harness
}

fn role(members: &proto::MembersResponse, name: &str) -> Option<proto::Role> {
    let found = members.nodes.iter().find(|node| node.node == name);
    found.map(|node| node.role())
}

fn observers(members: &proto::MembersResponse, name: &str) -> usize {
    let found = members.nodes.iter().find(|node| node.node == name);
    found.map_or(0, |node| node.suspected_by.len())
}

/// What `rejoin cluster` prints about a node.
async fn shown(harness: &Harness, place: usize, what: &str) -> serde_json::Value {
    let output = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(place), "--json"])
        .args(["cluster", what])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, output).await.expect("it ends");
    let output = output.expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    serde_json::from_slice(&output.stdout).expect("one line of JSON")
}

#[tokio::test]
#[ignore = "long"]
async fn a_member_killed_for_good_is_replaced_after_the_window_and_not_before() {
    let mut harness = with_a_node_in_waiting(WINDOW).await;
    let node = harness.node(0).await;
    let before = node.members().await.version;
    let killed_at = Instant::now();
    harness.kill(3).await;
    until("the dead member is replaced", async || {
        let is_replaced = node.members().await.version > before;
        assert!(
            !is_replaced || killed_at.elapsed() >= WINDOW,
            "replaced after {:?}",
            killed_at.elapsed()
        );
        is_replaced
    })
    .await;
    node.settles_with(4).await;
    let members = node.members().await;
    assert_eq!(role(&members, "n4"), Some(proto::Role::Past));
    assert_eq!(role(&members, "n5"), Some(proto::Role::Member));
    let what: Vec<&str> = members
        .log
        .iter()
        .map(|entry| entry.what.as_str())
        .collect();
    assert_eq!(what, ["replace n4 by n5"]);
    for number in 0..KEYS {
        let key = format!("key-{number}");
        let found = node.try_get(getting("notes", &key)).await.expect("the get");
        assert_eq!(found.values.len(), 1, "{key}");
        copies_are_whole(&harness, &node, &key).await;
    }
}

/// The key is on each of its primaries, the newcomer among them.
async fn copies_are_whole(harness: &Harness, node: &Node, key: &str) {
    let list = node.preference("notes", key).await.nodes;
    for owner in &list[..3] {
        let place = harness.cluster.names().position(|name| name == owner);
        let owner = harness.node(place.expect("a node")).await;
        until("every primary holds the key", async || {
            !owner.record("notes", key).await.siblings.is_empty()
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_member_that_is_back_within_the_window_is_not_replaced() {
    let mut harness = with_a_node_in_waiting(LONG_WINDOW).await;
    let node = harness.node(0).await;
    let before = node.members().await.version;
    harness.kill(3).await;
    until("several miss it", async || {
        observers(&node.members().await, "n4") >= 2
    })
    .await;
    let shown = shown(&harness, 0, "members").await;
    let nodes = shown["nodes"].as_array().expect("a list");
    let missed = nodes.iter().find(|node| node["node"] == "n4");
    let first = &missed.expect("it is listed")["suspected_by"][0];
    assert!(first["missed_ms"].as_u64() > Some(0), "{shown}");
    harness.restart(3).await;
    until("nobody misses it any more", async || {
        observers(&node.members().await, "n4") == 0
    })
    .await;
    let back_at = Instant::now();
    until("the window has passed", async || {
        assert_eq!(node.members().await.version, before, "nothing is changed");
        back_at.elapsed() > LONG_WINDOW
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn hints_are_listed_by_home_until_it_has_them() {
    let mut harness = Harness::of(4).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    assert_eq!(
        shown(&harness, 0, "hints").await["homes"],
        serde_json::json!([])
    );
    harness.kill(3).await;
    // A put that is forwarded to a dead node has an unknown outcome.
    node.reaches(2).await;
    let mut kept = serde_json::Value::Null;
    let mut number = 0;
    until("n1 keeps something for n4", async || {
        number += 1;
        let put = putting("notes", &format!("key-{number}"), "value");
        node.try_put(put).await.expect("the put");
        // A slow node may have hints too.
        let hints = shown(&harness, 0, "hints").await;
        let homes = hints["homes"].as_array().expect("a list");
        let found = homes.iter().find(|home| home["home"] == "n4");
        kept = found.cloned().unwrap_or_default();
        !kept.is_null()
    })
    .await;
    assert_eq!(kept["home"], "n4");
    assert!(kept["count"].as_u64() >= Some(1), "{kept}");
    assert!(kept["bytes"].as_u64() > Some(0), "{kept}");
    harness.restart(3).await;
    until("n4 has what it missed", async || {
        let homes = shown(&harness, 0, "hints").await["homes"].clone();
        homes == serde_json::json!([])
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn transfers_are_listed_while_partitions_move() {
    let harness = Harness::of(4).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    let paused = |paused| proto::SetPolicyRequest {
        paused: Some(paused),
        ..proto::SetPolicyRequest::default()
    };
    node.set_policy(paused(true)).await;
    harness.all_agree().await;
    let leave = proto::change_request::Wish::Leave("n4".to_owned());
    node.change(leave, true).await;
    until("n4 knows what it has to give away", async || {
        let listed = shown(&harness, 3, "transfers").await["transfers"].clone();
        let mut listed = listed.as_array().expect("a list").iter();
        listed.any(|one| one["stage"] == "copying" && one["comparisons_left"].as_u64() > Some(0))
    })
    .await;
    node.set_policy(paused(false)).await;
    node.settles_with(3).await;
    until("nothing is left to move", async || {
        shown(&harness, 0, "transfers").await["transfers"] == serde_json::json!([])
    })
    .await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_is_joining_takes_the_place_of_a_dead_member_that_the_join_waits_for() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    for number in 0..KEYS {
        node.put("notes", &format!("key-{number}"), "value").await;
    }
    harness.kill(2).await;
    harness.restart(3).await; // As the first answer to `replace n3 n4` says.
    let shell = Shell {
        url: harness.cluster.url(0),
    };
    until("n4 joins, and only n3 is waited for", async || {
        let members = shell.line(&["cluster", "members"]).await;
        let nodes = members["nodes"].as_array().expect("a list");
        let awaited = nodes.iter().filter(|node| node["partitions_awaited"] != 0);
        let awaited: Vec<&Value> = awaited.map(|node| &node["node"]).collect();
        awaited == ["n3"]
    })
    .await;
    let told = shell.text(&["cluster", "members"]).await;
    let advice = "rejoin cluster replace n3 n4";
    assert!(
        told.contains("they wait for n3") && told.contains(advice),
        "{told}"
    );
    let replace = ["cluster", "replace", "n3", "n4"];
    let plan = shell.line(&replace).await["plan"].to_string();
    let commit = ["--commit", &plan, "--wait"];
    shell.line(&[&replace[..], &commit].concat()).await;
    let members = node.members().await;
    assert_eq!(members.partitions_moving, 0);
    assert_eq!(role(&members, "n3"), Some(proto::Role::Past));
    assert_eq!(role(&members, "n4"), Some(proto::Role::Member));
    for number in 0..KEYS {
        copies_are_whole(&harness, &node, &format!("key-{number}")).await;
    }
    // Who was given up is heard for nothing, whatever it held.
    harness.restart(2).await;
    let back = harness.node(2).await;
    until("n3 hears that it was replaced", async || {
        back.status().await.departed.contains("replace n3 by n4")
    })
    .await;
    // A member that has been one for longer takes nobody's place, and the error says what to do instead.
    let refused = shell
        .error(exit::REFUSED, &["cluster", "replace", "n2", "n4"])
        .await;
    assert!(refused.contains("rejoin cluster remove n2"), "{refused}");
}
