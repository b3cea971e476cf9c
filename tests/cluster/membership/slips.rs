//! Neither automation nor an operator's slip gives up a last copy, or weakens a protection in silence.

use crate::harness::{Harness, Node, putting, until};
use crate::requests::absence::{assert_all, assert_refused, fill, owners};
use crate::zones::zoned::{cut, heal, replicated};
use rejoin_core::limits::{DEPARTURES_MAX, NODE_NAMES_MAX};
use rejoin_core::metadata::departure::{Departure, DiskId};
use rejoin_core::metadata::journal::{CatalogJournal, WHOLE_KEY};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::replica::storage::{Batch, Storage as _};
use rejoin_server::config::StorageEngine;
use rejoin_storage::open::{Durability, EngineOptions};
use rejoin_storage::sled_engine::SledStorage;
use rejoin_wire::proto::v1 as proto;

async fn holds_back(node: &Node, why: &str) {
    until(why, async || {
        node.members().await.policy_holds.concat().contains(why)
    })
    .await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn nodes_that_fail_together_are_removed_neither_by_the_policy_nor_one_by_one() {
    let mut harness = Harness::of(7).await;
    fill(&harness, "--w 3").await;
    harness.edit("cluster policy --replace-after 5s").await;
    let down = owners(&harness).await;
    let up = (0..7)
        .find(|place| !down.contains(place))
        .expect("four are");
    for place in &down {
        harness.kill(*place).await;
    }
    let node = harness.node(up).await;
    holds_back(&node, "several members have failed together").await;
    for place in &down {
        assert_refused(
            &harness,
            up,
            &format!("cluster remove n{} --commit 2", place + 1),
            "force",
        )
        .await;
    }
    let names: String = down
        .iter()
        .map(|place| format!(" n{}", place + 1))
        .collect();
    let forced = harness
        .run(up, &format!("cluster remove{names} --force"))
        .await
        .expect("a plan");
    assert!(
        forced[0]["warnings"]
            .to_string()
            .contains("last whole copy")
    );
    // A busy machine may take longer than the window to start the last of them.
    harness
        .run(up, "cluster policy --replace-after 10m")
        .await
        .expect("the policy");
    for place in down {
        harness.restart(place).await;
    }
    harness.all_connected().await;
    assert_eq!(node.members().await.version, 1);
    until("all are reached", async || {
        harness.run(up, "scan notes --pr 3").await.is_ok()
    })
    .await;
    assert_all(&harness, up).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn zone_that_is_cut_off_keeps_its_place_and_its_writes() {
    for (nodes, replicas) in [(6, "2"), (3, "1 --r 1 --w 1")] {
        let harness = Harness::in_zones(3, nodes, 0, &[]).await;
        harness
            .edit(&format!(
                "bucket create notes --quorum local --replicas-per-zone {replicas}"
            ))
            .await;
        harness.edit("cluster policy --replace-after 5s").await;
        cut(&harness, "z3");
        harness
            .node(2)
            .await
            .try_put(putting("notes", "key", "value"))
            .await
            .expect("a local put");
        let node = harness.node(0).await;
        holds_back(&node, "does not replace").await;
        assert_refused(
            &harness,
            0,
            "cluster remove --zone z3 --commit 2",
            "only copies",
        )
        .await;
        heal(&harness, "z3");
        assert_eq!(replicated(&harness, "notes", "key").await.siblings.len(), 1);
        assert_eq!(node.members().await.version, 1);
        harness.end().await;
    }
}

#[tokio::test]
async fn wrong_member_list_of_a_wiped_founder_changes_no_ring() {
    let mut harness = Harness::of(3).await;
    fill(&harness, "--w 3").await;
    let ring = harness.node(0).await.status().await.ring_hash;
    harness.wipe(2).await;
    harness.list_alone(2);
    harness.restart(2).await;
    harness.logs(2, "this node has been refilled").await;
    harness.all_agree().await;
    assert_eq!(harness.node(0).await.status().await.ring_hash, ring);
    assert_all(&harness, 2).await;

    // Alone for long enough to get a bucket of the same name, it has to stay apart.
    harness.wipe(2).await;
    harness.cluster.isolate(2);
    harness.restart(2).await;
    harness
        .run(2, "bucket create notes --n 1 --r 1 --w 1")
        .await
        .expect("its own bucket");
    harness.cluster.rejoin(2);
    harness.logs(2, "founded with different `members`").await;
    assert_eq!(harness.node(0).await.status().await.ring_hash, ring);
    assert_all(&harness, 0).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn newcomer_with_a_doubtful_zone_waits_and_keeps_no_other_out() {
    let mut harness = Harness::in_zones(2, 2, 3, &[]).await;
    harness
        .edit("bucket create notes --replicas-per-zone 1 --r 1 --w 1 --write-zones 2")
        .await;
    for (place, zone) in [(2, "Z1"), (3, ""), (4, "z1")] {
        harness.configure(place, |config| config["zone"] = zone.into());
        harness.restart(place).await;
    }
    let node = harness.node(0).await;
    node.settles_with(3).await;
    holds_back(
        &node,
        "n3, because the zone \"Z1\" looks like a misspelling",
    )
    .await;
    holds_back(&node, "n4, because it has no zone").await;
    assert_refused(&harness, 0, "cluster join n3", "misspelling").await;
    assert_refused(&harness, 0, "cluster resize n5 --zone z-1", "misspelling").await;
    harness.kill(2).await;
    harness.configure(2, |config| config["zone"] = "z2".into());
    harness.restart(2).await;
    node.settles_with(4).await;
    harness.end().await;
}

#[tokio::test]
async fn weaker_settings_are_named_and_an_only_copy_needs_force() {
    let harness = Harness::of(3).await;
    harness.edit("bucket create notes").await;
    let node = harness.node(0).await;
    let weaker = proto::Properties {
        n: Some(2),
        r: Some(1),
        w: Some(1),
        ..Default::default()
    };
    let warnings = node
        .update("notes", weaker, &["n", "r", "w"])
        .await
        .expect("the update")
        .warnings
        .concat();
    for what in [
        "copies of each key drop from 3 to 2",
        "acknowledge a write drop from 2 to 1",
        "R + W",
    ] {
        assert!(warnings.contains(what), "{warnings}");
    }
    assert_refused(&harness, 0, "cluster remove n3", "only copies").await;
    harness.edit("bucket create single --n 1 --r 1 --w 1").await;
    assert_refused(&harness, 0, "cluster remove n3", "every copy").await;
    let plan = harness
        .run(0, "cluster leave n2 n3 --force")
        .await
        .expect("a plan");
    assert!(plan[0]["warnings"].to_string().contains("drop from 2 to 1"));
    harness.end().await;
}

/// Five nodes, of which n4 and n5 are down with the only copies of a write to `notes`.
async fn with_hidden_write() -> Harness {
    let mut harness = Harness::of(5).await;
    harness.edit("bucket create notes").await;
    for place in 0..3 {
        harness.kill(place).await;
    }
    let node = harness.node(3).await;
    until("two nodes accept it", async || {
        node.try_put(putting("notes", "key", "value")).await.is_ok()
    })
    .await;
    for place in 3..5 {
        harness.kill(place).await;
    }
    for place in 0..3 {
        harness.restart(place).await;
    }
    harness.node(0).await.reaches(2).await;
    harness
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn writes_on_absent_nodes_outlast_a_bucket_removal_and_a_higher_w() {
    let mut harness = with_hidden_write().await;
    until("the listing finds nothing", async || {
        harness
            .run(0, "keys notes")
            .await
            .is_ok_and(|keys| keys.is_empty())
    })
    .await;
    assert_refused(&harness, 0, "bucket remove notes", "may hold keys").await;
    harness
        .run(0, "bucket set notes --w 3")
        .await
        .expect("the edit");
    assert_refused(&harness, 0, "cluster remove n4 n5", "only copies").await;
    harness.restart(3).await;
    harness.restart(4).await;
    until("W = 3 counts", async || {
        harness.run(0, "cluster remove n4 n5").await.is_ok()
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_that_was_emptied_during_an_outage_is_remembered_after_a_restart() {
    let mut harness = with_hidden_write().await;
    std::fs::remove_dir_all(harness.cluster.folder(4)).expect("it can be deleted");
    harness.restart(4).await;
    harness.logs(4, "this node has been refilled").await;
    harness
        .run(0, "cluster members --wait")
        .await
        .expect("the refill is over");
    harness.kill(0).await;
    harness.restart(0).await;
    harness.node(0).await.reaches(3).await;
    assert_refused(&harness, 0, "cluster remove n4", "only copies").await;
    harness.restart(3).await;
    until("n5 counts again", async || {
        harness.run(0, "cluster remove n4").await.is_ok()
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_that_was_refilled_from_a_stale_owner_catches_up_before_the_wait_ends() {
    let mut harness = Harness::without_fallbacks(3).await;
    harness.edit("bucket create notes").await;
    harness.kill(2).await;
    harness
        .node(0)
        .await
        .try_put(putting("notes", "key", "value"))
        .await
        .expect("the put");
    harness.wipe(0).await;
    assert!(harness.cluster.stop_node(1).await.expect("it stops"));
    harness.restart(2).await;
    harness.restart(0).await;
    harness.logs(0, "this node has been refilled").await;
    harness.restart(1).await;
    harness.all_connected().await;
    harness
        .run(0, "cluster members --wait")
        .await
        .expect("it catches up");
    assert_eq!(
        harness
            .node(0)
            .await
            .record("notes", "key")
            .await
            .siblings
            .len(),
        1
    );
    harness.end().await;
}

/// Gives a stopped node the memory of all the hosts and disks that a cluster can have had, but one of each.
fn age(harness: &Harness, place: usize) {
    let options = EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    };
    let mut storage = SledStorage::open(&harness.cluster.folder(place), options)
        .expect("opens")
        .storage;
    let whole = storage.get(WHOLE_KEY).expect("reads").expect("a catalog");
    let (mut journal, mut catalog) = CatalogJournal::read(whole, []).expect("a catalog");
    let facts = catalog.nodes().next().expect("a node").1.clone();
    let former = NODE_NAMES_MAX - catalog.nodes().count() - 1;
    for number in 0..DEPARTURES_MAX - 1 {
        let node = NodeId::new(&format!("host-{}", number % former)).expect("a good name");
        let departure = Departure {
            is_complete: true,
            version: 1,
            at_ms: 0,
            what: format!("replace {node} by another"),
        };
        catalog
            .edit(
                Subject::Node(node.clone()),
                Fact::Node(facts.clone()),
                node.clone(),
            )
            .expect("within the limit");
        catalog.note_departure(node, DiskId(number as u64 + 2), departure);
    }
    let mut batch = Batch::default();
    for (key, value) in journal.write_whole(&catalog) {
        batch.put(key, value.expect("there are no separate rows to delete"));
    }
    storage
        .apply(batch)
        .and_then(|()| storage.sync())
        .expect("writes");
}

#[tokio::test]
#[ignore = "long"]
async fn cluster_admits_its_forty_thousandth_node_and_no_further_one() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 1, 2).await;
    harness.edit("bucket create early --n 1 --r 1 --w 1").await;
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    age(&harness, 0);
    harness.restart(0).await;
    harness.restart(1).await;
    harness.node(0).await.settles_with(2).await;
    fill(&harness, "--n 2").await;
    assert_all(&harness, 1).await;
    harness.restart(2).await;
    harness.logs(2, "knows 40000 nodes already").await;
    harness.end().await;
}
