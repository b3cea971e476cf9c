//! In a large cluster idle connections are closed, and a closed connection means neither down nor attested.

use crate::harness::{Harness, Node, texts, until};
use crate::membership::names::second;
use crate::node::metrics::{ask, sample, samples};
use futures_util::future::join_all;
use rejoin_server::config::StorageEngine;
use rejoin_testkit::local::LocalCluster;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};

const KEYS: usize = 5;
/// Enough that most pairs of members are not neighbours.
pub const MEMBERS: usize = 24;
/// With these, no background work dials anybody.
pub const QUIET_SETTINGS: [(&str, &str); 5] = [
    ("REJOIN_ANTI_ENTROPY_INTERVAL", "0s"),
    ("REJOIN_REAP_INTERVAL", "0s"),
    ("REJOIN_PARTITIONS", "64"),
    ("REJOIN_PROBE", "1s"),
    ("REJOIN_FALLBACK_AFTER", "8s"),
];
/// Large clusters take turns, to leave CPU for other tests.
pub static TURN: Mutex<()> = Mutex::const_new(());

/// A quiet cluster with the bucket `notes`.
pub async fn at_rest(members: usize) -> (MutexGuard<'static, ()>, Harness) {
    let turn = TURN.lock().await;
    let harness = Harness::with_settings(StorageEngine::Sled, members, 1, &QUIET_SETTINGS).await;
    harness.edit("bucket create notes").await;
    most_links_rest(&harness.cluster, members).await;
    (turn, harness)
}

pub async fn most_links_rest(cluster: &LocalCluster, members: usize) {
    for place in 0..members {
        let address = cluster.metrics(place).expect("it has the listener");
        until("most links rest", async || {
            let page = ask(address, "GET", "/metrics").await;
            samples(&page)["rejoin_peer_links_open"] < members as f64 / 2.0
        })
        .await;
    }
}

async fn counts_up(harness: &Harness, place: usize, members: usize) {
    until(
        &format!("node {place} counts {members} members as up"),
        async || sample(harness, place, "rejoin_members_up").await == members as f64,
    )
    .await;
}

async fn total(nodes: &[Node], counter: &str) -> u64 {
    join_all(nodes.iter().map(|node| node.counter(counter)))
        .await
        .into_iter()
        .sum()
}

#[tokio::test]
#[ignore = "long"]
async fn resting_members_are_up_and_take_requests_plugins_and_a_newcomer() {
    let (_turn, mut harness) = at_rest(MEMBERS).await;
    let nodes = harness.nodes().await;
    assert_eq!(sample(&harness, 0, "rejoin_members_down").await, 0.0);
    let listed = nodes[0].members().await.nodes;
    assert!(
        listed
            .iter()
            .all(|node| node.is_connected && node.process != 0)
    );
    for (number, node) in nodes.iter().enumerate() {
        node.put("notes", &number.to_string(), "value").await;
        let found = nodes[0].get("notes", &number.to_string()).await;
        assert_eq!(texts(&found), ["value"]);
    }
    // A binding is refused unless every member has run the plugin.
    let plugin = nodes[1].push_file("max.wasm").await;
    nodes[2].create_resolved("scores", &plugin).await;
    harness.restart(MEMBERS).await;
    nodes[0].settles_with(MEMBERS + 1).await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn failures_and_a_second_process_are_noticed_behind_resting_links() {
    let (_turn, mut harness) = at_rest(MEMBERS).await;
    let last = MEMBERS - 1;
    let folder = tempfile::tempdir().expect("a folder");
    // The second process does not get the variables of the others.
    let file = harness.cluster.config_file(last);
    let config = std::fs::read_to_string(&file).expect("reads");
    assert!(config.contains("partitions = 256"), "{config}");
    std::fs::write(file, config.replace("partitions = 256", "partitions = 64")).expect("writes");
    let (mut rival, _) = second(&harness, last, &folder, &[]);
    for place in 0..last {
        harness.logs(place, "refused a second process").await;
    }
    rival.kill().await.expect("it ends");

    most_links_rest(&harness.cluster, MEMBERS).await;
    harness.pause(last).await;
    for place in 0..last {
        counts_up(&harness, place, MEMBERS - 1).await;
    }
    harness.cluster.resume(last);
    harness.all_connected().await;

    // No gossip tells a node that it is cut off.
    most_links_rest(&harness.cluster, MEMBERS).await;
    (0..last).for_each(|place| harness.cluster.pause(place));
    counts_up(&harness, last, 1).await;
    let probes = harness.cluster.metrics(last).expect("it has the listener");
    assert_eq!(ask(probes, "GET", "/readyz").await.status, 503);
    harness.node(last).await.reaches(0).await;
    (0..last).for_each(|place| harness.cluster.resume(place));
    harness.all_connected().await;

    // Too quick for a suspicion to spread: the new process meets nodes that keep the name for the old one.
    most_links_rest(&harness.cluster, MEMBERS).await;
    harness.kill(0).await;
    harness.restart(0).await;
    harness.all_connected().await;
    assert!(!harness.log(0).contains("node n1 runs already"));
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn tombstones_of_48_members_go_only_when_every_member_has_attested() {
    const ALL: usize = 48;
    let (_turn, harness) = at_rest(ALL).await;
    // The keys of one collection have the same owners, and share one proof.
    harness
        .edit("bucket create feed --collection-separator /")
        .await;
    let keys: Vec<String> = (0..KEYS).map(|number| format!("anna/{number}")).collect();
    let list = harness
        .node(0)
        .await
        .preference("feed", &keys[0])
        .await
        .nodes;
    let place_of = |name: &String| harness.cluster.names().position(|other| other == name);
    let places: Vec<usize> = list[..3].iter().filter_map(place_of).collect();
    let owners = join_all(places.iter().map(|place| harness.node(*place))).await;
    let collector = &owners[0];
    for key in &keys {
        let stored = collector.put("feed", key, "value").await;
        collector.delete("feed", key, &stored.context).await;
    }
    let scan = async || {
        harness
            .run(places[0], "cluster reap --now")
            .await
            .expect("it scans")
    };

    // This member holds none of the keys, and is needed all the same.
    let absent = (0..ALL)
        .rfind(|place| !places.contains(place))
        .expect("most are no owners");
    harness.pause(absent).await;
    scan().await;
    until("the proof fails", async || {
        collector.counter("reaps_refused").await == KEYS as u64
    })
    .await;
    assert_eq!(total(&owners, "tombstones_reaped").await, 0);

    harness.cluster.resume(absent);
    collector.reaches(ALL - 1).await;
    let before = collector.counter("tombstone_proof_requests").await;
    let (mut refused, mut proofs) = (0, 0);
    until("all copies of the tombstones are removed", async || {
        let refused_now = collector.counter("reaps_refused").await;
        if std::mem::replace(&mut refused, refused_now) < refused_now {
            proofs += 1;
            scan().await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await; // A status calls the node's peers.
        total(&owners, "tombstones_reaped").await == 3 * KEYS as u64
    })
    .await;
    // Two rounds with all members; then the two other owners attest the keys, and remove them.
    let per_proof = 2 * (ALL as u64 - 1) + 2 * 2;
    let requests = collector.counter("tombstone_proof_requests").await - before;
    assert!(
        (per_proof..=per_proof * proofs).contains(&requests),
        "{requests}"
    );
    for owner in &owners {
        for key in &keys {
            assert_eq!(owner.record("feed", key).await.actors, 0);
        }
    }
    harness.end().await;
}
