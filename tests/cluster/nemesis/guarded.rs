//! A run with two faults at a time, one of them in the network, while clients at different nodes race each other with guarded writes.
//!
//! `REJOIN_SEED` and `REJOIN_NEMESIS_SECONDS` apply as in `run`.
//!
//! Invariant: each race has keys of its own, which are judged by the replies and by one last read.

use super::buckets::{COUNTS, SIBLINGS};
use super::doors::Doors;
use super::history::{self, History};
use super::run::{Kept, ONE_AT_A_TIME, WINDOWS_MAX, drawn_settings, number_from, play, set_up};
use super::schedule::{Kind, Window, drawn};
use super::verdict::incidents;
use crate::harness::{Node, getting, putting, texts, until};
use crate::plugins::scripts::{PATIENT, push};
use crate::requests::guarded_writes::NEVER_BELOW_ZERO;
use futures_util::future::join_all;
use rand::seq::IndexedRandom as _;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const OF_LINKS: [Kind; 4] = [Kind::Partial, Kind::Partial, Kind::Cut, Kind::OneWay];
const OF_NODES: [Kind; 6] = [
    Kind::Kill,
    Kind::KillTwo,
    Kind::Pause,
    Kind::Clock,
    Kind::Wipe,
    Kind::Join,
];
const SECONDS_DEFAULT: u64 = 15;
const RACES_AT_A_TIME: usize = 3;
const RIVALS: usize = 3;
/// Before each race. It bounds the load.
const PAUSE: Duration = Duration::from_millis(400);
const STOCK: &str = "stock";
/// What a session holds before its logout. Its touches add far less.
const LOGIN: i64 = 1_000;

/// What the clients of one race were told.
#[derive(Debug)]
struct Race {
    key: String,
    holders: Vec<String>,
    sold: i64,
    is_paid: bool,
    is_logged_out: bool,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn each_race_has_one_winner_under_two_faults_at_a_time() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    let seconds = number_from("REJOIN_NEMESIS_SECONDS").unwrap_or(SECONDS_DEFAULT);
    println!("REJOIN_SEED={seed} REJOIN_NEMESIS_SECONDS={seconds}");
    let kept = Kept::new();
    let history = Arc::new(History::create(kept.file()));
    let mut faults = set_up(StorageEngine::Sled, &history, &[], &drawn_settings(seed)).await;
    push(&faults.harness, "stock.js", NEVER_BELOW_ZERO).await;
    let validated = "--validator stock --validator-limit wall=2s";
    let create = format!("bucket create {STOCK} --type counter {PATIENT} {validated}");
    faults.harness.edit(&create).await;

    let doors = Arc::clone(&faults.doors);
    let is_over = AtomicBool::new(false);
    let strike = async {
        let outcome = play(&mut faults, &windows(seed), Duration::from_secs(seconds)).await;
        is_over.store(true, Ordering::Relaxed);
        outcome
    };
    let lanes = (0..RACES_AT_A_TIME).map(|lane| run_races(&doors, lane, &is_over));
    let (outcome, races) = tokio::join!(strike, join_all(lanes));
    let races = Vec::from_iter(races.into_iter().flatten());
    outcome.expect("the cluster settles");
    // By now, no key remembers a payment in memory alone.
    for race in &races {
        pay(&doors, &race.key).await;
    }
    faults.settle().await.expect("the cluster settles");
    assert_eq!(incidents(&history::read(history.path())), []);
    conclude(&faults.harness.node(0).await, &races).await;
    faults.harness.end().await;
}

fn windows(seed: u64) -> Vec<Window> {
    let of_nodes = drawn(seed.wrapping_add(1), WINDOWS_MAX, &OF_NODES);
    let pairs = drawn(seed, WINDOWS_MAX, &OF_LINKS)
        .into_iter()
        .zip(of_nodes);
    let windows = pairs.map(|(mut window, mut other)| {
        other.faults.truncate(1);
        other.faults.push(window.faults.swap_remove(0));
        other
    });
    windows.collect()
}

async fn run_races(doors: &Doors, lane: usize, is_over: &AtomicBool) -> Vec<Race> {
    let mut races = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        tokio::time::sleep(PAUSE).await;
        let key = format!("{lane}-{}", races.len());
        let (holders, sold, is_paid, is_logged_out) = tokio::join!(
            take_lock(doors, &key),
            sell(doors, &key),
            pay(doors, &key),
            log_out(doors, &key)
        );
        races.push(Race {
            key,
            holders,
            sold,
            is_paid,
            is_logged_out,
        });
    }
    races
}

fn any_node(doors: &Doors) -> Option<Node> {
    Some(doors.all().choose(&mut rand::rng())?.1.clone())
}

async fn add(
    doors: &Doors,
    (bucket, key): (&str, &str),
    amount: i64,
    id: &str,
) -> Option<proto::ApplyResponse> {
    let request = proto::ApplyRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned().into(),
        operation: format!(r#"{{"increment":{amount}}}"#).into(),
        request_id: id.to_owned().into(),
        ..proto::ApplyRequest::default()
    };
    any_node(doors)?.connection.unary(request).await.ok()
}

async fn take_lock(doors: &Doors, key: &str) -> Vec<String> {
    let take = async |rival: usize| {
        let request = proto::PutRequest {
            condition: proto::Condition::IfAbsent.into(),
            ..putting(SIBLINGS, key, &rival.to_string())
        };
        let taken = any_node(doors)?.try_put(request).await;
        taken.ok().map(|_| rival.to_string())
    };
    let outcomes = join_all((0..RIVALS).map(take)).await;
    outcomes.into_iter().flatten().collect()
}

/// One item is delivered, and every rival tries to buy it.
async fn sell(doors: &Doors, key: &str) -> i64 {
    add(doors, (STOCK, key), 1, "").await;
    let sales = join_all((0..RIVALS).map(|_| add(doors, (STOCK, key), -1, ""))).await;
    sales.iter().flatten().count() as i64
}

async fn pay(doors: &Doors, key: &str) -> bool {
    let attempts = (0..RIVALS).map(|_| add(doors, (COUNTS, key), 5, "payment"));
    join_all(attempts).await.iter().any(Option::is_some)
}

/// Deletes a session while others touch it.
async fn log_out(doors: &Doors, key: &str) -> bool {
    let key = session(key);
    let Some(login) = add(doors, (COUNTS, &key), LOGIN, "").await else {
        return false;
    };
    let delete = async {
        let request = proto::DeleteRequest {
            bucket: COUNTS.to_owned(),
            key: key.clone().into(),
            context: login.view.is_some().then_some(login.context)?,
            ..proto::DeleteRequest::default()
        };
        any_node(doors)?.connection.unary(request).await.ok()
    };
    let touches = (1..RIVALS).map(|_| add(doors, (COUNTS, &key), 1, ""));
    tokio::join!(delete, join_all(touches)).0.is_some()
}

fn session(key: &str) -> String {
    format!("session-{key}")
}

async fn read(node: &Node, bucket: &str, key: &str) -> Vec<String> {
    let request = proto::GetRequest {
        r: Some(3),
        ..getting(bucket, key)
    };
    let mut values = None;
    until("all replicas answer", async || {
        values = node.try_get(request.clone()).await.ok();
        values.is_some()
    })
    .await;
    values.as_ref().map(texts).unwrap_or_default()
}

async fn count(node: &Node, bucket: &str, key: &str) -> i64 {
    let values = read(node, bucket, key).await;
    values.first().map_or(0, |it| it.parse().expect("a number"))
}

async fn conclude(node: &Node, races: &[Race]) {
    let mut findings = Vec::new();
    for race in races {
        let locks = read(node, SIBLINGS, &race.key).await;
        if locks.len() > 1 || !(race.holders.is_empty() || race.holders == locks) {
            findings.push(format!("the lock is held by {locks:?}: {race:?}"));
        }
        let stock = count(node, STOCK, &race.key).await;
        if stock < 0 || stock + race.sold > 1 {
            findings.push(format!("the stock is {stock}: {race:?}"));
        }
        let paid = count(node, COUNTS, &race.key).await;
        if paid != 5 && (paid != 0 || race.is_paid) {
            findings.push(format!("{paid} were paid: {race:?}"));
        }
        let session = count(node, COUNTS, &session(&race.key)).await;
        if race.is_logged_out && session >= LOGIN {
            findings.push(format!("the session is back: {race:?}"));
        }
    }
    let how_many = |test: fn(&Race) -> bool| races.iter().filter(|race| test(race)).count();
    let won = [
        how_many(|race| !race.holders.is_empty()),
        how_many(|race| race.sold > 0),
        how_many(|race| race.is_paid),
        how_many(|race| race.is_logged_out),
    ];
    println!(
        "{} races; locks, sales, payments and logouts that succeeded: {won:?}",
        races.len()
    );
    assert!(findings.is_empty(), "{findings:#?}");
    assert!(
        won.iter().all(|count| 4 * count > races.len()),
        "a run in which most writes fail proves nothing"
    );
}
