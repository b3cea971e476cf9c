//! A node on the wrong data folder, or with the wrong settings for its folder, harms neither the cluster nor the folder.

use crate::harness::{Harness, until};
use crate::requests::absence::{assert_all, assert_refused, fill};
use rejoin_server::config::StorageEngine;

async fn assert_does_not_start(harness: &mut Harness, place: usize, why: &str) {
    assert!(harness.cluster.start_node(place).await.is_err(), "{why}");
    harness.logs(place, why).await;
}

/// Returns the value that the setting had, if any.
fn set(
    harness: &Harness,
    place: usize,
    name: &str,
    value: Option<toml::Value>,
) -> Option<toml::Value> {
    let mut before = None;
    harness.configure(place, |config| {
        before = config.remove(name);
        config.extend(value.map(|value| (name.to_owned(), value)));
    });
    before
}

fn folder(harness: &Harness, place: usize) -> Option<toml::Value> {
    harness.cluster.folder(place).to_str().map(Into::into)
}

async fn recovers(harness: &Harness, place: usize) {
    harness.all_connected().await;
    harness.all_agree().await;
    until("all replicas are whole", async || {
        harness.run(place, "scan notes --pr 3").await.is_ok()
    })
    .await;
    assert_all(harness, place).await;
}

#[tokio::test]
async fn folder_of_an_earlier_cluster_with_the_same_configuration_stays_apart() {
    let mut earlier = Harness::of(3).await;
    for line in [
        "bucket create notes",
        "bucket remove notes",
        "bucket create notes",
    ] {
        earlier.edit(line).await;
    }
    for place in 0..3 {
        earlier.kill(place).await;
    }
    let mut harness = Harness::of(3).await;
    fill(&harness, "--w 3").await;
    harness.kill(2).await;
    let own = set(&harness, 2, "data", folder(&earlier, 2));
    harness.restart(2).await;
    for place in [0, 2] {
        harness.logs(place, "two different clusters").await;
    }
    assert_all(&harness, 0).await;

    // An empty node takes one side, and carries nothing to the other.
    harness.wipe(1).await;
    harness.restart(1).await;
    harness.logs(1, "two different clusters").await;
    harness.wipe(1).await;
    harness.kill(2).await;
    set(&harness, 2, "data", own);
    harness.restart(1).await;
    harness.restart(2).await;
    recovers(&harness, 2).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn wrong_folder_engine_or_partitions_are_explained_and_can_be_corrected() {
    let mut harness = Harness::of(3).await;
    fill(&harness, "--w 3").await;
    harness.kill(1).await;
    harness.kill(2).await;
    for (name, wrong, why) in [
        ("data", folder(&harness, 1), "belongs to the node n2"),
        ("storage", Some("memory".into()), "configured for memory"),
    ] {
        let right = set(&harness, 2, name, wrong);
        assert_does_not_start(&mut harness, 2, why).await;
        set(&harness, 2, name, right);
    }
    harness.restart(1).await;
    let right = set(&harness, 2, "partitions", Some(8.into()));
    harness.restart(2).await;
    harness.logs(2, "`partitions` has no effect").await;
    recovers(&harness, 2).await;

    harness.wipe(2).await;
    harness.restart(2).await;
    harness.logs(2, "`partitions` must be the same").await;
    harness.kill(2).await;
    set(&harness, 2, "partitions", right);
    harness.restart(2).await;
    recovers(&harness, 2).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn wiped_founders_give_up_nothing_of_the_one_that_they_have_not_met() {
    let mut harness = Harness::of(3).await;
    fill(&harness, "--w 2").await;
    harness.kill(0).await;
    harness.wipe(1).await;
    harness.wipe(2).await;
    harness.restart(1).await;
    harness.restart(2).await;
    let unheard = "n1 has never been heard from";
    until("the two have met", async || {
        harness
            .run(1, "bucket describe notes")
            .await
            .is_err_and(|error| error.contains(unheard))
    })
    .await;
    assert_refused(&harness, 1, "cluster remove n1", unheard).await;
    let backup = format!(
        "backup create --without n1 --keep 1 --out {}/backups/",
        harness.folder().display()
    );
    assert_refused(&harness, 1, &backup, unheard).await;
    harness
        .run(1, "bucket create notes")
        .await
        .expect("as in a new cluster");
    assert_refused(&harness, 1, "bucket remove notes", "may hold keys").await;
    harness.restart(0).await;
    recovers(&harness, 1).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_without_a_cluster_gives_no_empty_backup() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 1, 1).await;
    harness.kill(0).await;
    harness.restart(1).await;
    let backup = format!(
        "backup create --out {}/empty.backup",
        harness.folder().display()
    );
    for line in [&backup, "bucket list"] {
        assert_refused(&harness, 1, line, "not found its cluster").await;
    }
    harness.end().await;
}
