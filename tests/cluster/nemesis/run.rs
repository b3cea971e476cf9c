//! One run: a cluster, its clients, the windows of a schedule one after the other, and a verdict.
//!
//! `REJOIN_SEED` repeats the choices of a run, `REJOIN_NEMESIS_SECONDS` says how long windows go on to be opened, and
//! `REJOIN_NEMESIS_FAULTS` which kinds there are, as a list with commas, and `REJOIN_NEMESIS_TEAMS` how many teams of clients
//! there are. `REJOIN_NEMESIS_HISTORY` names a kept history, which is judged again in place of a run. With `REJOIN_NEMESIS_KEEP` the history of a run that passes is kept, too.
//!
//! Invariant: what is judged is the file, and the file of a run that fails is kept.

use super::buckets::{BLIND, COUNTERS, DELETES, EXACT, FLOOD, LAST_WRITE, SIBLINGS, UNION};
use super::combinations::{self, Combinations};
use super::disk::{self, SmallDisk};
use super::faults::Faults;
use super::follower::{FOLLOWED, Follower};
use super::history::{self, History, Record};
use super::progress;
use super::report;
use super::schedule::{Fault, Kind, NODES, SMALL_DISK, Window, drawn};
use super::verdict::{incidents, judge};
use super::workloads::{self, Crowd};
use crate::checker::elements::{Finding, Verdict};
use crate::harness::{Harness, bound, until};
use crate::types::typed_buckets::later_version;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// For a run that nobody has set a time.
const SECONDS_DEFAULT: u64 = 30;
/// More windows than any run has time for.
pub const WINDOWS_MAX: usize = 2_000;
/// Before the first fault, so that the checker sees the cluster as it should be.
const WARM_UP: Duration = Duration::from_secs(2);
/// Keys that are looked at together in the end.
const LOOKS_AT_A_TIME: usize = 8;
/// Times that a key is looked at before its copies count as diverged.
const LOOKS_MAX: usize = 20;

pub const SETTINGS: [(&str, &str); 8] = [
    ("REJOIN_SHARDS", "1"),
    ("REJOIN_PARTITIONS", "64"),
    ("REJOIN_CACHE_BYTES", "8388608"),
    ("REJOIN_SUSPECT", "1s"),
    ("REJOIN_ANTI_ENTROPY_INTERVAL", "1s"),
    ("REJOIN_REAP_INTERVAL", "2s"),
    ("REJOIN_TOMBSTONE_HORIZON", "30s"),
    ("REJOIN_HINT_RETRY", "500ms"),
];

/// `SETTINGS`, and those that a seed draws.
pub fn drawn_settings(seed: u64) -> Vec<(&'static str, &'static str)> {
    // The default, a floor within the range of background rates, and one above it.
    let rate = ["0", "500", "100000"][(seed % 3) as usize];
    let mut settings = SETTINGS.to_vec();
    settings.push(("REJOIN_REFILL_RATE_MIN", rate));
    settings
}

/// Two clusters at a time would be too busy to be judged.
pub static ONE_AT_A_TIME: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A folder that stays if its run fails, or if that is asked for.
pub struct Kept(Option<TempDir>);

impl Kept {
    pub fn new() -> Self {
        let folder = tempfile::Builder::new().prefix("rejoin-nemesis-").tempdir();
        Self(Some(folder.expect("a temporary folder")))
    }

    pub fn file(&self) -> PathBuf {
        let folder = self.0.as_ref().expect("it is there until it is dropped");
        folder.path().join("history.jsonl")
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        if let Some(folder) = self.0.take()
            && (std::thread::panicking() || std::env::var_os("REJOIN_NEMESIS_KEEP").is_some())
        {
            println!("the history is kept in {}", folder.keep().display());
        }
    }
}

pub fn number_from(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{variable} is {text:?}, not a number")))
}

pub fn chosen_kinds(variable: &str, all: &[Kind]) -> Vec<Kind> {
    let Ok(list) = std::env::var(variable) else {
        return all.to_vec();
    };
    let known: Vec<String> = all.iter().map(|kind| kind.name()).collect();
    let kind = |name: &str| {
        Kind::named(name.trim())
            .filter(|kind| all.contains(kind))
            .unwrap_or_else(|| panic!("{name:?} is none of {known:?}"))
    };
    list.split(',').map(kind).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn what_was_acknowledged_survives_every_fault_of_a_schedule() {
    run_schedule(StorageEngine::Sled).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn what_rocksdb_acknowledged_survives_every_fault_of_a_schedule() {
    run_schedule(StorageEngine::Rocksdb).await;
}

async fn run_schedule(storage: StorageEngine) {
    if let Ok(path) = std::env::var("REJOIN_NEMESIS_HISTORY") {
        return conclude(Path::new(&path));
    }
    let _alone = ONE_AT_A_TIME.lock().await;
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    let seconds = number_from("REJOIN_NEMESIS_SECONDS").unwrap_or(SECONDS_DEFAULT);
    let teams = number_from("REJOIN_NEMESIS_TEAMS").unwrap_or(1);
    println!("REJOIN_SEED={seed} REJOIN_NEMESIS_SECONDS={seconds} REJOIN_NEMESIS_TEAMS={teams}");
    let kept = Kept::new();
    let history = Arc::new(History::create(kept.file()));
    let kinds = chosen_kinds("REJOIN_NEMESIS_FAULTS", &Kind::ALL);
    let mut faults = set_up(storage, &history, &kinds, &drawn_settings(seed)).await;
    bind_script(&faults.harness).await;
    let windows = drawn(seed, WINDOWS_MAX, &kinds);
    let clients = Clients { seed, teams };
    run(&mut faults, &windows, clients, Duration::from_secs(seconds)).await;
    println!("{}", reaped(&faults).await);
    conclude(&kept.file());
    // The small disk must outlast its node's last sync.
    let stopped = faults.harness.cluster.stop_node(SMALL_DISK).await;
    assert!(stopped.expect("it can be stopped"), "it did not stop well");
    drop(faults.small.take());
    faults.harness.end().await;
}

/// The control: what no schedule does, the loss of more disks than one before they are refilled, must be noticed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn four_disks_wiped_at_once_are_found_to_have_lost_what_was_acknowledged() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let kept = Kept::new();
    let history = Arc::new(History::create(kept.file()));
    let mut faults = set_up(StorageEngine::Sled, &history, &[], &SETTINGS).await;
    let wiped = Window {
        rest: WARM_UP,
        lasts: WARM_UP,
        faults: vec![Fault {
            kind: Kind::Wipe,
            victims: vec![0, 1, 2, 3],
            rng: 0,
        }],
    };
    let clients = Clients { seed: 1, teams: 1 };
    run(&mut faults, &[wiped], clients, Duration::MAX).await;
    let verdict = judge(&history::read(history.path()));
    let is_loss = |finding: &Finding| matches!(finding, Finding::Lost { .. });
    let losses = verdict.findings.iter().filter(|finding| is_loss(finding));
    let losses = losses.count();
    println!("{losses} losses among {} findings", verdict.findings.len());
    assert!(losses > 0, "{:#?}", verdict.findings);
    faults.harness.end().await;
}

/// Who writes meanwhile.
#[derive(Clone, Copy)]
pub struct Clients {
    pub seed: u64,
    pub teams: u64,
}

/// Clients and windows, and a last look at every key.
pub async fn run(faults: &mut Faults, windows: &[Window], clients: Clients, time: Duration) {
    let (doors, history) = (Arc::clone(&faults.doors), Arc::clone(&faults.history));
    let crowd = Arc::new(Crowd::new(doors, history, clients.teams));
    let combinations = Combinations::start(faults, &crowd, clients.seed, clients.teams).await;
    let clients = workloads::start(&crowd, clients.seed);
    let follower = Follower::start(Arc::clone(&faults.doors), Arc::clone(&crowd));
    let outcome = play(faults, windows, time).await;
    crowd.stopping.store(true, Ordering::Relaxed);
    clients.join_all().await;
    let keys = combinations.join().await;
    let follower = follower.await.expect("the consumer ends well");
    match outcome {
        Ok(()) => {
            look_back(faults).await;
            keys.look_back().await;
            follower.check(&faults.doors).await;
        }
        Err(why) => faults.history.write(Record::Unsettled { why }),
    }
}

/// Prints what a history comes to, and fails if there is anything in it.
pub fn conclude(file: &Path) {
    let lines = history::read(file);
    let verdict: Verdict = judge(&lines);
    report::print(&lines, &verdict);
    let wrong = combinations::verdict::wrong_keys(&lines);
    assert_eq!(incidents(&lines), []);
    assert!(verdict.findings.is_empty(), "{:#?}", verdict.findings);
    let shortfalls = progress::shortfalls(&lines);
    assert!(shortfalls.is_empty(), "{shortfalls:#?}");
    assert_eq!(wrong, 0, "keys with wrong answers");
    assert!(
        verdict.keys_compared > 0,
        "a run without keys proves nothing"
    );
}

/// Five nodes with their buckets and plugins, and a small disk if it is wanted and can be had.
pub async fn set_up(
    storage: StorageEngine,
    history: &Arc<History>,
    kinds: &[Kind],
    settings: &[(&'static str, &str)],
) -> Faults {
    let harness = Harness::with_settings(storage, NODES, 1, settings).await;
    let mut faults = Faults::new(harness, Arc::clone(history)).await;
    let takes_room = |kind: &Kind| matches!(kind, Kind::Full | Kind::NearlyFull | Kind::ReadOnly);
    if kinds.iter().any(takes_room) {
        faults.kill(SMALL_DISK).await;
        let folder = faults.harness.cluster.folder(SMALL_DISK);
        disk::wipe(&folder);
        let small = SmallDisk::over(&folder);
        faults.small = Some(
            small.expect("a small disk needs root; REJOIN_NEMESIS_FAULTS selects other faults"),
        );
        faults.start(SMALL_DISK).await;
        faults.harness.all_connected().await;
    }
    create_buckets(&mut faults, &proto::Properties::default()).await;
    faults.harness.all_agree().await;
    faults
}

/// Has a script merge the sets of `UNION`, and judge each value that is written or merged.
async fn bind_script(harness: &Harness) {
    const SOURCE: &str = r#"export const examples = [["a"], ["b", "c"]];
        export const merge = (a, b) => [...new Set([...a, ...b])].sort();
        export function validate(next) {
          if (!Array.isArray(next)) throw new Error("not a set");
        }"#;
    crate::plugins::scripts::push(harness, "union.js", SOURCE).await;
    harness
        .edit(&format!("plugin activate {UNION} union --role both"))
        .await;
}

/// Each bucket has the replicas and quorums of `base`.
pub async fn create_buckets(faults: &mut Faults, base: &proto::Properties) {
    let node = faults.harness.node(0).await;
    node.set_policy(proto::SetPolicyRequest {
        auto_join: Some(false),
        ..proto::SetPolicyRequest::default()
    })
    .await;
    let first = node.push_file("grow-only-set.wasm").await;
    let next = node.push(later_version("grow-only-set")).await;
    faults.plugin = next.plugin.expect("a description").digest;
    let properties = proto::Properties {
        resolver: Some(bound(&first)),
        merge_on_put: Some(true),
        ..base.clone()
    };
    node.create(UNION, properties).await;
    for bucket in [SIBLINGS, DELETES] {
        node.create(bucket, base.clone()).await;
    }
    node.create(
        FOLLOWED,
        proto::Properties {
            collection_separator: "/".to_owned(),
            changes_ms: Some(20_000),
            ..base.clone()
        },
    )
    .await;
    for bucket in [LAST_WRITE, BLIND, FLOOD] {
        let properties = proto::Properties {
            policy: proto::Policy::LastWriteWins.into(),
            ..base.clone()
        };
        node.create(bucket, properties).await;
    }
    for bucket in COUNTERS {
        let properties = proto::Properties {
            r#type: "counter".to_owned(),
            exact: Some(bucket == EXACT),
            ..base.clone()
        };
        node.create(bucket, properties).await;
    }
    until("all nodes have the plugins", async || {
        for node in faults.harness.nodes().await {
            let plugins = node.plugins().await;
            if plugins.len() != 3 || plugins.iter().any(|plugin| !plugin.is_ready) {
                return false;
            }
        }
        true
    })
    .await;
}

/// Opens one window after the other until the time is over. The error says why the cluster did not settle.
pub async fn play(faults: &mut Faults, windows: &[Window], time: Duration) -> Result<(), String> {
    faults.settle().await?;
    faults.history.write(Record::Calm { after_ms: 0 });
    faults.wait(WARM_UP).await;
    let began = Instant::now();
    for (number, window) in windows.iter().enumerate() {
        if began.elapsed() > time {
            break;
        }
        faults.wait(window.rest).await;
        let kinds = window.faults.iter();
        let said: Vec<String> = kinds
            .map(|one| format!("{}{:?}", one.kind.name(), one.victims))
            .collect();
        let at = began.elapsed().as_secs_f64();
        println!(
            "{at:6.1} s  {number}: {} for {:.1?}",
            said.join(" + "),
            window.lasts
        );
        faults.strike(number, window).await;
        faults.wait(window.lasts).await;
        if let Some(progress) = &faults.progress {
            let achieved = progress.measure(number, faults.doors.all()).await;
            println!("{achieved:?}");
            let kind = window.faults[0].kind;
            faults.history.write(Record::Progress { kind, achieved });
        }
        faults.heal(number, window).await?;
        let settled = faults
            .settle()
            .await
            .map_err(|why| format!("window {number}: {why}"))?;
        let after_ms = settled.as_millis() as u64;
        faults.history.write(Record::Calm { after_ms });
    }
    faults.wait(WARM_UP).await;
    Ok(())
}

/// Looks at every key that was ever named, when nothing moves any more.
pub async fn look_back(faults: &mut Faults) {
    match faults.come_to_rest().await {
        Ok(time) => println!("at rest {time:.1?} after the last client"),
        Err(why) => return faults.history.write(Record::Unsettled { why }),
    }
    let lines = history::read(faults.history.path());
    let keys = lines.iter().filter_map(|line| match &line.record {
        Record::Began { bucket, key, .. } => Some((bucket.clone(), key.clone())),
        _ => None,
    });
    let keys: BTreeSet<(String, String)> = keys.collect();
    let keys: Vec<(String, String)> = keys.into_iter().collect();
    for some in keys.chunks(LOOKS_AT_A_TIME) {
        let looks = some.iter().map(|(bucket, key)| look(faults, bucket, key));
        let looks = futures_util::future::join_all(looks).await;
        for record in looks.into_iter().flatten() {
            faults.history.write(record);
        }
    }
}

/// Again while copies differ: repair may still be under way.
async fn look(faults: &Faults, bucket: &str, key: &str) -> Vec<Record> {
    let mut last = Vec::new();
    for _ in 0..LOOKS_MAX {
        let looked = workloads::last_look(&faults.doors, &faults.names, (bucket, key)).await;
        last = looked.unwrap_or(last);
        let hashes = last.iter().filter_map(|record| match record {
            Record::Copy { hash, .. } => Some(*hash),
            _ => None,
        });
        if hashes.collect::<BTreeSet<u64>>().len() == 1 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    last
}

/// How much of the deletes was tried to the end.
async fn reaped(faults: &Faults) -> String {
    let mut reaped = 0;
    for (_, node) in faults.doors.all() {
        let status = super::settling::status(&node).await;
        let counted = status.and_then(|s| s.counters.get("tombstones_reaped").copied());
        reaped += counted.unwrap_or(0);
    }
    format!("tombstones reaped, by the nodes' processes of the end: {reaped}")
}
