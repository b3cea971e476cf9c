//! The answers to `/livez`, `/startupz` and `/readyz`. Each function gets no node while the process still opens its data.
//!
//! Waits for nothing: an overloaded node answers as fast as an idle one.
//!
//! Invariant: only readiness depends on other nodes, so the failure of one node never gets another restarted.

use crate::node::{Node, Readiness};

/// The state if the probe passes, else the reason.
pub type ProbeAnswer = Result<&'static str, String>;

pub const OPENING: &str = "starting: this node is opening its data, or waiting for disk space";
const STUCK: &str = "stuck: a shard or its disk has not answered for longer than `sync_timeout`";

/// Fails if only a restart helps.
pub fn live(node: Option<&Node>) -> ProbeAnswer {
    match node {
        Some(node) if node.is_failing() => {
            Err("failed: a part of this node has failed; its log says why".to_owned())
        }
        Some(node) if node.readiness() == Readiness::Stuck => Err(STUCK.to_owned()),
        Some(_) | None => Ok("live"),
    }
}

/// Passes for good once the data is open and the listeners take connections.
pub fn started(node: Option<&Node>) -> ProbeAnswer {
    node.map(|_| "started").ok_or_else(|| OPENING.to_owned())
}

/// Passes while clients should be sent to this node.
pub fn ready(node: Option<&Node>) -> ProbeAnswer {
    let why = match node.map(Node::readiness) {
        Some(Readiness::Serving) => return Ok("ready"),
        None => OPENING,
        Some(Readiness::Stuck) => STUCK,
        Some(Readiness::NoCluster) => {
            "joining: this node has not found its cluster yet, or takes no part in it"
        }
        Some(Readiness::Dialling) => {
            "starting: this node has not tried to reach every other node yet"
        }
        Some(Readiness::NoNews) => {
            "starting: no other node has told this one yet which buckets there are"
        }
        Some(Readiness::LoadingPlugins) => {
            "starting: this node is fetching or compiling the plugins of its buckets"
        }
        Some(Readiness::NoQuorum { up, needed }) => &format!(
            "no quorum: this node reaches {up} of the {needed} members that a quorum needs, itself included"
        ),
        Some(Readiness::ReadOnly) => {
            "read-only: the disk of this node is nearly full, and others store its clients' values"
        }
        Some(Readiness::Stopping) => {
            "stopping: this node is shutting down, or a part of it has failed; its log says why"
        }
    };
    Err(why.to_owned())
}

/// `/readyz?allow=read-only`: also passes on a nearly full disk. Disks tend to fill together, and clients must still reach a node
/// to read, and to free space by deleting.
pub fn ready_or_read_only(node: Option<&Node>) -> ProbeAnswer {
    match node.map(Node::readiness) {
        Some(Readiness::ReadOnly) => Ok("read-only"),
        _ => ready(node),
    }
}
