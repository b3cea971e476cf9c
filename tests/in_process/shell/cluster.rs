//! Nodes of which everything but threads, sockets, disks and Wasm is real, and clients that count what becomes of requests.
//!
//! A stream between two nodes is two queues of the real kind and a task that carries their frames after a while.
//!
//! Invariant: a stream that loses a message is broken and told as broken, except under `ShellFault::LostMessages`.

use super::executor::SeededExecutor;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, select, select_all};
use rejoin_core::bucket::{Ack, Binding, BucketTable, Policy, Properties};
use rejoin_core::causality::dot::{Actor, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{GetError, GetRequest, PutError, PutRequest, ReadOptions};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::machine::router::Machine;
use rejoin_core::names::{BucketName, Digest, Key, NodeId, RequestId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Resolution};
use rejoin_core::reconcile::question::Question;
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::storage::{Storage as _, StorageError};
use rejoin_core::ring::change::RingChange;
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::Placement;
use rejoin_sandbox::guest::{CallReport, ReportSource};
use rejoin_sandbox::workers::{Answering, Workers};
use rejoin_server::peers::client::messages;
use rejoin_server::peers::links::Peers;
use rejoin_server::peers::pacing;
use rejoin_server::peers::queue::{OutgoingMessage, Queued};
use rejoin_server::plugins::guests::Guests;
use rejoin_server::plugins::shadow::Shadows;
use rejoin_server::runtime::change_feed::ChangeFeed;
use rejoin_server::runtime::clock::{Clock, VirtualTime};
use rejoin_server::runtime::inbox::{GetOutcome, INBOX_MAX, Input, PutOutcome, ShardProgress};
use rejoin_server::runtime::shard_router::{ShardHandle, ShardRouter};
use rejoin_server::runtime::store::Store;
use rejoin_server::shard::commit::{Committing, Disk};
use rejoin_server::shard::{Shard, ShardIo};
use rejoin_storage::memory::MemoryStorage;
use rejoin_system::supervisor::Supervisor;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::transport::Endpoint;

const RESOLVER: Digest = Digest([7; 32]);
const PARTITIONS: u16 = 16;
const TIMEOUT_MS: u64 = 5_000;
/// Beyond its deadline nobody waits for a request.
const PATIENCE_MS: u64 = TIMEOUT_MS + 1_000;
const KEYS: u64 = 64;

/// What goes wrong in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShellFault {
    None,
    /// Streams between nodes break and come back, until they are healed.
    Cuts,
    /// Guests are slow, fail and panic.
    Guests,
    /// Streams lose a message now and then, and stand.
    LostMessages,
}

/// What clients ask.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    Get,
    Put,
    /// A put that has seen nothing, into a bucket with a resolver.
    Sibling,
    /// A get from that bucket.
    Resolve,
}

/// What has become of the requests of one client.
#[derive(Clone, Default)]
pub struct RequestTally(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    /// Of those that a queue took.
    asked: u64,
    ended: u64,
    answered: u64,
    turned_away: u64,
    overloaded: u64,
    lost: u64,
    failed: BTreeMap<String, u64>,
}

impl std::fmt::Debug for RequestTally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.counts(|counts| write!(f, "{counts:?}"))
    }
}

impl RequestTally {
    fn counts<T>(&self, look: impl FnOnce(&mut Counts) -> T) -> T {
        look(&mut self.0.lock().expect("nothing panics with it"))
    }

    pub fn asked(&self) -> u64 {
        self.counts(|counts| counts.asked)
    }

    pub fn answered(&self) -> u64 {
        self.counts(|counts| counts.answered)
    }

    /// At the queue, by a shard that has ended.
    pub fn turned_away(&self) -> u64 {
        self.counts(|counts| counts.turned_away)
    }

    pub fn overloaded(&self) -> u64 {
        self.counts(|counts| counts.overloaded)
    }

    /// By a shard that ended with them.
    pub fn lost(&self) -> u64 {
        self.counts(|counts| counts.lost)
    }

    fn is_over(&self) -> bool {
        self.counts(|counts| counts.ended == counts.asked)
    }

    fn end(&self, outcome: Result<Option<String>, oneshot::error::RecvError>) {
        self.counts(|counts| {
            counts.ended += 1;
            match outcome {
                Ok(None) => counts.answered += 1,
                Ok(Some(why)) => *counts.failed.entry(why).or_default() += 1,
                Err(_) => counts.lost += 1,
            }
        });
    }
}

struct ShellNode {
    id: NodeId,
    peers: Arc<Peers>,
    shard_router: ShardRouter,
    guests: Arc<Guests>,
    supervisor: Supervisor,
    reasons: Arc<Mutex<Vec<String>>>,
    killers: Vec<Option<oneshot::Sender<()>>>,
    _progress: mpsc::Receiver<ShardProgress>,
}

/// All nodes, and the time that they live in.
pub struct ShellCluster {
    executor: SeededExecutor,
    nodes: Vec<Arc<ShellNode>>,
    is_cut: Arc<AtomicBool>,
    guest_calls: Arc<AtomicU64>,
    asked: u64,
    /// Channels are made on it; nothing runs there.
    channels: tokio::runtime::Runtime,
}

fn bucket(name: &str) -> BucketName {
    BucketName::new(name).expect("a good name")
}

fn buckets(nodes: usize) -> BucketTable {
    let copies = nodes.min(3) as u8;
    let quorum = copies / 2 + 1;
    let plain = Properties {
        n: copies,
        r: quorum,
        w: quorum,
        ack: Ack::Durable,
        ..Properties::default()
    };
    let resolved = Properties {
        policy: Policy::Resolver(Binding::new(RESOLVER)),
        ..plain.clone()
    };
    BucketTable::from([(bucket("notes"), plain), (bucket("carts"), resolved)])
}

impl ShellCluster {
    /// Starts nodes with so many shards each, all of one cluster.
    pub fn of(nodes: usize, shards: usize, seed: u64, fault: ShellFault) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.expect("a runtime");
        let executor = SeededExecutor::new(seed);
        let members = (0..nodes).map(|place| Member::new(name(place)));
        let partitions = Partitions::new(PARTITIONS).expect("in bounds");
        let change = RingChange::first(partitions, members.collect()).expect("good members");
        let placement = Placement::new(&change, BTreeMap::new()).expect("good members");
        let placement = Arc::new(placement);
        let guest_calls = Arc::new(AtomicU64::new(0));
        let mut cluster = Self {
            nodes: Vec::new(),
            is_cut: Arc::new(AtomicBool::new(fault == ShellFault::Cuts)),
            guest_calls: Arc::clone(&guest_calls),
            asked: 0,
            executor: executor.clone(),
            channels: runtime,
        };
        for place in 0..nodes {
            let guest = ShellGuest {
                executor: executor.clone(),
                calls: Arc::clone(&guest_calls),
                is_bad: fault == ShellFault::Guests,
            };
            let node = start(place, shards, &placement, &executor, guest);
            cluster.nodes.push(Arc::new(node));
        }
        for node in &cluster.nodes {
            for inbox in node.shard_router.all() {
                let table = Arc::new(buckets(nodes));
                let told = inbox.try_send(Input::View {
                    placement: Arc::clone(&placement),
                    buckets: table,
                });
                assert!(told.is_ok(), "there is room");
            }
        }
        for from in 0..nodes {
            for to in (0..nodes).filter(|to| *to != from) {
                cluster.dial(from, to, fault);
            }
        }
        cluster.run_for(1_000);
        cluster
    }

    /// Keeps one stream from a node to another for the whole run.
    fn dial(&self, from: usize, to: usize, fault: ShellFault) {
        let (near, far) = (Arc::clone(&self.nodes[from]), Arc::clone(&self.nodes[to]));
        let (executor, is_cut) = (self.executor.clone(), Arc::clone(&self.is_cut));
        let channel = {
            let _inside = self.channels.enter();
            Endpoint::from_static("http://127.0.0.1:1").connect_lazy()
        };
        let dialling = async move {
            loop {
                executor.sleep(executor.draw(20)).await;
                let link = near.peers.meet(&far.id).expect("few nodes");
                let back = far.peers.meet(&near.id).expect("few nodes");
                let connected = link
                    .connect(&far.id, channel.clone(), &near.shard_router, &mut None)
                    .await;
                let requests = connected.expect("one stream at a time");
                let (replies, answers) = back.accept();
                let there = carry(&executor, fault, requests, {
                    let (near, far) = (Arc::clone(&near), Arc::clone(&far));
                    move |message| {
                        let (near, far) = (Arc::clone(&near), Arc::clone(&far));
                        Box::pin(async move { far.shard_router.deliver(&near.id, message).await })
                    }
                });
                let home = carry(&executor, fault, answers, {
                    let (near, far, link) = (Arc::clone(&near), Arc::clone(&far), link.clone());
                    move |message| {
                        link.on_answer(&message);
                        let (near, far) = (Arc::clone(&near), Arc::clone(&far));
                        Box::pin(async move { near.shard_router.deliver(&far.id, message).await })
                    }
                });
                let cut = Box::pin(cut(executor.clone(), Arc::clone(&is_cut)));
                select(cut, select_all([there, home])).await;
                link.disconnect(&far.id, &near.shard_router).await;
                back.abandon(&replies);
            }
        };
        self.executor.spawn(Box::pin(dialling));
    }

    /// Asks a node so many things before anything else happens.
    pub fn ask_at_once(&mut self, node: usize, count: u64, kind: RequestKind) -> RequestTally {
        let tally = RequestTally::default();
        for _ in 0..count {
            self.asked += 1;
            let place = match kind {
                RequestKind::Get | RequestKind::Put => self.executor.draw(KEYS),
                RequestKind::Sibling | RequestKind::Resolve => self.executor.draw(8),
            };
            self.ask(node, place, kind, &tally);
        }
        tally
    }

    fn ask(&self, node: usize, place: u64, kind: RequestKind, tally: &RequestTally) {
        let key = |name: &str| {
            let bytes = Bytes::from(format!("key-{place}"));
            Key::new(bucket(name), bytes).expect("a good key")
        };
        let shard_router = &self.nodes[node].shard_router;
        let counted = tally.clone();
        let (key, input, waits): (Key, Input, BoxFuture<'static, ()>) = match kind {
            RequestKind::Get | RequestKind::Resolve => {
                let key = key(if kind == RequestKind::Get {
                    "notes"
                } else {
                    "carts"
                });
                let (reply, outcome) = oneshot::channel();
                let request = GetRequest {
                    key: key.clone(),
                    options: ReadOptions::default(),
                };
                let waits = Box::pin(async move {
                    let outcome = outcome.await;
                    counted.end(
                        outcome.map(|outcome: GetOutcome| outcome.err().map(|why| of_get(&why))),
                    );
                });
                let input = Input::Get {
                    request,
                    timeout_ms: TIMEOUT_MS,
                    since: Instant::now(),
                    reply,
                    trace: None,
                };
                (key, input, waits)
            }
            RequestKind::Put | RequestKind::Sibling => {
                let key = key(if kind == RequestKind::Put {
                    "notes"
                } else {
                    "carts"
                });
                let (reply, outcome) = oneshot::channel();
                let request = PutRequest::new(
                    key.clone(),
                    Default::default(),
                    Version::value(self.asked.to_string(), 0),
                );
                let waits = Box::pin(async move {
                    let outcome = outcome.await;
                    counted.end(
                        outcome.map(|outcome: PutOutcome| outcome.err().map(|why| of_put(&why))),
                    );
                });
                let input = Input::Put {
                    request: Box::new(request),
                    timeout_ms: TIMEOUT_MS,
                    since: Instant::now(),
                    reply,
                    trace: None,
                };
                (key, input, waits)
            }
        };
        match shard_router.of_key(&key).try_send(input) {
            Ok(()) => {
                tally.counts(|counts| counts.asked += 1);
                self.executor.spawn(waits);
            }
            Err(TrySendError::Closed(_)) => tally.counts(|counts| counts.turned_away += 1),
            Err(TrySendError::Full(_)) => tally.counts(|counts| counts.overloaded += 1),
        }
    }

    /// Until nothing of it is open, at most for as long as a client waits.
    pub fn run_until_answered(&self, tally: &RequestTally) {
        let until_ms = self.executor.uptime_ms() + PATIENCE_MS;
        let is_over = self.executor.run(until_ms, || tally.is_over());
        assert!(is_over, "requests that were never answered: {tally:?}");
    }

    pub fn run_for(&self, ms: u64) {
        let until_ms = self.executor.uptime_ms() + ms;
        self.executor.run(until_ms, || false);
    }

    /// Lets everything that is under way end.
    pub fn settle(&self) {
        self.run_for(4 * PATIENCE_MS);
    }

    /// Streams break no more.
    pub fn heal(&self) {
        self.is_cut.store(false, SeqCst);
    }

    /// In a cluster at rest nothing is kept for a message or a question that nobody answers any more.
    pub fn check_conserved(&self) {
        for node in &self.nodes {
            for (peer, link) in node.peers.all() {
                let open = link.unanswered();
                assert_eq!(open, 0, "{} waits for {peer} to have answered", node.id);
            }
            assert_eq!(
                node.guests.status().waiting,
                0,
                "questions wait on {}",
                node.id
            );
            let reasons = node.reasons.lock().expect("nothing panics with it");
            assert!(reasons.is_empty(), "{}: {reasons:?}", node.id);
        }
    }

    /// Whether the first node stores what the second one has written so long ago.
    pub fn is_served(&self, age: Duration) -> bool {
        let key = Key::new(bucket("notes"), "late".into()).expect("a good key");
        let (near, from) = (&self.nodes[0].shard_router, self.nodes[1].id.clone());
        let mut object = Object::default();
        let actor = Actor {
            incarnation: Incarnation(99),
            epoch: 1,
        };
        object.event(actor, Version::value("late", 0));
        let message = Message::Write {
            request_id: RequestId { life: 99, count: 1 },
            key: key.clone(),
            object,
            replaced: Vec::new(),
            ack: Ack::Buffered,
            hint_for: None,
            placement_version: 1,
            is_new: false,
            passes_on: false,
            is_from_hint: false,
            offer: None,
        };
        let since = Instant::now().checked_sub(age);
        let written = Input::Message {
            from,
            message,
            since: since.expect("this machine has run for longer"),
            room: None,
        };
        let (reply, mut inspected) = oneshot::channel();
        let inbox = near.of_key(&key);
        for input in [written, Input::Inspect { key, reply }] {
            assert!(inbox.try_send(input).is_ok(), "there is room");
        }
        self.run_for(1_000);
        let record = inspected.try_recv().expect("it is answered");
        let (record, _) = record.expect("memory does not fail");
        !record.object.is_empty()
    }

    pub fn stop_shards(&self, node: usize) {
        self.nodes[node].supervisor.stop();
        for inbox in self.nodes[node].shard_router.all() {
            assert!(inbox.try_send(Input::Stop).is_ok(), "there is room");
        }
    }

    pub fn kill_shard(&mut self, node: usize, shard: usize) {
        let node = Arc::get_mut(&mut self.nodes[node]).expect("one node, so no streams");
        let killer = node.killers[shard].take().expect("it lives");
        killer.send(()).expect("it lives");
    }

    pub fn reasons(&self, node: usize) -> Vec<String> {
        let reasons = self.nodes[node].reasons.lock();
        reasons.expect("nothing panics with it").clone()
    }

    pub fn guest_calls(&self) -> u64 {
        self.guest_calls.load(SeqCst)
    }

    pub fn steps(&self) -> u64 {
        self.executor.polls()
    }
}

fn of_get(why: &GetError) -> String {
    format!("get: {why}")
}

fn of_put(why: &PutError) -> String {
    format!("put: {why}")
}

fn name(place: usize) -> NodeId {
    NodeId::new(&format!("n{}", place + 1)).expect("a good name")
}

fn start(
    place: usize,
    shards: usize,
    placement: &Arc<Placement>,
    executor: &SeededExecutor,
    guest: ShellGuest,
) -> ShellNode {
    let time: &'static SeededExecutor = Box::leak(Box::new(executor.clone()));
    let clock = Clock::on(time);
    let id = name(place);
    let reasons: Arc<Mutex<Vec<String>>> = Arc::default();
    let (starting, told) = (executor.clone(), Arc::clone(&reasons));
    let supervisor = Supervisor::on_executor(
        move |task| starting.spawn(task),
        move |why| told.lock().expect("nothing panics with it").push(why),
    );
    let store = Store::Memory(MemoryStorage::new());
    let peers = Arc::new(Peers::new(id.clone()));
    let committing = Committing::default();
    let (failed, _) = watch::channel(None);
    let disk = ShellDisk {
        store: store.clone(),
        executor: executor.clone(),
    };
    let serving = committing.clone().serve(disk, Arc::clone(&peers), failed);
    drop(supervisor.task("commit", serving));
    let workers = Workers::in_tasks(Arc::new(guest), 2, 64, &supervisor);
    let guests = Arc::new(Guests::new(
        Arc::new(workers),
        watch::channel([RESOLVER].into()).1,
        clock,
        Default::default(),
    ));
    let (progress, progressed) = mpsc::channel(1_024);
    let (feed, shadows) = (ChangeFeed::default(), Arc::new(Shadows::default()));
    let (mut lines, mut killers) = (Vec::new(), Vec::new());
    for number in 0..shards {
        let (inbox, queue) = mpsc::channel(INBOX_MAX);
        let life = 1 + (place * shards + number) as u64;
        let mut machine = Machine::new(
            id.clone(),
            Incarnation(life),
            store.clone(),
            Arc::clone(placement),
        );
        let settings = RepairSettings {
            share: ShardShare {
                shard: number as u16,
                shards: shards as u16,
            },
            anti_entropy_interval_ms: 0,
            reap_interval_ms: 0,
            ..RepairSettings::default()
        };
        for event in [Event::Settings(settings), Event::Tick] {
            machine.step(clock.now(), event, &mut Vec::new());
        }
        let io = ShardIo {
            inbox: inbox.clone(),
            peers: Arc::clone(&peers),
            committing: committing.clone(),
            guests: Arc::clone(&guests),
            progress: progress.clone(),
            tail: feed.open(life),
            feed_waiters: Arc::clone(&feed.waiters),
            shadows: Arc::clone(&shadows),
            supervisor: supervisor.clone(),
        };
        let serving =
            Box::pin(async move { drop(Shard::new(machine, io, clock).serve(queue).await) });
        let (killer, killed) = oneshot::channel::<()>();
        let work = async move {
            let killed: BoxFuture<'static, ()> = Box::pin(async move {
                match killed.await {
                    Ok(()) => panic!("killed"),
                    Err(_) => std::future::pending().await,
                }
            });
            select(serving, killed).await;
        };
        drop(supervisor.service(format!("shard-{number}"), work));
        killers.push(Some(killer));
        lines.push(ShardHandle { inbox, life });
    }
    ShellNode {
        shard_router: ShardRouter::new(placement.partitions(), lines),
        id,
        peers,
        guests,
        supervisor,
        reasons,
        killers,
        _progress: progressed,
    }
}

type Deliver = BoxFuture<'static, ()>;

/// Takes the frames of one direction of a stream to the other side, each after a while.
fn carry(
    executor: &SeededExecutor,
    fault: ShellFault,
    queue: mpsc::Receiver<Queued<OutgoingMessage>>,
    deliver: impl Fn(Message) -> Deliver + Send + 'static,
) -> BoxFuture<'static, ()> {
    let executor = executor.clone();
    Box::pin(async move {
        // The messages are small, so none waits for a confirmation.
        let (mut frames, _reader) = pacing::open(queue, Box::new(|_| {}));
        while let Some(frame) = frames.next().await {
            executor.sleep(executor.draw(8)).await;
            for received in messages(frame) {
                let is_lost = fault == ShellFault::LostMessages && executor.draw(40) == 0;
                if let Ok(OutgoingMessage::Message(message)) = received
                    && !is_lost
                {
                    deliver(message).await;
                }
            }
        }
    })
}

/// Resolves when a stream breaks; never, unless streams do.
async fn cut(executor: SeededExecutor, is_cut: Arc<AtomicBool>) {
    loop {
        executor.sleep(50 + executor.draw(200)).await;
        if is_cut.load(SeqCst) {
            return;
        }
    }
}

/// Syncs after a while.
struct ShellDisk {
    store: Store,
    executor: SeededExecutor,
}

impl Disk for ShellDisk {
    fn sync(&mut self) -> BoxFuture<'static, Result<(), StorageError>> {
        let (mut store, executor) = (self.store.clone(), self.executor.clone());
        Box::pin(async move {
            executor.sleep(executor.draw(6)).await;
            store.sync()
        })
    }

    fn linger(&mut self, released: usize) -> BoxFuture<'static, ()> {
        let executor = self.executor.clone();
        Box::pin(async move {
            if released > 1 {
                executor.sleep(executor.draw(3)).await;
            }
        })
    }
}

/// Answers with the first sibling after a while.
struct ShellGuest {
    executor: SeededExecutor,
    calls: Arc<AtomicU64>,
    is_bad: bool,
}

impl Answering for ShellGuest {
    fn answer<'a>(
        &'a self,
        question: &'a Question,
        _: Option<Instant>,
    ) -> BoxFuture<'a, CallReport> {
        Box::pin(async move {
            self.calls.fetch_add(1, SeqCst);
            self.executor.sleep(self.executor.draw(5)).await;
            let digest = question.binding.digest;
            match self.executor.draw(8) {
                0 if self.is_bad => panic!("a bug of the host"),
                1 if self.is_bad => CallReport::failed(GuestFailure::OutOfTime {
                    digest,
                    limit_ms: 5,
                }),
                _ => CallReport {
                    source: ReportSource::Call,
                    answer: Answer::Resolved {
                        resolution: Resolution::Pick(0),
                        fuel: 1,
                    },
                    ..CallReport::failed(GuestFailure::Busy)
                },
            }
        })
    }
}
