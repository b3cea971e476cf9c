//! Plays a script on the simulated cluster, and records the history. Other workloads use its faults, and send their own requests.

use crate::checker::combination::Combination;
use crate::checker::history::{Attempt, History, Outcome};
use crate::checker::lifelong::Sizes;
use crate::checker::request::{Action, Request};
use crate::clients::Clients;
use crate::cluster::{self, Cluster, Guests, Layout, NODES, RUN_MS_MAX, SKEW_MS, TIMEOUT_MS};
use crate::consumer::{Consumer, Progress};
use crate::plugins::{Compiled, shipped};
use crate::script::{Script, Step};
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{GetReply, PutError, PutReply, PutRequest, WriteKind};
use rejoin_core::limits::REAP_INTERVAL_MS_DEFAULT;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Key, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

const CLOCK: ClientId = ClientId(u64::MAX);
const BACKLOG_KEYS: u64 = 8;
/// The time that a forwarded write can gain on its way.
const TRANSIT_MS: u64 = 20;

pub struct Run {
    pub cluster: Cluster,
    pub clients: Clients,
    pub consumer: Consumer,
    bucket: Properties,
    history: History,
    /// The attempts without a reply, and whether it is to be lost.
    open: BTreeMap<usize, bool>,
    /// Of the latest view.
    context: Option<(usize, Context)>,
    /// The clients of the backlog count down from here.
    last_writer: u64,
}

pub fn play(script: &Script, plugin: &Arc<Compiled>) -> History {
    let combination = &script.combination;
    let bucket = plugin.bucket(combination, 1 + (script.seed % 2) as u8);
    let guests = Arc::clone(plugin);
    let mut run = Run::new(
        script.seed,
        combination,
        bucket,
        format!("c/{}", script.seed % 16),
        Box::new(move |_, question| guests.answer(question)),
    );
    run.clients.plugin = Arc::clone(plugin);
    script.steps.iter().for_each(|step| run.take(step));
    run.drain();
    run.history
}

pub fn key(bucket: &str, key: String) -> Key {
    Key::new(
        BucketName::new(bucket).expect("a name"),
        bytes::Bytes::from(key),
    )
    .expect("a key")
}

impl Run {
    pub fn new(
        seed: u64,
        combination: &Combination,
        bucket: Properties,
        name: String,
        guests: Guests,
    ) -> Self {
        let key = key("typed", name);
        let stored_name = bucket.stored_name(key.bucket());
        let layout = Layout {
            buckets: BucketTable::from([
                (stored_name.clone(), bucket.clone()),
                (
                    BucketName::new("backlog").expect("a name"),
                    Properties::default(),
                ),
            ]),
            key: key.clone().within(stored_name),
            zones: if bucket.zoning.is_per_zone {
                ["a", "a", "b", "b", "b"]
            } else {
                [""; NODES]
            },
            has_skew: true,
        };
        let cluster = Cluster::healthy(seed, layout, guests);
        let mut run = Self {
            consumer: Consumer::new(&cluster, bucket.data_type.is_some()),
            cluster,
            clients: Clients {
                kind: combination.plugin,
                plugin: shipped(combination.plugin),
                key,
                primaries: Vec::new(),
            },
            bucket,
            history: History::new(combination.clone(), SKEW_MS as u64),
            open: BTreeMap::new(),
            context: None,
            last_writer: CLOCK.0,
        };
        run.clients.primaries = run.primaries();
        run.history.calms.push(0..u64::MAX);
        run
    }

    /// A write without a context.
    pub fn request(&self, version: Version) -> PutRequest {
        PutRequest::new(self.clients.key.clone(), Context::default(), version)
    }

    /// An operation in a typed bucket, and otherwise a put.
    pub fn update(&self, body: &str) -> PutRequest {
        let mut request = self.request(Version::value(body.to_owned(), 0));
        if self.bucket.data_type.is_some() {
            request.terms.kind = WriteKind::Operation;
        }
        request
    }

    /// Waits for the reply, like `get`. Neither is recorded, and no other request may be open.
    pub fn write(&mut self, request: PutRequest) -> Result<Box<PutReply>, PutError> {
        self.cluster.write(ClientId(0), request);
        match self.cluster.next_outcome() {
            (_, cluster::Outcome::Put(reply)) => reply,
            _ => panic!("not the outcome of a write"),
        }
    }

    pub fn get(&mut self) -> Option<Box<GetReply>> {
        let event = self.clients.event(
            ClientId(0),
            &Request::new(0, Action::Get),
            Context::default(),
        );
        self.cluster.submit(ClientId(0), event, false);
        match self.cluster.next_outcome() {
            (_, cluster::Outcome::Got(reply)) => reply,
            _ => panic!("not the outcome of a get"),
        }
    }

    /// Returns whether the consumer has caught up. Like `get`, it is not recorded.
    pub fn follow(&mut self) -> bool {
        loop {
            self.cluster
                .submit(ClientId(0), self.consumer.event(ClientId(0)), false);
            let (_, outcome) = self.cluster.next_outcome();
            let progress = self.consumer.on_page(outcome, &self.clients);
            if progress != Progress::Behind {
                return progress == Progress::CaughtUp;
            }
        }
    }

    pub fn sizes(&mut self) -> Sizes {
        let context = self.get().expect("all members are up").context;
        Sizes {
            context_bytes: context.encode(&self.clients.key).len(),
            record_bytes: self.cluster.stored().0.encode().len(),
        }
    }

    /// Lets any time pass, and then starts the collection of tombstones if it is due.
    pub fn idle(&mut self, ms: u64) {
        let is_due =
            self.cluster.now_ms % REAP_INTERVAL_MS_DEFAULT + ms >= REAP_INTERVAL_MS_DEFAULT;
        self.cluster.end_ms = self.cluster.now_ms + ms + RUN_MS_MAX;
        self.cluster.expiring.clear();
        self.wait(ms);
        if is_due {
            (0..NODES).for_each(|node| self.cluster.step(node, Event::ReapNow));
        }
    }

    pub fn is_calm(&self) -> bool {
        self.history
            .calms
            .last()
            .is_some_and(|calm| calm.end == u64::MAX)
    }

    pub fn take(&mut self, step: &Step) {
        match *step {
            Step::Send {
                ref request,
                node,
                loses_reply,
                waits,
            } => {
                self.send(request.clone(), node, loses_reply);
                if waits {
                    self.drain();
                }
            }
            Step::Wait(ms) => self.wait(ms),
            Step::Cut { sides, is_noticed } => {
                self.end_calm();
                self.heal();
                (self.cluster.sides, self.cluster.is_cut_noticed) = (sides, is_noticed);
                self.history
                    .cuts
                    .push((self.cluster.now_ms + TRANSIT_MS..u64::MAX, sides.to_vec()));
                self.wait(TRANSIT_MS);
            }
            Step::Lossy => {
                self.end_calm();
                self.cluster.is_lossy = true;
            }
            Step::Heal => self.heal(),
            Step::Stop(node) => {
                self.drain();
                let mut disk = self.cluster.nodes[node].disk.borrow_mut();
                let batches = disk.batches();
                disk.sync_to(batches);
                drop(disk);
                self.crash(node);
            }
            Step::Wipe(node) if self.history.keeps_replicas => {
                self.history.keeps_replicas = false;
                self.crash(node);
                self.cluster.nodes[node].disk.borrow_mut().wipe();
            }
            Step::Crash(node) | Step::Wipe(node) => self.crash(node),
            Step::StartAll => self.start_all(),
            Step::Backlog => {
                for _ in 0..BACKLOG_KEYS {
                    self.last_writer -= 1;
                    let key = key("backlog", self.last_writer.to_string());
                    self.cluster.write(
                        ClientId(self.last_writer),
                        PutRequest::new(key, Context::default(), Version::value("v", 0)),
                    );
                }
            }
            Step::ChangeMembers => {
                self.end_calm();
                self.history.keeps_replicas = false;
                if self.cluster.membership.placement.is_settled() {
                    self.cluster.change_members();
                }
            }
            Step::Settle => self.settle(),
        }
    }

    /// Goes to the next member if the node does not serve.
    fn send(&mut self, mut request: Request, node: usize, loses_reply: bool) {
        let members = self.cluster.membership.placement.nodes();
        let serves = |node: &usize| {
            self.cluster.nodes[*node].is_up() && members.contains(&self.cluster.nodes[*node].id)
        };
        let node = (node..NODES)
            .chain(0..node)
            .find(serves)
            .expect("one node at most is down");
        // The consumer reads one page at a time.
        let is_follow =
            |index: &usize| self.history.attempts[*index].request.action == Action::Follow;
        if request.action == Action::Follow && self.open.keys().any(is_follow) {
            request.action = Action::Get;
        }
        let (read, context) = request.choose_context(self.context.clone());
        let index = self.history.attempts.len();
        let client = ClientId(index as u64);
        let event = if request.action == Action::Follow {
            self.consumer.event(client)
        } else {
            self.clients
                .event(client, &request, context.unwrap_or_default())
        };
        self.cluster.submit_at(
            node,
            client,
            event,
            request.is_update() || request.is_delete(),
        );
        self.open.insert(index, loses_reply);
        let now_ms = self.cluster.now_ms;
        let time = now_ms..now_ms + TIMEOUT_MS + TRANSIT_MS;
        self.history.attempts.push(Attempt {
            request,
            node: Some(node),
            context: read,
            time,
            outcome: Outcome::Unknown,
        });
    }

    /// Records the next reply, and returns its client.
    fn advance(&mut self) -> ClientId {
        let (client, outcome) = self.cluster.next_outcome();
        if let Some((index, loses_reply)) = self.open.remove_entry(&(client.0 as usize)) {
            let attempt = &mut self.history.attempts[index];
            let (outcome, context) = if attempt.request.action == Action::Follow {
                let reply = match self.consumer.on_page(outcome, &self.clients) {
                    Progress::Behind => {
                        self.open.insert(index, loses_reply);
                        self.cluster
                            .submit(client, self.consumer.event(client), false);
                        return client;
                    }
                    Progress::CaughtUp => self
                        .consumer
                        .copy
                        .reply(self.clients.kind, self.cluster.now_ms - 1),
                    Progress::Failed => None,
                };
                (reply.map_or(Outcome::NotStored, Outcome::Done), None)
            } else {
                self.clients.outcome(&attempt.request, outcome)
            };
            if outcome != Outcome::Unknown {
                attempt.time.end = self.cluster.now_ms - 1;
            }
            if !loses_reply {
                attempt.outcome = outcome;
                self.context = context
                    .map(|context| (index, context))
                    .or(self.context.take());
            }
        }
        client
    }

    fn drain(&mut self) {
        while !self.open.is_empty() {
            self.advance();
        }
    }

    fn wait(&mut self, ms: u64) {
        self.cluster.wake(CLOCK, ms);
        while self.advance() != CLOCK {}
    }

    fn end_calm(&mut self) {
        if let Some(calm) = self.history.calms.last_mut() {
            calm.end = calm.end.min(self.cluster.now_ms);
        }
    }

    fn heal(&mut self) {
        self.cluster.sides = [false; NODES];
        if let Some((cut, _)) = self.history.cuts.last_mut() {
            cut.end = cut.end.min(self.cluster.now_ms);
        }
    }

    fn crash(&mut self, node: usize) {
        self.end_calm();
        self.start_all();
        self.cluster.crash(node);
    }

    fn start_all(&mut self) {
        for node in 0..NODES {
            if !self.cluster.nodes[node].is_up() {
                self.cluster.start(node);
            }
        }
    }

    fn settle(&mut self) {
        self.drain();
        self.end_calm();
        self.heal();
        self.start_all();
        self.cluster.is_lossy = false;
        self.wait(TIMEOUT_MS + TRANSIT_MS);
        let began_ms = self.cluster.now_ms;
        while !self.cluster.membership.placement.is_settled() {
            self.wait(400);
        }
        self.wait(400);
        while !self.is_settled() {
            assert!(
                self.cluster.now_ms < began_ms + 100_000,
                "the replicas never agree\n{}",
                self.history
            );
            (0..NODES).for_each(|node| self.cluster.step(node, Event::ExchangeNow));
            self.wait(400);
        }
        self.history.settlings.push(began_ms..self.cluster.now_ms);
        self.history.calms.push(self.cluster.now_ms..u64::MAX);
    }

    fn primaries(&self) -> Vec<NodeId> {
        let placement = &self.cluster.membership.placement;
        placement.primaries(
            placement.partition_of(&self.cluster.key),
            self.bucket.replicas(),
        )
    }

    fn is_settled(&mut self) -> bool {
        let (all, _) = self.cluster.stored();
        let primaries = self.primaries();
        let Cluster { nodes, key, .. } = &mut self.cluster;
        let mut machines = nodes
            .iter_mut()
            .filter(|node| primaries.contains(&node.id))
            .filter_map(|node| node.machine.as_mut());
        machines.all(|machine| machine.inspect(key).expect("readable").0.object == all)
    }
}
