//! Asks every member for its metrics, and one of them for the members, buckets and plugins.
//!
//! Invariant: each node has at most one open request for metrics, so a silent node delays nothing but its own row.

use super::activity::NodeActivity;
use crate::arguments::Server;
use crate::connection::{Connection, UnreachableNode, WrongNode};
use crate::output::Format;
use crate::plugin_names::PluginNames;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rejoin_client::placement::{scheme_of, url};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use tonic::Status;

/// What is known of the cluster.
#[derive(Debug, Default)]
pub struct ObservedCluster {
    pub nodes: BTreeMap<String, ObservedNode>,
    pub buckets: Vec<proto::Bucket>,
    pub names: PluginNames,
}

#[derive(Debug, Default)]
pub struct ObservedNode {
    pub address: String,
    /// The latest answer, or why there was none; none before the first request has ended.
    pub answer: Option<Result<NodeActivity, String>>,
    /// Intervals that have begun since the open request was sent; 0 if none is open.
    pub intervals_waited: u32,
    pub connection: Option<Connection>,
}

impl ObservedNode {
    pub fn activity(&self) -> Option<&NodeActivity> {
        self.answer.as_ref()?.as_ref().ok()
    }
}

/// The requests of `rejoin top`, and what they have found.
pub struct Monitor<'a> {
    server: &'a Server,
    /// To the node that the command line names.
    entry: Connection,
    cluster: ObservedCluster,
    requests: FuturesUnordered<LocalBoxFuture<'a, Reply>>,
    is_catalog_requested: bool,
}

enum Reply {
    Catalog(anyhow::Result<Catalog>),
    Metrics {
        node: String,
        answer: anyhow::Result<(Connection, proto::MetricsResponse)>,
    },
}

struct Catalog {
    members: Vec<proto::NodeInfo>,
    buckets: Vec<proto::Bucket>,
    names: PluginNames,
}

impl<'a> Monitor<'a> {
    /// Learns the members from the node that the command line names. That node may fail afterwards.
    pub async fn connect(server: &'a Server) -> anyhow::Result<Self> {
        let entry = Connection::open(server).await?;
        let catalog = catalog(entry.clone()).await?;
        let mut monitor = Self {
            server,
            entry,
            cluster: ObservedCluster::default(),
            requests: FuturesUnordered::new(),
            is_catalog_requested: false,
        };
        monitor.on_catalog(catalog);
        Ok(monitor)
    }

    pub fn cluster(&self) -> &ObservedCluster {
        &self.cluster
    }

    /// Asks all nodes for their metrics, and waits until each has answered or failed.
    pub async fn sample(&mut self) {
        self.ask_metrics();
        while self.receive().await.is_some() {}
    }

    /// Begins an interval. `receive` drives its requests.
    pub fn ask(&mut self) {
        if !std::mem::replace(&mut self.is_catalog_requested, true) {
            let idle = self
                .cluster
                .nodes
                .values()
                .filter(|node| node.intervals_waited == 0);
            let responsive = idle.filter_map(|node| node.connection.as_ref()).next();
            let catalog = catalog(responsive.unwrap_or(&self.entry).clone());
            self.requests
                .push(Box::pin(async { Reply::Catalog(catalog.await) }));
        }
        self.ask_metrics();
    }

    /// Takes in the next reply; none if no request is open. Cancel-safe.
    pub async fn receive(&mut self) -> Option<()> {
        match self.requests.next().await? {
            Reply::Metrics { node, answer } => self.on_metrics(&node, answer),
            Reply::Catalog(catalog) => {
                self.is_catalog_requested = false;
                // After a failure the last catalog stays, and the row of the asked node shows the reason.
                if let Ok(catalog) = catalog {
                    self.on_catalog(catalog);
                }
            }
        }
        Some(())
    }

    fn ask_metrics(&mut self) {
        for (name, node) in &mut self.cluster.nodes {
            node.intervals_waited = node.intervals_waited.saturating_add(1);
            if node.intervals_waited == 1 {
                let answer = metrics(node.connection.take(), node.address.clone(), self.server);
                let node = name.clone();
                self.requests.push(Box::pin(async move {
                    let answer = answer.await.and_then(|(connection, sample)| {
                        WrongNode::check(&node, &sample.node)?;
                        Ok((connection, sample))
                    });
                    Reply::Metrics { node, answer }
                }));
            }
        }
    }

    fn on_metrics(
        &mut self,
        node: &str,
        answer: anyhow::Result<(Connection, proto::MetricsResponse)>,
    ) {
        let Some(node) = self.cluster.nodes.get_mut(node) else {
            return; // It has left meanwhile.
        };
        node.intervals_waited = 0;
        node.answer = Some(match answer {
            Ok((connection, sample)) => {
                node.connection = Some(connection);
                Ok(NodeActivity::new(sample, node.activity()))
            }
            Err(error) => Err(reason(&error)),
        });
    }

    fn on_catalog(&mut self, catalog: Catalog) {
        let mut known = std::mem::take(&mut self.cluster.nodes);
        let is_outside = |role| matches!(role, proto::Role::Past | proto::Role::WantsToJoin);
        let members = catalog
            .members
            .into_iter()
            .filter(|member| !is_outside(member.role()));
        let nodes = members.map(|member| {
            let mut node = known.remove(&member.node).unwrap_or_default();
            node.address = member.client_address;
            (member.node, node)
        });
        self.cluster = ObservedCluster {
            nodes: nodes.collect(),
            buckets: catalog.buckets,
            names: catalog.names,
        };
    }
}

async fn catalog(connection: Connection) -> anyhow::Result<Catalog> {
    let request = connection.request(proto::MembersRequest {});
    let members = connection.cluster().members(request).await?;
    let request = connection.request(proto::ListBucketsRequest {});
    let buckets = connection.buckets().list(request).await?;
    Ok(Catalog {
        members: members.into_inner().nodes,
        buckets: buckets.into_inner().buckets,
        names: connection.plugin_names(Format::Text).await,
    })
}

/// Returns the connection only if it works, so that the request after a failure connects anew.
async fn metrics(
    connection: Option<Connection>,
    address: String,
    server: &Server,
) -> anyhow::Result<(Connection, proto::MetricsResponse)> {
    let connection = match connection {
        Some(connection) => connection,
        None => Connection::open_at(&url(&address, scheme_of(&server.server)), server).await?,
    };
    let request = connection.request(proto::MetricsRequest {});
    let sample = connection.cluster().metrics(request).await?.into_inner();
    Ok((connection, sample))
}

/// The failure in a few words.
fn reason(error: &anyhow::Error) -> String {
    match (
        error.downcast_ref::<UnreachableNode>(),
        error.downcast_ref::<Status>(),
    ) {
        (Some(unreachable), _) => unreachable.cause.clone(),
        (_, Some(status)) => status.message().to_owned(),
        (None, None) => error.to_string(),
    }
}
