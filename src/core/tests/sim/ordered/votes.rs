//! The laws of guarded writes (`docs/design-votes.md`), on one key whose writes are all guarded.
//!
//! Clients either append their number to a list if it has not changed, or add it to a counter under a request id. Meanwhile links
//! break, nodes crash, freeze and fall sick, clocks go back, and members, disks and N change.

use super::calls::Calls;
use super::cluster::{counter_bucket, get_by, increment, key, put, start_on};
use super::counter::{ActorChoice, Counter, count_in, is_refused};
use super::{assert_caught, survey};
use rand::RngExt as _;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::put::votes::exchange::VoteAnswer;
use rejoin_core::coordinator::request::{GetReply, PutError, PutRequest};
use rejoin_core::limits::writes::RECEIPTS_MAX;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::ClientId;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::network::Outage;
use rejoin_sim::service::{Layout, Outcome, Service, TIMEOUT_MS, is_unknown};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::weather::Sickness;
use std::collections::BTreeMap;

const SEEDS: u64 = 600;
const CLIENTS: u64 = 4;
const NEMESIS: ClientId = ClientId(CLIENTS);
const WRITES: u8 = 30;
const ATTEMPTS_MAX: u8 = 4;
/// An increment whose digit, and those that it overflows into, no other has.
const FILLER: u8 = WRITES + 1;
/// A voter has no vote for a moment after its start.
const RESTART_MS: u64 = 2_500;

#[derive(Clone, Copy, PartialEq)]
enum Defect {
    None,
    IgnoresPromises,
    HidesCopies,
    HidesProposals,
    HidesReceipts,
    IdsGuardNothing,
}

/// What changes during a run, beside the faults.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Change {
    None,
    Members,
    Disks,
    Replicas,
    /// Two zones, and a quorum of all their replicas.
    Zones,
    /// The same with local quorums, and all clients in one zone.
    OneZone,
}

struct Sent {
    request: PutRequest,
    number: u8,
    attempts: u8,
    may_be_stored: bool,
}

struct Run {
    service: Service,
    defect: Defect,
    change: Change,
    is_counter: bool,
    unsent: u8,
    sent: BTreeMap<ClientId, Sent>,
    acknowledged: Vec<u8>,
    refused: Vec<u8>,
    /// The acknowledged successor of each list.
    winners: BTreeMap<Vec<u8>, u8>,
    calls: Calls,
}

/// Returns how many writes were acknowledged.
fn run(seed: u64, defect: Defect) -> Result<usize, String> {
    let mut run = Run::new(seed, defect);
    run.work()?;
    if let Some(checker) = porcupine().filter(|_| !run.is_counter) {
        run.calls.judge(&checker)?;
    }
    let change = run.change;
    let describe = |violation| format!("{violation} ({change:?})");
    let object = run.check_end().map_err(describe)?;
    if object.values().count() > 1 {
        return Err(describe(format!("a loser is stored: {object:?}")));
    }
    if run.is_counter {
        // This mixes in ordinary writes, which may leave siblings.
        run.repeat_late();
        run.check_end().map_err(describe)?;
    }
    Ok(run.acknowledged.len())
}

/// `.ci/run linearizable` builds this checker, which then judges the conditional writes too.
fn porcupine() -> Option<String> {
    std::env::var("REJOIN_CHECKER").ok()
}

impl Run {
    fn new(seed: u64, defect: Defect) -> Self {
        use Change::{Disks, Members, OneZone, Replicas, Zones};
        let changes = [
            Change::None,
            Members,
            Disks,
            Replicas,
            Zones,
            OneZone,
            Change::None,
        ];
        let change = changes[(seed % 7) as usize];
        let is_counter = seed.is_multiple_of(2);
        let mut bucket = if is_counter {
            counter_bucket(false)
        } else {
            Properties::default()
        };
        let n = match change {
            Zones | OneZone => 3,
            Members => 1 + (seed / 7 % 4) as u8,
            Disks => 3 + (seed / 7 % 3) as u8,
            Change::None | Replicas => 1 + (seed / 7 % 5) as u8,
        };
        (bucket.n, bucket.r, bucket.w) = (n, n / 2 + 1, n / 2 + 1);
        bucket.zoning.is_per_zone = matches!(change, Zones | OneZone);
        if change == OneZone {
            bucket.zoning.quorum = QuorumScope::Local;
        }
        let mut layout = Layout::hasty(seed, BucketTable::new());
        if bucket.zoning.is_per_zone {
            layout.zones = vec!["a", "a", "a", "b", "b", "b"];
        }
        layout.buckets.insert(key().bucket().clone(), bucket);
        layout.gossips = matches!(change, Members | Disks | Replicas);
        layout.alter = match defect {
            Defect::IgnoresPromises => ignore_promises,
            Defect::HidesCopies => hide_copies,
            Defect::HidesProposals => hide_proposals,
            Defect::HidesReceipts => hide_receipts,
            Defect::None | Defect::IdsGuardNothing => |_| {},
        };
        let mut service = start_on(seed, layout, ActorChoice::Given);
        service.set_lossy(true);
        service.cluster.network.duplication = 0.02;
        // A write whose token cannot be used is sent again to any node, and so may leave the zone.
        service.uses_tokens = seed.is_multiple_of(3) && change != OneZone;
        Self {
            service,
            defect,
            change,
            is_counter,
            unsent: WRITES,
            sent: BTreeMap::new(),
            acknowledged: Vec::new(),
            refused: Vec::new(),
            winners: BTreeMap::new(),
            calls: Calls::default(),
        }
    }

    fn work(&mut self) -> Result<(), String> {
        (0..=CLIENTS).for_each(|client| self.pause(ClientId(client)));
        let mut busy = CLIENTS + 1;
        while busy > 0 {
            match self.service.next_outcome() {
                (_, Outcome::Woken) if self.unsent == 0 => busy -= 1,
                (NEMESIS, _) => {
                    self.disturb();
                    self.pause(NEMESIS);
                }
                (client, Outcome::Woken) if self.is_counter => self.begin(client, None),
                (client, Outcome::Woken) => self.submit(client, get_by(client)),
                (client, Outcome::Got(Ok(found))) if self.unsent > 0 => {
                    if let [one, other, ..] = &found.versions[..] {
                        return Err(format!("a loser is shown: {one:?} beside {other:?}"));
                    }
                    self.begin(client, Some(&found))
                }
                (client, Outcome::Put(outcome)) => self.on_outcome(client, outcome.map(drop))?,
                (client, _) => self.pause(client),
            }
        }
        Ok(())
    }

    fn pause(&mut self, client: ClientId) {
        let rng = &mut self.service.cluster.rng;
        // Moves and refills take seconds.
        let is_slow = matches!(
            self.change,
            Change::Members | Change::Disks | Change::Replicas
        );
        let longest_ms = match (client == NEMESIS, rng.random()) {
            (true, _) if is_slow => 300,
            (true, _) => 60,
            (false, true) => 5,
            (false, false) if is_slow => 1_500,
            (false, false) => 100,
        };
        let after_ms = rng.random_range(1..longest_ms);
        self.service.wake(client, after_ms);
    }

    fn begin(&mut self, client: ClientId, found: Option<&GetReply>) {
        self.unsent -= 1;
        let number = self.unsent;
        let mut request = match found {
            None => increment(number),
            Some(found) => {
                let read = found.versions.first().and_then(Version::bytes);
                let list = read.into_iter().flatten().copied().chain([number]);
                let mut request = put(list.collect(), vec![number]);
                request.context = found.context.clone();
                request.terms.condition = Some(match read {
                    None => WriteCondition::IfAbsent,
                    Some(_) => WriteCondition::IfContext,
                });
                request
            }
        };
        request.terms.is_id_automatic = self.defect == Defect::IdsGuardNothing;
        self.calls.begin(number, &request);
        let sent = Sent {
            request,
            number,
            attempts: 0,
            may_be_stored: false,
        };
        self.sent.insert(client, sent);
        self.send(client);
    }

    fn send(&mut self, client: ClientId) {
        let sent = self.sent.get_mut(&client).expect("it has a write");
        sent.attempts += 1;
        let request = Box::new(sent.request.clone());
        let rng = &mut self.service.cluster.rng;
        let is_impatient = rng.random_ratio(1, 6);
        let timeout_ms = if is_impatient {
            rng.random_range(1..30)
        } else {
            TIMEOUT_MS
        };
        let put = Event::Put {
            client,
            request,
            timeout_ms,
        };
        self.submit(client, put);
    }

    fn submit(&mut self, client: ClientId, request: Event) {
        let nodes = match self.change {
            Change::OneZone => 3,
            _ => self.service.cluster.nodes.len(),
        };
        let serving = Vec::from_iter((0..nodes).filter(|node| self.service.serves(*node)));
        if serving.is_empty() {
            self.sent.remove(&client);
            return self.pause(client);
        }
        let node = serving[self.service.cluster.rng.random_range(0..serving.len())];
        self.service.submit_at(node, request);
    }

    fn on_outcome(
        &mut self,
        client: ClientId,
        outcome: Result<(), PutError>,
    ) -> Result<(), String> {
        let sent = self.sent.get_mut(&client).expect("it has a write");
        self.calls.on_outcome(sent.number, &outcome);
        sent.may_be_stored |= outcome.as_ref().err().is_none_or(is_unknown);
        if outcome.is_ok() && !self.acknowledged.contains(&sent.number) {
            self.acknowledged.push(sent.number);
            let list = sent.request.version.bytes().expect("a value");
            let before = list[..list.len() - 1].to_vec();
            if let Some(other) = self.winners.insert(before, sent.number)
                && !self.is_counter
            {
                return Err(format!("{other} and {} both won", sent.number));
            }
        }
        let wants_retry = outcome.is_err() || self.service.cluster.rng.random_ratio(1, 4);
        if sent.may_be_stored && wants_retry && sent.attempts < ATTEMPTS_MAX {
            self.send(client);
        } else {
            self.refused
                .extend((!sent.may_be_stored).then_some(sent.number));
            self.pause(client);
        }
        Ok(())
    }

    /// Sends each acknowledged increment again, when neither its key nor any process remembers it.
    fn repeat_late(&mut self) {
        for filler in 0..2 * RECEIPTS_MAX {
            let mut request = increment(FILLER);
            request.terms.request_id = format!("filler-{filler}").into();
            request.terms.is_id_automatic = true;
            self.put_alone(request);
        }
        self.service.restart_all();
        self.service.run_for(RESTART_MS);
        for number in self.acknowledged.clone() {
            if number.is_multiple_of(3) {
                self.disturb();
            }
            self.put_alone(increment(number));
        }
    }

    fn put_alone(&mut self, request: PutRequest) {
        let put = Event::Put {
            client: NEMESIS,
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        };
        self.submit(NEMESIS, put);
        self.service.next_outcome();
    }

    fn disturb(&mut self) {
        let cluster = &mut self.service.cluster;
        let count = cluster.nodes.len();
        let [node, other] = [(); 2].map(|()| cluster.rng.random_range(0..count));
        let outage = [Outage::Refuses, Outage::Swallows][cluster.rng.random_range(0..2)];
        let down = cluster.nodes.iter().filter(|it| !it.is_up()).count();
        let is_up = cluster.nodes[node].is_up();
        match cluster.rng.random_range(0..16) {
            0..3 if node != other => cluster.network.separate(node, other, outage),
            3 if node != other => cluster.network.cut(node, other, outage),
            4 => {
                let sides = Vec::from_iter((0..count).map(|_| cluster.rng.random()));
                cluster.network.partition(&sides, outage);
            }
            5 => drop(cluster.network.silent.insert(node)),
            6 | 7 if is_up && down < 2 => {
                // Gossip would refuse a node whose clock is far off.
                if other == 0 && self.change == Change::None {
                    cluster.nodes[node].clocks.skew_ms -= 60_000;
                }
                self.service.crash(node);
            }
            8 if is_up && cluster.nodes.iter().all(|it| it.sickness.is_none()) => {
                let sickness = [Sickness::Room(DiskSpace::Low), Sickness::SyncsTake(80)];
                self.service.afflict(node, sickness[other % 2]);
            }
            9 | 10 if down == 0 => self.make_change(node),
            _ => self.repair(),
        }
    }

    fn make_change(&mut self, node: usize) {
        let placement = self.service.placement();
        match self.change {
            Change::Members if placement.is_settled() => drop(self.service.change_members(node)),
            // Two lost disks may lose data.
            Change::Disks if self.service.is_settled() && placement.open_refills().is_empty() => {
                let mut nodes = 0..self.service.cluster.nodes.len();
                if nodes.all(|node| self.service.serves(node)) && self.has_no_refill() {
                    self.service.replace_disk(node);
                }
            }
            Change::Replicas if self.service.serves(node) => {
                let n = self.service.cluster.rng.random_range(1..=5);
                self.service
                    .with_membership(node, |membership, now, effects| {
                        let name = key().bucket().of(0);
                        let mut bucket = membership
                            .snapshot()
                            .catalog
                            .bucket(&name)
                            .expect("it serves")
                            .clone();
                        (bucket.n, bucket.r, bucket.w) = (n, n / 2 + 1, n / 2 + 1);
                        let rows = vec![(Subject::Bucket(name), Fact::Bucket(bucket))];
                        membership
                            .edit(now, rows, effects)
                            .expect("a small catalog");
                    });
            }
            _ => {}
        }
    }

    fn has_no_refill(&self) -> bool {
        let nodes = self.service.cluster.nodes.iter();
        let mut memberships = nodes.filter_map(|node| node.membership.as_ref());
        memberships.all(|it| it.snapshot().placement.open_refills().is_empty())
    }

    fn repair(&mut self) {
        self.service.cluster.network.heal();
        self.service.cluster.network.silent.clear();
        self.service.start_all();
        for node in 0..self.service.cluster.nodes.len() {
            self.service.cure(node);
        }
    }

    fn check_end(&mut self) -> Result<Object, String> {
        self.repair();
        self.service.set_lossy(false);
        for _ in 0..60 {
            self.service.run_for(500);
            if self.undecided() == 0 {
                break;
            }
        }
        if self.undecided() > 0 {
            return Err("a proposal stays undecided".to_owned());
        }
        let (object, _) = self.service.stored(&key());
        let count = |number| self.count(&object, number);
        if let Some(number) = (0..WRITES).find(|number| count(*number) > 1 && self.is_counter) {
            return Err(format!("{number} counts twice"));
        }
        if let Some(number) = self.acknowledged.iter().find(|it| count(**it) != 1) {
            return Err(format!("{number} was acknowledged, and is lost"));
        }
        match self.refused.iter().find(|number| count(**number) > 0) {
            Some(number) => Err(format!("{number} was refused, and is stored")),
            None => Ok(object),
        }
    }

    fn undecided(&mut self) -> usize {
        let nodes = self.service.cluster.nodes.iter_mut();
        let machines = nodes.map(|node| node.machine_mut());
        machines
            .map(|it| it.activity().proposals_open as usize)
            .sum()
    }

    fn count(&self, object: &Object, number: u8) -> usize {
        if self.is_counter {
            return count_in(Counter::merged(object.values()).sum(), number).into();
        }
        let lists = object.values().filter_map(Version::bytes);
        lists.flatten().filter(|it| **it == number).count()
    }
}

fn ignore_promises(message: &mut Message) {
    if let Message::VoteReply {
        outcome: Ok(answer),
        ..
    } = message
        && matches!(**answer, VoteAnswer::Outbid(_))
    {
        **answer = VoteAnswer::Agreed;
    }
}

fn hide_copies(message: &mut Message) {
    if let Message::VoteReply {
        outcome: Ok(answer),
        ..
    } = message
        && let VoteAnswer::Promised(promise) = &mut **answer
    {
        promise.object = Object::default();
    }
}

fn hide_proposals(message: &mut Message) {
    if let Message::VoteReply {
        outcome: Ok(answer),
        ..
    } = message
        && let VoteAnswer::Promised(promise) = &mut **answer
    {
        promise.accepted = None;
    }
}

fn hide_receipts(message: &mut Message) {
    if let Message::VoteReply {
        outcome: Ok(answer),
        ..
    } = message
        && let VoteAnswer::Promised(promise) = &mut **answer
    {
        promise.receipts.clear();
    }
}

#[test]
fn survey_finds_one_order_of_guarded_writes() {
    survey("survey_finds_one_order", SEEDS, |seed| {
        run(seed, Defect::None)
    });
}

#[test]
fn write_with_a_local_quorum_stays_in_its_zone_when_the_disks_there_fill() {
    run(104_000_223, Defect::None).expect("no violation");
}

#[test]
fn writes_get_through_between_the_faults() {
    let runs = (0..14).map(|seed| run(2 * seed, Defect::None).expect("no violation"));
    let acknowledged: usize = runs.sum();
    let acceptable = (0..WRITES).filter(|number| !is_refused(*number)).count();
    assert!(acknowledged > 14 * acceptable / 3, "{acknowledged}");
}

#[test]
fn voter_that_ignores_its_promise_is_caught() {
    assert_caught("both won", |seed| {
        run(2 * seed + 1, Defect::IgnoresPromises)
    });
}

#[test]
fn voter_that_hides_its_copy_is_caught() {
    assert_caught("both won", |seed| run(2 * seed + 1, Defect::HidesCopies));
    if let Some(checker) = porcupine() {
        assert_caught("not linearizable", |seed| {
            let mut run = Run::new(2 * seed + 1, Defect::HidesCopies);
            drop(run.work()); // Porcupine has to find the violation by itself.
            run.calls.judge(&checker)
        });
    }
}

#[test]
fn voter_that_hides_an_undecided_proposal_is_caught() {
    assert_caught("a loser is", |seed| run(seed, Defect::HidesProposals));
}

#[test]
fn request_id_without_a_vote_is_caught() {
    assert_caught("counts twice", |seed| {
        run(2 * seed, Defect::IdsGuardNothing)
    });
}

#[test]
fn voter_that_hides_a_kept_receipt_is_caught() {
    assert_caught("counts twice", |seed| run(2 * seed, Defect::HidesReceipts));
}
