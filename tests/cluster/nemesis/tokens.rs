//! A run in which one node at a time is killed, frozen or cut off, while Rust clients repeat their writes with tokens.
//!
//! `REJOIN_SEED`, `REJOIN_NEMESIS_SECONDS` and `REJOIN_NEMESIS_FAULTS` apply as in `run`.
//!
//! Invariant: no counter is deleted, and a delete covers only its own put. So a second dot stays until the last look finds it.

use super::buckets::{COUNTS, DELETES};
use super::doors::REQUEST_TIMEOUT;
use super::history::{self, History, Record};
use super::run::{
    Kept, ONE_AT_A_TIME, WINDOWS_MAX, chosen_kinds, drawn_settings, look_back, number_from, play,
    set_up,
};
use super::schedule::{Kind, Window, drawn};
use super::verdict::{incidents, judge};
use super::workloads::Crowd;
use super::{operations, report};
use crate::checker::elements::counters::{self, INCREMENTS_PER_KEY};
use crate::checker::elements::operation::{Action, Outcome};
use rejoin_client::{Client, Error, OpaqueContext, Options};
use rejoin_server::config::StorageEngine;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const KINDS: [Kind; 3] = [Kind::Kill, Kind::Pause, Kind::Cut];
const SECONDS_DEFAULT: u64 = 15;
const WRITERS: u32 = 4;
/// Before each round of three writes, so that all writers together send at most 150 in a second.
const PAUSE: Duration = Duration::from_millis(80);
/// Then a writer connects anew, because nodes that start again listen elsewhere.
const ROUNDS_PER_CLIENT: usize = 200;
/// The client chooses the node.
const ANY_NODE: usize = usize::MAX;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn repeated_writes_are_stored_once_whichever_node_is_lost() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let seed = number_from("REJOIN_SEED").unwrap_or_else(rand::random);
    let seconds = number_from("REJOIN_NEMESIS_SECONDS").unwrap_or(SECONDS_DEFAULT);
    println!("REJOIN_SEED={seed} REJOIN_NEMESIS_SECONDS={seconds}");
    let kinds = chosen_kinds("REJOIN_NEMESIS_FAULTS", &KINDS);
    let kept = Kept::new();
    let history = Arc::new(History::create(kept.file()));
    let mut faults = set_up(StorageEngine::Sled, &history, &kinds, &drawn_settings(seed)).await;
    for bucket in [COUNTS, DELETES] {
        let choice = format!("bucket set {bucket} --write-tokens true");
        faults.harness.edit(&choice).await;
    }
    let windows = Vec::from_iter(drawn(seed, WINDOWS_MAX, &kinds).into_iter().map(single));

    let crowd = Arc::new(Crowd::new(
        Arc::clone(&faults.doors),
        Arc::clone(&history),
        0,
    ));
    let rounds = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for number in 0..WRITERS {
        let (crowd, rounds) = (Arc::clone(&crowd), Arc::clone(&rounds));
        writers.spawn(
            Writer {
                number,
                crowd,
                rounds,
            }
            .work(),
        );
    }
    let outcome = play(&mut faults, &windows, Duration::from_secs(seconds)).await;
    crowd.stopping.store(true, Ordering::Relaxed);
    writers.join_all().await;
    match outcome {
        Ok(()) => look_back(&mut faults).await,
        Err(why) => history.write(Record::Unsettled { why }),
    }
    conclude(&kept.file());
    faults.harness.end().await;
}

/// One fault of one node. The window is short, because writes are repeated when a fault begins.
fn single(mut window: Window) -> Window {
    window.faults.truncate(1);
    window.faults[0].victims.truncate(1);
    window.rest /= 2;
    window.lasts /= 4;
    window
}

fn conclude(file: &Path) {
    let lines = history::read(file);
    let verdict = judge(&lines);
    report::print(&lines, &verdict);
    let writes = operations::of(&lines);
    let count = |outcome| writes.iter().filter(|it| it.outcome() == outcome).count();
    println!(
        "requests: {}, unknown outcomes: {}, not stored: {}",
        writes.len(),
        count(Outcome::Unknown),
        count(Outcome::Refused)
    );
    assert_eq!(incidents(&lines), []);
    assert!(verdict.findings.is_empty(), "{:#?}", verdict.findings);
    assert!(
        verdict.keys_compared > 0 && 2 * count(Outcome::Ok) > writes.len(),
        "a run in which most writes fail proves nothing"
    );
}

struct Writer {
    number: u32,
    crowd: Arc<Crowd>,
    /// Of all writers, which therefore meet at the same counters.
    rounds: Arc<AtomicU64>,
}

impl Writer {
    async fn work(self) {
        while self.goes_on().await {
            let options = Options {
                deadline: REQUEST_TIMEOUT,
                ..Options::default()
            };
            let Ok(client) = Client::with_options(self.crowd.doors.urls(), options).await else {
                continue;
            };
            // Beside another value, the context of a put may not cover it. So a key has one writer, who leaves it after a failure.
            let mut own_key: Option<(String, OpaqueContext)> = None;
            for _ in 0..ROUNDS_PER_CLIENT {
                if !self.goes_on().await {
                    return;
                }
                let round = self.rounds.fetch_add(1, Ordering::Relaxed);
                self.increment(&client, round).await;
                let (key, seen) = own_key.unwrap_or((round.to_string(), OpaqueContext::default()));
                let seen = self.put_and_delete(&client, &key, seen, round).await;
                own_key = Some(key).zip(seen);
            }
        }
    }

    async fn goes_on(&self) -> bool {
        tokio::time::sleep(PAUSE).await;
        !self.crowd.stopping.load(Ordering::Relaxed)
    }

    async fn increment(&self, client: &Client, round: u64) {
        let key = (round / INCREMENTS_PER_KEY).to_string();
        let place = round % INCREMENTS_PER_KEY;
        let op = self.begin(COUNTS, &key, Action::Add(counters::element(&key, place)));
        let counts = client.bucket(COUNTS);
        let applied = counts.apply(&key, counters::operation(place)).await;
        self.end(op, applied.map_err(Error::from));
    }

    async fn put_and_delete(
        &self,
        client: &Client,
        key: &str,
        seen: OpaqueContext,
        round: u64,
    ) -> Option<OpaqueContext> {
        let element = format!("{key}#{round}");
        let deletes = client.bucket(DELETES);
        let op = self.begin(DELETES, key, Action::Add(element.clone()));
        let put = deletes.put(key, format!(r#"["{element}"]"#)).context(seen);
        let seen = self.end(op, put.await)?.context;
        let op = self.begin(DELETES, key, Action::Delete(vec![element]));
        let deleted = deletes.delete(key).context(seen.clone()).await;
        self.end(op, deleted).map(|_| seen)
    }

    fn begin(&self, bucket: &str, key: &str, action: Action) -> u64 {
        let op = self.crowd.history.next_op();
        self.crowd.history.write(Record::Began {
            op,
            client: self.number,
            node: ANY_NODE,
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            action,
        });
        op
    }

    fn end<T>(&self, op: u64, result: Result<T, Error>) -> Option<T> {
        let (outcome, why) = match &result {
            Ok(_) => (Outcome::Ok, String::new()),
            Err(error) if error.may_be_stored() => (Outcome::Unknown, error.to_string()),
            Err(error) => (Outcome::Refused, error.to_string()),
        };
        self.crowd.history.write(Record::Ended {
            op,
            outcome,
            seen: Vec::new(),
            siblings: 0,
            primaries: 0,
            why,
        });
        result.ok()
    }
}
