//! Runs in which every fault strikes a whole zone, while clients in all zones use local quorums.

use super::faults::Faults;
use super::history::{History, Record};
use super::run::{
    Clients, Kept, ONE_AT_A_TIME, conclude, create_buckets, drawn_settings, number_from, run,
};
use super::schedule::{Fault, Kind, Window};
use crate::harness::Harness;
use crate::zones::zoned::NODES;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::time::Duration;

const ZONES: u32 = 3;
const REPLICAS_PER_ZONE: u32 = 2;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn local_writes_survive_zones_that_are_cut_off_or_killed() {
    strike_zones(0, &[Kind::Cut, Kind::Kill, Kind::OneWay]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn writes_to_two_zones_survive_a_wiped_zone() {
    strike_zones(2, &[Kind::Wipe, Kind::Cut, Kind::Wipe]).await;
}

/// What the buckets of such a run have in common.
pub fn zoned(write_zones: u32) -> proto::Properties {
    proto::Properties {
        replicas_per_zone: Some(REPLICAS_PER_ZONE),
        quorum: proto::Quorum::Local.into(),
        write_zones: Some(write_zones),
        ..proto::Properties::default()
    }
}

/// One window of each kind, `REJOIN_NEMESIS_ROUNDS` times.
async fn strike_zones(write_zones: u32, kinds: &[Kind]) {
    let _alone = ONE_AT_A_TIME.lock().await;
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    let rounds = number_from("REJOIN_NEMESIS_ROUNDS").unwrap_or(1);
    println!("REJOIN_SEED={seed} REJOIN_NEMESIS_ROUNDS={rounds}");
    let kept = Kept::new();
    let history = Arc::new(History::create(kept.file()));
    history.write(Record::Replicas {
        copies: ZONES * REPLICAS_PER_ZONE,
    });
    let harness = Harness::in_zones(ZONES as usize, NODES, 1, &drawn_settings(seed)).await;
    let mut faults = Faults::new(harness, history).await;
    create_buckets(&mut faults, &zoned(write_zones)).await;
    faults.harness.all_agree().await;

    let mut rng = StdRng::seed_from_u64(seed);
    let window = |kind| {
        let mut victims = faults
            .harness
            .cluster
            .places_in(&format!("z{}", rng.random_range(1..=ZONES)));
        victims.retain(|place| *place < NODES);
        Window {
            rest: Duration::from_secs(1),
            lasts: Duration::from_millis(rng.random_range(3_000..8_000)),
            faults: vec![Fault {
                kind,
                victims,
                rng: rng.random(),
            }],
        }
    };
    let windows = Vec::from_iter(kinds.repeat(rounds as usize).into_iter().map(window));
    run(
        &mut faults,
        &windows,
        Clients { seed, teams: 1 },
        Duration::MAX,
    )
    .await;
    conclude(&kept.file());
    faults.harness.end().await;
}
