//! What clients and an operator do beside the sick nodes, and which of it succeeds.
//!
//! The script draws from a random stream of its own, so it is the same whatever the nodes answer.

use bytes::Bytes;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{GetRequest, PutRequest, ReadOptions, Ttl};
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::limits::TOMBSTONE_HORIZON_MS_MIN;
use rejoin_core::limits::reads::DISK_HUNG_MS;
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, MESSAGE_LIFE_MS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{BucketName, ClientId, Key};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::storage::KeyOrder;
use rejoin_core::ring::refill::Holding;
use rejoin_sim::consumer::Consumer;
use rejoin_sim::service::{Layout, Outcome, Service};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::weather::{FOR_EVER_MS, Sickness};
use std::collections::BTreeMap;
use std::ops::Range;

/// The keys that exist when the nodes fall sick, those of them that change, those that are added, those that two writers race for, and those that expire.
const OLD: Range<usize> = 0..8;
const REWRITTEN: Range<usize> = 2..OLD.end;
const NEW: Range<usize> = 8..12;
const RACED: Range<usize> = 12..15;
const EXPIRING: Range<usize> = 15..19;
/// The time that a refill, a move or the freeing of values gets.
const UPKEEP_MS: u64 = 60_000;
const CLIENT: ClientId = ClientId(1);

const SICK: [Sickness; 12] = [
    Sickness::Room(DiskSpace::Low),
    Sickness::Room(DiskSpace::Low),
    Sickness::Room(DiskSpace::Exhausted),
    Sickness::Damaged,
    Sickness::FailingReads,
    Sickness::ReadsTake(300),
    Sickness::ReadsTake(6_000),
    Sickness::ReadsTake(FOR_EVER_MS),
    Sickness::SyncsTake(1_000),
    Sickness::SyncsTake(6_000),
    Sickness::SyncsTake(FOR_EVER_MS),
    Sickness::NarrowLinks,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Well,
    Dead,
    Sick(Sickness),
}

/// Each goal of the script, and why it was missed.
pub type Outcomes = BTreeMap<String, Result<(), String>>;

#[derive(Debug, Clone)]
pub struct Case {
    seed: u64,
    zones: Vec<&'static str>,
    states: Vec<State>,
}

impl Case {
    pub fn draw(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(!seed);
        let zones = match rng.random_range(3..9) {
            count @ ..7 => vec![""; count],
            count => Vec::from_iter((0..count).map(|node| ["east", "west"][node % 2])),
        };
        let mut states = vec![State::Well; zones.len()];
        let common = SICK.choose(&mut rng).filter(|_| rng.random());
        let count = rng.random_range(1..=3).min(zones.len() - 2);
        states[..count]
            .fill_with(|| State::Sick(*common.or(SICK.choose(&mut rng)).expect("not empty")));
        states.shuffle(&mut rng);
        Self {
            seed,
            zones,
            states,
        }
    }

    pub fn with_the_sick_dead(&self) -> Self {
        let kill = |state: &State| {
            if *state == State::Well {
                State::Well
            } else {
                State::Dead
            }
        };
        Self {
            states: self.states.iter().map(kill).collect(),
            ..self.clone()
        }
    }
}

struct Script {
    service: Service,
    rng: ChaCha8Rng,
    properties: Properties,
    healthy: Vec<usize>,
    /// The healthy nodes of one zone.
    entries: Vec<usize>,
    contexts: BTreeMap<usize, Context>,
    /// What each key has to show. One whose last write has failed is left out.
    expected: BTreeMap<usize, Option<Bytes>>,
    outcomes: Outcomes,
}

/// Fails if something is wrong in itself, whatever dead nodes would have led to.
pub fn run(case: &Case, alter: fn(&mut Message)) -> Result<Outcomes, String> {
    let mut script = Script::new(case, alter);
    for number in OLD.chain(RACED) {
        script.write(number, Some("old"), |_| {})?;
    }
    script.write_expiring(EXPIRING.start..EXPIRING.start + 2);
    script.service.run_for(1_000);
    for (node, state) in case.states.iter().enumerate() {
        script.put_into(node, *state);
    }
    script.let_them_be_noticed();
    script.write_all();
    script.write_expiring(EXPIRING.start + 2..EXPIRING.end);
    script.race();
    // Sloppy quorums overlap only while everybody agrees on who takes writes.
    let is_exact = case
        .states
        .iter()
        .all(|state| matches!(state, State::Well | State::Sick(Sickness::Room(_))));
    script.read_all(is_exact)?;
    script.follow();
    match script.rng.random_range(0..4) {
        0 => script.expire(),
        1 => script.refill(case)?,
        2 if case.zones.len() > 3 => script.leave(case, is_exact)?,
        // Damage can destroy every copy of a key.
        _ if case
            .states
            .iter()
            .filter(|state| **state == State::Sick(Sickness::Damaged))
            .count()
            > 2 => {}
        _ => script.recover(is_exact)?,
    }
    Ok(script.outcomes)
}

fn bucket() -> BucketName {
    BucketName::new("b").expect("a name")
}

fn key(number: usize) -> Key {
    Key::new(bucket(), Bytes::from(format!("k{number}"))).expect("a key")
}

fn put(client: ClientId, request: PutRequest) -> Event {
    Event::Put {
        client,
        request: Box::new(request),
        timeout_ms: DEADLINE_DEFAULT_MS,
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}

impl Script {
    fn new(case: &Case, alter: fn(&mut Message)) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(case.seed);
        let mut properties = Properties {
            feed: Some(FeedLimits {
                age_ms: FOR_EVER_MS,
                bytes: 1 << 26,
            }),
            ..Properties::default()
        };
        if !case.zones[0].is_empty() {
            properties.zoning.is_per_zone = true;
            properties.zoning.quorum =
                [QuorumScope::Local, QuorumScope::Global][rng.random_range(0..2)];
        }
        let healthy =
            Vec::from_iter((0..case.states.len()).filter(|node| case.states[*node] == State::Well));
        let mut entries = healthy.clone();
        entries.retain(|node| case.zones[*node] == case.zones[healthy[0]]);
        let buckets = BucketTable::from([(bucket(), properties.clone())]);
        let seed: u64 = rng.random();
        let layout = Layout {
            buckets,
            zones: case.zones.clone(),
            has_skew: false,
            gossips: false,
            announces: true,
            settings: RepairSettings {
                hedge_after_ms: seed % 2 * 10,
                sign_of_life_ms: SIGN_OF_LIFE_MS,
                anti_entropy_interval_ms: 0,
                reap_interval_ms: 0,
                tombstone_horizon_ms: TOMBSTONE_HORIZON_MS_MIN,
                ..RepairSettings::default()
            },
            reads: |random| {
                Some(ReadSettings {
                    cache_bytes: [0, 4_000][(random % 2) as usize],
                    jobs_max: 16,
                })
            },
            alter,
        };
        let plugins = Box::new(|_: &str, _: &_| unreachable!("the bucket has no plugin"));
        Self {
            service: Service::new(seed, layout, plugins),
            rng,
            properties,
            healthy,
            entries,
            contexts: BTreeMap::new(),
            expected: BTreeMap::new(),
            outcomes: Outcomes::new(),
        }
    }

    fn put_into(&mut self, node: usize, state: State) {
        match state {
            State::Well => {}
            State::Dead => self.service.stop(node),
            State::Sick(sickness) => self.service.afflict(node, sickness),
        }
    }

    fn ask_at(&mut self, node: usize, event: Event) -> Outcome {
        self.service.submit_at(node, event);
        self.next_outcome()
    }

    fn next_outcome(&mut self) -> Outcome {
        self.service.end_ms = self.service.cluster.now_ms + MESSAGE_LIFE_MS_MAX;
        self.service.next_outcome().1
    }

    fn entry(&mut self) -> usize {
        *self
            .entries
            .choose(&mut self.rng)
            .expect("some are healthy")
    }

    /// Some pauses are long enough for an ailment to be forgotten.
    fn ask(&mut self, event: Event) -> Outcome {
        let longest_ms = if self.rng.random_ratio(1, 25) {
            15_000
        } else {
            50
        };
        self.service.run_for(self.rng.random_range(0..longest_ms));
        let node = self.entry();
        self.ask_at(node, event)
    }

    fn request(&self, number: usize, value: Option<&str>) -> PutRequest {
        let context = self.contexts.get(&number).cloned().unwrap_or_default();
        let mut request = PutRequest::new(key(number), context, Version::tombstone(0));
        if let Some(value) = value {
            let repeats = if number.is_multiple_of(4) { 2_000 } else { 1 };
            request.version = Version::value(value.repeat(repeats), 0);
        }
        request
    }

    fn write(
        &mut self,
        number: usize,
        value: Option<&str>,
        adjust: impl FnOnce(&mut PutRequest),
    ) -> Result<(), String> {
        let mut request = self.request(number, value);
        adjust(&mut request);
        let value = request
            .version
            .bytes()
            .map(|bytes| Bytes::copy_from_slice(bytes));
        self.expected.remove(&number);
        let Outcome::Put(outcome) = self.ask(put(CLIENT, request)) else {
            unreachable!("it was a put")
        };
        self.contexts
            .insert(number, outcome.map_err(|error| error.to_string())?.context);
        self.expected
            .extend((number < NEW.end).then_some((number, value)));
        Ok(())
    }

    fn write_expiring(&mut self, numbers: Range<usize>) {
        for number in numbers {
            let outcome = self.write(number, Some("brief"), |request| {
                request.ttl = Ttl::Of(1_000)
            });
            self.outcomes.insert(format!("write {number}"), outcome);
        }
    }

    fn let_them_be_noticed(&mut self) {
        for number in 101..107 {
            drop(self.write(number, Some("x"), |_| {}));
        }
        drop(self.scan());
        self.service.run_for(DISK_HUNG_MS);
    }

    fn write_all(&mut self) {
        for number in REWRITTEN.chain(NEW) {
            let is_new = NEW.contains(&number);
            let value = (is_new || self.rng.random()).then_some("new");
            let kind = self.rng.random_range(0..6);
            let outcome = self.write(number, value, |request| match kind {
                0 => request.options.dw = Some(1),
                1 => request.options.pw = Some(2),
                2 => request.terms.request_id = "once".into(),
                3 if is_new => request.terms.condition = Some(WriteCondition::IfAbsent),
                3 => request.terms.condition = Some(WriteCondition::IfContext),
                _ => {}
            });
            if matches!(kind, 2 | 3) && self.waits_for_its_primaries(number) {
                continue;
            }
            self.outcomes
                .insert(format!("write {number} of kind {kind}"), outcome);
        }
    }

    /// Ordered writes are promised one coordinator as long as reads end at all, so no fallback takes them from slow primaries.
    fn waits_for_its_primaries(&self, number: usize) -> bool {
        let placement = self.service.placement();
        let primaries = placement.primaries(
            placement.partition_of(&key(number)),
            self.properties.replicas(),
        );
        let nodes = self.service.cluster.nodes.iter();
        let sick = nodes.filter(|node| {
            primaries.contains(&node.id) && (node.sickness.is_some() || !node.is_up())
        });
        let sick = Vec::from_iter(sick.map(|node| node.sickness));
        sick.len() == usize::from(self.properties.n)
            && sick.contains(&Some(Sickness::ReadsTake(6_000)))
    }

    /// A conditional put against a conditional delete.
    fn race(&mut self) {
        for number in RACED {
            for (client, value) in [(ClientId(1), Some("new")), (ClientId(2), None)] {
                let mut request = self.request(number, value);
                request.terms.condition = Some(WriteCondition::IfContext);
                let node = self.entry();
                self.service.submit_at(node, put(client, request));
            }
            let wins = (0..2)
                .filter(|_| matches!(self.next_outcome(), Outcome::Put(Ok(_))))
                .count();
            self.outcomes.insert(
                format!("race {number}"),
                require(wins == 1, &format!("{wins} winners")),
            );
        }
    }

    fn shows(&self, number: usize, versions: &[Version]) -> bool {
        let shown = versions
            .iter()
            .filter_map(|version| Some(&version.bytes()?[..]));
        shown.eq(self.expected[&number].as_deref())
    }

    /// Whether it is right; an error if the answer says itself that it may not be.
    fn get(&mut self, number: usize) -> Result<bool, String> {
        let request = GetRequest {
            key: key(number),
            options: ReadOptions::default(),
        };
        let event = Event::Get {
            client: CLIENT,
            request,
            timeout_ms: DEADLINE_DEFAULT_MS,
        };
        let Outcome::Got(outcome) = self.ask(event) else {
            unreachable!("it was a get")
        };
        let reply = outcome.map_err(|error| error.to_string())?;
        Ok(!self.expected.contains_key(&number) || self.shows(number, &reply.versions))
    }

    fn scan(&mut self) -> Result<bool, String> {
        let (mut start, none) = (Bytes::new(), Bytes::new());
        let (node, mut found) = (self.entry(), BTreeMap::new());
        loop {
            let request = Box::new(ScanRequest {
                bucket: bucket(),
                span: ScanSpan::new(&none, &start, &none, KeyOrder::Ascending),
                items_max: 100,
                options: ReadOptions::default(),
            });
            let event = Event::Scan {
                client: CLIENT,
                request,
                timeout_ms: DEADLINE_DEFAULT_MS,
            };
            let Outcome::Scanned(outcome) = self.ask_at(node, event) else {
                unreachable!("it was a scan")
            };
            let page = outcome.map_err(|error| error.to_string())?;
            found.extend(
                page.items
                    .into_iter()
                    .map(|item| (item.key, item.shown.versions)),
            );
            let Some(last) = page.resume_after else { break };
            start = [&last[..], &[0]].concat().into();
        }
        let mut numbers = self.expected.keys();
        Ok(numbers.all(|number| {
            self.shows(
                *number,
                &found.remove(key(*number).bytes()).unwrap_or_default(),
            )
        }))
    }

    fn reads(&mut self) -> Vec<(String, Result<bool, String>)> {
        let mut reads = Vec::new();
        for number in OLD.chain(NEW) {
            let outcome = self.get(number);
            reads.extend(
                self.expected
                    .contains_key(&number)
                    .then(|| (format!("get {number}"), outcome)),
            );
        }
        reads.push(("scan".to_owned(), self.scan()));
        reads
    }

    fn read_all(&mut self, is_exact: bool) -> Result<(), String> {
        for (goal, outcome) in self.reads() {
            require(
                !is_exact || outcome != Ok(false),
                &format!("{goal} denies an acknowledged write"),
            )?;
            self.outcomes.insert(
                goal,
                outcome.and_then(|is_right| require(is_right, "stale")),
            );
        }
        Ok(())
    }

    fn follow(&mut self) {
        let (node, mut consumer) = (
            self.entry(),
            Consumer::new(self.service.placement().partitions().count()),
        );
        let is_caught_up = (0..12).any(|_| {
            let request = consumer.request(&bucket(), 100, false);
            let event = Event::Feed {
                client: CLIENT,
                request,
                timeout_ms: DEADLINE_DEFAULT_MS,
            };
            let Outcome::Followed(Ok(page)) = self.ask_at(node, event) else {
                return false;
            };
            let progress = consumer.apply(&page, page.keys().count());
            consumer.cursor = progress.cursor;
            progress.is_caught_up
        });
        let mut expected = self.expected.iter();
        let is_right = expected.all(|(number, value)| {
            consumer.values_of(key(*number).bytes()).is_empty() == value.is_none()
        });
        self.outcomes.insert(
            "feed".to_owned(),
            require(is_caught_up, "behind").and(require(is_right, "stale")),
        );
    }

    fn expire(&mut self) {
        for node in &mut self.service.cluster.nodes {
            node.clocks.skew_ms = 3_600_000;
        }
        for _ in 0..4 {
            self.service.tell_all(&Event::ReapNow);
            self.service.run_for(UPKEEP_MS / 2);
        }
        for node in &self.healthy {
            let machine = self.service.cluster.nodes[*node].machine_mut();
            for number in EXPIRING {
                let (record, _) = machine.inspect(&key(number)).expect("readable");
                if self.contexts.contains_key(&number) {
                    self.outcomes.insert(
                        format!("n{node} frees {number}"),
                        require(record.object.values().next().is_none(), "still there"),
                    );
                }
            }
        }
    }

    fn refill(&mut self, case: &Case) -> Result<(), String> {
        let node = self.entry();
        // With the only good copy away, the refilled node has what the sick one has.
        let is_alone = case.zones.len() == 3 && self.rng.random();
        if is_alone {
            for (other, state) in case
                .states
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != node)
            {
                self.put_into(
                    other,
                    if *state == State::Well {
                        State::Dead
                    } else {
                        *state
                    },
                );
            }
            self.entries = vec![node];
        }
        self.service.replace_disk(node);
        self.service.run_for(UPKEEP_MS);
        let placement = self.service.placement();
        let id = &self.service.cluster.nodes[node].id;
        for partition in placement.partitions().all() {
            let is_whole =
                placement.holding(partition, self.properties.replicas(), id) == Holding::Whole;
            self.outcomes.insert(
                format!("refill of {partition:?}"),
                require(is_whole, "not whole"),
            );
        }
        // A get may show an earlier value when W nodes are away, but must not deny a key that has had only one.
        self.expected
            .retain(|number, _| !REWRITTEN.contains(number));
        self.check_reads(is_alone, "after the refill")
    }

    fn check_reads(&mut self, is_exact: bool, when: &str) -> Result<(), String> {
        for (goal, outcome) in if is_exact { self.reads() } else { Vec::new() } {
            require(
                outcome != Ok(false),
                &format!("{when}, {goal} denies a write"),
            )?;
        }
        Ok(())
    }

    fn leave(&mut self, case: &Case, is_exact: bool) -> Result<(), String> {
        // Only the first zone is sure to have a node to spare.
        let nodes =
            Vec::from_iter((0..case.zones.len()).filter(|node| case.zones[*node] == case.zones[0]));
        let node = *nodes.choose(&mut self.rng).expect("not empty");
        self.entries.retain(|other| *other != node);
        require(self.service.change_members(node), "the node may not leave")?;
        self.service.run_for(UPKEEP_MS);
        let placement = self.service.placement();
        for partition in placement.partitions().all() {
            self.outcomes.insert(
                format!("move of {partition:?}"),
                require(placement.is_switched(partition), "not moved"),
            );
        }
        self.check_reads(is_exact && !self.entries.is_empty(), "after the move")
    }

    /// A disk that has room again still lacks its hints. In the end, nothing is lost.
    fn recover(&mut self, is_exact: bool) -> Result<(), String> {
        (0..self.service.cluster.nodes.len()).for_each(|node| self.service.cure(node));
        self.service.start_all();
        self.check_reads(is_exact, "with room again")?;
        self.service.tell_all(&Event::ExchangeNow);
        self.service.run_for(UPKEEP_MS);
        for (goal, outcome) in self.reads() {
            require(
                outcome == Ok(true),
                &format!("after the cure, {goal}: {outcome:?}"),
            )?;
        }
        Ok(())
    }
}
