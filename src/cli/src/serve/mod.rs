//! `rejoin serve`: one node, until it is told to stop.
//!
//! A node that has left its cluster ends by itself, with exit status 0. A second signal ends the process at once. What ends by itself in a node, a thread or task or its disk, ends the process with
//! the reason and exit status 1, and its peers are told first.
//!
//! Invariant: the ready line is printed when all listeners take connections, and a stop by signal ends
//! with everything synced and exit status 0. Probes are answered from before the database is opened until the last sync.

pub(crate) mod restart;
mod start_progress;
mod systemd;

use crate::arguments::{Serve, Server};
use crate::folder_owner;
use crate::output::Format;
use crate::streams;
use anyhow::Context as _;
use rejoin_server::config::{Config, LogFormat, StorageEngine};
use rejoin_server::node::Node;
use rejoin_server::runtime::failure::NodeFailure;
use rejoin_server::server::listeners::{serve_clients, serve_peers};
use rejoin_server::server::monitoring::Monitoring;
use rejoin_server::server::secrets::NodeSecrets;
use rejoin_server::server::{Addresses, Running, Services};
use rejoin_server::telemetry::log;
use rejoin_system::platform;
use rejoin_system::progress::ProgressMeter;
use rejoin_system::running_time::timeout;
use rejoin_system::supervisor::{Ended, blocking};
use restart::{ListenAddresses, is_full, lacks_room, restart, wait_for_room};
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use systemd::Systemd;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// How long open requests may take once the node was told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(12);
/// The same where a part of the node has failed: what that part would have answered is never answered.
const FAILED_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the parts of a node that are well may take to end when another has failed.
const FAILED_STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long they may take when somebody stopped the node: the last sync among it.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the listener for nodes may take after the streams to them have ended.
const PEERS_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a node starts over after its disk was full.
const ROOM_AGAIN: &str = "there is room again";

impl Serve {
    /// Asks the kernel to end this process with its parent, if the parent asked for it.
    pub fn follow_parent(&self) -> anyhow::Result<()> {
        if self.with_parent {
            platform::end_with_parent()?;
        }
        Ok(())
    }

    fn load(&self, global: &Server) -> anyhow::Result<Config> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let address = |address: Option<SocketAddr>| address.map(|address| address.to_string());
        let given = [
            ("node", self.node.clone()),
            ("data", path(&self.data)),
            ("client", address(self.client)),
            ("peer", address(self.peer)),
            ("metrics", address(self.metrics)),
            ("advertise_client", self.advertise_client.clone()),
            ("advertise_peer", self.advertise_peer.clone()),
            ("join_token_file", path(&self.join_token_file)),
            ("plain_text", global.credential.plain_text.clone()),
        ];
        let given = given.into_iter();
        let given = given.filter_map(|(name, value)| Some((name, value?.into())));
        let mut overrides: Vec<(&str, config::Value)> = given.collect();
        if self.take_over {
            overrides.push(("take_over", true.into()));
        }
        if self.insecure {
            overrides.push(("insecure", true.into()));
        }
        if !self.seeds.is_empty() {
            overrides.push(("seeds", self.seeds.clone().into()));
        }
        let mut config = Config::load(self.config.as_deref(), overrides)?;
        refuse_client_options(global)?;
        if !self.check
            && let Some((user, _)) = folder_owner::other_than_root(&config.data)
        {
            config.warnings.push(format!(
                "{} belongs to user {user}, who cannot open the files that this node writes as root; run it as that user",
                config.data.display()
            ));
        }
        Ok(config)
    }
}

/// Refuses the global options that look as if they secured a node, and that only client commands use.
fn refuse_client_options(global: &Server) -> anyhow::Result<()> {
    let options = [
        (
            "--ca",
            "REJOIN_CA",
            &global.trust.trusted_ca,
            "tls.client_ca",
        ),
        (
            "--cert",
            "REJOIN_CERT",
            &global.trust.shown_certificate,
            "tls.certificate",
        ),
        ("--key", "REJOIN_KEY", &global.trust.shown_key, "tls.key"),
        (
            "--token-file",
            "REJOIN_TOKEN_FILE",
            &global.credential.token_file,
            "access.file",
        ),
    ];
    for (option, variable, value, setting) in options {
        // The variable may be exported for the client commands of the same shell.
        let exported = std::env::var_os(variable).map(PathBuf::from);
        anyhow::ensure!(
            value.is_none() || *value == exported,
            "{option} is an option of client commands, and would not protect this node; remove it, and use the setting `{setting}`"
        );
    }
    Ok(())
}

pub async fn run(serve: Serve, global: &Server) -> anyhow::Result<()> {
    let (config, format) = (serve.load(global)?, global.format());
    if serve.check {
        NodeSecrets::load(&config)?;
        for warning in &config.warnings {
            errln!("warning: {warning}");
        }
        format.print(&ConfigView(config));
        return Ok(());
    }
    let installed = match config.log_format {
        LogFormat::Text => log::install(),
        LogFormat::Json => log::install_json(),
    };
    installed.context("starting the thread of the log")?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let secrets = NodeSecrets::load(&config)?;
    // After the log has its thread, and before any blocking work leaves a thread that the start could reuse.
    let meter = ProgressMeter::start();
    let monitoring = Monitoring::new(&config, &secrets);
    let listener = match config.metrics {
        Some(address) => Some(bind("metrics", address).await?),
        None => None,
    };
    let config = Config {
        metrics: listener.as_ref().map(TcpListener::local_addr).transpose()?,
        ..config
    };
    let pages = async {
        if let Some(listener) = listener {
            Arc::clone(&monitoring).serve(listener).await
        }
        std::future::pending::<!>().await
    };
    let systemd = Systemd::default();
    let stalled = start_progress::watch(meter, config.start_stall_timeout, &monitoring, &systemd);
    tokio::select! {
        ended = run_node(config, secrets, &monitoring, &systemd, format) => ended,
        error = stalled => Err(error),
        never = pages => never,
        never = systemd.feed_watchdog() => never,
    }
}

async fn run_node(
    config: Config,
    secrets: NodeSecrets,
    monitoring: &Monitoring,
    systemd: &Systemd,
    format: Format,
) -> anyhow::Result<()> {
    let mut signals = Signals::listen()?;
    let folder = config.data.clone();
    if config.storage != StorageEngine::Memory && lacks_room(&folder).await {
        return outlast(
            &folder,
            "there is no room to open the database",
            &mut signals,
        )
        .await;
    }
    let listeners = Listeners::bind(&config).await?;
    let addresses = listeners.advertised(&config);
    // An engine that looks through a large database blocks; signals and probes are heard meanwhile.
    let start = move || Services::start(config, secrets, addresses);
    let starting = blocking("the start of the node", start);
    let started = tokio::select! {
        started = starting => started.context("the start of the node panicked")?,
        reason = signals.received() => {
            told(reason);
            return Ok(());
        }
    };
    let (services, running, _request_threads) = match started {
        Ok(started) => started,
        Err(error) if is_full(&error) => {
            drop(listeners); // Nobody shall wait for an answer here.
            return outlast(&folder, &format!("{error:#}"), &mut signals).await;
        }
        Err(error) => return Err(error),
    };
    let node = Arc::clone(&services.node);
    let (cutting, cut) = watch::channel(false);
    let supervisor = &services.request_tasks[0];
    let serving = serve_clients(Arc::clone(&services), listeners.clients, closed(&node));
    let clients = supervisor.server("clients", until_cut(serving, cut.clone()));
    let serving = serve_peers(Arc::clone(&services), listeners.peers, closed(&node));
    let peers = supervisor.server("nodes", until_cut(serving, cut));
    monitoring.on_started(&services);
    let ready = format.render(&ReadyView::new(&listeners.bound, &node));
    // A node does not end because nobody waited for this line.
    if let Err(error) = streams::announce(&ready) {
        tracing::warn!(%error, "cannot print the ready line");
    }
    systemd.ready(&node).await;
    let end = end_of(&node, &folder, &mut signals).await;
    if !matches!(end, End::Room | End::Failed(NodeFailure::Stale(_))) {
        systemd.stopping().await;
    }
    let stop = Stop {
        node,
        running,
        clients,
        peers,
        cutting,
        bound: listeners.bound,
    };
    tokio::select! {
        ended = stop.after(end) => ended,
        reason = signals.received() => {
            anyhow::bail!("{reason} came while the node was stopping, so it ended at once");
        }
    }
}

/// A node that is to end, and its listeners.
struct Stop {
    node: Arc<Node>,
    running: Running,
    clients: Ended,
    peers: Ended,
    /// Ends the listeners that have not ended by themselves.
    cutting: watch::Sender<bool>,
    bound: ListenAddresses,
}

impl Stop {
    /// Ends what runs, as far as that can be waited for.
    async fn after(self, end: End) -> anyhow::Result<()> {
        self.node.close();
        let drain_timeout = match &end {
            End::Signal | End::Left | End::Room => DRAIN_TIMEOUT,
            End::Failed(failure) => {
                self.node.peers.close(failure.reason()); // They turn to others at once.
                FAILED_DRAIN_TIMEOUT
            }
        };
        let draining = async {
            self.clients.wait().await;
            self.node.peers.forwards.run().await;
        };
        if timeout(drain_timeout, draining).await.is_err() {
            tracing::warn!("requests still in progress at the shutdown deadline were aborted");
        }
        match end {
            End::Signal | End::Left => {}
            End::Failed(failure) => {
                if let NodeFailure::Ended(_) | NodeFailure::Stale(_) = &failure {
                    // What the other parts have applied shall be on the disk.
                    let stopped = timeout(FAILED_STOP_TIMEOUT, self.running.stop());
                    if stopped.await.is_err() {
                        tracing::error!("the node's remaining tasks did not stop in time");
                    }
                }
                drop(timeout(PEERS_TIMEOUT, self.peers.wait()).await);
                if let NodeFailure::Stale(_) = &failure {
                    return Err(restart(
                        "the database is to be put aside",
                        Some(&self.bound),
                    ));
                }
                // A disk that has failed may never answer again, so nothing else is waited for.
                anyhow::bail!("the node stopped itself: {}", failure.reason());
            }
            End::Room => return Err(restart(ROOM_AGAIN, Some(&self.bound))),
        }
        let stopped = timeout(STOP_TIMEOUT, self.running.stop()).await;
        stopped.context("the node did not stop in time; what was not synced is lost")?;
        // Their streams have ended with the node, so this is a moment.
        drop(timeout(PEERS_TIMEOUT, self.peers.wait()).await);
        self.cutting.send_replace(true);
        tracing::info!("stopped");
        Ok(())
    }
}

/// Why a node does not go on.
enum End {
    /// Somebody said so.
    Signal,
    /// It has left the cluster.
    Left,
    Failed(NodeFailure),
    /// Its disk was full, and it can start over.
    Room,
}

/// Resolves when the node must not go on. One whose disk is full reads on meanwhile.
async fn end_of(node: &Node, folder: &Path, signals: &mut Signals) -> End {
    let full = tokio::select! {
        reason = signals.received() => return told(reason),
        failure = node.failure(None) => failure,
        () = node.membership.has_left() => {
            let name = node.id();
            tracing::info!(
                "{name} has left the cluster and handed off all its data, so it is stopping; to bring it back, start it and run `rejoin cluster join {name}` on a member"
            );
            return End::Left;
        }
    };
    let NodeFailure::Full(why) = &full else {
        return End::Failed(full);
    };
    tokio::select! {
        reason = signals.received() => told(reason),
        failure = node.failure(Some(&full)) => End::Failed(failure),
        () = wait_for_room(folder, why) => End::Room,
    }
}

fn told(reason: &str) -> End {
    tracing::info!(reason, "stopping");
    End::Signal
}

/// A node that cannot start for want of room waits, and starts then.
async fn outlast(folder: &Path, why: &str, signals: &mut Signals) -> anyhow::Result<()> {
    tokio::select! {
        reason = signals.received() => {
            told(reason);
            Ok(())
        }
        () = wait_for_room(folder, why) => Err(restart(ROOM_AGAIN, None)),
    }
}

struct Listeners {
    clients: TcpListener,
    peers: TcpListener,
    bound: ListenAddresses,
}

impl Listeners {
    async fn bind(config: &Config) -> anyhow::Result<Self> {
        let clients = bind("client", config.client).await?;
        let peers = bind("peer", config.peer).await?;
        let bound = ListenAddresses {
            client: clients.local_addr()?,
            peer: peers.local_addr()?,
            metrics: config.metrics,
        };
        Ok(Self {
            clients,
            peers,
            bound,
        })
    }

    /// What the configuration says, or where this node really listens.
    fn advertised(&self, config: &Config) -> Addresses {
        let said = |said: &Option<String>, bound: SocketAddr| {
            let said = said.clone();
            said.unwrap_or_else(|| bound.to_string())
        };
        Addresses {
            client: said(&config.advertise_client, self.bound.client),
            peer: said(&config.advertise_peer, self.bound.peer),
        }
    }
}

async fn bind(field: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| {
        format!("cannot listen on {address}; choose another `{field}` address, or stop the process that uses it")
    })
}

views! {
    struct ReadyView from (addresses: &ListenAddresses, node: &Node) {
        ready: String = node.id().as_str().to_owned(),
        client: SocketAddr,
        peer: SocketAddr,
        metrics: Option<SocketAddr>,
        #[serde(skip)]
        scheme: &'static str = if node.transport.clients().is_some() { "https" } else { "http" },
    } => "{ready} is ready: clients at {scheme}://{client}, nodes at {peer}"
}

/// The effective configuration; its text is a configuration file.
#[derive(Serialize)]
struct ConfigView(Config);

impl Display for ConfigView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&toml::to_string(&self.0).map_err(|_| fmt::Error)?)
    }
}

/// Resolves when the node takes nothing new any more.
fn closed(node: &Node) -> impl Future<Output = ()> + Send + 'static {
    let mut closing = node.closing();
    // The sender outlives the servers; if it does not, it is time to stop as well.
    async move { drop(closing.wait_for(|closing| *closing).await) }
}

/// Serves until that ends by itself, or is cut off.
async fn until_cut(
    serving: impl Future<Output = anyhow::Result<()>>,
    mut cut: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    tokio::select! {
        served = serving => served,
        _ = cut.wait_for(|cut| *cut) => Ok(()),
    }
}

/// The signals that ask for an orderly end; from `listen` on they no longer end the process themselves.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    pub fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Resolves with the name of the signal, also if it came earlier.
    pub async fn received(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "SIGINT",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}
