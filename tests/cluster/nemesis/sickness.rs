//! A run in which one node is first dead, and then up but sick in one way after the other (invariant 19).
//!
//! `REJOIN_NEMESIS_STATES` selects some of `Kind::SICK`, as a list with commas. `progress` judges each while it lasts.

use super::history::History;
use super::progress::Progress;
use super::run::{
    Clients, Kept, ONE_AT_A_TIME, chosen_kinds, conclude, drawn_settings, number_from, run, set_up,
};
use super::schedule::{Fault, Kind, SMALL_DISK, Window};
use crate::support::faulty_disk::FaultyDisk;
use rejoin_server::config::StorageEngine;
use std::sync::Arc;
use std::time::Duration;

/// The time that the cluster has to notice a state.
const DETECTION: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long, and needs root"]
async fn sick_node_is_never_worse_than_a_dead_one() {
    compare_with_a_dead_node(StorageEngine::Sled).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long, and needs root"]
async fn a_sick_rocksdb_node_is_no_worse_than_a_dead_one() {
    compare_with_a_dead_node(StorageEngine::Rocksdb).await;
}

async fn compare_with_a_dead_node(storage: StorageEngine) {
    let _alone = ONE_AT_A_TIME.lock().await;
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    println!("REJOIN_SEED={seed}");
    let mut kinds = chosen_kinds("REJOIN_NEMESIS_STATES", &Kind::SICK);
    kinds.insert(0, Kind::Kill);
    let kept = Kept::new();
    let history = Arc::new(History::create(kept.file()));
    let disk = FaultyDisk::build();
    let mut settings = disk.settings(&drawn_settings(seed));
    // Reads must reach the disk, and a node whose syncs hang must stay up.
    settings.extend([
        ("REJOIN_CACHE_BYTES", "1MiB"),
        ("REJOIN_SYNC_TIMEOUT", "10m"),
    ]);
    let mut faults = set_up(storage, &history, &kinds, &settings).await;
    faults.disk = Some(disk);
    faults.progress = Some(Progress::prepare(&faults.harness, SMALL_DISK, kinds.len()).await);

    let window = |kind: Kind| Window {
        rest: Duration::from_secs(1),
        lasts: DETECTION,
        faults: vec![Fault {
            kind,
            victims: vec![SMALL_DISK],
            // An odd number would leave some room on a full disk.
            rng: seed & !1,
        }],
    };
    let windows: Vec<Window> = kinds.into_iter().map(window).collect();
    run(
        &mut faults,
        &windows,
        Clients { seed, teams: 1 },
        Duration::MAX,
    )
    .await;
    conclude(&kept.file());
}
