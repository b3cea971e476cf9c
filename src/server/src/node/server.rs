//! A whole node: opens the stored data, starts the shards and the communication with peers, and stops them.
//!
//! Everything is started in `Node::start` and ended in `Node::stop`, in the opposite order.
//!
//! Invariant: the supervisor owns every thread and task; after `stop` returns no service, shard or dialled stream is left, and
//! all applied writes are synced.

pub use super::bootstrap::Addresses;
use super::bootstrap::Bootstrap;
use super::peer_server::PeerService;
use crate::admission::authentication::keep_reading;
use crate::admission::budget::ListenerBudgets;
use crate::admission::slots::ListenerSlots;
use crate::cluster::certificates::keep_fresh;
use crate::cluster::handshake::PeerIdentity;
use crate::cluster::membership_handle::MembershipHandle;
use crate::cluster::membership_task::MembershipTask;
use crate::cluster::peer_client::PeerContext;
use crate::cluster::peer_connector::meet_everybody;
use crate::cluster::peers::Peers;
use crate::config::Config;
use crate::ops::claims::Claims;
use crate::ops::scrub::Scrubber;
use crate::plugins::auditor::Auditor;
use crate::plugins::distribution::Plugins;
use crate::plugins::guests::Guests;
use crate::plugins::monitor::LawMonitor;
use crate::plugins::shadows::Shadows;
use crate::runtime::change_feed::ChangeFeed;
use crate::runtime::clock::Clock;
use crate::runtime::failure::NodeFailure;
use crate::runtime::inbox::{GetOutcome, INBOX_MAX, Input, Inspection, PutOutcome, ShardProgress};
use crate::runtime::shard_router::{ShardHandle, ShardRouter};
use crate::runtime::store::Store;
use crate::shard::commit::Committer;
use crate::shard::{Shard, ShardIo};
use crate::telemetry::metrics::requests::Requests;
use crate::telemetry::traces::Trace;
use anyhow::Context as _;
use rejoin_core::causality::dot::Incarnation;
use rejoin_core::coordinator::request::{GetError, GetRequest, PutError, PutRequest, UnknownCause};
use rejoin_core::limits::transport::DESCRIPTORS_WANTED;
use rejoin_core::limits::{BUCKETS_MAX, PARTITIONS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::router::Machine;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::facts::Speaks;
use rejoin_core::names::{Key, NodeId};
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::placement::Placement;
use rejoin_sandbox::library::Library;
use rejoin_security::access::Access;
use rejoin_security::transport::Transport;
use rejoin_storage::space::Watermark;
use rejoin_system::descriptors::raise_limit;
use rejoin_system::opaque::Opaque;
use rejoin_system::supervisor::{Supervisor, blocking, until_stopped};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};

/// How long to wait beyond a request's deadline before it counts as lost.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// The error message of a node whose shards have stopped.
const STOPPING: &str = "the node is going down";
/// The capacity for queued progress reports: all three transfer stages of every partition.
const PROGRESS_MAX: usize = 3 * PARTITIONS_MAX as usize + 4 * BUCKETS_MAX;

/// What the services and the operator see of a node.
pub struct Node(Opaque<NodeState>);

impl Deref for Node {
    type Target = NodeState;

    fn deref(&self) -> &NodeState {
        &self.0
    }
}

/// The parts of a [`Node`].
pub struct NodeState {
    pub config: Config,
    pub clock: Clock,
    pub peers: Arc<Peers>,
    pub membership: Arc<MembershipHandle>,
    pub plugins: Arc<Plugins>,
    pub store: Store,
    pub feed: Arc<ChangeFeed>,
    pub requests: Requests,
    pub guests: Arc<Guests>,
    pub shadows: Arc<Shadows>,
    pub claims: Arc<Claims>,
    pub scrubber: Arc<Scrubber>,
    pub transport: Arc<Transport>,
    pub access: Arc<Access>,
    pub unread: ListenerBudgets,
    pub slots: ListenerSlots,
    pub(super) shard_router: ShardRouter,
    failed: watch::Receiver<Option<NodeFailure>>,
    /// Supervises all threads and tasks of the node.
    pub supervisor: Supervisor,
    /// Whether the node has stopped accepting new work.
    closing: watch::Sender<bool>,
    /// It has tried to reach every other node since it started.
    pub(super) has_dialled: AtomicBool,
    pub(super) has_news: AtomicBool,
    /// How full the disk is.
    pub(super) watermark: watch::Sender<Watermark>,
    /// When an operator started this process to replace any other with its node name; 0 if it replaces none.
    takes_over_ms: u64,
}

/// The running components that have to be stopped.
pub struct Running {
    stopping: watch::Sender<bool>,
    supervisor: Supervisor,
    peers: Arc<Peers>,
    shards: Vec<JoinHandle<()>>,
    shard_router: ShardRouter,
    committer: Committer,
}

impl Node {
    /// Starts everything but the listeners, which are bound to `addresses` already.
    pub async fn start(
        config: Config,
        addresses: Addresses,
    ) -> anyhow::Result<(Arc<Self>, Running)> {
        let slots = ListenerSlots::within(raise_limit(DESCRIPTORS_WANTED))?;
        let clock = Clock::start(config.clock_offset_ms);
        let (failing, failed) = watch::channel(None);
        let telling = failing.clone();
        let supervisor = Supervisor::on_runtime(move |why| NodeFailure::Ended(why).tell(&telling));
        let bootstrap = Bootstrap::lay(&config, &addresses, clock, &supervisor)?;
        let peers = Arc::clone(&bootstrap.peers);
        let committer = Committer::start(
            bootstrap.store.clone(),
            Arc::clone(&peers),
            failing.clone(),
            &supervisor,
        )
        .context("starting the committing thread")?;
        let committing = committer.handle();
        bootstrap.store.when_full(move || committing.sync_soon());
        let (progress, progressed) = mpsc::channel(PROGRESS_MAX);
        let shadows = Arc::new(Shadows::default());
        let io = (progress, Arc::clone(&shadows));
        let watermark = bootstrap
            .store
            .watermark(&config.data)
            .unwrap_or(Watermark::Ok);
        let (shard_router, shards) = start_shards(
            &config,
            clock,
            &bootstrap,
            &committer,
            (&io, watermark),
            &supervisor,
        )?;
        let (membership_task, membership) = MembershipTask::open(
            bootstrap.identity,
            bootstrap.catalog,
            clock,
            bootstrap.store.clone(),
            Arc::clone(&bootstrap.peers),
            shard_router.clone(),
            progressed,
        );
        let membership = Arc::new(membership);
        let plugins = Arc::new(Plugins::new(
            Arc::clone(&bootstrap.library),
            Arc::clone(&bootstrap.peers),
            Arc::clone(&membership),
            &config.data,
        ));
        let scrubber = Scrubber::new(bootstrap.store.clone(), shard_router.clone());
        let takes_over_ms = match config.take_over {
            true => clock.now().wall_ms,
            false => 0,
        };
        let node = Arc::new(Self(Opaque::new(NodeState {
            takes_over_ms,
            config,
            clock,
            peers: bootstrap.peers,
            membership,
            plugins,
            store: bootstrap.store,
            feed: bootstrap.feed,
            requests: Requests::default(),
            guests: bootstrap.guests,
            claims: Arc::default(),
            shadows,
            scrubber: Arc::new(scrubber),
            transport: bootstrap.transport,
            access: bootstrap.access,
            unread: ListenerBudgets::default(),
            slots,
            shard_router: shard_router.clone(),
            failed,
            supervisor: supervisor.clone(),
            closing: watch::Sender::new(false),
            has_dialled: AtomicBool::new(false),
            has_news: AtomicBool::new(false),
            watermark: watch::Sender::new(watermark),
        })));
        node.peers.tell_full(node.is_disk_full());
        let (stopping, stop) = watch::channel(false);
        node.start_services(&stop);
        // The task returns by itself after it has reported a disk failure.
        drop(supervisor.task(
            "steward",
            membership_task.run(failing.clone(), stop.clone()),
        ));
        let watch = Arc::clone(&node).watch_disk(committer.handle(), failing, stop.clone());
        drop(supervisor.service("disk-watch", watch));
        let scrubbing = Arc::clone(&node.scrubber).run(stop.clone());
        drop(supervisor.service("scrubber", scrubbing));
        let telling = Arc::clone(&node).tell_suspects(stop.clone());
        drop(supervisor.service("suspicions", telling));
        let stopping_work = stop_long_work(Arc::clone(node.plugins.library()), stop);
        drop(supervisor.service("stop of long work", stopping_work));
        let running = Running {
            stopping,
            supervisor,
            peers,
            shards,
            shard_router,
            committer,
        };
        Ok((node, running))
    }

    fn start_services(&self, stop: &watch::Receiver<bool>) {
        let exchange = PeerContext {
            identity: self.identity(),
            peers: Arc::clone(&self.peers),
            shard_router: self.shard_router.clone(),
            membership: Arc::clone(&self.membership),
            transport: Arc::clone(&self.transport),
            access: Arc::clone(&self.access),
        };
        let fresh = keep_fresh(Arc::clone(&self.transport), stop.clone());
        let supervisor = self.supervisor.clone();
        let meeting = meet_everybody(self.config.clone(), exchange, supervisor, stop.clone());
        let ready = Arc::clone(&self.plugins).keep_as_listed(stop.clone());
        let reading = keep_reading(Arc::clone(&self.access), stop.clone());
        drop(self.supervisor.service("certificates", fresh));
        drop(self.supervisor.service("dialler", meeting));
        drop(self.supervisor.service("plugins", ready));
        drop(self.supervisor.service("access-file", reading));
        let (plugins, guests) = (Arc::clone(&self.plugins), Arc::clone(&self.guests));
        let monitor = LawMonitor {
            plugins: Arc::clone(&plugins),
            guests: Arc::clone(&guests),
            store: self.store.clone(),
            clock: self.clock,
        };
        drop(
            self.supervisor
                .service("law-monitor", until_stopped(monitor.run(), stop.clone())),
        );
        drop(self.supervisor.service(
            "auditor",
            until_stopped(Auditor { plugins, guests }.run(), stop.clone()),
        ));
    }

    /// Stops accepting new work, and ends the streams of clients.
    pub fn close(&self) {
        self.supervisor.stop();
        self.closing.send_replace(true);
    }

    /// A receiver that becomes true when the node is closed.
    pub fn closing(&self) -> watch::Receiver<bool> {
        self.closing.subscribe()
    }

    /// Whether the node has a permanent failure and must stop.
    pub fn is_failing(&self) -> bool {
        matches!(
            *self.failed.borrow(),
            Some(NodeFailure::Disk(_) | NodeFailure::Ended(_))
        )
    }

    pub fn id(&self) -> &NodeId {
        self.peers.me()
    }

    /// What this node knows of the cluster.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.membership.snapshot()
    }

    pub(super) fn shard_router(&self) -> &ShardRouter {
        &self.shard_router
    }

    /// The nodes that take part, as this one knows them.
    pub fn nodes_total(&self) -> usize {
        self.snapshot().placement.nodes().len()
    }

    fn identity(&self) -> PeerIdentity {
        PeerIdentity {
            cluster: self.config.cluster.clone(),
            node: self.id().clone(),
            partitions: self.snapshot().placement.partitions(),
            speaks: Speaks::upto(self.config.protocol_max),
            process: self.peers.process(),
            takes_over_ms: self.takes_over_ms,
        }
    }

    /// The service for the peer listener.
    pub fn peer_service(&self) -> PeerService {
        PeerService {
            identity: self.identity(),
            peers: Arc::clone(&self.peers),
            shard_router: self.shard_router.clone(),
            membership: Arc::clone(&self.membership),
            plugins: Arc::clone(&self.plugins),
            shadows: Arc::clone(&self.shadows),
            guests: Arc::clone(&self.guests),
            claims: Arc::clone(&self.claims),
            inspector: self.inspector(),
            access: Arc::clone(&self.access),
            replayer: self.replayer(),
            clock: self.clock,
            supervisor: self.supervisor.clone(),
        }
    }

    /// Resolves with a failure other than `known`, so that a failure after a full disk is reported too.
    pub async fn failure(&self, known: Option<&NodeFailure>) -> NodeFailure {
        let mut failed = self.failed.clone();
        let is_news = |told: &Option<NodeFailure>| told.is_some() && told.as_ref() != known;
        match failed.wait_for(is_news).await.map(|told| told.clone()) {
            Ok(Some(failure)) => failure,
            _ => std::future::pending().await, // It stopped without failing.
        }
    }

    /// Resolves when a permanent failure is reported.
    pub(super) async fn fails(&self) {
        let mut failed = self.failed.clone();
        let is_final = |told: &Option<NodeFailure>| {
            matches!(told, Some(NodeFailure::Disk(_) | NodeFailure::Ended(_)))
        };
        if failed.wait_for(is_final).await.is_err() {
            std::future::pending::<()>().await; // It stopped without failing.
        }
    }

    pub async fn get(&self, request: GetRequest, timeout_ms: u64) -> GetOutcome {
        let (reply, outcome) = oneshot::channel();
        let inbox = self.shard_router.of_key(&request.key);
        let input = Input::Get {
            request,
            timeout_ms,
            reply,
            trace: Trace::current(),
        };
        match inbox.try_send(input) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => return Err(GetError::Overloaded { limit: INBOX_MAX }),
            Err(TrySendError::Closed(_)) => return Err(GetError::Stopping),
        }
        match tokio::time::timeout(Duration::from_millis(timeout_ms) + GRACE, outcome).await {
            Ok(outcome) => outcome.unwrap_or(Err(GetError::Stopping)),
            Err(_) => Err(GetError::NoAnswer),
        }
    }

    pub async fn put(&self, request: PutRequest, timeout_ms: u64) -> PutOutcome {
        let (reply, outcome) = oneshot::channel();
        let inbox = self.shard_router.of_key(&request.key);
        let input = Input::Put {
            request: Box::new(request),
            timeout_ms,
            reply,
            trace: Trace::current(),
        };
        match inbox.try_send(input) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => return Err(PutError::Overloaded { limit: INBOX_MAX }),
            Err(TrySendError::Closed(_)) => return Err(PutError::NotStored(STOPPING.to_owned())),
        }
        match tokio::time::timeout(Duration::from_millis(timeout_ms) + GRACE, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(PutError::Unheard {
                cause: UnknownCause::Shortage,
                reason: STOPPING.to_owned(),
            }),
            Err(_) => Err(PutError::Unheard {
                cause: UnknownCause::Deadline,
                reason: "the node did not answer before the deadline".to_owned(),
            }),
        }
    }

    /// This node's own record of a key.
    pub async fn inspect(&self, key: Key) -> Inspection {
        let (reply, inspection) = oneshot::channel();
        let inbox = self.shard_router.of_key(&key);
        let stopped = || StorageError::Failed("the node is going down".to_owned());
        if inbox.send(Input::Inspect { key, reply }).await.is_err() {
            return Err(stopped());
        }
        inspection.await.unwrap_or_else(|_| Err(stopped()))
    }
}

/// Ends law checks, sample runs and replays when the node stops: their callers may have disconnected long ago.
async fn stop_long_work(library: Arc<Library>, mut stop: watch::Receiver<bool>) {
    // A dropped sender also means stop.
    drop(stop.wait_for(|stop| *stop).await);
    library.stop();
}

fn start_shards(
    config: &Config,
    clock: Clock,
    bootstrap: &Bootstrap,
    committer: &Committer,
    ((progress, shadows), watermark): (&(mpsc::Sender<ShardProgress>, Arc<Shadows>), Watermark),
    supervisor: &Supervisor,
) -> anyhow::Result<(ShardRouter, Vec<JoinHandle<()>>)> {
    let partitions = bootstrap.identity.partitions;
    let alone = Placement::alone(partitions, bootstrap.identity.me.clone());
    let alone = Arc::new(alone); // Until the membership node publishes the placement.
    let mut lines = Vec::new();
    let mut threads = Vec::new();
    for number in 0..config.shards() {
        let (inbox, queue) = mpsc::channel(INBOX_MAX);
        let incarnation = Incarnation(rand::random());
        let me = bootstrap.peers.me().clone();
        let mut machine =
            Machine::new(me, incarnation, bootstrap.store.clone(), Arc::clone(&alone));
        let share = ShardShare {
            shard: number as u16,
            shards: config.shards() as u16,
        };
        // The shard counts its hints before any request can ask for one.
        let room = watermark.room();
        let settings = Event::Settings(config.settings(share));
        for event in [settings, Event::Room(room), Event::Tick] {
            machine.step(clock.now(), event, &mut Vec::new());
        }
        let io = ShardIo {
            inbox: inbox.clone(),
            peers: Arc::clone(&bootstrap.peers),
            committing: committer.handle(),
            guests: Arc::clone(&bootstrap.guests),
            progress: progress.clone(),
            shadows: Arc::clone(shadows),
            tail: bootstrap.feed.open(incarnation.0),
            supervisor: supervisor.clone(),
        };
        let shard = Shard::new(machine, io, clock);
        threads.push(shard.start(number, queue).context("starting a shard")?);
        lines.push(ShardHandle {
            inbox,
            life: incarnation.0,
        });
    }
    let shard_router = ShardRouter::new(partitions, lines);
    Ok((shard_router, threads))
}

impl Running {
    /// Ends services, then shards, then syncs for the last time, then the streams of peers. Call it when the listeners
    /// are closed.
    pub async fn stop(mut self) {
        self.supervisor.stop();
        self.stopping.send_replace(true);
        self.supervisor.all_ended().await;
        for inbox in self.shard_router.all() {
            // A shard that has stopped needs no notification.
            drop(inbox.send(Input::Stop).await);
        }
        let shards = std::mem::take(&mut self.shards);
        let ended = blocking("the end of the shards", move || {
            for shard in shards {
                let _ = shard.join(); // The supervisor has reported any panic.
            }
            self.committer.stop();
        });
        if let Err(error) = ended.await {
            tracing::error!(%error, "stopping");
        }
        self.peers.close("the node has stopped");
    }
}
