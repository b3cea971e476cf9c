//! Resolvers that go wrong after their upload: a law broken on live siblings, and a node that computes something else.

use crate::harness::{Harness, Node, resolved, texts, until};
use crate::support::written_plugins::{self, chooser, faulty_under, resolver};
use bytes::Bytes;
use rejoin_sandbox::library::digest_of;
use rejoin_server::config::StorageEngine;
use serde_json::Value;
use std::path::PathBuf;

/// Waits until every node knows the incident of the bucket `b`. Returns it with its evidence file.
async fn incident(harness: &Harness, nodes: &[Node]) -> (Value, PathBuf) {
    for node in nodes {
        until("the node knows the incident", async || {
            node.counter("resolver_incidents").await == 1
        })
        .await;
    }
    let incident = harness.run(1, "bucket describe b").await.unwrap()[0]["incident"].take();
    let reporter = harness
        .cluster
        .names()
        .position(|name| incident["node"] == name)
        .expect("a member");
    let file = harness
        .cluster
        .folder(reporter)
        .join(incident["evidence"].as_str().unwrap());
    (incident, file)
}

/// Gives the first node a broken compiler, in effect: its native code for `plugin` becomes that of `other`.
async fn miscompile(harness: &mut Harness, plugin: &Bytes, other: &Bytes) {
    harness.node(0).await.push(other.clone()).await;
    assert!(harness.cluster.stop_node(0).await.unwrap());
    let native = |plugin: &Bytes| {
        let mut files = harness
            .cluster
            .folder(0)
            .join("plugins/native")
            .read_dir()
            .unwrap()
            .map(|entry| entry.unwrap().path());
        files
            .find(|file| {
                file.to_string_lossy()
                    .contains(&digest_of(plugin).to_string())
            })
            .expect("native code")
    };
    let (file, mut sealed) = (native(plugin), std::fs::read(native(other)).unwrap());
    let engine =
        u64::from_str_radix(file.to_str().unwrap().rsplit('.').nth(1).unwrap(), 16).unwrap();
    let seal = digest_of(
        &[
            &digest_of(plugin).0[..],
            &engine.to_le_bytes(),
            &sealed[40..],
        ]
        .concat(),
    );
    sealed[8..40].copy_from_slice(&seal.0);
    std::fs::write(file, sealed).unwrap();
    harness.restart(0).await;
    harness.all_connected().await;
    let node = harness.node(0).await;
    until("its plugins are loaded again", async || {
        node.plugins().await.iter().all(|plugin| plugin.is_ready)
    })
    .await;
}

async fn audited() -> Harness {
    Harness::with_settings(StorageEngine::Sled, 3, 0, &[("REJOIN_AUDIT_ONE_IN", "1")]).await
}

/// Two blind puts. Returns the number of versions that they leave.
async fn conflict(node: &Node, key: &str) -> u32 {
    node.put("b", key, "pear").await;
    node.put("b", key, "apple").await.siblings
}

#[tokio::test]
async fn a_law_broken_on_live_siblings_stops_merging_everywhere_and_the_advice_undoes_it() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    let faulty = faulty_under(b"customer");
    nodes[0].push(faulty.clone()).await;
    harness
        .edit("bucket create b --resolver faulty --merge-on-put true --resolver-limit wall=2s")
        .await;
    assert_eq!(conflict(&nodes[0], "harmless").await, 1);
    until("the key was checked", async || {
        nodes[0].counter("keys_monitored").await > 0
    })
    .await;
    assert_eq!(nodes[0].counter("resolver_incidents").await, 0);

    assert_eq!(conflict(&nodes[0], "customer").await, 1);
    assert_eq!(texts(&nodes[1].get("b", "customer").await), ["apple"]);
    let (incident, evidence) = incident(&harness, &nodes).await;
    assert!(
        !incident.to_string().contains("pear"),
        "values stay out of the catalog"
    );
    for (at, node) in nodes.iter().enumerate() {
        assert_eq!(conflict(node, &format!("later-{at}")).await, 2);
        assert_eq!(
            texts(&node.get("b", &format!("later-{at}")).await),
            ["apple", "pear"]
        );
    }
    let refused = harness
        .run(2, "bucket set b --merge-on-put true")
        .await
        .unwrap_err();
    assert!(refused.contains("live siblings"), "{refused}");
    std::fs::write(evidence.with_file_name("faulty.wasm"), faulty).unwrap();
    let replayed = harness
        .run(0, &format!("plugin replay {}", evidence.display()))
        .await
        .unwrap_err();
    assert!(replayed.contains("not commutative"), "{replayed}");

    nodes[0].push(chooser("fixed", "1.0.0", false)).await;
    for command in incident["message"]
        .as_str()
        .unwrap()
        .split('`')
        .filter_map(|part| part.strip_prefix("rejoin "))
    {
        harness
            .edit(&command.replace("FIXED_PLUGIN", "fixed"))
            .await;
    }
    assert_eq!(texts(&nodes[1].get("b", "customer").await), ["pear"]);
    assert_eq!(conflict(&nodes[2], "again").await, 1);
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_merges_other_bytes_quarantines_the_plugin_and_a_backup_shows_the_merge() {
    let mut harness = audited().await;
    let (greatest, node) = (chooser("greatest", "1.0.0", false), harness.node(0).await);
    node.push(greatest.clone()).await;
    harness
        .edit("bucket create b --resolver greatest --resolver-limit wall=2s")
        .await;
    conflict(&node, "sound").await;
    until("the merge was audited", async || {
        node.counter("merges_audited").await > 0
    })
    .await;
    let folder = tempfile::tempdir().unwrap();
    let verify = async |harness: &Harness, name: &str| {
        let file = folder.path().join(name);
        harness
            .run(
                0,
                &format!("backup create --bucket b --out {}", file.display()),
            )
            .await
            .unwrap();
        harness
            .run(0, &format!("backup verify {}", file.display()))
            .await
    };
    assert_eq!(
        verify(&harness, "before").await.unwrap()[0]["merges_repeated"]["equal"],
        1
    );
    assert_eq!(node.counter("resolver_incidents").await, 0);

    miscompile(&mut harness, &greatest, &chooser("least", "1.0.0", true)).await;
    let nodes = harness.nodes().await;
    assert_eq!(conflict(&nodes[0], "wrong").await, 1);
    let (_, evidence) = incident(&harness, &nodes).await;
    assert_eq!(conflict(&nodes[1], "kept").await, 2);
    for node in &nodes {
        assert!(
            resolved(&node.get("b", "kept").await.resolved)
                .1
                .contains("quarantined")
        );
    }
    let plugin = folder.path().join("greatest.wasm");
    std::fs::write(&plugin, greatest).unwrap();
    let arbiter = format!(
        "plugin test {} --fixtures {}",
        plugin.display(),
        evidence.parent().unwrap().display()
    );
    assert!(
        harness
            .run(0, &arbiter)
            .await
            .unwrap_err()
            .contains("P053 1 of 1 fixtures")
    );
    let complaint = verify(&harness, "after").await.unwrap_err();
    assert!(
        complaint.contains("wrong: the merge") && !complaint.contains("sound"),
        "{complaint}"
    );

    // Nothing is lost: the inputs of the wrong merge are retained.
    nodes[0].push(chooser("greatest", "1.0.1", false)).await;
    harness.edit("plugin activate b greatest").await;
    harness.edit("plugin unmerge b").await;
    assert_eq!(texts(&nodes[2].get("b", "wrong").await), ["pear"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn other_fuel_alone_is_a_mismatch_and_an_operator_lifts_the_quarantine() {
    let mut harness = audited().await;
    let plain = resolver("plain", written_plugins::KEEP);
    harness.node(0).await.push(plain.clone()).await;
    harness
        .edit("bucket create b --resolver plain --resolver-limit wall=2s")
        .await;
    miscompile(
        &mut harness,
        &plain,
        &resolver(
            "wasteful",
            &format!("(drop (i32.const 1)) {}", written_plugins::KEEP),
        ),
    )
    .await;
    let nodes = harness.nodes().await;
    conflict(&nodes[0], "k").await;
    let before = nodes[0].get("b", "k").await.resolved;
    assert_eq!(incident(&harness, &nodes).await.0["is_quarantine"], true);
    assert_ne!(nodes[1].get("b", "k").await.resolved, before);
    harness.edit("plugin release plain").await;
    assert_eq!(nodes[1].get("b", "k").await.resolved, before);
    harness.end().await;
}
