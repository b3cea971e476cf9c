//! Commands and clients that contact each member, when all members advertise the address of one.

use crate::harness::{Harness, Node, WAIT_MAX, texts};
use rejoin_client::{Client, Error, WatchEvent};
use rejoin_server::config::StorageEngine;
use rejoin_testkit::proxy::Link;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;

const KEYS: usize = 24;

/// Nodes behind a load balancer that always picks n1, with the bucket `notes` of three replicas.
async fn balanced(nodes: usize) -> (Harness, Node, Link) {
    let mut balancer = Link::open().await.expect("a port");
    let address = balancer.address().to_string();
    let settings = [("REJOIN_ADVERTISE_CLIENT", address.as_str())];
    let harness = Harness::with_settings(StorageEngine::Sled, nodes, 0, &settings).await;
    balancer.lead_to(address_of(&harness, 0).parse().expect("an address"));
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    (harness, node, balancer)
}

fn address_of(harness: &Harness, index: usize) -> String {
    harness.cluster.url(index).replace("http://", "")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_backup_reads_each_member_or_fails() {
    let (harness, node, balancer) = balanced(4).await;
    for key in 0..KEYS {
        node.put("notes", &key.to_string(), "value").await;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("all.backup");
    let create = format!("backup create --out {}", file.display());
    let error = harness.run(0, &create).await.expect_err("one address");
    assert!(error.contains("have the same address"), "{error}");

    // n4 keeps the balancer's address, which is now distinct and still wrong.
    let direct = |index| format!("--address n{}={}", index + 1, address_of(&harness, index));
    let create = format!("{create} {} {} {}", direct(0), direct(1), direct(2));
    let error = harness.run(0, &create).await.expect_err("a wrong address");
    assert!(error.contains("the address of n4 leads to n1"), "{error}");
    assert!(!file.exists());

    let made = harness.run(0, &format!("{create} {}", direct(3))).await;
    made.expect("a backup");
    harness.end().await;
    drop(balancer);

    let harness = Harness::of(3).await;
    let restore = format!("backup restore {}", file.display());
    harness.run(0, &restore).await.expect("it is restored");
    let node = harness.node(0).await;
    for key in 0..KEYS {
        assert_eq!(texts(&node.get("notes", &key.to_string()).await), ["value"]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_watch_that_would_miss_keys_is_refused() {
    let (harness, _, _balancer) = balanced(4).await;
    let client = Client::connect([harness.cluster.url(0)]).await;
    let watch = client.expect("a client").watch("notes").await;
    assert!(
        matches!(&watch, Err(Error::Refused { reason, .. }) if reason == "WRONG_NODE"),
        "{:?}",
        watch.err()
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_watch_commands_fail_if_they_would_miss_keys() {
    let (harness, _, _balancer) = balanced(4).await;
    for command in ["watch notes --limit 0", "inbox watch notes --limit 0"] {
        let error = harness.run(0, command).await.expect_err(command);
        assert!(error.contains("lead to other nodes"), "{error}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_watch_through_one_address_works_if_that_node_has_every_key() {
    let (harness, node, _balancer) = balanced(3).await;
    let client = Client::connect([harness.cluster.url(0)]).await;
    let watch = client.expect("a client").watch("notes").await;
    let mut watch = watch.expect("n1 has a replica of every key");
    let mut missing = BTreeSet::new();
    for key in 0..KEYS {
        node.put("notes", &key.to_string(), "value").await;
        missing.insert(key.to_string().into_bytes());
    }
    while !missing.is_empty() {
        let event = tokio::time::timeout(WAIT_MAX, watch.next()).await;
        if let WatchEvent::Changed { key, .. } = event.expect("in time").expect("an event") {
            missing.remove(&key[..]);
        }
    }
    let inbox = harness.run(0, "inbox watch notes --limit 0").await;
    inbox.expect("n1 has a replica of every key");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn top_and_bench_do_not_take_one_node_for_another() {
    let (harness, _, _balancer) = balanced(3).await;
    let top = harness.run(0, "top --interval 500ms").await;
    let top = top.expect("it succeeds").remove(0).to_string();
    assert!(top.contains("the address of n2 leads to n1"), "{top}");

    // The bucket exists, so the benchmark ends before it measures anything.
    let bench = harness.command(0, "bench --bucket notes").output().await;
    let errors = String::from_utf8_lossy(&bench.expect("it runs").stderr).into_owned();
    assert!(errors.contains("the address of n3 leads to n1"), "{errors}");
    harness.end().await;
}
