//! A cluster of real node processes on this machine, for `rejoin dev`, the demonstration and the tests.
//!
//! Starts and ends processes and cuts the links between them. Every byte between two nodes goes through a
//! link of ours unless the ports are fixed.
//!
//! Invariant: no node outlives the process that started it, and a folder that a running cluster uses is left as it is.

use crate::links::Links;
use anyhow::Context as _;
use rejoin_server::config::{Config, MemberConfig, StorageEngine, TlsConfig};
use rejoin_storage::folder::{FolderError, FolderLock, lock};
use rejoin_system::files;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use std::fmt;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// Somebody is waiting, so a node gives up sooner than in a deployment, unless the environment says otherwise.
const START_STALL_TIMEOUT: &str = "60s";
const START_STALL_VARIABLE: &str = "REJOIN_START_STALL_TIMEOUT";
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// How the nodes of a cluster reach each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wiring {
    /// On this port and those after it; peer ports are 100 higher.
    Ports(u16),
    /// On free ports, through links that can be cut.
    Links,
}

/// What a cluster is started with.
#[derive(Debug, Clone)]
pub struct ClusterPlan {
    /// The `rejoin` binary.
    pub binary: PathBuf,
    /// Everything that the nodes keep.
    pub folder: PathBuf,
    pub nodes: usize,
    /// Nodes that are ready to be started and to join; they come after the others.
    pub spares: usize,
    pub wiring: Wiring,
    pub storage: StorageEngine,
    /// The setting `shards` of the nodes at even and at odd places.
    pub shards: [u16; 2],
    /// `REJOIN_...` variables of the nodes.
    pub settings: Vec<(&'static str, String)>,
    /// Of each node by its place; empty: they go without.
    pub certificates: Vec<TlsConfig>,
}

/// A running cluster.
#[derive(Debug)]
pub struct LocalCluster {
    plan: ClusterPlan,
    nodes: Vec<LocalNode>,
    links: Links,
    /// The first so many nodes have founded the cluster of this folder; the others join it.
    founders: usize,
    /// Keeps the folder from other clusters.
    _lock: FolderLock,
}

#[derive(Debug)]
struct LocalNode {
    name: String,
    zone: String,
    client: SocketAddr,
    metrics: Option<SocketAddr>,
    child: Option<(Child, Lines<BufReader<ChildStdout>>)>,
    /// That it ended by itself was told.
    is_over: bool,
}

/// A node that ended and that nobody had asked to.
#[derive(Debug)]
pub struct EndedNode {
    pub name: String,
    pub status: ExitStatus,
}

impl fmt::Display for EndedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ended: {}", self.name, self.status)
    }
}

/// The line that a node prints when it is ready.
#[derive(Deserialize)]
struct Ready {
    client: SocketAddr,
    peer: SocketAddr,
    metrics: Option<SocketAddr>,
}

impl LocalCluster {
    /// Starts all nodes and waits until they are ready, though not yet connected.
    pub async fn start(plan: ClusterPlan) -> anyhow::Result<Self> {
        Self::start_in_zones(plan, &[]).await
    }

    /// The same, with the zone of each node by its place. A node that has run in this folder keeps its zone.
    pub async fn start_in_zones(plan: ClusterPlan, zones: &[String]) -> anyhow::Result<Self> {
        files::make_folder(&plan.folder)
            .with_context(|| format!("making the folder {}", plan.folder.display()))?;
        // Before anything is written: another cluster may run in this folder, or on these ports.
        let lock = claim(&plan.folder)?;
        check_ports(&plan)?;
        let there = nodes_in(&plan.folder);
        anyhow::ensure!(
            there <= plan.nodes + plan.spares,
            "the cluster in {} has {there} nodes, and all of them have to run; start it without `--nodes`, or another one with `--data`",
            plan.folder.display()
        );
        let node = |place: usize| LocalNode {
            name: format!("n{}", place + 1),
            zone: earlier_zone(&plan.folder, place)
                .or_else(|| zones.get(place).cloned())
                .unwrap_or_default(),
            client: client_address(plan.wiring, place),
            metrics: None,
            child: None,
            is_over: false,
        };
        let mut cluster = Self {
            nodes: (0..plan.nodes + plan.spares).map(node).collect(),
            links: Links::default(),
            founders: founders_in(&plan.folder)?.unwrap_or(plan.nodes),
            plan,
            _lock: lock,
        };
        cluster.write_token()?;
        if cluster.plan.wiring == Wiring::Links {
            cluster.links = Links::lay(cluster.nodes.len()).await?;
        }
        for place in 0..cluster.nodes.len() {
            cluster.write_config(place)?;
        }
        for place in 0..cluster.plan.nodes {
            cluster.start_node(place).await?;
        }
        Ok(cluster)
    }

    /// The secret that lets the spares in; drawn anew for every cluster.
    fn write_token(&self) -> anyhow::Result<()> {
        let file = self.token_file();
        if file.exists() {
            return Ok(());
        }
        let mut options = files::options();
        let options = options.write(true).create_new(true);
        let token: [u8; 16] = rand::random();
        let mut open = options.open(&file).context("writing the join token")?;
        open.write_all(hex::encode(token).as_bytes())?;
        Ok(())
    }

    fn token_file(&self) -> PathBuf {
        self.plan.folder.join("join-token")
    }

    /// Names of the nodes, in the order of their places, spares included.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(|node| node.name.as_str())
    }

    /// The places of the nodes in a zone, spares included.
    pub fn places_in(&self, zone: &str) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|place| self.nodes[*place].zone == zone)
            .collect()
    }

    /// Each pair of a node inside a zone and one outside it.
    pub fn border(&self, zone: &str) -> Vec<(usize, usize)> {
        let inside = self.places_in(zone);
        let outside = (0..self.nodes.len()).filter(|place| !inside.contains(place));
        outside
            .flat_map(|other| inside.iter().map(move |one| (*one, other)))
            .collect()
    }

    /// Where clients find the node at `place`.
    pub fn url(&self, place: usize) -> String {
        let scheme = match self.plan.certificates.is_empty() {
            true => "http",
            false => "https",
        };
        format!("{scheme}://{}", self.nodes[place].client)
    }

    /// Where the node at `place` shows its metrics, if it does.
    pub fn metrics(&self, place: usize) -> Option<SocketAddr> {
        self.nodes[place].metrics
    }

    /// Everything that the node at `place` keeps.
    pub fn folder(&self, place: usize) -> PathBuf {
        self.plan.folder.join(&self.nodes[place].name)
    }

    /// What the node at `place` is started with.
    pub fn config_file(&self, place: usize) -> PathBuf {
        self.plan
            .folder
            .join(format!("{}.toml", self.nodes[place].name))
    }

    fn write_config(&self, place: usize) -> anyhow::Result<()> {
        let members = (0..self.founders).map(|other| MemberConfig {
            node: self.nodes[other].name.clone(),
            peer: self.peer_address(place, other).to_string(),
            weight: 1,
            zone: self.nodes[other].zone.clone(),
        });
        let is_founder = place < self.founders;
        let founders = (0..self.founders).filter(|_| !is_founder);
        let seeds = founders.map(|other| self.peer_address(place, other).to_string());
        let others = (0..self.nodes.len()).filter(|other| *other != place);
        let route = |other: usize| {
            let address = self.peer_address(place, other).to_string();
            (self.nodes[other].name.clone(), address)
        };
        let config = Config {
            cluster: "dev".to_owned(),
            zone: self.nodes[place].zone.clone(),
            storage: self.plan.storage,
            shards: self.plan.shards[place % 2],
            client: client_address(self.plan.wiring, place),
            peer: listen_address(self.plan.wiring, place),
            members: members.filter(|_| is_founder).collect(),
            seeds: seeds.collect(),
            join_token_file: Some(self.token_file()),
            routes: others.map(route).collect(),
            insecure: self.plan.certificates.is_empty(),
            tls: self.plan.certificates.get(place).cloned(),
            native_cache: files::native_cache(),
            ..Config::plain(self.nodes[place].name.clone(), self.folder(place))
        };
        let file = self.config_file(place);
        files::write(&file, toml::to_string(&config)?)
            .with_context(|| format!("writing {}", file.display()))
    }

    /// Where `from` dials `to`.
    fn peer_address(&self, from: usize, to: usize) -> SocketAddr {
        let link = self.links.address(from, to);
        link.unwrap_or_else(|| listen_address(self.plan.wiring, to))
    }

    /// Starts a node that is not running, on the data that it has.
    pub async fn start_node(&mut self, place: usize) -> anyhow::Result<()> {
        let name = self.nodes[place].name.clone();
        let child = spawn(&self.plan, &self.config_file(place), &self.log_file(place))?;
        let (child, ready, lines) = ready(child)
            .await
            .with_context(|| format!("starting {name}; see {}", self.log_file(place).display()))?;
        self.nodes[place].client = ready.client;
        self.nodes[place].metrics = ready.metrics;
        self.nodes[place].child = Some((child, lines));
        self.nodes[place].is_over = false;
        self.links.lead_to(place, ready.peer);
        Ok(())
    }

    /// What the node at `place` has to say.
    pub fn log_file(&self, place: usize) -> PathBuf {
        self.plan
            .folder
            .join(format!("{}.log", self.nodes[place].name))
    }

    /// The ways between the nodes, for who wants to cut or slow one of them.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Cuts every link between `place` and the others, in both directions.
    pub fn isolate(&self, place: usize) {
        (0..self.nodes.len()).for_each(|other| self.links.cut(place, other));
    }

    /// Mends what `isolate` cut.
    pub fn rejoin(&self, place: usize) {
        (0..self.nodes.len()).for_each(|other| self.links.heal(place, other));
    }

    /// The process of a node that runs.
    pub fn process(&self, place: usize) -> Option<u32> {
        let (child, _) = self.nodes[place].child.as_ref()?;
        child.id()
    }

    /// Kills a node without warning, and waits until it is gone.
    pub async fn kill(&mut self, place: usize) -> anyhow::Result<()> {
        if let Some((mut child, _)) = self.nodes[place].child.take() {
            child.kill().await?;
        }
        Ok(())
    }

    /// Stops a node in its tracks, connections and all, until it is resumed.
    pub fn pause(&self, place: usize) {
        self.signal(place, Signal::STOP);
    }

    pub fn resume(&self, place: usize) {
        self.signal(place, Signal::CONT);
    }

    fn signal(&self, place: usize, which: Signal) {
        if let Some((child, _)) = &self.nodes[place].child {
            signal(child, which);
        }
    }

    /// Asks a node to stop, and waits. False: it had to be killed, or it ended with an error.
    pub async fn stop_node(&mut self, place: usize) -> anyhow::Result<bool> {
        let Some((mut child, _)) = self.nodes[place].child.take() else {
            return Ok(true);
        };
        signal(&child, Signal::TERM);
        match tokio::time::timeout(STOP_TIMEOUT, child.wait()).await {
            Ok(status) => Ok(status?.success()),
            Err(_) => {
                child.kill().await?;
                Ok(false)
            }
        }
    }

    /// Asks all nodes to stop. The names of those that did not stop well.
    pub async fn stop(mut self) -> anyhow::Result<Vec<String>> {
        let mut failed = Vec::new();
        for place in 0..self.nodes.len() {
            if !self.stop_node(place).await? {
                failed.push(self.nodes[place].name.clone());
            }
        }
        Ok(failed)
    }

    /// Resolves when a node ends that nobody asked to; of each end once.
    pub async fn ended(&mut self) -> anyhow::Result<EndedNode> {
        let running = self.nodes.iter_mut().filter(|node| !node.is_over);
        let waits = running.filter_map(|node| {
            let (child, _) = node.child.as_mut()?;
            Some(Box::pin(async {
                let status = child.wait().await?;
                node.is_over = true;
                let name = node.name.clone();
                anyhow::Ok(EndedNode { name, status })
            }))
        });
        let waits: Vec<_> = waits.collect();
        match waits.is_empty() {
            true => std::future::pending().await,
            false => futures_util::future::select_all(waits).await.0,
        }
    }

    /// Whether the node at `place` has ended well by itself, as one does that has left the cluster.
    pub fn has_left(&mut self, place: usize) -> bool {
        let child = self.nodes[place].child.as_mut();
        let status = child.and_then(|(child, _)| child.try_wait().ok()?);
        status.is_some_and(|status| status.success())
    }
}

/// The nodes of the cluster that was last started in a folder; 0: there was none.
pub fn nodes_in(folder: &Path) -> usize {
    let is_there = |place: &usize| folder.join(format!("n{place}.toml")).exists();
    (1..).take_while(is_there).count()
}

/// The zones `z1`, `z2` and so on for so many nodes, in turns; none for 0 zones.
pub fn zones_in_turns(nodes: usize, zones: usize) -> Vec<String> {
    (1..=zones)
        .cycle()
        .take(nodes)
        .map(|zone| format!("z{zone}"))
        .collect()
}

fn earlier_zone(folder: &Path, place: usize) -> Option<String> {
    let text = std::fs::read_to_string(folder.join(format!("n{}.toml", place + 1))).ok()?;
    let config: toml::Table = text.parse().ok()?;
    Some(config.get("zone")?.as_str()?.to_owned())
}

/// How many nodes have founded the cluster of a folder. They stay its founders when more are started: a list of others would be
/// another cluster to them.
fn founders_in(folder: &Path) -> anyhow::Result<Option<usize>> {
    let file = folder.join("n1.toml");
    if !file.exists() {
        return Ok(None);
    }
    let text = std::fs::read_to_string(&file)?;
    let config: toml::Table = text
        .parse()
        .with_context(|| format!("reading {}", file.display()))?;
    let founders = config.get("members").and_then(|members| members.as_array());
    Ok(founders.map(Vec::len).filter(|count| *count > 0))
}

/// The folder for this cluster alone.
fn claim(folder: &Path) -> anyhow::Result<FolderLock> {
    let shown = std::path::absolute(folder)?;
    lock(folder).map_err(|error| match error {
        FolderError::InUse { pid, .. } => anyhow::anyhow!(
            "a cluster runs in {} already ({pid}); use that one, or end it, or start another one beside it: `rejoin dev --data OTHER --port 7011`",
            shown.display()
        ),
        error => error.into(),
    })
}

fn check_ports(plan: &ClusterPlan) -> anyhow::Result<()> {
    let Wiring::Ports(first) = plan.wiring else {
        return Ok(());
    };
    for place in 0..plan.nodes + plan.spares {
        for address in [
            client_address(plan.wiring, place),
            listen_address(plan.wiring, place),
        ] {
            std::net::TcpListener::bind(address).with_context(|| {
                format!(
                    "cannot listen on {address}, which another cluster may use; nodes take the ports from {first} and from {} on, so give other ones with `--port`",
                    first + 100
                )
            })?;
        }
    }
    Ok(())
}

fn client_address(wiring: Wiring, place: usize) -> SocketAddr {
    match wiring {
        Wiring::Ports(first) => (Ipv4Addr::LOCALHOST, first + place as u16).into(),
        Wiring::Links => (Ipv4Addr::LOCALHOST, 0).into(),
    }
}

fn listen_address(wiring: Wiring, place: usize) -> SocketAddr {
    match wiring {
        Wiring::Ports(first) => (Ipv4Addr::LOCALHOST, first + 100 + place as u16).into(),
        Wiring::Links => (Ipv4Addr::LOCALHOST, 0).into(),
    }
}

/// Whether a variable says who a node is, where it keeps its data, or how it is reached. Such a variable was set for another node, as in
/// the container image, and would override the cluster's own files.
fn places_a_node(variable: &str) -> bool {
    const SETTINGS: [&str; 14] = [
        "CLUSTER",
        "NODE",
        "DATA",
        "CLIENT",
        "PEER",
        "ADVERTISE_CLIENT",
        "ADVERTISE_PEER",
        "MEMBERS",
        "SEEDS",
        "JOIN_TOKEN_FILE",
        "ZONE",
        "ROUTES",
        "INSECURE",
        "PLAIN_TEXT",
    ];
    let setting = variable.strip_prefix("REJOIN_");
    setting.is_some_and(|it| SETTINGS.contains(&it) || it.starts_with("TLS_"))
}

fn spawn(plan: &ClusterPlan, config: &Path, log: &Path) -> anyhow::Result<Child> {
    let log = files::options().create(true).append(true).open(log)?;
    let stall_timeout =
        std::env::var_os(START_STALL_VARIABLE).unwrap_or_else(|| START_STALL_TIMEOUT.into());
    let mut command = Command::new(&plan.binary);
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(places_a_node) {
            command.env_remove(name);
        }
    }
    let child = command
        .env(START_STALL_VARIABLE, stall_timeout)
        .envs(plan.settings.iter().map(|(name, value)| (*name, value)))
        .arg("serve")
        .arg("--config")
        .arg(config)
        .args(["--json", "--with-parent"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log)
        // Ctrl-C is for who started the nodes and stops them: a second signal would end them at once.
        .process_group(0)
        .kill_on_drop(true)
        .spawn();
    child.with_context(|| format!("starting {}", plan.binary.display()))
}

fn signal(child: &Child, which: Signal) {
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
        // It may have ended by itself in the meantime.
        let _ = kill_process(pid, which);
    }
}

/// Waits for the ready line; a node whose start stalls exits by itself. The output stays open with the child.
async fn ready(mut child: Child) -> anyhow::Result<(Child, Ready, Lines<BufReader<ChildStdout>>)> {
    let output = child.stdout.take().context("the node has no output")?;
    let mut lines = BufReader::new(output).lines();
    let line = lines.next_line().await?;
    match line {
        Some(line) => Ok((child, serde_json::from_str(&line)?, lines)),
        None => {
            let status = child.wait().await?;
            anyhow::bail!("the node ended before it was ready: {status}")
        }
    }
}
