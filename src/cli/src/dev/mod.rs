//! `rejoin dev`: a cluster on this machine, to try things out.

pub mod demo;
mod faults;
mod redeploy;

use crate::arguments::{Dev, Server};
use crate::connection::Connection;
use crate::plugin::offline::OfflineLibrary;
use crate::serve::Signals;
use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use redeploy::Redeployer;
use rejoin_client::BearerToken;
use rejoin_core::limits::PLUGIN_BYTES_DEFAULT;
use rejoin_server::config::{Config, StorageEngine};
use rejoin_system::files;
use rejoin_system::platform::HAS_DURABLE_WRITES;
use rejoin_testkit::local::{ClusterPlan, LocalCluster, Wiring, nodes_in, zones_in_turns};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

const MEETING_TIMEOUT: Duration = Duration::from_secs(10);
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// A start that takes longer is explained, and a signal no longer waits for its end.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const SLOW_START: Duration = Duration::from_secs(15);

pub async fn run(dev: Dev, server: &Server) -> anyhow::Result<()> {
    // The nodes inherit the environment, and would give their reason only in their logs.
    Config::check_variables()?;
    if dev.demo {
        return play(dev).await;
    }
    let format = server.format();
    let token = server.credential.load()?;
    let token = token.as_ref();
    let folder = dev.data.unwrap_or_else(|| PathBuf::from("rejoin-dev"));
    let folder = std::path::absolute(folder).context("finding the folder")?;
    let wiring = if dev.faults || dev.port == 0 {
        Wiring::Links
    } else {
        Wiring::Ports(dev.port)
    };
    let mut signals = Signals::listen()?;
    let nodes = match (dev.nodes, nodes_in(&folder)) {
        (Some(nodes), _) => nodes.into(),
        (None, 0) => 3,
        (None, there) => there,
    };
    let is_growing = (1..nodes).contains(&nodes_in(&folder));
    let zones = zones_in_turns(nodes, dev.zones.unwrap_or(0).into());
    let starting = LocalCluster::start_in_zones(plan(folder.clone(), nodes, wiring)?, &zones);
    let interrupted = async {
        tokio::time::sleep(SLOW_START).await;
        format.note(format!(
            "The nodes are still opening their data; the logs in {} show their progress.",
            folder.display()
        ));
        signals.received().await
    };
    let mut cluster = tokio::select! {
        started = starting => started?,
        _ = interrupted => return Ok(()),
    };
    if is_growing
        && !matches!(
            tokio::time::timeout(JOIN_TIMEOUT, joined(&cluster, token)).await,
            Ok(Ok(()))
        )
    {
        format.note(
            "The new nodes are still joining; `rejoin cluster members` shows their progress.",
        );
    }
    // Best effort: a node that has left the cluster never agrees with the others.
    let _ = tokio::time::timeout(MEETING_TIMEOUT, met(&cluster, token)).await;
    let mut redeployer = None;
    if let Some(file) = dev.deploy {
        let url = cluster.url(0);
        let start =
            async { Redeployer::start(file, connect(&url, REQUEST_TIMEOUT, token).await?).await };
        let deployed = tokio::select! {
            deployed = start => deployed.map(Some),
            _ = signals.received() => Ok(None),
        };
        let Ok(Some(started)) = deployed else {
            cluster.stop().await?;
            return deployed.map(drop);
        };
        redeployer = Some(started);
    }
    let mut redeploying = pin!(OptionFuture::from(redeployer.map(Redeployer::follow)).fuse());
    format.print(&DevView::new(&cluster, &folder, program()?));
    let mut commands = None;
    if dev.faults {
        format.note("Type `isolate n1` to cut a node off from the others, and `heal` to undo it.");
        commands = Some(faults::read_commands()?);
    }
    let mut preparing = pin!(prepare_scripts().fuse());
    let failed_node = loop {
        let ended = tokio::select! {
            _ = signals.received() => break None,
            // A node that needs the engine compiles it itself, and reports what goes wrong.
            _ = &mut preparing => continue,
            _ = &mut redeploying => continue,
            ended = cluster.ended() => ended?,
            Some(command) = async { commands.as_mut()?.recv().await } => {
                faults::execute(command, &cluster, format);
                continue;
            }
        };
        if !ended.status.success() {
            break Some(ended);
        }
        errln!(
            "{name} has left the cluster and stopped; the others keep running. The next `rejoin dev` starts it again, and it then waits for `rejoin cluster join {name}`.",
            name = ended.name
        );
    };
    let failed = cluster.stop().await?;
    anyhow::ensure!(
        failed.is_empty(),
        "{} did not stop cleanly",
        failed.join(", ")
    );
    match failed_node {
        None => Ok(()),
        Some(ended) => anyhow::bail!("{ended}; see the logs in {}", folder.display()),
    }
}

/// Puts the script engine into the cache that the nodes share, while the user reads the addresses.
async fn prepare_scripts() -> anyhow::Result<()> {
    if files::native_cache().is_some() {
        let offline = OfflineLibrary::open(PLUGIN_BYTES_DEFAULT)?;
        offline.library.packer().await?;
    }
    Ok(())
}

/// The nodes need the token if they have inherited an access file.
async fn connect(
    url: &str,
    timeout: Duration,
    token: Option<&BearerToken>,
) -> anyhow::Result<Connection> {
    let connection = Connection::to(url, timeout).await?;
    Ok(match token {
        Some(token) => connection.showing(token.clone()),
        None => connection,
    })
}

/// Waits until each node has all in its ring. Before that a new one refuses requests.
async fn joined(cluster: &LocalCluster, token: Option<&BearerToken>) -> anyhow::Result<()> {
    let count = cluster.names().count();
    for place in 0..count {
        let node = connect(&cluster.url(place), MEETING_TIMEOUT, token).await?;
        loop {
            let ring = node
                .cluster()
                .ring(node.request(proto::RingRequest {}))
                .await;
            if ring.is_ok_and(|ring| ring.get_ref().members.len() >= count) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// Waits until the nodes know each other. Before that they refuse what needs the cluster's version, such as a data type.
async fn met(cluster: &LocalCluster, token: Option<&BearerToken>) -> anyhow::Result<()> {
    let mut nodes = Vec::new();
    for place in 0..cluster.names().count() {
        nodes.push(connect(&cluster.url(place), MEETING_TIMEOUT, token).await?);
    }
    loop {
        let mut catalogs = BTreeSet::new();
        let mut is_connected = true;
        for node in &nodes {
            let request = node.request(proto::StatusRequest {});
            let status = node.cluster().status(request).await?.into_inner();
            catalogs.insert(status.metadata_hash);
            is_connected &= status.peers.iter().all(|peer| peer.is_connected);
        }
        if is_connected && catalogs.len() == 1 {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn plan(folder: PathBuf, nodes: usize, wiring: Wiring) -> anyhow::Result<ClusterPlan> {
    Ok(ClusterPlan {
        binary: std::env::current_exe().context("finding this program")?,
        folder,
        nodes,
        spares: 0,
        wiring,
        storage: StorageEngine::Sled,
        shards: [0, 0],
        settings: vec![("REJOIN_DEVELOPMENT", "true".to_owned())],
        certificates: Vec::new(),
    })
}

views! {
    /// The addresses; the text adds commands that work as they are printed, wherever the other terminal is.
    struct DevView from (cluster: &LocalCluster, folder: &Path, program: String) {
        nodes: Vec<String> = cluster.names().map(str::to_owned).collect(),
        urls: Vec<String> = (0..cluster.names().count()).map(|place| cluster.url(place)).collect(),
        #[serde(skip)]
        folder: PathBuf = folder.to_owned(),
        #[serde(skip)]
        program: String = program,
    }
}

impl Display for DevView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (name, url) in self.nodes.iter().zip(&self.urls) {
            writeln!(f, "{name}  {url}")?;
        }
        writeln!(f, "console: {}/console/", self.urls[0])?;
        writeln!(f, "data and logs: {}", self.folder.display())?;
        let rejoin = match self.urls[0].as_str() {
            "http://127.0.0.1:7001" => self.program.clone(),
            url => format!("{} --server {url}", self.program),
        };
        if !HAS_DURABLE_WRITES {
            writeln!(f, "durable writes need Linux: buckets here are buffered")?;
        }
        // No guide uses the names of these buckets.
        writeln!(f, "\nin another terminal:")?;
        writeln!(f, "  {rejoin} bucket create greetings")?;
        writeln!(f, "  {rejoin} put greetings hello 'world'")?;
        writeln!(f, "  {rejoin} get greetings hello")?;
        writeln!(f, "  {rejoin} bucket create visits --type counter")?;
        writeln!(f, "  {rejoin} apply visits post-1 '{{\"increment\":1}}'")?;
        writeln!(
            f,
            "  {rejoin} bucket create groceries --resolver shopping-cart --edits"
        )?;
        writeln!(
            f,
            "  {rejoin} apply groceries anna '{{\"to\":{{\"items\":{{\"milk\":1}}}}}}'"
        )?;
        writeln!(
            f,
            "  {rejoin} apply groceries anna '{{\"to\":{{\"items\":{{\"bread\":2}}}}}}'"
        )?;
        writeln!(f, "  {rejoin} get groceries anna")?;
        writeln!(f, "  {rejoin} cluster status")?;
        writeln!(
            f,
            "\nor over HTTP: curl {}/v1/buckets/groceries/keys/anna",
            self.urls[0]
        )?;
        writeln!(f, "\nCtrl-C stops the cluster and keeps its data.")
    }
}

/// How this program is called: by its name if a shell finds it by that, else with its folder.
fn program() -> anyhow::Result<String> {
    let own = std::env::current_exe().context("finding this program")?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let first = std::env::split_paths(&path)
        .map(|folder| folder.join("rejoin"))
        .find(|file| file.is_file());
    let is_found = first.is_some_and(|first| first.canonicalize().is_ok_and(|found| found == own));
    Ok(match is_found {
        true => "rejoin".to_owned(),
        false => quoted(&own),
    })
}

/// As a shell takes it for one word.
fn quoted(path: &Path) -> String {
    let path = path.display().to_string();
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+".contains(c);
    match path.chars().all(is_plain) {
        true => path,
        false => format!("'{}'", path.replace('\'', r"'\''")),
    }
}

/// The demonstration runs on free ports and, unless told otherwise, in a folder that goes with it.
async fn play(dev: Dev) -> anyhow::Result<()> {
    let temporary = tempfile::Builder::new().prefix("rejoin-demo-").tempdir()?;
    let folder = dev.data.unwrap_or_else(|| temporary.path().to_owned());
    let mut signals = Signals::listen()?;
    let cluster = LocalCluster::start(plan(folder, 3, Wiring::Links)?).await?;
    let telling = async {
        tokio::time::timeout(JOIN_TIMEOUT, met(&cluster, None))
            .await
            .context("the nodes did not find each other")??;
        demo::tell(&cluster).await
    };
    let told = tokio::select! {
        told = telling => told,
        signal = signals.received() => Err(anyhow::anyhow!("interrupted by {signal}")),
    };
    let failed = cluster.stop().await?;
    told?;
    anyhow::ensure!(
        failed.is_empty(),
        "{} did not stop cleanly",
        failed.join(", ")
    );
    outln!("\nDemo finished.");
    Ok(())
}
