//! Operators' slips, the replacement policy, and several nodes failing together (invariants 1 and 17).
//!
//! Every owner holds every key before the first fault, and nothing is deleted. No change is forced, and no loss is accepted, until
//! the faults are over.
//!
//! Invariant: a run is reported if an unmarked reply lacks a key, or if only a departed disk has an acknowledged write.

use super::clients::{Token, Wish as Request};
use super::history::{Check, Fate};
use super::mutant::Mutant;
use super::plan::{self, Fault, Manners, Plan};
use super::requests::named;
use super::run::Report;
use super::world::World;
use super::{fresh_base, number, suite};
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Ack, Properties};
use rejoin_core::coordinator::request::{GetError, ReadOptions};
use rejoin_core::coordinator::scan::{ScanRequest, ScannedPage};
use rejoin_core::limits::MAJORITY_TIMEOUT_MS;
use rejoin_core::machine::event::Event;
use rejoin_core::membership::plan::Wish;
use rejoin_core::metadata::facts::MembershipPolicy;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{BucketName, ClientId, Key};
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::{KeyOrder, Storage as _};
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::network::Outage;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::{BTreeMap, BTreeSet};

const SEEDS: u64 = 400;
const KEYS: usize = 6;
const TIMEOUT_MS: u64 = 3_000;
const ONLY_ON_A_LEAVER: &str = "runs that kept a write only on a node that left";

/// What the oracle of these runs notes.
#[derive(Default)]
pub struct Slips {
    /// Every key exists, so replies are judged.
    pub is_judging: bool,
    scans: u64,
    /// The puts that a member still had after another was given up, and then lost with its disk. The removal did not lose these.
    wiped_later: BTreeSet<usize>,
    /// For a node that has left, the puts that a member lost with its disk after the handover. Its old copies of these do not count.
    handed_over: BTreeMap<usize, BTreeSet<usize>>,
    /// Until when an operator's removal may be waiting for answers.
    deciding_until_ms: u64,
    seen: BTreeMap<&'static str, u64>,
}

impl Slips {
    fn note(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }
}

fn plan(seed: u64) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let founders = rng.random_range(5..=7);
    let mut plan = Plan {
        seed,
        nodes: (0..=founders).map(plan::node).collect(),
        clocks: vec![(0, 0); founders + 1],
        founders,
        zones: [0, 0, 2, 3][rng.random_range(0..4)],
        changes_members: true,
        changes_quorums: true,
        guards_disks: true,
        tells_of_connections: true,
        partitions: 4,
        clients: 0,
        manners: Manners::Any,
        faults: [Fault::Loss, Fault::Duplication]
            .into_iter()
            .filter(|_| rng.random_bool(0.3))
            .collect(),
        delay_ms_max: [2, 40][rng.random_range(0..2)],
        anti_entropy_interval_ms: 0,
        settings: Default::default(),
        ..Plan::of(0)
    };
    let (n, w) = *[(3, 2), (3, 2), (3, 3), (3, 1), (2, 2), (1, 1)]
        .choose(&mut rng)
        .expect("not empty");
    let mut bucket = Properties {
        n,
        w,
        r: rng.random_range(1..=n.min(2)),
        ack: Ack::Durable,
        ..Properties::default()
    };
    plan.choose_zoning(&mut bucket, false, &mut rng);
    let name = BucketName::new("b0").expect("a good name");
    plan.keys = (0..KEYS)
        .map(|key| Key::new(name.clone(), format!("k{key}").into()).expect("a good key"))
        .collect();
    plan.buckets = [(name, bucket)].into();
    plan
}

fn run(seed: u64, mutant: Mutant, trace: Trace) -> World {
    let mut world = World::new(plan(seed), mutant, trace);
    world.is_scripted = true;
    world.set_peace(true); // The faults come from this file alone.
    let loss = std::mem::take(&mut world.cluster.network.loss);
    world.run_to(1_500);
    (0..KEYS).for_each(|key| world.put_blindly(0, key));
    if world.cluster.rng.random_bool(0.6) {
        let policy = MembershipPolicy {
            replace_after_ms: Some(5_000),
            auto_join: world.cluster.rng.random(),
            paused: false,
        };
        world.edit_at(0, Subject::Policy, Fact::Policy(policy));
    }
    world.run_to(3_000);
    while let Some(key) =
        (0..KEYS).find(|key| world.copies(*key).iter().any(|copy| copy.is_empty()))
    {
        assert!(
            world.cluster.now_ms < 60_000,
            "seed {seed}: key {key} does not reach its owners"
        );
        world.put_blindly(0, key);
        world.run_to(world.cluster.now_ms + 1_000);
    }
    world.sync_all();
    world.cluster.network.loss = loss;
    world.slips.is_judging = true;
    for _ in 0..world.cluster.rng.random_range(1..=3) {
        world.episode();
    }
    world.make_peace();
    world.run_to(world.cluster.now_ms + 2 * TIMEOUT_MS);
    world.slips.is_judging = false;
    world.judge_slips();
    world
}

impl World {
    fn put_blindly(&mut self, node: usize, key: usize) {
        let put = Request::Put {
            key,
            token: Token::default(),
            delete: false,
            w: None,
            pw: None,
            ack: None,
            timeout_ms: TIMEOUT_MS,
        };
        self.ask(None, node, put);
    }

    fn edit_at(&mut self, node: usize, subject: Subject, fact: Fact) {
        self.with_membership(node, |membership, now, effects| {
            membership
                .edit(now, vec![(subject, fact)], effects)
                .expect("a small catalog")
        });
    }

    /// Up to three nodes, or a zone, fail together, while clients and an operator go on.
    fn episode(&mut self) {
        let plan = &self.setup.plan;
        let mut group: Vec<usize> = (0..plan.founders).collect();
        group.shuffle(&mut self.cluster.rng);
        if plan.zones > 0 && self.cluster.rng.random() {
            let zone = plan.zone_of(group[0]);
            group.retain(|node| plan.zone_of(*node) == zone);
        } else {
            group.truncate(self.cluster.rng.random_range(1..=3));
        }
        let fault = self.cluster.rng.random_range(0..4);
        for &node in &group {
            match if fault == 3 {
                self.cluster.rng.random_range(0..3)
            } else {
                fault
            } {
                0 => self.lose_disk(node),
                1 => {
                    self.crash(node);
                    self.cluster.nodes[node].notes.member.is_awaited = true;
                }
                _ => {
                    for other in
                        (0..self.cluster.nodes.len()).filter(|other| !group.contains(other))
                    {
                        self.cluster.network.separate(node, other, Outage::Either);
                    }
                }
            }
        }
        let steps = self.cluster.rng.random_range(2..30);
        self.work_on(steps, &group);
        self.cluster.network.heal();
        for &node in &group {
            self.cluster.nodes[node].notes.member.is_awaited = false;
            self.start(node);
            self.work_on(2, &group);
        }
    }

    /// Some come back with a `members` list of themselves alone.
    fn lose_disk(&mut self, node: usize) {
        if self.has_given_up_any() && !self.is_outsider(node) {
            let held = self.puts_on(node);
            self.slips.wiped_later.extend(held);
        }
        for leaver in self.leavers_known_to(node) {
            let held = self.puts_on(node);
            self.slips
                .handed_over
                .entry(leaver)
                .or_default()
                .extend(held);
        }
        self.wipe(node);
        self.cluster.nodes[node].notes.member.founds_alone = self.cluster.rng.random_bool(0.3);
    }

    /// The nodes that have left and released all their partitions, as far as a member knows.
    fn leavers_known_to(&self, member: usize) -> Vec<usize> {
        let Some(membership) = &self.cluster.nodes[member].membership else {
            return Vec::new();
        };
        let placement = &membership.snapshot().placement;
        if !placement.is_settled() || !placement.nodes().contains(&self.cluster.nodes[member].id) {
            return Vec::new();
        }
        (0..self.cluster.nodes.len())
            .filter(|node| placement.is_draining(&self.cluster.nodes[*node].id))
            .collect()
    }

    fn has_given_up_any(&self) -> bool {
        let mut log = self
            .memberships()
            .filter_map(|it| it.snapshot().catalog.change())
            .flat_map(|change| &change.log);
        self.cluster.now_ms < self.slips.deciding_until_ms
            || log
                .any(|entry| entry.what.starts_with("remove") || entry.what.starts_with("replace"))
    }

    fn puts_on(&self, node: usize) -> BTreeSet<usize> {
        let mut held = BTreeSet::new();
        for (place, bytes) in self.cluster.nodes[node]
            .disk
            .clone()
            .scan("h".into().."p".into(), usize::MAX)
            .expect("scans work")
        {
            if self.setup.stored_at.contains_key(&place) || self.hinted_key(&place).is_some() {
                held.extend(
                    Record::decode(bytes)
                        .expect("a record")
                        .object
                        .values()
                        .filter_map(named),
                );
            }
        }
        held
    }

    fn work_on(&mut self, steps: usize, failed: &[usize]) {
        for _ in 0..steps {
            let node = self.cluster.rng.random_range(0..self.cluster.nodes.len());
            let key = self.cluster.rng.random_range(0..KEYS);
            let has_bucket = self.cluster.nodes[node]
                .membership
                .as_ref()
                .is_some_and(|it| it.snapshot().catalog.has_had_buckets());
            if self.serves(node) && !self.is_outsider(node) && has_bucket {
                match self.cluster.rng.random_range(0..10) {
                    0..3 => self.put_blindly(node, key),
                    3..5 => self.ask(
                        None,
                        node,
                        Request::Get {
                            key,
                            r: None,
                            pr: None,
                            timeout_ms: TIMEOUT_MS,
                        },
                    ),
                    5..9 => self.scan_all(node),
                    _ => self.slip(node, failed),
                }
            }
            let pause_ms = self.cluster.rng.random_range(0..1_000);
            self.run_to(self.cluster.now_ms + pause_ms);
        }
    }

    fn slip(&mut self, at: usize, failed: &[usize]) {
        let any = self
            .setup
            .plan
            .nodes
            .choose(&mut self.cluster.rng)
            .expect("not empty")
            .clone();
        let failed: Vec<_> = failed.iter().map(|node| plan::node(*node)).collect();
        let gone = failed
            .choose(&mut self.cluster.rng)
            .expect("not empty")
            .clone();
        let wish = match self.cluster.rng.random_range(0..10) {
            0..3 => Wish::Remove([gone].into()),
            3 => Wish::Remove(failed.into_iter().collect()),
            4 => Wish::Remove([any].into()),
            5 => Wish::Replace {
                gone,
                new: plan::node(self.setup.plan.founders),
            },
            6 => Wish::Leave([any].into()),
            7 => Wish::Cancel,
            8 => return self.raise_n(at),
            _ => {
                let spare = self.setup.plan.founders;
                self.cluster.nodes[spare].notes.member.is_awaited = false;
                self.start(spare);
                return self.name_seeds();
            }
        };
        let force = self.mutant == Mutant::ForcesChanges;
        let mut is_refused = false;
        self.with_membership(at, |membership, now, effects| {
            is_refused = membership
                .propose(now, &wish, None, force, effects)
                .is_err()
        });
        if !is_refused && !wish.given_up().is_empty() {
            self.slips.deciding_until_ms = self.cluster.now_ms + MAJORITY_TIMEOUT_MS;
        }
        self.slips.note(if is_refused {
            "changes refused"
        } else {
            "changes proposed"
        });
    }

    fn raise_n(&mut self, at: usize) {
        let snapshot = self.cluster.nodes[at]
            .membership
            .as_ref()
            .expect("it serves")
            .snapshot();
        let (name, bucket) = snapshot
            .catalog
            .buckets()
            .next()
            .expect("it has the bucket");
        if !bucket.zoning.is_per_zone && bucket.n < 4 {
            let raised = Properties {
                n: bucket.n + 1,
                ..bucket.clone()
            };
            self.edit_at(at, Subject::Bucket(name.clone()), Fact::Bucket(raised));
        }
    }

    fn scan_all(&mut self, node: usize) {
        self.slips.scans += 1;
        let request = Box::new(ScanRequest {
            bucket: self.setup.plan.keys[0].bucket().clone(),
            span: ScanSpan::new(&"".into(), &"".into(), &"".into(), KeyOrder::Ascending),
            items_max: 100,
            options: ReadOptions {
                allows_partial: self.cluster.rng.random_bool(0.2),
                ..ReadOptions::default()
            },
        });
        self.step(
            node,
            Event::Scan {
                client: ClientId(u64::MAX - self.slips.scans),
                request,
                timeout_ms: TIMEOUT_MS,
            },
        );
    }

    pub fn check_whole_page(&mut self, outcome: Result<Box<ScannedPage>, GetError>) {
        let page = match outcome {
            Err(_) => return self.slips.note("scans failed"),
            Ok(page) if page.is_partial => return self.slips.note("scans marked partial"),
            Ok(page) => page,
        };
        self.slips.note("scans whole");
        let passed = self
            .setup
            .plan
            .keys
            .iter()
            .map(Key::bytes)
            .filter(|key| page.resume_after.as_ref().is_none_or(|last| *key <= last));
        let shown: Vec<_> = page.items.iter().map(|item| &item.key).collect();
        if passed.ne(shown.iter().copied()) {
            self.history.accuse(
                Check::Scanned,
                format!("a scan succeeded with only {shown:?}"),
            );
        }
    }

    pub fn on_denied(&mut self, key: usize) {
        self.history.accuse(
            Check::Missed,
            format!("a get said that key {key} is absent"),
        );
    }

    /// Lets the cluster come to rest, and then looks in it for every acknowledged write that some disk had.
    fn judge_slips(&mut self) {
        let held: BTreeSet<usize> = (0..self.cluster.nodes.len())
            .flat_map(|node| match self.slips.handed_over.get(&node) {
                Some(handed_over) => &self.puts_on(node) - handed_over,
                None => self.puts_on(node),
            })
            .collect();
        let old_copies = self
            .slips
            .handed_over
            .keys()
            .flat_map(|node| self.puts_on(*node));
        let is_acknowledged =
            |put: usize| matches!(self.history.attempts[put].fate, Fate::Acknowledged { .. });
        if old_copies
            .filter(|put| is_acknowledged(*put))
            .any(|put| !held.contains(&put))
        {
            self.slips.note(ONLY_ON_A_LEAVER);
        }
        let founding = Some(self.setup.placement.change());
        let catalogs: Vec<_> = self
            .memberships()
            .map(|it| it.snapshot().catalog.clone())
            .filter(|it| it.has_had_buckets())
            .collect();
        if catalogs
            .iter()
            .any(|catalog| catalog.change().and_then(|change| change.founding()) != founding)
        {
            self.history.accuse(
                Check::Owners,
                "a node with data has taken the ring of another's configuration",
            );
        }
        if self.has_given_up_any() {
            self.slips.note("runs that gave a member up");
        }
        for node in 0..self.cluster.nodes.len() {
            let is_apart = self.cluster.nodes[node]
                .membership
                .as_ref()
                .and_then(|it| it.snapshot().catalog.change())
                .is_some_and(|it| it.founding() != founding);
            self.cluster.nodes[node].notes.member.founds_alone = false;
            if is_apart {
                self.wipe(node); // No member dials it, so the operator corrects its list.
            }
        }
        self.reunite();
        if !self.hints().is_empty() {
            self.settle();
        }
        let finals: Vec<_> = (0..KEYS).map(|key| self.copies(key)).collect();
        if catalogs.is_empty() {
            return self.slips.note("runs that lost every catalog");
        }
        for attempt in &held - &self.slips.wiped_later {
            let put = &self.history.attempts[attempt];
            if matches!(put.fate, Fate::Acknowledged { .. }) {
                self.slips.note("writes judged");
                self.history.check_survives(attempt, &finals[put.key]);
            }
        }
    }
}

#[test]
fn no_slip_loses_a_write_or_denies_a_key() {
    if let Some(seed) = number("REJOIN_SEED") {
        let world = run(seed, Mutant::None, Trace::kept());
        println!(
            "{:?}\n{}",
            world.setup.plan.buckets,
            world.cluster.trace.tail()
        );
        return Report {
            violations: world.history.violations,
            trace: world.cluster.trace,
        }
        .assert_lawful(seed);
    }
    let base = fresh_base();
    let mut seen: BTreeMap<&str, u64> = BTreeMap::new();
    let mut failures = Vec::new();
    for seed in (0..number("REJOIN_SEEDS").unwrap_or(suite::size(SEEDS)))
        .map(|number| base.wrapping_add(number))
    {
        let world = run(seed, Mutant::None, Trace::hashed());
        failures.extend(
            world
                .history
                .violations
                .first()
                .map(|first| format!("seed {seed}: {first}")),
        );
        for (what, count) in world.slips.seen {
            *seen.entry(what).or_default() += count;
        }
    }
    println!("seeds from {base}: {seen:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(
        ["scans whole", "scans failed", "writes judged"]
            .iter()
            .all(|what| seen.contains_key(what))
    );
}

/// An emptied node that hears of a change and of the buckets together, that hears first from a departed node, or that takes a hint
/// before it knows the bucket.
#[test]
fn rare_orders_after_a_lost_disk_lose_nothing() {
    for offset in [400, 450, 1_387, 14_743, 17_169] {
        let seed = (1 << 63) + 46_000_000 + offset;
        let violations = run(seed, Mutant::None, Trace::hashed()).history.violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    }
}

/// Both owners lose their disks after a leave, and before the node that left has deleted its old copies.
#[test]
fn old_copy_on_a_node_that_left_is_not_a_surviving_write() {
    let is_plain = |plan: &Plan| {
        plan.zones == 0 && plan.faults.is_empty() && plan.buckets.values().all(|it| it.n == 2)
    };
    let plan = (0..).map(plan).find(is_plain).expect("some seed has it");
    let mut members = Vec::from_iter(0..plan.founders);
    let mut world = World::new(plan, Mutant::None, Trace::hashed());
    world.is_scripted = true;
    world.set_peace(true);
    world.run_to(3_000);
    world.put_blindly(0, 0);
    world.run_to(6_000);
    world.sync_all();
    let has_copy = |world: &World, node: usize| !world.puts_on(node).is_empty();
    let owner = members.iter().position(|node| has_copy(&world, *node));
    let leaver = members.remove(owner.expect("the put is stored"));
    let leave = Wish::Leave([plan::node(leaver)].into());
    world.with_membership(members[0], |membership, now, effects| {
        let proposed = membership.propose(now, &leave, None, false, effects);
        proposed.expect("all are there");
    });
    let run_until_known = |world: &mut World, count: usize| loop {
        let knows = |node: &&usize| world.leavers_known_to(**node) == [leaver];
        if members.iter().filter(knows).count() >= count {
            break;
        }
        assert!(world.cluster.now_ms < 60_000, "the leave does not settle");
        world.run_to(world.cluster.now_ms + 1);
    };
    run_until_known(&mut world, 1);
    world.crash(leaver);
    world.cluster.nodes[leaver].notes.member.is_awaited = true;
    run_until_known(&mut world, members.len());
    for &node in &members {
        if has_copy(&world, node) {
            world.lose_disk(node);
        }
    }
    world.cluster.nodes[leaver].notes.member.is_awaited = false;
    world.judge_slips();
    assert!(world.slips.seen.contains_key(ONLY_ON_A_LEAVER));
    let violations = world.history.violations;
    assert!(violations.is_empty(), "{violations:?}");
}

fn assert_caught(mutant: Mutant, check: Check) {
    let mut violations =
        (0..SEEDS).flat_map(|seed| run(seed, mutant, Trace::hashed()).history.violations);
    assert!(violations.any(|violation| violation.check == check));
}

#[test]
fn empty_disk_that_counts_as_whole_is_caught() {
    assert_caught(Mutant::TrustsEmptyDisks, Check::Scanned);
    assert_caught(Mutant::TrustsEmptyDisks, Check::Missed);
}

#[test]
fn removal_that_skips_the_checks_is_caught() {
    assert_caught(Mutant::ForcesChanges, Check::Lost);
}
