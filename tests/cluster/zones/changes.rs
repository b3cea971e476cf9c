//! Data that moves: to replicas per zone and back, into a new zone and out of it, and through a backup.

use super::zoned::{LOCAL, NODES, assert_keys, keys, primaries, put_keys, read, replicated};
use crate::harness::{Harness, putting, until};

async fn assert_copies(harness: &Harness, copies: usize) {
    for key in keys() {
        let places = primaries(harness, "b", &key).await;
        assert_eq!(places.len(), copies);
        for place in places {
            let record = harness.node(place).await.record("b", &key).await;
            assert_eq!(record.siblings.len(), 1, "{key} at node {place}");
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_bucket_moves_to_replicas_per_zone_and_back_while_it_serves() {
    let harness = Harness::in_zones(3, NODES, 0, &[]).await;
    harness.edit("bucket create b").await;
    let nodes = harness.nodes().await;
    put_keys(&nodes[0], "b").await;
    let mut written = Vec::new();
    for (options, copies) in [
        (LOCAL, 6),
        ("--replicas-per-zone 0 --n 3 --quorum global", 3),
    ] {
        harness
            .run(0, &format!("bucket set b {options}"))
            .await
            .expect(options);
        until("the transition is over", async || {
            let node = &nodes[written.len() % NODES];
            let key = format!("meanwhile-{}", written.len());
            node.try_put(putting("b", &key, "v"))
                .await
                .expect("the put");
            written.push(key);
            assert_keys(node, "b").await;
            harness
                .run(0, "bucket describe b")
                .await
                .expect("it exists")[0]["transition"]
                .is_null()
        })
        .await;
        assert_copies(&harness, copies).await;
    }
    for key in &written {
        assert_eq!(read(&nodes[1], "b", key).await, ["v"]);
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_zone_is_added_and_another_drained_in_one_change_each() {
    let zones = ["z1", "z2", "z1", "z2", "z3", "z3"].map(str::to_owned);
    let mut harness = Harness::in_named_zones(&zones, 4, &[]).await;
    harness.edit("cluster policy --auto-join false").await;
    harness.edit(&format!("bucket create b {LOCAL}")).await;
    let node = harness.node(0).await;
    put_keys(&node, "b").await;
    for place in harness.cluster.places_in("z3") {
        harness.restart(place).await;
    }
    until("both want to join", async || {
        node.members().await.nodes.len() == 6
    })
    .await;
    let version = node.members().await.version;
    harness
        .run(0, &format!("cluster join n5 n6 --commit {}", version + 1))
        .await
        .expect("the join");
    node.settles_with(6).await;
    assert_copies(&harness, 6).await;
    harness
        .run(0, &format!("cluster leave n2 n4 --commit {}", version + 2))
        .await
        .expect("the leave");
    node.settles_with(4).await;
    assert_eq!(node.members().await.version, version + 2);
    assert_copies(&harness, 4).await;
    assert_keys(&harness.node(4).await, "b").await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_backup_restores_into_every_zone_and_drops_zone_settings_only_if_asked() {
    let harness = Harness::in_zones(2, 5, 0, &[]).await;
    harness
        .edit(&format!("bucket create b {LOCAL} --write-zones 2"))
        .await;
    let node = harness.node(0).await;
    put_keys(&node, "b").await;
    for key in keys() {
        replicated(&harness, "b", &key).await;
    }
    until("each key counts once", async || {
        node.status().await.usage["b"].keys == keys().count() as u64
    })
    .await;
    let properties = node.properties("b").await;
    let file = harness.folder().join("backup").display().to_string();
    harness
        .run(0, &format!("backup create --out {file}"))
        .await
        .expect("the backup");
    harness.edit("bucket remove b --force").await;
    let restore = format!("backup restore {file}");
    harness.run(0, &restore).await.expect("the restore");
    assert_eq!(node.properties("b").await, properties);
    assert_copies(&harness, 4).await;

    harness.edit("bucket remove b --force").await;
    let with_new_n = format!("{restore} --n 1");
    harness.run(0, &with_new_n).await.expect("the restore");
    let kept = node.properties("b").await.expect("the bucket");
    assert_eq!((kept.replicas_per_zone(), kept.write_zones()), (1, 2));
    assert_eq!(kept.quorum, properties.expect("the bucket").quorum);

    let plain = Harness::of(1).await;
    for command in [&restore, &with_new_n] {
        let error = plain.run(0, command).await.expect_err("it has no zones");
        assert!(error.contains("--without-zones"), "{error}");
    }
    let mut command = plain.command(0, &format!("{with_new_n} --without-zones"));
    let output = command.output().await.expect("it runs");
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{warnings}");
    assert!(
        warnings.contains("N = 2 in each zone, and now has N = 1 in all"),
        "{warnings}"
    );
    assert_keys(&plain.node(0).await, "b").await;
    plain.end().await;
    harness.end().await;
}
