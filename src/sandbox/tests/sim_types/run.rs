//! Plays a script on the simulated cluster, and records the history. Other workloads use its faults, and send their own requests.

use crate::checker::combination::Combination;
use crate::checker::history::{Attempt, History, Outcome};
use crate::checker::lifelong::Sizes;
use crate::checker::request::{Action, Request};
use crate::clients::Clients;
use crate::consumer::{Consumer, Progress};
use crate::plugins::{Compiled, shipped};
use crate::script::{Script, Step};
use rand::RngExt as _;
use rejoin_core::bucket::activation::Blame;
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{GetReply, PutError, PutReply, PutRequest, WriteKind};
use rejoin_core::coordinator::unmerge::{Effort, UnmergeRequest};
use rejoin_core::limits::REAP_INTERVAL_MS_DEFAULT;
use rejoin_core::limits::disk::RECOVERED_AFTER_MS;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Digest, Key, NodeId};
use rejoin_sim::network::Outage;
use rejoin_sim::service::{self, Layout, NODES, Plugins, RUN_MS_MAX, SKEW_MS, Service, TIMEOUT_MS};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use rejoin_sim::weather::Sickness;
use std::collections::BTreeMap;
use std::sync::Arc;

const CLOCK: ClientId = ClientId(u64::MAX);
const BACKLOG_KEYS: u64 = 8;
/// The time that a forwarded write can gain on its way.
const TRANSIT_MS: u64 = 20;

pub struct Run {
    pub service: Service,
    /// With the stored name of its bucket.
    pub stored_key: Key,
    pub clients: Clients,
    pub consumer: Consumer,
    pub history: History,
    /// The changes of the members that began while a node was sick.
    pub changes_beside_sickness: usize,
    bucket: Properties,
    /// The attempts without a reply, and whether it is to be lost.
    open: BTreeMap<usize, bool>,
    /// Of the latest view.
    context: Option<(usize, Context)>,
    /// The clients that nobody waits for count down from here.
    last_writer: u64,
    /// One disk of a run at most does, so that a write with two acknowledgements survives.
    has_lost_data: bool,
}

pub fn play(script: &Script, plugin: &Arc<Compiled>) -> History {
    played(script, plugin).history
}

pub fn played(script: &Script, plugin: &Arc<Compiled>) -> Run {
    let combination = &script.combination;
    let bucket = plugin.bucket(combination, 1 + (script.seed % 2) as u8);
    let guests = Arc::clone(plugin);
    let mut run = Run::new(
        script.seed,
        combination,
        bucket,
        format!("c/{}", script.seed % 16),
        Box::new(move |_, question| guests.answer(question)),
        script.gossips,
    );
    run.clients.plugin = Arc::clone(plugin);
    if script.is_traced {
        run.service.cluster.trace = Trace::kept();
    }
    script.steps.iter().for_each(|step| run.take(step));
    run.drain();
    run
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
        plugins: Plugins,
        gossips: bool,
    ) -> Self {
        let key = key("typed", name);
        let stored_name = bucket.stored_name(key.bucket());
        let stored_key = key.clone().within(stored_name.clone());
        let buckets = BucketTable::from([
            (stored_name, bucket.clone()),
            (
                BucketName::new("backlog").expect("a name"),
                Properties::default(),
            ),
        ]);
        let mut layout = Layout::hasty(seed, buckets);
        layout.gossips = gossips;
        if bucket.zoning.is_per_zone {
            layout.zones = vec!["a", "a", "b", "b", "b"];
        }
        let mut service = Service::new(seed, layout, plugins);
        service.uses_tokens = seed % 3 == 1 && bucket.w > 1;
        let mut run = Self {
            consumer: Consumer::new(&service.placement(), &stored_key, bucket.is_typed()),
            service,
            stored_key,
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
            has_lost_data: false,
            changes_beside_sickness: 0,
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
        if self.bucket.is_typed() {
            request.terms.kind = WriteKind::Operation;
        }
        request
    }

    /// Waits for the reply, like `get`. Neither is recorded, and no other request may be open.
    pub fn write(&mut self, request: PutRequest) -> Result<Box<PutReply>, PutError> {
        self.service.write(ClientId(0), request);
        match self.own_outcome() {
            service::Outcome::Put(reply) => reply,
            _ => panic!("not the outcome of a write"),
        }
    }

    pub fn get(&mut self) -> Option<Box<GetReply>> {
        let event = self.clients.event(
            ClientId(0),
            &Request::new(0, Action::Get),
            Context::default(),
        );
        self.service.submit(event);
        match self.own_outcome() {
            service::Outcome::Got(reply) => reply.ok(),
            _ => panic!("not the outcome of a get"),
        }
    }

    /// Returns whether the consumer has caught up. Like `get`, it is not recorded.
    pub fn follow(&mut self) -> bool {
        loop {
            self.service.submit(self.consumer.event(ClientId(0)));
            let outcome = self.own_outcome();
            let progress = self.consumer.on_page(outcome, &self.clients);
            if progress != Progress::Behind {
                return progress == Progress::CaughtUp;
            }
        }
    }

    /// Asks a primary to undo the merges of these plugins, unless it is down. Nobody waits for the reply.
    pub fn unmerge(&mut self, primary: usize, blamed: &[Digest]) {
        let primaries = self.primaries();
        let mut nodes = self.service.cluster.nodes.iter();
        let node = nodes.position(|node| node.id == primaries[primary % primaries.len()]);
        let Some(node) = node.filter(|node| self.service.serves(*node)) else {
            return;
        };
        self.last_writer -= 1;
        let request = UnmergeRequest {
            key: self.clients.key.clone(),
            blame: Blame {
                digests: blamed.iter().copied().collect(),
                ..Blame::default()
            },
            effort: Effort::Best,
        };
        let event = Event::Unmerge {
            client: ClientId(self.last_writer),
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        };
        self.service.submit_at(node, event);
    }

    /// All copies of the key, synced, and the latest wall-clock time.
    pub fn stored(&mut self) -> (Object, u64) {
        self.service.stored(&self.stored_key)
    }

    pub fn edit(&mut self, change: impl FnOnce(&mut Properties)) {
        self.service.edit(self.stored_key.bucket(), change);
    }

    pub fn sizes(&mut self) -> Sizes {
        let context = self.get().expect("all members are up").context;
        Sizes {
            context_bytes: context.encode(&self.clients.key).len(),
            record_bytes: self.stored().0.encode().len(),
        }
    }

    /// Lets any time pass, and then starts the collection of tombstones if it is due.
    pub fn idle(&mut self, ms: u64) {
        let is_due =
            self.service.cluster.now_ms % REAP_INTERVAL_MS_DEFAULT + ms >= REAP_INTERVAL_MS_DEFAULT;
        self.service.end_ms = self.service.cluster.now_ms + ms + RUN_MS_MAX;
        self.service.expiring.clear();
        self.wait(ms);
        if is_due {
            self.service.tell_all(&Event::ReapNow);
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
                let outage = if is_noticed {
                    Outage::Refuses
                } else {
                    Outage::Swallows
                };
                self.service.cluster.network.partition(&sides, outage);
                self.history.cuts.push((
                    self.service.cluster.now_ms + TRANSIT_MS..u64::MAX,
                    sides.to_vec(),
                ));
                self.wait(TRANSIT_MS);
            }
            Step::Lossy => {
                self.end_calm();
                self.service.set_lossy(true);
            }
            Step::Heal => self.heal(),
            Step::Stop(node) => {
                self.drain();
                self.end_calm();
                self.service.start_all();
                self.service.stop(node);
            }
            Step::Wipe(node) if self.history.keeps_replicas => {
                self.lose_data();
                self.crash(node);
                self.service.cluster.nodes[node].disk.borrow_mut().wipe();
            }
            Step::Crash(node) | Step::Wipe(node) => self.crash(node),
            Step::StartAll => self.service.start_all(),
            Step::Backlog => {
                for _ in 0..BACKLOG_KEYS {
                    self.last_writer -= 1;
                    let key = key("backlog", self.last_writer.to_string());
                    self.service.write(
                        ClientId(self.last_writer),
                        PutRequest::new(key, Context::default(), Version::value("v", 0)),
                    );
                }
            }
            Step::ChangeMembers => {
                self.end_calm();
                self.history.keeps_replicas = false;
                if self.service.is_settled() {
                    // Only the last three have a zone that can spare a node.
                    let first = if self.bucket.zoning.is_per_zone { 2 } else { 0 };
                    let leaver = self.service.cluster.rng.random_range(first..NODES);
                    let has_begun = self.service.change_members(leaver);
                    let mut nodes = self.service.cluster.nodes.iter();
                    let is_sick = nodes.any(|node| node.sickness.is_some());
                    self.changes_beside_sickness += usize::from(has_begun && is_sick);
                }
            }
            Step::Afflict(_, Sickness::Damaged) if self.has_lost_data => {}
            Step::Afflict(node, sickness) => {
                self.end_calm();
                if sickness == Sickness::Damaged {
                    self.lose_data();
                }
                self.service.cure(node);
                self.service.afflict(node, sickness);
            }
            Step::Unmerge(primary) => {
                let resolver = self.bucket.policy.resolver().expect("a plugin");
                self.unmerge(primary, &[resolver.digest]);
            }
            Step::Settle => self.settle(),
        }
    }

    fn own_outcome(&mut self) -> service::Outcome {
        loop {
            if let (ClientId(0), outcome) = self.service.next_outcome() {
                return outcome;
            }
        }
    }

    /// Goes to the next member if the node does not serve.
    fn send(&mut self, mut request: Request, node: usize, loses_reply: bool) {
        let node = (node..NODES)
            .chain(0..node)
            .find(|node| self.service.serves(*node))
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
        let is_write = matches!(event, Event::Put { .. });
        self.service.submit_at(node, event);
        self.open.insert(index, loses_reply);
        let now_ms = self.service.cluster.now_ms;
        let time = now_ms..now_ms + TIMEOUT_MS + TRANSIT_MS;
        self.history.attempts.push(Attempt {
            request,
            // The repeat of a write may be served on the other side of a cut.
            node: (!self.service.uses_tokens || !is_write).then_some(node),
            context: read,
            time,
            outcome: Outcome::Unknown,
        });
    }

    /// Records the next reply, and returns its client.
    fn advance(&mut self) -> ClientId {
        let (client, mut outcome) = self.service.next_outcome();
        // If only the repeat of an operation is answered, its node may not know the view right after it, and says so.
        if let service::Outcome::Put(Ok(reply)) = &mut outcome {
            let is_later = self.service.uses_tokens && reply.changed.is_none();
            reply.view.take_if(|_| is_later);
        }
        if let Some((index, loses_reply)) = self.open.remove_entry(&(client.0 as usize)) {
            let attempt = &mut self.history.attempts[index];
            let (outcome, context) = if attempt.request.action == Action::Follow {
                let reply = match self.consumer.on_page(outcome, &self.clients) {
                    Progress::Behind => {
                        self.open.insert(index, loses_reply);
                        self.service.submit(self.consumer.event(client));
                        return client;
                    }
                    Progress::CaughtUp => self
                        .consumer
                        .copy
                        .reply(self.clients.kind, self.service.cluster.now_ms - 1),
                    Progress::Failed => None,
                };
                (reply.map_or(Outcome::NotStored, Outcome::Done), None)
            } else {
                self.clients.outcome(&attempt.request, outcome)
            };
            if outcome != Outcome::Unknown {
                attempt.time.end = self.service.cluster.now_ms - 1;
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
        self.service.wake(CLOCK, ms);
        while self.advance() != CLOCK {}
    }

    fn lose_data(&mut self) {
        self.has_lost_data = true;
        self.history.keeps_replicas = false;
    }

    fn end_calm(&mut self) {
        if let Some(calm) = self.history.calms.last_mut() {
            calm.end = calm.end.min(self.service.cluster.now_ms);
        }
    }

    fn heal(&mut self) {
        self.service.cluster.network.heal();
        if let Some((cut, _)) = self.history.cuts.last_mut() {
            cut.end = cut.end.min(self.service.cluster.now_ms);
        }
    }

    fn crash(&mut self, node: usize) {
        self.end_calm();
        self.service.start_all();
        self.service.crash(node);
    }

    fn settle(&mut self) {
        self.drain();
        self.end_calm();
        self.heal();
        self.service.start_all();
        self.service.set_lossy(false);
        let nodes = &self.service.cluster.nodes;
        let was_sick = nodes.iter().any(|node| node.sickness.is_some());
        (0..NODES).for_each(|node| self.service.cure(node));
        // Until its peers forget that a node was sick, a fallback may answer in its place.
        self.wait(TIMEOUT_MS + TRANSIT_MS + if was_sick { RECOVERED_AFTER_MS } else { 0 });
        let began_ms = self.service.cluster.now_ms;
        while !self.service.is_settled() {
            self.wait(400);
        }
        self.wait(400);
        while !self.is_settled() {
            assert!(
                self.service.cluster.now_ms < began_ms + 100_000,
                "the replicas never agree\n{}",
                self.history
            );
            self.service.tell_all(&Event::ExchangeNow);
            self.wait(400);
        }
        self.history
            .settlings
            .push(began_ms..self.service.cluster.now_ms);
        self.history
            .calms
            .push(self.service.cluster.now_ms..u64::MAX);
    }

    fn primaries(&self) -> Vec<NodeId> {
        let placement = self.service.placement();
        placement.primaries(
            placement.partition_of(&self.stored_key),
            self.bucket.replicas(),
        )
    }

    fn is_settled(&mut self) -> bool {
        let (all, _) = self.stored();
        let primaries = self.primaries();
        let nodes = self.service.cluster.nodes.iter();
        let mut machines = nodes.filter_map(|node| node.machine.as_ref());
        // A half-finished guarded write may yet take effect.
        if machines.any(|machine| machine.activity().proposals_open > 0) {
            return false;
        }
        let nodes = self.service.cluster.nodes.iter_mut();
        nodes
            .filter(|node| primaries.contains(&node.id))
            .all(|node| {
                let found = node.machine_mut().inspect(&self.stored_key);
                found.is_ok_and(|(record, _)| record.object == all)
            })
    }
}
