//! One seed, unfolded: the cluster, its buckets, its faults and its weather.
//!
//! Every kind of fault is on in half of the runs, so that no fault always hides behind another.
//!
//! Invariant: a plan is a pure function of its seed.

use super::guests::{Guest, RESOLVERS, VALIDATORS};
use bytes::Bytes;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Ack, BucketTable, Policy, Properties};
use rejoin_core::limits::FIRST_CONTACT_MS;
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk::ReadSettings;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Loss,
    Duplication,
    Partition,
    OneWay,
    Crash,
    Wipe,
    Forget,
    SlowSync,
    FailedSync,
    FailedApply,
    ReadOnly,
    /// A disk that is put back to what it once was.
    Rollback,
    /// A disk that stays full for a while.
    Full,
    SlowLink,
    /// These three hit all nodes of a zone at once.
    ZoneCut,
    ZoneCrash,
    ZoneWipe,
}

const FAULTS: [Fault; 11] = [
    Fault::Loss,
    Fault::Duplication,
    Fault::Partition,
    Fault::OneWay,
    Fault::Crash,
    Fault::Wipe,
    Fault::Forget,
    Fault::SlowSync,
    Fault::FailedSync,
    Fault::FailedApply,
    Fault::ReadOnly,
];

/// Those that came later: a seed below `NEWER_FROM` is to unfold to what it always has.
const NEWER_FAULTS: [Fault; 3] = [Fault::Rollback, Fault::Full, Fault::SlowLink];
const NEWER_FROM: u64 = 1_000;
/// As much for changes of what is bound: fresh seeds are nanoseconds since 1970.
const REBINDS_FROM: u64 = 1_795_371_000_000_000_000;
/// As much for operators who ask a node that has not heard of the others' changes for one.
const DEAF_FROM: u64 = 1_796_080_000_000_000_000;
/// As much for operators who raise and lower N, R and W.
const QUORUMS_FROM: u64 = 1_797_618_000_000_000_000;
/// Nodes that may join later.
const SPARES_MAX: usize = 2;

/// How the clients behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Manners {
    /// Blind, stale and fresh contexts, deletes, timeouts of any length.
    Any,
    /// Every put is preceded by a get of its key, quorums of primaries overlap, nothing but the network's order is
    /// against them: the siblings of a key are bounded by the clients.
    Polite,
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// Those that the cluster is created with, then those that may join.
    pub nodes: Vec<NodeId>,
    pub founders: usize,
    /// The nodes are dealt to so many zones in turn; 0: they have none.
    pub zones: usize,
    /// All clients are in the first zone.
    pub asks_one_zone: bool,
    /// Most puts carry a token, and are repeated.
    pub has_tokens: bool,
    /// Nodes come and go, and gossip.
    pub changes_members: bool,
    /// Nodes remember each other's disks; needs `changes_members`.
    pub guards_disks: bool,
    /// Half of the nodes that go down sync first, and save a summary.
    pub has_clean_stops: bool,
    /// Nodes keep checkpoints, and review them this often.
    pub checkpoint_review_ms: Option<u64>,
    pub partitions: u16,
    pub buckets: BucketTable,
    pub keys: Vec<Key>,
    pub clients: usize,
    pub requests_per_client: usize,
    pub manners: Manners,
    pub faults: BTreeSet<Fault>,
    pub delay_ms_max: u64,
    /// 0: replicas become equal by reads alone.
    pub anti_entropy_interval_ms: u64,
    /// Between two walks in search of tombstones, 0 for none, and the horizon.
    pub reaping_ms: (u64, u64),
    /// Per node, how far its wall clock is ahead, and what its monotonic clock started from.
    pub clocks: Vec<(i64, u64)>,
    pub settings: RepairSettings,
    /// None: the engine is in memory, and is read within a step.
    pub reads: Option<ReadSettings>,
    /// Whether nodes notice that a process at the other end has died or started.
    pub tells_of_connections: bool,
    /// Catalogs do not reach a node for a while, and then it is asked for a change of the members.
    pub has_deaf_nodes: bool,
    /// What is bound to buckets changes meanwhile: other versions, rollbacks, pauses.
    pub rebinds: bool,
    /// Buckets get another N, R and W meanwhile.
    pub changes_quorums: bool,
    /// The least W and PW that buckets have had, where they change.
    pub least: BTreeMap<BucketName, (u8, u8)>,
    /// The lowest N that an operator has given a bucket.
    pub least_n: BTreeMap<BucketName, u8>,
}

/// The fresh seed of a number that somebody has chosen. Low seeds are to unfold to what they always have, so they lack what
/// runs have learnt since.
pub fn fresh(number: u64) -> u64 {
    number | 1 << 63
}

impl Plan {
    pub fn of(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let manners = match rng.random_bool(0.12) {
            true => Manners::Polite,
            false => Manners::Any,
        };
        let nodes: Vec<NodeId> = (0..rng.random_range(3..=6)).map(node).collect();
        let buckets: BucketTable = (0..rng.random_range(1..=3))
            .map(|place| (bucket(place), properties(manners, nodes.len(), &mut rng)))
            .collect();
        let keys = keys(&buckets, rng.random_range(1..=5), &mut rng);
        let mut plan = Self {
            seed,
            partitions: *[1, 4, 8].choose(&mut rng).expect("not empty"),
            keys,
            clients: rng.random_range(2..=5),
            requests_per_client: rng.random_range(10..=40),
            manners,
            faults: faults(manners, &mut rng),
            // Not from the random generator: what a seed unfolds to is to last.
            anti_entropy_interval_ms: [0, 5_000, 20_000, 60_000][(seed % 4) as usize],
            reaping_ms: (0, 30_000),
            delay_ms_max: *[2, 20, 300].choose(&mut rng).expect("not empty"),
            clocks: nodes.iter().map(|_| clock(&mut rng)).collect(),
            founders: nodes.len(),
            zones: 0,
            asks_one_zone: false,
            has_tokens: false,
            changes_members: false,
            guards_disks: false,
            has_clean_stops: false,
            checkpoint_review_ms: None,
            buckets,
            nodes,
            settings: RepairSettings::default(),
            reads: rejoin_sim::node::read_settings(seed),
            tells_of_connections: false,
            has_deaf_nodes: false,
            rebinds: false,
            changes_quorums: false,
            least: BTreeMap::new(),
            least_n: BTreeMap::new(),
        };
        plan.tells_of_connections = rng.random_bool(0.5);
        // Polite clients are not to be told that a slow node is down.
        if manners == Manners::Any {
            plan.settings = settings(&mut rng);
        }
        if seed >= NEWER_FROM {
            plan.take_newer();
        }
        plan
    }

    fn take_newer(&mut self) {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed.rotate_left(17));
        if self.manners == Manners::Polite {
            return;
        }
        if !self.faults.is_empty() {
            let newer = NEWER_FAULTS.into_iter();
            self.faults.extend(newer.filter(|_| rng.random_bool(0.3)));
        }
        self.rebinds = self.seed >= REBINDS_FROM && self.seed % 3 == 1;
        if self.seed.is_multiple_of(3) {
            self.change_members(rng.random_range(0..=SPARES_MAX));
            if rng.random_bool(0.25) {
                self.calm_down();
            }
            self.has_deaf_nodes = self.seed >= DEAF_FROM && self.seed % 2 == 1;
            self.changes_quorums = self.seed >= QUORUMS_FROM && self.seed % 5 < 3;
        }
    }

    /// Nodes come and go in this run, and so many more may come.
    pub fn change_members(&mut self, spares: usize) {
        if self.changes_members {
            return;
        }
        self.changes_members = true;
        self.founders = self.nodes.len();
        self.nodes
            .extend((self.founders..self.founders + spares).map(node));
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed.rotate_left(23));
        let missing = self.founders..self.nodes.len();
        self.clocks.extend(missing.map(|_| clock(&mut rng)));
    }

    /// Nothing goes wrong, and every read sees every acknowledged write: quorums of primaries overlap.
    pub fn calm_down(&mut self) {
        self.faults.clear();
        self.settings = RepairSettings::default();
        for properties in self.buckets.values_mut() {
            properties.w = properties.n + 1 - properties.r;
            (properties.pr, properties.pw) = (properties.r, properties.w);
        }
    }

    /// Whether a read has to see what was acknowledged before it.
    pub fn is_strict(&self) -> bool {
        let strict = |p: &Properties| p.pr + p.pw > p.n;
        self.faults.is_empty() && self.changes_members && self.buckets.values().all(strict)
    }

    /// What the shards are told.
    pub fn settings(&self) -> RepairSettings {
        let (reap_interval_ms, tombstone_horizon_ms) = self.reaping_ms;
        RepairSettings {
            anti_entropy_interval_ms: self.anti_entropy_interval_ms,
            reap_interval_ms,
            tombstone_horizon_ms,
            // No kept seed is among these.
            hedge_after_ms: match self.seed >= fresh(0) && self.seed % 11 == 1 {
                true => 1 + self.seed % 5,
                false => 0,
            },
            sign_of_life_ms: if self.seed >= fresh(0) && self.seed % 3 == 1 {
                SIGN_OF_LIFE_MS
            } else {
                self.settings.sign_of_life_ms
            },
            refill_rate_min: match self.seed >= fresh(0) && self.seed % 5 < 3 {
                true => 1_000,
                false => 0,
            },
            first_contact_ms: match self.tells_of_connections {
                true => FIRST_CONTACT_MS,
                false => 0,
            },
            ..self.settings
        }
    }

    /// The probability of a fault, if it is switched on.
    pub fn probability(&self, fault: Fault, if_on: f64) -> f64 {
        if self.faults.contains(&fault) {
            if_on
        } else {
            0.0
        }
    }

    pub fn properties(&self, key: usize) -> &Properties {
        &self.buckets[self.keys[key].bucket()]
    }
}

pub fn node(place: usize) -> NodeId {
    NodeId::new(&format!("n{place}")).expect("a good name")
}

fn bucket(place: usize) -> BucketName {
    BucketName::new(&format!("b{place}")).expect("a good name")
}

fn keys(buckets: &BucketTable, count: usize, rng: &mut ChaCha8Rng) -> Vec<Key> {
    let names: Vec<&BucketName> = buckets.keys().collect();
    let bucket = |rng: &mut ChaCha8Rng| (*names.choose(rng).expect("not empty")).clone();
    let key = |place: usize| Bytes::from(format!("k{place}"));
    (0..count)
        .map(|place| Key::new(bucket(rng), key(place)).expect("a good key"))
        .collect()
}

fn clock(rng: &mut ChaCha8Rng) -> (i64, u64) {
    let skew_ms = *[0, 0, -3_600_000, 3_600_000, 400]
        .choose(rng)
        .expect("not empty");
    (skew_ms, rng.random_range(0..1_000_000))
}

fn faults(manners: Manners, rng: &mut ChaCha8Rng) -> BTreeSet<Fault> {
    let wanted: BTreeSet<Fault> = FAULTS
        .into_iter()
        .filter(|_| rng.random_bool(0.5))
        .collect();
    match manners {
        Manners::Any if rng.random_bool(0.9) => wanted,
        Manners::Any => BTreeSet::new(),
        Manners::Polite => BTreeSet::from([Fault::Duplication]),
    }
}

fn properties(manners: Manners, nodes: usize, rng: &mut ChaCha8Rng) -> Properties {
    let n = rng.random_range(1..=nodes.min(5)) as u8;
    let r = rng.random_range(1..=n);
    let (w, policy) = match manners {
        Manners::Any => (rng.random_range(1..=n), policy(rng)),
        Manners::Polite => (n + 1 - r, Policy::Siblings),
    };
    let validator = match manners == Manners::Any && rng.random_bool(0.25) {
        true => VALIDATORS.choose(rng).map(|guest| guest.binding()),
        false => None,
    };
    // Only strict quorums bound the siblings.
    let (pr, pw) = match manners {
        Manners::Any => (0, 0),
        Manners::Polite => (r, w),
    };
    Properties {
        n,
        r,
        w,
        pr,
        pw,
        ack: match rng.random_bool(0.6) {
            true => Ack::Durable,
            false => Ack::Buffered,
        },
        merge_on_put: policy != Policy::Siblings && rng.random_bool(0.6),
        policy,
        validator,
        ..Properties::default()
    }
}

fn settings(rng: &mut ChaCha8Rng) -> RepairSettings {
    let defaults = RepairSettings::default();
    let any = |choices: [u64; 2], rng: &mut ChaCha8Rng| choices[rng.random_range(0..2)];
    RepairSettings {
        suspect_ms: any([60, defaults.suspect_ms], rng),
        probe_ms: any([50, defaults.probe_ms], rng),
        fallback_after_ms: any([10, defaults.fallback_after_ms], rng),
        hint_retry_ms: any([30, defaults.hint_retry_ms], rng),
        hints_max: any([2, defaults.hints_max as u64], rng) as usize,
        hint_window: any([1, defaults.hint_window as u64], rng) as usize,
        ..defaults
    }
}

fn policy(rng: &mut ChaCha8Rng) -> Policy {
    match rng.random_range(0..10) {
        0..=2 => Policy::Siblings,
        3 => Policy::LastWriteWins,
        4..=6 => Policy::Resolver(Guest::Union.binding()),
        _ => Policy::Resolver(RESOLVERS.choose(rng).expect("not empty").binding()),
    }
}
