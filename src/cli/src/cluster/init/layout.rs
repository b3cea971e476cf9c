//! The addresses of the nodes that `rejoin cluster init` prepares, and the text of their configuration files.
//!
//! Writes nothing.
//!
//! Invariant: no two listeners get the same host and port, and a node beyond loopback serves no metrics without a token.

use crate::arguments::init::{InitCluster, NodeSite};
use anyhow::{Context as _, ensure};
use rejoin_core::names::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

pub const ACCESS_FILE: &str = "access.toml";
pub const JOIN_TOKEN: &str = "join-token";
pub const METRICS_TOKEN: &str = "metrics-token";

/// What a node that joins later must know of its cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterRecord {
    pub cluster: String,
    pub seeds: Vec<String>,
}

/// One node, and where it listens.
#[derive(Debug)]
pub struct NodeLayout {
    pub name: NodeId,
    pub host: String,
    zone: Option<String>,
    /// An automatic cache takes its share of the whole machine, so it suits only a node that has one to itself.
    has_own_machine: bool,
    client_port: u16,
    peer_port: u16,
    metrics_port: u16,
}

impl NodeLayout {
    /// The nodes that the arguments name.
    pub fn all(arguments: &InitCluster) -> anyhow::Result<Vec<Self>> {
        let mut nodes: Vec<Self> = Vec::new();
        let mut listeners = BTreeSet::new();
        for NodeSite { name, host, zone } in &arguments.nodes {
            ensure!(
                nodes.iter().all(|node| node.name != *name),
                "the node {name} is given twice"
            );
            let neighbours = nodes
                .iter()
                .filter(|node| machine(&node.host) == machine(host))
                .count();
            ensure!(
                neighbours == 0 || arguments.data.is_none(),
                "the nodes on {host} cannot share one data folder; leave out --data"
            );
            let mut take_port = |first: u16| -> anyhow::Result<u16> {
                u16::try_from(usize::from(first) + neighbours)
                    .ok()
                    .filter(|port| listeners.insert((machine(host), *port)))
                    .with_context(|| format!("the ports of {name} overlap with others or exceed 65535; choose ports further apart"))
            };
            nodes.push(Self {
                name: name.clone(),
                host: host.clone(),
                zone: zone.clone(),
                has_own_machine: arguments
                    .nodes
                    .iter()
                    .all(|other| other.name == *name || machine(&other.host) != machine(host)),
                client_port: take_port(arguments.client_port)?,
                peer_port: take_port(arguments.peer_port)?,
                metrics_port: take_port(arguments.metrics_port)?,
            });
        }
        ensure!(
            nodes
                .windows(2)
                .all(|pair| pair[0].is_local() == pair[1].is_local()),
            "other machines cannot reach a node on loopback; give every node its machine's name or address"
        );
        Ok(nodes)
    }

    pub fn client_address(&self) -> String {
        self.address(self.client_port)
    }

    pub fn peer_address(&self) -> String {
        self.address(self.peer_port)
    }

    /// The node's `rejoin.toml`. A node that is not among the founders joins through the seeds.
    pub fn configuration(
        &self,
        record: &ClusterRecord,
        founders: &[Self],
        data: &str,
        tls: &[(&str, String)],
    ) -> String {
        let listener = |port| SocketAddr::new(self.listen_address(), port).to_string();
        let mut lines = vec![
            "# The paths below are relative to this file, so its folder can be moved as a whole."
                .to_owned(),
            "relative_to_file = true\n".to_owned(),
            setting("cluster", &record.cluster),
            setting("node", self.name.as_str()),
            setting("data", data),
            setting("client", &listener(self.client_port)),
            setting("peer", &listener(self.peer_port)),
            setting("advertise_client", &self.client_address()),
            setting("advertise_peer", &self.peer_address()),
            setting("join_token_file", JOIN_TOKEN),
            setting("metrics", &listener(self.metrics_port)),
        ];
        if self.has_own_machine {
            lines.push(setting("cache_bytes", "auto"));
        }
        if !self.is_local() {
            lines.push(setting("metrics_token_file", METRICS_TOKEN));
            lines.push("metrics_tls = true".to_owned());
        }
        if founders.is_empty() {
            lines.extend(self.zone.iter().map(|zone| setting("zone", zone)));
            lines.push(format!(
                "seeds = {}",
                toml::Value::from(record.seeds.clone())
            ));
        } else {
            lines.push("members = [".to_owned());
            lines.extend(founders.iter().map(|founder| {
                let mut fields = vec![
                    setting("node", founder.name.as_str()),
                    setting("peer", &founder.peer_address()),
                ];
                fields.extend(founder.zone.iter().map(|zone| setting("zone", zone)));
                format!("  {{ {} }},", fields.join(", "))
            }));
            lines.push("]".to_owned());
        }
        lines.push("\n[access]".to_owned());
        lines.push(setting("file", ACCESS_FILE));
        lines.push("\n[tls]".to_owned());
        lines.extend(tls.iter().map(|(field, file)| setting(field, file)));
        lines.join("\n") + "\n"
    }

    pub fn is_local(&self) -> bool {
        self.listen_address().is_loopback()
    }

    fn address(&self, port: u16) -> String {
        match self.host.parse() {
            Ok(address) => SocketAddr::new(address, port).to_string(),
            Err(_) => format!("{}:{port}", self.host),
        }
    }

    /// Beyond loopback a node listens on all interfaces, because its public address may belong to a gateway.
    fn listen_address(&self) -> IpAddr {
        match machine(&self.host).parse::<IpAddr>() {
            Ok(address) if address.is_loopback() => address,
            Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        }
    }
}

/// One spelling for hosts that share their ports.
fn machine(host: &str) -> &str {
    if host == "localhost" {
        "127.0.0.1"
    } else {
        host
    }
}

fn setting(field: &str, value: &str) -> String {
    format!("{field} = {}", toml::Value::from(value))
}
