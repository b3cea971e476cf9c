//! The requests and faults of one run, as a list from which any step can be left out.

use crate::checker::combination::{Combination, Feature, Plugin, Quorums};
use crate::checker::request::{Action, FINAL_CALL, Request, Requests};
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::limits::reads::DISK_HUNG_MS;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_sim::service::NODES;
use rejoin_sim::weather::{FOR_EVER_MS, Sickness};
use std::collections::BTreeSet;
use std::fmt;

/// Only the first destroys data. The delays lie below and above a request's deadline.
pub const SICKNESSES: [Sickness; 11] = [
    Sickness::Damaged,
    Sickness::Room(DiskSpace::Low),
    Sickness::Room(DiskSpace::Exhausted),
    Sickness::FailingReads,
    Sickness::ReadsTake(40),
    Sickness::ReadsTake(1_000),
    Sickness::ReadsTake(FOR_EVER_MS),
    Sickness::SyncsTake(100),
    Sickness::SyncsTake(1_000),
    Sickness::SyncsTake(FOR_EVER_MS),
    Sickness::NarrowLinks,
];
/// Longer than a node takes to notice that its disk hangs.
pub const NOTICED_MS: u64 = 2 * DISK_HUNG_MS;

#[derive(Clone)]
pub struct Script {
    pub seed: u64,
    pub combination: Combination,
    pub steps: Vec<Step>,
    pub faults: BTreeSet<String>,
    /// Whether real membership nodes run.
    pub gossips: bool,
    /// Whether the run keeps its last messages, for a report.
    pub is_traced: bool,
}

#[derive(Debug, Clone)]
pub enum Step {
    /// With `waits`, the script goes on once all clients have their replies.
    Send {
        request: Request,
        node: usize,
        loses_reply: bool,
        waits: bool,
    },
    Wait(u64),
    Cut {
        sides: [bool; NODES],
        is_noticed: bool,
    },
    /// Loses messages, and makes plugins fail or answer late.
    Lossy,
    Heal,
    Stop(usize),
    Crash(usize),
    /// Only one in a run takes effect.
    Wipe(usize),
    StartAll,
    /// Writes other keys, whose hints are delivered first.
    Backlog,
    /// A node leaves, or the one that has left joins.
    ChangeMembers,
    /// The node stays sick until the next `Settle`. Only one disk in a run is damaged or wiped.
    Afflict(usize, Sickness),
    /// An operator asks the primary with this number, counted round, to undo the merges of the bound plugin. It is both the blamed
    /// plugin and the right one, so no value may change. The script does not wait.
    Unmerge(usize),
    /// Ends all other faults, and waits until the replicas agree.
    Settle,
}

#[derive(Debug, Clone, Copy)]
enum Episode {
    Calm,
    Partition,
    RollingRestart,
    Crash,
    Lossy,
    Wipe,
    Members,
    Sick,
    /// The members change while a node is sick.
    SickMembers,
}

struct Author {
    rng: ChaCha8Rng,
    requests: Requests,
    /// It sends few requests, because later ones tend to hide a loss.
    is_terse: bool,
    /// Every acknowledged write is on two disks.
    survives_a_disk: bool,
    steps: Vec<Step>,
    /// What is to be sent again, each with its number of attempts so far.
    retries: Vec<(Request, u8)>,
}

impl Script {
    pub fn draw(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let plugin = *Plugin::ALL.choose(&mut rng).expect("a choice");
        let mut combination = Combination::draw(
            plugin,
            &[&Quorums::ALL[..], &[Quorums::Strict]].concat(),
            &mut rng,
        );
        combination
            .features
            .extend(rng.random_ratio(2, 5).then_some(Feature::Feed));
        combination
            .features
            .extend(rng.random_ratio(1, 3).then_some(Feature::Unmerge));
        Self::draw_for(combination, seed)
    }

    pub fn draw_for(combination: Combination, seed: u64) -> Self {
        use Episode::{
            Calm, Crash, Lossy, Members, Partition, RollingRestart, Sick, SickMembers, Wipe,
        };
        let mut rng = ChaCha8Rng::seed_from_u64(!seed);
        let mut episodes = vec![
            Calm,
            Partition,
            Partition,
            Partition,
            Partition,
            RollingRestart,
            RollingRestart,
            Crash,
            Lossy,
            Sick,
            Sick,
        ];
        let survives_a_disk = matches!(combination.quorums, Quorums::Sloppy | Quorums::Strict);
        if survives_a_disk && rng.random() {
            episodes.push(Wipe);
        } else {
            episodes.extend([Members, SickMembers, SickMembers]);
        }
        let gossips = rng.random_ratio(1, 4);
        let requests = Requests::new(&combination, &mut rng);
        let mut author = Author {
            is_terse: rng.random(),
            survives_a_disk,
            rng,
            requests,
            steps: Vec::new(),
            retries: Vec::new(),
        };
        let mut faults = BTreeSet::from_iter(gossips.then(|| "Gossip".to_owned()));
        let node = author.node();
        author.one_at(node, false);
        author.burst(2);
        let episodes_max = if author.is_terse { 1 } else { 3 };
        for left in (0..author.rng.random_range(1..=episodes_max)).rev() {
            let episode = *episodes.choose(&mut author.rng).expect("a choice");
            faults.insert(format!("{episode:?}"));
            author.episode(episode);
            if left == 0 || author.rng.random() {
                author.settle();
            }
        }
        author.steps.push(Step::Wait(3_000));
        author.read();
        if combination.has(Feature::Feed) {
            for action in [Action::Follow, Action::Get] {
                let node = author.node();
                author.send((Request::new(FINAL_CALL, action), 0), node, false, true);
            }
        }
        Self {
            seed,
            combination,
            steps: author.steps,
            faults,
            gossips,
            is_traced: false,
        }
    }
}

impl Author {
    fn episode(&mut self, episode: Episode) {
        let node = self.node();
        let fault = match episode {
            Episode::Partition => return self.partition(),
            Episode::RollingRestart => return self.rolling_restart(),
            Episode::Calm => Step::Settle,
            Episode::Crash => Step::Crash(node),
            Episode::Lossy => Step::Lossy,
            Episode::Wipe => Step::Wipe(node),
            Episode::Members => Step::ChangeMembers,
            Episode::Sick => self.sickness(node),
            Episode::SickMembers => {
                let sickness = self.sickness(node);
                self.steps.push(sickness);
                Step::ChangeMembers
            }
        };
        self.burst(4);
        self.steps
            .extend([Step::Wait(self.rng.random_range(0..12)), fault]);
        self.burst(8);
        if matches!(episode, Episode::Sick | Episode::SickMembers) {
            // The others notice the sickness, and the partitions begin to move.
            self.steps
                .push(Step::Wait(self.rng.random_range(0..NOTICED_MS)));
            self.burst(8);
        }
        self.steps.push(Step::StartAll);
        self.burst(4);
    }

    fn sickness(&mut self, node: usize) -> Step {
        let kinds = &SICKNESSES[usize::from(!self.survives_a_disk)..];
        Step::Afflict(node, *kinds.choose(&mut self.rng).expect("a choice"))
    }

    /// One node's replies are often all lost, and its clients go to another.
    fn partition(&mut self) {
        for _ in 0..self.rng.random_range(1..=2 - u8::from(self.is_terse)) {
            let (near, mut sides, loses_replies): (_, [bool; NODES], _) =
                (self.node(), self.rng.random(), self.rng.random());
            let far = (near + self.rng.random_range(1..NODES)) % NODES;
            sides[far] = !sides[near];
            self.steps.push(Step::Cut {
                sides,
                is_noticed: self.rng.random_ratio(3, 4),
            });
            for _ in 0..self.rng.random_range(1 + u8::from(loses_replies)..=3) {
                self.one_at(near, loses_replies);
            }
            self.retry_at(far, true);
            if !loses_replies {
                self.one_at(far, false);
            }
            self.burst(5);
        }
        self.steps.push(Step::Heal);
        self.burst(2);
    }

    fn rolling_restart(&mut self) {
        for node in 0..NODES {
            self.steps.extend([Step::Stop(node), Step::Backlog]);
            self.one_at((node + 1) % NODES, false);
            self.burst(1);
            self.steps.push(Step::StartAll);
            self.one_at(node, false);
        }
    }

    fn one_at(&mut self, node: usize, loses_reply: bool) {
        let request = self.requests.any(&mut self.rng);
        self.send((request, 0), node, loses_reply, true);
    }

    /// The retries in any order, then new requests; all at once, or one after the other.
    fn burst(&mut self, requests_max: usize) {
        let (node, waits) = (self.node(), self.rng.random_ratio(2, 3));
        self.follow();
        self.unmerge();
        self.retry_at(node, waits);
        let requests_max = if self.is_terse {
            requests_max / 3
        } else {
            requests_max
        };
        for _ in 0..self.rng.random_range(0..=requests_max) {
            let request = self.requests.any(&mut self.rng);
            let (node, loses_reply) = (self.node(), self.rng.random_ratio(1, 10));
            self.send((request, 0), node, loses_reply, waits);
        }
        if self.rng.random_ratio(1, 6) {
            self.steps.push(Step::Wait(self.rng.random_range(0..1_000)));
        }
    }

    fn retry_at(&mut self, node: usize, waits: bool) {
        let mut retries =
            Vec::from_iter(self.retries.extract_if(.., |_| self.rng.random_ratio(7, 8)));
        retries.shuffle(&mut self.rng);
        for retry in retries {
            let loses_reply = self.rng.random_ratio(1, 8);
            self.send(retry, node, loses_reply, waits);
        }
    }

    /// A digit of a count has room for three attempts.
    fn send(
        &mut self,
        (request, attempts): (Request, u8),
        node: usize,
        loses_reply: bool,
        waits: bool,
    ) {
        if request.has_id && attempts < 2 && (loses_reply || self.rng.random_ratio(1, 6)) {
            self.retries.push((request.clone(), attempts + 1));
        }
        self.steps.push(Step::Send {
            request,
            node,
            loses_reply,
            waits,
        });
    }

    fn settle(&mut self) {
        self.steps.push(Step::Settle);
        self.follow();
        self.read();
    }

    /// The consumer reads during the next steps.
    fn follow(&mut self) {
        if let Some(request) = self.requests.follow(&mut self.rng) {
            let node = self.node();
            self.send((request, 0), node, false, false);
        }
    }

    fn unmerge(&mut self) {
        if self.requests.unmerges(&mut self.rng) {
            let primary = self.node();
            self.steps.push(Step::Unmerge(primary));
        }
    }

    fn read(&mut self) {
        let (request, node) = (self.requests.read(&mut self.rng), self.node());
        self.send((request, 0), node, false, true);
    }

    fn node(&mut self) -> usize {
        self.rng.random_range(0..NODES)
    }
}

/// Names each request by its index in the history.
impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut attempts = 0..;
        self.steps.iter().try_for_each(|step| match step {
            Step::Send { .. } => write!(f, "#{}; ", attempts.next().unwrap_or(0)),
            other => write!(f, "{other:?}; "),
        })
    }
}
