//! A member dies beside a full one, and the cluster finds a way out although that disk never gets room.

use super::{Disk, SCARCE_BYTES};
use crate::harness::{Harness, texts, until};
use crate::membership::obstacles::reports;
use proto::change_request::Wish;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

const KEYS: usize = 100;

#[tokio::test]
#[ignore = "long, and needs root"]
async fn policy_holds_a_removal_that_lacks_room_and_a_newcomer_is_the_way_out() {
    let mut harness = Harness::with_spares(StorageEngine::Redb, 3, 2).await;
    let disk = Disk::mount(&harness.cluster.folder(3));
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.restart(3).await;
    node.settles_with(4).await;
    for key in 0..KEYS {
        node.put("notes", &key.to_string(), "value").await;
    }
    disk.leave(SCARCE_BYTES);
    reports(&node, "n4", "nearly_full", "key_removal").await;
    harness
        .run(0, "cluster policy --replace-after 5s")
        .await
        .expect("the policy");
    harness.kill(2).await;
    until("the policy holds back", async || {
        node.members()
            .await
            .policy_holds
            .concat()
            .contains("n4 is full")
    })
    .await;
    reports(&node, "n3", "policy", "member_removal").await;

    let plan = node.change(Wish::Remove("n3".to_owned()), true).await;
    assert!(plan.warnings.concat().contains("until n4 has recovered"));
    reports(&node, "n4", "nearly_full", "member_removal").await;
    harness.restart(4).await;
    until("n5 is admitted", async || {
        node.members()
            .await
            .log
            .iter()
            .any(|entry| entry.what == "join n5")
    })
    .await;
    until("n4 may leave", async || {
        let leave = format!("cluster leave n4 --commit {}", plan.version + 2);
        harness.run(0, &leave).await.is_ok()
    })
    .await;
    node.settles_with(3).await;
    for key in 0..KEYS {
        assert_eq!(texts(&node.get("notes", &key.to_string()).await), ["value"]);
    }
}
