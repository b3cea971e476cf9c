//! Arguments of `rejoin cluster init`.

use super::quantity::Days;
use clap::{Args, value_parser};
use rejoin_core::limits::ZONE_BYTES_MAX;
use rejoin_core::limits::transport::{CERTIFICATE_DAYS_DEFAULT, CERTIFICATE_DAYS_MAX};
use rejoin_core::names::NodeId;
use rustls::pki_types::ServerName;
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct InitCluster {
    /// The name of each node, and the host name or IP address at which clients and nodes reach it. NODE=HOST@ZONE also
    /// gives it a zone.
    #[arg(required = true, value_name = "NODE=HOST", value_parser = NodeSite::parse)]
    pub nodes: Vec<NodeSite>,
    /// Folder for the cluster's secrets and a subfolder for each node; existing files are never overwritten.
    #[arg(long, value_name = "FOLDER")]
    pub out: PathBuf,
    /// Prepare further nodes for the cluster that --out already holds.
    #[arg(long)]
    pub join: bool,
    /// The name of the cluster.
    #[arg(
        long,
        value_name = "NAME",
        default_value = "rejoin",
        conflicts_with = "join"
    )]
    pub cluster: String,
    /// Where each node keeps its data on its own machine [default: `data` in the node's folder].
    #[arg(long, value_name = "FOLDER")]
    pub data: Option<String>,
    /// The port for clients. Further nodes on the same host get the next ports.
    #[arg(long, value_name = "PORT", default_value_t = 7001, value_parser = value_parser!(u16).range(1..))]
    pub client_port: u16,
    /// The port for other nodes.
    #[arg(long, value_name = "PORT", default_value_t = 7101, value_parser = value_parser!(u16).range(1..))]
    pub peer_port: u16,
    /// The port for probes and metrics.
    #[arg(long, value_name = "PORT", default_value_t = 9464, value_parser = value_parser!(u16).range(1..))]
    pub metrics_port: u16,
    /// How long the nodes' certificates are valid, in whole days.
    #[arg(long, value_name = "DURATION", default_value_t = Days(CERTIFICATE_DAYS_DEFAULT), value_parser = Days::up_to(CERTIFICATE_DAYS_MAX))]
    pub expires: Days,
}

/// A node, and where it runs.
#[derive(Debug, Clone)]
pub struct NodeSite {
    pub name: NodeId,
    pub host: String,
    pub zone: Option<String>,
}

impl NodeSite {
    fn parse(text: &str) -> Result<Self, String> {
        let (text, zone) = match text.split_once('@') {
            Some((_, zone)) if !(1..=ZONE_BYTES_MAX).contains(&zone.len()) => {
                return Err(format!(
                    "give a zone of 1 to {ZONE_BYTES_MAX} bytes after `@`"
                ));
            }
            Some((text, zone)) => (text, Some(zone.to_owned())),
            None => (text, None),
        };
        let (name, host) = node_and_host(text)?;
        Ok(Self { name, host, zone })
    }
}

fn node_and_host(text: &str) -> Result<(NodeId, String), String> {
    let (node, host) = text
        .split_once('=')
        .ok_or("write a name and a host, as in n1=db1.example.org")?;
    let node = NodeId::new(node).map_err(|error| error.to_string())?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    match host.parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Err(format!(
            "nobody can connect to {address}; give the machine's own address"
        )),
        Ok(address) => Ok((node, address.to_string())),
        Err(_) if ServerName::try_from(host).is_ok() => Ok((node, host.to_ascii_lowercase())),
        Err(_) => Err(format!(
            "{host:?} is not a host name or an IP address; ports go in --client-port and --peer-port"
        )),
    }
}
