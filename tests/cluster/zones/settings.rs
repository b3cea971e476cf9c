//! How nodes get their zones, and which zone settings a cluster refuses.

use crate::harness::{Harness, rejoin_binary};
use crate::node::metrics::sample;
use rejoin_server::config::StorageEngine;

async fn assert_refused(harness: &Harness, line: &str, hint: &str) {
    let error = harness.run(0, line).await.expect_err(line);
    assert!(error.contains(hint), "{line}: {error}");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn settings_that_the_zones_cannot_meet_are_refused() {
    let harness = Harness::in_zones(2, 2, 0, &[]).await;
    harness.edit("bucket create plain --n 2").await;
    for (options, hint) in [
        ("--replicas-per-zone 5", "zone"),
        ("--replicas-per-zone 300", "replicas_per_zone is 300"),
        ("--replicas-per-zone 1 --n 2", "leave n out"),
        ("--quorum local", "replicas_per_zone"),
        ("--write-zones 3", "zones"),
    ] {
        assert_refused(&harness, &format!("bucket create b {options}"), hint).await;
        assert_refused(&harness, &format!("bucket set plain {options}"), hint).await;
    }
    for line in ["get plain k", "put plain k v", "scan plain"] {
        assert_refused(
            &harness,
            &format!("{line} --quorum local"),
            "replicas_per_zone",
        )
        .await;
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_environment_gives_zones_to_founders_and_to_nodes_that_join() {
    let settings = [
        ("REJOIN_MEMBERS", "n1=127.0.0.1:1@east"),
        ("REJOIN_ZONE", "\"west\""),
    ];
    let mut harness = Harness::with_settings(StorageEngine::Sled, 1, 1, &settings).await;
    harness.restart(1).await;
    let node = harness.node(0).await;
    node.settles_with(2).await;
    let zones = node.members().await.nodes.into_iter().map(|node| node.zone);
    assert_eq!(Vec::from_iter(zones), ["east", "\"west\""]);
    let escaped = r#"rejoin_zone_lag_seconds{zone="\"west\""}"#;
    assert_eq!(sample(&harness, 0, escaped).await, 0.0);
    harness.end().await;
}

#[test]
fn cluster_init_writes_the_zones_of_founders_and_of_later_nodes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let init = |line: &str| {
        let mut command = std::process::Command::new(rejoin_binary());
        command
            .args(["cluster", "init", "--out"])
            .arg(folder.path().join("c"));
        command
            .args(line.split(' '))
            .output()
            .expect("it runs")
            .status
            .success()
    };
    let config = |node: &str| -> toml::Table {
        let text = std::fs::read_to_string(folder.path().join(format!("c/{node}/rejoin.toml")));
        text.expect("it was written").parse().expect("TOML")
    };
    assert!(!init("n1=localhost@"));
    assert!(init("n1=localhost@east n2=localhost@west"));
    assert_eq!(config("n1")["members"][1]["zone"].as_str(), Some("west"));
    assert!(init("--join n3=127.0.0.2@north"));
    assert_eq!(config("n3")["zone"].as_str(), Some("north"));
}
