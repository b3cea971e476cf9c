//! A whole node: opens the stored data, starts the shards and the communication with peers, and stops them.
//!
//! Everything is started in `Services::start` and ended in `Running::stop`, in the opposite order.
//!
//! Invariant: the supervisor owns every thread and task; after `stop` returns no service, shard or dialled stream is left, and
//! all applied writes are synced.

mod bootstrap;
#[cfg(feature = "otlp")]
mod export;
mod health;
mod keys_first;
pub mod listeners;
pub mod monitoring;
mod peer_service;
mod plugin_service;
pub mod secrets;
mod serving;

use crate::admission::authentication::keep_reading;
use crate::admission::budget::ListenerBudgets;
use crate::admission::issuer_keys::keep_fetching;
use crate::admission::large_saves::LargeSaves;
use crate::admission::slots::ListenerSlots;
use crate::buckets::rivals;
use crate::buckets::upgrader::PluginUpgrader;
use crate::config::Config;
use crate::config::StorageEngine;
use crate::conflicts::claims::Claims;
use crate::membership::connector::meet_everybody;
use crate::membership::copying;
use crate::membership::reachability::{OutageLog, Reachability};
use crate::membership::rollback::{RollbackIo, RollbackTask};
use crate::membership::streams::PeerContext;
use crate::membership::suspects::report_suspects;
use crate::membership::task::MembershipTask;
use crate::node::scrub_status::ScrubStatus;
use crate::node::usage_estimate::UsageCache;
use crate::node::{Node, NodeState};
use crate::ops::scrub::Scrubber;
use crate::peers::certificates::keep_fresh;
use crate::peers::handshake::PeerIdentity;
use crate::peers::links::Peers;
use crate::plugins::auditor::Auditor;
use crate::plugins::distribution::Plugins;
use crate::plugins::host::PluginHost;
use crate::plugins::loading;
use crate::plugins::monitor::LawMonitor;
use crate::plugins::shadow::Shadows;
use crate::runtime::clock::Clock;
use crate::runtime::failure::NodeFailure;
use crate::runtime::inbox::{INBOX_MAX, Input, ShardProgress};
use crate::runtime::request_threads::{RequestTasks, RequestThreads};
use crate::runtime::shard_router::{ShardHandle, ShardRouter};
use crate::runtime::store::Store;
use crate::runtime::wake_batches::woken_in_batches;
use crate::shard::commit::Committer;
use crate::shard::disk::watch_disk;
use crate::shard::{Shard, ShardIo};
use crate::telemetry::Instruments;
use crate::telemetry::metrics::histogram::{LATENCY, SharedHistogram};
use crate::telemetry::metrics::requests::Requests;
use crate::telemetry::slow_requests::SlowRequests;
use anyhow::Context as _;
pub use bootstrap::Addresses;
use bootstrap::Bootstrap;
use bytes::Bytes;
use rejoin_core::causality::dot::Incarnation;
use rejoin_core::limits::checkpoints::CHECKPOINT_REVIEW_MS;
use rejoin_core::limits::transport::descriptors_wanted;
use rejoin_core::limits::{BUCKETS_MAX, PARTITIONS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::router::Machine;
use rejoin_core::metadata::facts::Speaks;
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::ring::placement::Placement;
use rejoin_sandbox::library::Library;
use rejoin_storage::open_files::engine_descriptors;
use rejoin_storage::space::Watermark;
use rejoin_system::descriptors::raise_limit;
use rejoin_system::opaque::Opaque;
use rejoin_system::supervisor::{Ended, Supervisor, blocking, until_stopped};
use secrets::NodeSecrets;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

/// The capacity for queued progress reports: all three transfer stages of every partition.
const PROGRESS_MAX: usize = 3 * PARTITIONS_MAX as usize + 4 * BUCKETS_MAX;

/// A started node with the state of its slices: what the listeners serve.
pub struct Services {
    pub node: Arc<Node>,
    host: Arc<PluginHost>,
    claims: Arc<Claims>,
    scrubber: Opaque<Arc<Scrubber>>,
    streams: PeerContext,
    /// Start tasks on the request threads; the node's own supervisor starts them beside those.
    pub request_tasks: RequestTasks,
}

/// The running components that have to be stopped.
pub struct Running {
    stopping: watch::Sender<bool>,
    supervisor: Supervisor,
    peers: Arc<Peers>,
    shards: Vec<ShardTask>,
    store: Store,
    shard_router: ShardRouter,
    committer: Committer,
}

struct ShardTask {
    ended: Ended,
    summary: oneshot::Receiver<Bytes>,
}

impl Services {
    /// Starts everything but the listeners, which are bound to `addresses` already. Blocks while the database is
    /// opened, and needs a runtime: call it through `supervisor::blocking`. The request threads are to be dropped last, when the
    /// listeners have ended.
    pub fn start(
        config: Config,
        secrets: NodeSecrets,
        addresses: Addresses,
    ) -> anyhow::Result<(Arc<Self>, Running, RequestThreads)> {
        let for_engine = match config.storage {
            StorageEngine::Rocksdb => engine_descriptors(config.client_connections),
            _ => 0,
        };
        let limit = raise_limit(descriptors_wanted(config.client_connections));
        let slots = ListenerSlots::within(limit, for_engine, config.client_connections)?;
        let clock = Clock::start(config.clock_offset_ms);
        let (failing, failed) = watch::channel(None);
        let telling = failing.clone();
        let supervisor = Supervisor::on_runtime(move |why| NodeFailure::Ended(why).tell(&telling));
        let threads = RequestThreads::start(config.shards(), &supervisor)
            .context("starting the request threads")?;
        let request_tasks = Arc::clone(threads.tasks());
        #[cfg(feature = "otlp")]
        let collector = export::install(&config)?;
        let instruments = instruments(&config);
        let bootstrap = Bootstrap::lay(&config, secrets, &addresses, clock, &supervisor)?;
        let peers = Arc::clone(&bootstrap.peers);
        let committer = Committer::start(
            bootstrap.store.clone(),
            Arc::clone(&peers),
            failing.clone(),
            Arc::clone(&instruments.syncs),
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
            &request_tasks,
        );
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
        let watermark = watch::Sender::new(watermark);
        let rollback_io = RollbackIo {
            clock,
            store: bootstrap.store.clone(),
            peers: Arc::clone(&peers),
            shards: shard_router.clone(),
            membership: Arc::clone(&membership),
            watermark: watermark.subscribe(),
        };
        let (rollback_task, rollback) =
            RollbackTask::open(bootstrap.disk_at_start, bootstrap.findings, rollback_io);
        let plugins = Arc::new(Plugins::new(
            Arc::clone(&bootstrap.library),
            Arc::clone(&bootstrap.peers),
            Arc::clone(&membership),
            &config.data,
        ));
        let scrub = ScrubStatus::load(&config.data, clock.now().wall_ms);
        let node = Arc::new(Node(Opaque::new(NodeState {
            config,
            clock,
            peers: bootstrap.peers,
            membership,
            rollback: Arc::new(rollback),
            store: bootstrap.store,
            feed: bootstrap.feed,
            reachability: Arc::new(Reachability::new(Arc::clone(&peers))),
            instruments,
            transport: bootstrap.transport,
            access: bootstrap.access,
            unread: ListenerBudgets::default(),
            slots,
            shards: shard_router.clone(),
            large_saves: LargeSaves::new(shard_router.all().count()),
            failed,
            supervisor: supervisor.clone(),
            closing: watch::Sender::new(false),
            usage: UsageCache::default(),
            has_dialled: AtomicBool::new(false),
            has_news: AtomicBool::new(false),
            has_plugins: AtomicBool::new(false),
            copying: watch::Sender::default(),
            scrub,
            watermark,
        })));
        node.peers.tell_health(node.health());
        let (stopping, stop) = watch::channel(false);
        let host = Arc::new(PluginHost {
            node: Arc::clone(&node),
            plugins: Opaque::new(plugins),
            guests: Opaque::new(bootstrap.guests),
            shadows,
            is_trial: false,
        });
        let services = Arc::new(Self {
            streams: peer_context(&node),
            node: Arc::clone(&node),
            host,
            request_tasks,
            claims: Arc::default(),
            scrubber: Opaque::new(Arc::new(Scrubber::new(Arc::clone(&node)))),
        });
        services.start_tasks(&stop);
        #[cfg(feature = "otlp")]
        if let Some(collector) = collector {
            let exporting = export::run(Arc::clone(&services.host), collector, stop.clone());
            drop(supervisor.service("otlp", exporting));
        }
        drop(supervisor.task(
            "steward",
            membership_task.run(failing.clone(), stop.clone()),
        ));
        // The task returns by itself after it has reported a disk failure.
        drop(supervisor.task("rollback", rollback_task.run(failing.clone(), stop.clone())));
        let watch = watch_disk(Arc::clone(&node), committer.handle(), failing, stop.clone());
        drop(supervisor.service("disk-watch", watch));
        let running = Running {
            stopping,
            supervisor,
            peers,
            shards,
            store: node.store.clone(),
            shard_router,
            committer,
        };
        Ok((services, running, threads))
    }

    /// Starts the background work of the slices.
    fn start_tasks(&self, stop: &watch::Receiver<bool>) {
        let (node, supervisor) = (&self.node, &self.node.supervisor);
        let (plugins, guests) = (
            Arc::clone(&self.host.plugins),
            Arc::clone(&self.host.guests),
        );
        let fresh = keep_fresh(Arc::clone(&node.transport), stop.clone());
        drop(supervisor.service("certificates", fresh));
        let (config, streams) = (node.config.clone(), self.streams.clone());
        let meeting = meet_everybody(config, streams, self.request_tasks.clone(), stop.clone());
        drop(supervisor.service("dialler", meeting));
        let ready = Arc::clone(&plugins).keep_as_listed(stop.clone());
        drop(supervisor.service("plugins", ready));
        let loading = loading::report(Arc::clone(node), Arc::clone(&plugins));
        drop(supervisor.service("loaded-plugins", until_stopped(loading, stop.clone())));
        let reading = keep_reading(Arc::clone(&node.access), stop.clone());
        drop(supervisor.service("access-file", reading));
        let fetching = keep_fetching(Arc::clone(&node.access), node.config.data.clone());
        drop(supervisor.service("issuer-keys", until_stopped(fetching, stop.clone())));
        let monitor = LawMonitor {
            plugins: Arc::clone(&plugins),
            guests: Arc::clone(&guests),
            store: node.store.clone(),
            clock: node.clock,
        };
        drop(supervisor.service("law-monitor", until_stopped(monitor.run(), stop.clone())));
        let upgrading = PluginUpgrader::new(Arc::clone(&self.host)).run();
        drop(supervisor.service("plugin-upgrader", until_stopped(upgrading, stop.clone())));
        let stopping = stop_long_work(Arc::clone(plugins.library()), stop.clone());
        drop(supervisor.service("stop of long work", stopping));
        let auditor = Auditor { plugins, guests };
        drop(supervisor.service("auditor", until_stopped(auditor.run(), stop.clone())));
        let counting = copying::follow(
            Arc::clone(&node.membership),
            node.clock,
            node.copying.clone(),
        );
        drop(supervisor.task("copy-progress", until_stopped(counting, stop.clone())));
        let scrubbing = Arc::clone(&self.scrubber).run(stop.clone());
        drop(supervisor.service("scrubber", scrubbing));
        let moving = rivals::move_records(Arc::clone(node));
        drop(supervisor.service("rival-buckets", until_stopped(moving, stop.clone())));
        let (shards, membership) = (node.shards.clone(), Arc::clone(&node.membership));
        let telling = report_suspects(
            node.id().clone(),
            shards,
            membership,
            Arc::clone(&node.reachability),
            OutageLog::new(node.config.suspect),
            stop.clone(),
        );
        drop(supervisor.service("suspicions", telling));
    }
}

fn instruments(config: &Config) -> Instruments {
    Instruments {
        requests: Requests::default(),
        slow_requests: SlowRequests::new(config.slow_request),
        pipelined_calls: 0.into(),
        syncs: Arc::new(SharedHistogram::new(&LATENCY)),
        file_reader: Arc::new(Semaphore::new(1)),
    }
}

fn peer_context(node: &Node) -> PeerContext {
    let identity = PeerIdentity {
        cluster: node.config.cluster.clone(),
        node: node.id().clone(),
        partitions: node.snapshot().placement.partitions(),
        speaks: Speaks::upto(node.config.protocol_max),
        process: node.peers.process(),
        takes_over_ms: match node.config.take_over {
            true => node.clock.now().wall_ms,
            false => 0,
        },
    };
    PeerContext {
        identity,
        peers: Arc::clone(&node.peers),
        shard_router: node.shards.clone(),
        membership: Arc::clone(&node.membership),
        rollback: Arc::clone(&node.rollback),
        transport: Arc::clone(&node.transport),
        access: Arc::clone(&node.access),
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
    threads: &RequestTasks,
) -> (ShardRouter, Vec<ShardTask>) {
    let partitions = bootstrap.identity.partitions;
    let alone = Placement::alone(partitions, bootstrap.identity.me.clone());
    let alone = Arc::new(alone); // Until the membership node publishes the placement.
    let mut summaries = bootstrap.store.take_summary().into_iter();
    let mut lines = Vec::new();
    let mut shards = Vec::new();
    for (number, supervisor) in threads.iter().enumerate() {
        let (inbox, queue) = mpsc::channel(INBOX_MAX);
        let incarnation = Incarnation(rand::random());
        let me = bootstrap.peers.me().clone();
        let mut machine =
            Machine::new(me, incarnation, bootstrap.store.clone(), Arc::clone(&alone));
        if let Some(Err(error)) = summaries.next().map(|summary| machine.resume_from(summary)) {
            tracing::info!(%error, "cannot use a shard's summary, so its records will be read");
        }
        let share = ShardShare {
            shard: number as u16,
            shards: config.shards() as u16,
        };
        // The shard counts its hints before any request can ask for one.
        let room = watermark.room();
        let settings = Event::Settings(RepairSettings {
            process: bootstrap.peers.process(),
            ..config.settings(share)
        });
        let plugins = Event::PluginsReady(bootstrap.library.watch_loaded().borrow().clone());
        for event in [settings, Event::Room(room), plugins, Event::Tick] {
            machine.step(clock.now(), event, &mut Vec::new());
        }
        if bootstrap.store.opens_without_reading() {
            machine.keep_checkpoints(CHECKPOINT_REVIEW_MS);
        }
        if let Some(settings) = bootstrap.store.read_settings(config) {
            machine.read_asynchronously(settings);
        }
        let io = ShardIo {
            inbox: inbox.clone(),
            peers: Arc::clone(&bootstrap.peers),
            committing: committer.handle(),
            guests: Arc::clone(&bootstrap.guests),
            progress: progress.clone(),
            shadows: Arc::clone(shadows),
            tail: bootstrap.feed.open(incarnation.0),
            feed_waiters: Arc::clone(&bootstrap.feed.waiters),
            supervisor: supervisor.clone(),
        };
        shards.push((Shard::new(machine, io, clock), queue));
        lines.push(ShardHandle {
            inbox,
            life: incarnation.0,
        });
    }
    let shard_router = ShardRouter::new(partitions, lines);
    let told = shard_router.clone();
    bootstrap
        .store
        .when_corrupt(move |key| told.tell_damage(key));
    let mut tasks = Vec::new();
    for (number, (shard, queue)) in shards.into_iter().enumerate() {
        let (sender, summary) = oneshot::channel();
        let shard = shard.among(shard_router.clone());
        let serving = woken_in_batches(async move { drop(sender.send(shard.serve(queue).await)) });
        let ended = threads[number].late_service(format!("shard-{number}"), serving);
        tasks.push(ShardTask { ended, summary });
    }
    (shard_router, tasks)
}

impl Running {
    /// Ends services, then shards, then syncs for the last time, then the streams of peers. Call it when the listeners
    /// are closed.
    pub async fn stop(mut self) {
        self.supervisor.stop();
        self.stopping.send_replace(true);
        self.supervisor.all_ended().await;
        self.shard_router.tell_all(|| Input::Stop).await;
        let mut summaries = Vec::new();
        for shard in self.shards {
            shard.ended.wait().await;
            summaries.push(shard.summary.await.unwrap_or_default());
        }
        let ended = blocking("the last sync", move || {
            self.committer.stop();
            if let Err(error) = self.store.save_summary(&summaries) {
                tracing::warn!(%error, "cannot save the summary, so the next start will read all records");
            }
        });
        if let Err(error) = ended.await {
            tracing::error!(%error, "stopping");
        }
        self.peers.close("the node has stopped");
    }
}
