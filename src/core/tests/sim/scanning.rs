//! Clients that scan a bucket page by page while others write it, and the checks of their pages against the history.
//!
//! They have a random stream of their own, and only the runs in this file have them.
//!
//! Invariant: every key that a page has passed is judged, whether the page shows it or not.

use super::clients::Token;
use super::guests::Guest;
use super::history::{Check, Meant};
use super::marks::Marks;
use super::mutant::Mutant;
use super::plan::{Fault, Manners, Plan};
use super::run::WORK_MS_MAX;
use super::world::World;
use super::{MUTANT_SEEDS, suite, survey};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Ack, BucketTable, Policy};
use rejoin_core::collection::Separator;
use rejoin_core::coordinator::request::{GetError, GetReply, ReadOptions};
use rejoin_core::coordinator::scan::{ScanRequest, ScannedKey, ScannedPage};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key};
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::layout::object_at;
use rejoin_core::replica::record::Record;
use rejoin_core::replica::span_read::HeldCopy;
use rejoin_core::replica::storage::{KeyOrder, Storage as _};
use rejoin_core::replica::usage::{Usage, UsageTable};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::BTreeMap;

const KEYS: [&str; 12] = [
    "a", "a/", "a/1", "a/2", "a/3", "a/4", "a/5", "a0", "b/1", "b/2", "b/3", "c",
];
/// Prefix, start and end.
const RANGES: [(&str, &str, &str); 6] = [
    ("", "", ""),
    ("a/", "", ""),
    ("a/", "a/2", ""),
    ("", "b/1", "b/3"),
    ("a", "", ""),
    ("", "a/3", "b/2"),
];
/// Pages in flight at a time.
const SCANNERS: usize = 2;
const STEP_MS: u64 = 40;

/// The scans of a run.
#[derive(Default)]
pub struct Scanners {
    pending: BTreeMap<ClientId, PendingPage>,
    /// Scans that have another page to ask for.
    unfinished: Vec<ScanRequest>,
    asked: u64,
    shown: u64,
    /// Keys that a page left out although a write of theirs had been acknowledged.
    hidden: u64,
}

struct PendingPage {
    request: ScanRequest,
    node: usize,
    life: u64,
    due_ms: u64,
    /// By key, the writes that the page has to take into account.
    must_see: Vec<Marks>,
}

/// What the scans of a run may rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Weather {
    /// Any fault, any quorum and changes of members: a page may be stale.
    Stormy,
    /// Messages are lost and nodes crash, but disks are sound and the quorums of primaries overlap.
    Lossy,
    /// Members and N change without faults, and the quorums overlap.
    Changing,
}

/// Odd seeds have collections.
fn plan(seed: u64, weather: Weather) -> Plan {
    let mut plan = Plan::of(seed);
    plan.manners = Manners::Any;
    plan.requests_per_client = 40;
    let (name, mut properties) = plan.buckets.pop_first().expect("there is a bucket");
    properties.collection_separator = Separator::new("/").ok().filter(|_| seed % 2 == 1);
    if weather == Weather::Lossy {
        properties.n = 3;
        properties.r = 2;
        properties.ack = Ack::Durable;
    }
    let name = properties.stored_name(&name);
    let key = |bytes: &'static str| Key::new(name.clone(), bytes.into()).expect("a good key");
    plan.keys = KEYS.map(key).to_vec();
    plan.buckets = BucketTable::from([(name, properties)]);
    match weather {
        Weather::Stormy if seed.is_multiple_of(3) => plan.change_members(2),
        Weather::Stormy => {}
        Weather::Lossy => {
            plan.calm_down();
            plan.changes_members = false;
            plan.changes_quorums = false;
            plan.nodes.truncate(plan.founders);
            let faults = [
                Fault::Loss,
                Fault::Duplication,
                Fault::Partition,
                Fault::Crash,
            ];
            plan.faults.extend(faults);
        }
        Weather::Changing => {
            plan.change_members(2);
            plan.changes_quorums = seed.is_multiple_of(3);
            plan.calm_down();
        }
    }
    plan
}

fn run(seed: u64, weather: Weather, mutant: Mutant, trace: Trace) -> World {
    let mut world = World::new(plan(seed, weather), mutant, trace);
    let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(41));
    while !world.clients.are_done() && world.cluster.now_ms < WORK_MS_MAX {
        world.ask_for_page(weather, &mut rng);
        world.run_to(world.cluster.now_ms + STEP_MS);
    }
    world.finish();
    world.forget_broken_scans();
    if !world.scanners.pending.is_empty() {
        world.history.accuse(Check::Replies, "a page never came");
    }
    if weather != Weather::Stormy {
        world.check_usage();
    }
    world
}

impl World {
    fn ask_for_page(&mut self, weather: Weather, rng: &mut ChaCha8Rng) {
        self.forget_broken_scans();
        let node = rng.random_range(0..self.cluster.nodes.len());
        if self.scanners.pending.len() >= SCANNERS || !self.serves(node) {
            return;
        }
        let request = self.scanners.unfinished.pop();
        let request = request.unwrap_or_else(|| first_page(&self.setup.plan, rng));
        let timeout_ms = *[150, 1_000, 5_000].choose(rng).expect("not empty");
        let bucket = self.setup.plan.properties(0);
        let is_certain = |meant: &Meant| match weather {
            Weather::Stormy => false,
            Weather::Lossy => {
                meant.ack == Ack::Durable
                    && meant.pw + usize::from(bucket.pr) > usize::from(bucket.n)
            }
            Weather::Changing => !self.is_outsider(node),
        };
        let must_see = (0..KEYS.len()).map(|key| self.history.acknowledged_as(key, is_certain));
        let pending = PendingPage {
            request: request.clone(),
            node,
            life: self.cluster.nodes[node].life,
            due_ms: self.cluster.now_ms + timeout_ms,
            must_see: must_see.collect(),
        };
        self.scanners.asked += 1;
        let client = ClientId(u64::MAX - self.scanners.asked);
        self.scanners.pending.insert(client, pending);
        let event = Event::Scan {
            client,
            request: Box::new(request),
            timeout_ms,
        };
        self.step(node, event);
    }

    /// A page dies with its coordinator.
    fn forget_broken_scans(&mut self) {
        let nodes = &self.cluster.nodes;
        let pending = &mut self.scanners.pending;
        pending.retain(|_, page| nodes[page.node].is_up() && nodes[page.node].life == page.life);
    }

    pub fn on_scan_reply(&mut self, id: ClientId, outcome: Result<Box<ScannedPage>, GetError>) {
        self.cluster.trace.note(
            self.cluster.now_ms,
            &[b'S', u8::from(outcome.is_ok())],
            || format!("a scanner got {outcome:?}"),
        );
        let pending = self.scanners.pending.remove(&id);
        let Some(pending) = pending.filter(|pending| self.cluster.now_ms <= pending.due_ms) else {
            let what = "a page came late, or twice";
            return self.history.accuse(Check::Replies, what);
        };
        let mut request = pending.request.clone();
        if let Ok(page) = outcome {
            self.check_page(&pending, &page);
            let Some(last) = &page.resume_after else {
                return;
            };
            request.span.skip_through(last);
        }
        self.scanners.unfinished.push(request);
    }

    fn check_page(&mut self, pending: &PendingPage, page: &ScannedPage) {
        let ScanRequest {
            span, items_max, ..
        } = &pending.request;
        let is_passed = |key: &[u8]| {
            let last = page.resume_after.as_ref();
            span.contains(key) && last.is_none_or(|last| span.order.compare(key, last).is_le())
        };
        let is_before = |a: &ScannedKey, b: &ScannedKey| span.order.compare(&a.key, &b.key).is_lt();
        let is_sound = page.items.len() <= *items_max
            && page.items.is_sorted_by(is_before)
            && page.items.iter().all(|item| is_passed(&item.key))
            && page
                .items
                .iter()
                .all(|item| !item.shown.versions.is_empty())
            && page.resume_after.iter().all(|last| span.contains(last));
        if !is_sound {
            let what = format!("{:?} was answered {page:?}", pending.request);
            return self.history.accuse(Check::Scanned, what);
        }
        // A resolver that deletes hides keys which no tombstone covers.
        let may_hide =
            self.setup.plan.properties(0).policy == Policy::Resolver(Guest::Deletes.binding());
        for (key, name) in KEYS.iter().enumerate() {
            let must_see = &pending.must_see[key];
            let item = page.items.iter().find(|item| item.key == name.as_bytes());
            let (seen, check) = match item {
                Some(item) => (self.check_item(pending.node, key, item), Check::Missed),
                None if may_hide || !is_passed(name.as_bytes()) => continue,
                None => {
                    self.scanners.hidden += u64::from(*must_see != Marks::default());
                    (self.history.deleted(key), Check::Scanned)
                }
            };
            if !must_see.is_within(&seen) && !self.has_rival_changes {
                let what = format!("a page missed an acknowledged write of {name}: {page:?}");
                self.history.accuse(check, what);
            }
        }
    }

    /// Judges an item as the reply to a get, and gives its context to a writer. Returns what the scanner has seen.
    fn check_item(&mut self, node: usize, key: usize, item: &ScannedKey) -> Marks {
        let siblings = item.object.versions();
        let reply = GetReply {
            versions: item.shown.versions.clone(),
            resolved: item.shown.resolved.clone(),
            context: item.object.context(),
            siblings: siblings
                .map(|(dot, version)| (dot, version.clone()))
                .collect(),
            replicas_answered: 0,
            primaries_answered: 0,
            zones: Default::default(),
            is_unconfirmed: false,
        };
        self.check_view((node, key), &reply);
        let seen = self.history.on_shown(key, &reply.siblings, &reply.context);
        let token = Token::new(&reply.context, &self.setup.plan.keys[key], seen.clone());
        self.scanners.shown += 1;
        let client = self.scanners.shown as usize % self.clients.all.len();
        self.clients.all[client].remember(key, token);
        seen
    }

    /// After all the writes, transfers and restarts, each node's running counts are those of its disk.
    fn check_usage(&mut self) {
        for machine in self
            .cluster
            .nodes
            .iter()
            .filter_map(|node| node.machine.as_ref())
        {
            let records = machine.storage().scan("o".into().."p".into(), usize::MAX);
            let mut stored = UsageTable::new();
            for (place, record) in records.expect("scans work") {
                let key = object_at(&place).expect("a key");
                let object = Record::decode(record).expect("a record").object;
                let usage = stored.entry(key.bucket().clone()).or_default();
                *usage = usage.plus(Usage::new(&key, &object));
            }
            if machine.usage() != stored {
                let what = format!("{:?} was counted, {stored:?} is stored", machine.usage());
                self.history.accuse(Check::Dishonest, what);
            }
        }
    }
}

fn first_page(plan: &Plan, rng: &mut ChaCha8Rng) -> ScanRequest {
    let (prefix, start, end) = *RANGES.choose(rng).expect("not empty");
    let order = [KeyOrder::Ascending, KeyOrder::Descending][rng.random_range(0..2)];
    ScanRequest {
        bucket: plan.keys[0].bucket().of(0),
        span: ScanSpan::new(&prefix.into(), &start.into(), &end.into(), order),
        items_max: *[1, 2, 3, 20].choose(rng).expect("not empty"),
        options: ReadOptions::default(),
    }
}

/// A replica's answer to a scan as a mutant sends it.
pub fn distorted(mut message: Message, mutant: Mutant) -> Message {
    if let Message::ScanReply {
        outcome: Ok(answer),
        ..
    } = &mut message
    {
        let is_deleted = |copy: &HeldCopy| match copy {
            HeldCopy::Object(object) => object.values().next().is_none(),
            HeldCopy::Hash(_) => false,
        };
        match mutant {
            Mutant::ScansNoTombstones => answer.found.items.retain(|(_, copy)| !is_deleted(copy)),
            Mutant::ScansClaimTheEnd => answer.found.more = false,
            _ => {}
        }
    }
    message
}

fn survey_in(weather: Weather) {
    let mut shown = 0;
    let mut hidden = 0;
    for seed in survey(suite::size(MUTANT_SEEDS).max(4)) {
        let world = run(seed, weather, Mutant::None, Trace::hashed());
        if let Some(first) = world.history.violations.first() {
            let replay = run(seed, weather, Mutant::None, Trace::kept());
            panic!("seed {seed}: {first}\n{}", replay.cluster.trace.tail());
        }
        shown += world.scanners.shown;
        hidden += world.scanners.hidden;
    }
    let has_judged_deletes = hidden > 0 || weather == Weather::Stormy;
    assert!(
        shown > 100 && has_judged_deletes,
        "{shown} and {hidden} keys prove little"
    );
}

fn assert_caught(mutant: Mutant, weather: Weather, check: Check) {
    let mut violations = (0..MUTANT_SEEDS).flat_map(|seed| {
        run(seed, weather, mutant, Trace::hashed())
            .history
            .violations
    });
    assert!(
        violations.any(|violation| violation.check == check && violation.what.contains("a page"))
    );
}

#[test]
fn pages_are_ordered_and_resolved_under_every_fault() {
    survey_in(Weather::Stormy);
}

#[test]
fn no_page_skips_a_key_or_shows_a_deleted_one_while_replicas_are_stale() {
    survey_in(Weather::Lossy);
}

#[test]
fn no_page_misses_an_acknowledged_write_while_members_and_quorums_change() {
    survey_in(Weather::Changing);
}

#[test]
fn former_owner_counts_for_no_put_of_a_coordinator_that_has_not_heard_of_the_switch() {
    let world = run(23, Weather::Changing, Mutant::None, Trace::hashed());
    if let Some(first) = world.history.violations.first() {
        panic!("{first}");
    }
}

#[test]
fn replicas_that_drop_tombstones_before_the_merge_are_caught() {
    assert_caught(Mutant::ScansNoTombstones, Weather::Lossy, Check::Missed);
}

#[test]
fn a_page_that_goes_beyond_where_a_replica_stopped_is_caught() {
    assert_caught(Mutant::ScansClaimTheEnd, Weather::Lossy, Check::Scanned);
}

#[test]
fn a_scan_that_reads_pending_owners_is_caught() {
    assert_caught(Mutant::CountsPending, Weather::Changing, Check::Scanned);
}
