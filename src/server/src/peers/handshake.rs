//! The handshake between two nodes: cluster, name, ring, and the versions of the protocol.
//!
//! Sends nothing itself.
//!
//! Invariant: two nodes of different clusters or rings, or without a version in common, do not talk.

use bytes::Bytes;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::Speaks;
use rejoin_core::metadata::ledger::Ledger;
use rejoin_core::metadata::origin::ClusterOrigin;
use rejoin_core::names::NodeId;
use rejoin_core::ring::partition::Partitions;
use rejoin_wire::proto::peer::{Frame, Hello};
use std::sync::Arc;
use tonic::Status;

/// Every stream is paced, but 0.5.0 paces one only if the handshake names this capability.
const PACING: &str = "pacing";

/// The identity that this node presents to its peers.
#[derive(Debug, Clone)]
pub struct PeerIdentity {
    pub cluster: String,
    pub node: NodeId,
    pub partitions: Partitions,
    pub speaks: Speaks,
    /// Identifies this process.
    pub process: u64,
    /// Its wall-clock start time if an operator wants it to replace another process with the same node name, else 0.
    pub takes_over_ms: u64,
}

/// The process at the other end of a stream, as its handshake describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerProcess {
    pub node: NodeId,
    pub disk: DiskId,
    /// 0 if the handshake has no process id.
    pub process: u64,
    pub takes_over_ms: u64,
    /// Empty if the handshake has none.
    pub ledger: Arc<Ledger>,
    /// The stream ends the rest of a link.
    pub is_resumed: bool,
    pub origin: Option<ClusterOrigin>,
}

impl PeerIdentity {
    /// `disk` is the current id of the data folder.
    pub fn hello(
        &self,
        disk: DiskId,
        ledger: Bytes,
        is_resumed: bool,
        origin: Option<ClusterOrigin>,
    ) -> Frame {
        Frame {
            hello: Some(Hello {
                cluster: self.cluster.clone(),
                node: self.node.as_str().to_owned(),
                partitions: u32::from(self.partitions.count()),
                version_min: self.speaks.min,
                version_max: self.speaks.max,
                capabilities: vec![PACING.to_owned()],
                disk: disk.0,
                origin: origin.map(|origin| origin.encode()).unwrap_or_default(),
                process: self.process,
                takes_over_ms: self.takes_over_ms,
                ledger,
                is_resumed,
            }),
            ..Frame::default()
        }
    }

    /// The peer behind a first frame, if it belongs to this cluster.
    pub fn check(&self, frame: Frame) -> Result<PeerProcess, Status> {
        let hello = frame
            .hello
            .ok_or_else(|| Status::invalid_argument("the first frame has no hello"))?;
        if hello.cluster != self.cluster {
            return Err(Status::failed_precondition(format!(
                "this is the cluster {:?}, not {:?}; check `cluster` in the configuration",
                self.cluster, hello.cluster
            )));
        }
        self.check_speech(&hello)?;
        let ours = u32::from(self.partitions.count());
        if hello.partitions != ours {
            return Err(Status::failed_precondition(format!(
                "this ring has {ours} partitions, not {}; `partitions` must be the same on every node, for ever",
                hello.partitions
            )));
        }
        let ledger = if hello.ledger.is_empty() {
            Ledger::default()
        } else {
            Ledger::decode(hello.ledger).map_err(|error| {
                Status::invalid_argument(format!("the ledger in the hello {error}"))
            })?
        };
        let origin = (!hello.origin.is_empty())
            .then(|| ClusterOrigin::decode(hello.origin))
            .transpose();
        let node = NodeId::new(&hello.node);
        Ok(PeerProcess {
            node: node.map_err(|error| Status::invalid_argument(error.to_string()))?,
            disk: DiskId(hello.disk),
            process: hello.process,
            takes_over_ms: hello.takes_over_ms,
            ledger: Arc::new(ledger),
            is_resumed: hello.is_resumed,
            origin: origin.map_err(|error| {
                Status::invalid_argument(format!("the origin in the hello {error}"))
            })?,
        })
    }

    /// Two nodes use the highest version that both speak; without one they do not talk.
    #[allow(clippy::result_large_err)] // Its caller returns it as it is.
    fn check_speech(&self, hello: &Hello) -> Result<u32, Status> {
        let ours = self.speaks;
        let min = hello.version_min;
        let max = hello.version_max;
        ours.common(Speaks { min, max }).ok_or_else(|| {
            Status::failed_precondition(format!(
                "node {} speaks versions {} to {} of the peer protocol, and its peer {min} to {max}; only consecutive releases can share a cluster, so stop all nodes, upgrade them all, and start them",
                self.node, ours.min, ours.max
            ))
        })
    }
}

/// Checks that a node uses the name in its certificate.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn check_named(peer: &NodeId, certificate: &str) -> Result<(), Status> {
    match peer.as_str() == certificate {
        true => Ok(()),
        false => Err(Status::permission_denied(format!(
            "this peer says that it is node {peer}, and its certificate names node {certificate}; give each node its own certificate"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(speaks: Speaks) -> PeerIdentity {
        PeerIdentity {
            cluster: "dev".to_owned(),
            node: NodeId::new("n1").expect("a good name"),
            partitions: Partitions::new(64).expect("a good number"),
            speaks,
            process: 7,
            takes_over_ms: 0,
        }
    }

    fn hello(min: u32, max: u32) -> Hello {
        let frame = identity(Speaks { min, max }).hello(DiskId(1), Bytes::new(), false, None);
        frame.hello.expect("a hello")
    }

    #[test]
    fn two_nodes_speak_the_highest_version_that_both_know_or_do_not_talk() {
        let ours = identity(Speaks { min: 3, max: 5 });
        for (min, max, common) in [(3, 3, 3), (3, 4, 4), (4, 9, 5), (5, 6, 5), (3, 5, 5)] {
            let found = ours.check_speech(&hello(min, max));
            assert_eq!(found.ok(), Some(common), "{min} to {max}");
        }
        for (min, max) in [(1, 2), (6, 9)] {
            let refused = ours.check_speech(&hello(min, max)).expect_err("too far");
            assert!(refused.message().contains("3 to 5"), "{refused}");
        }
    }

    #[test]
    fn node_older_than_the_previous_release_is_told_to_stop_all_nodes() {
        let ours = identity(Speaks::upto(u32::MAX));
        assert_eq!(ours.check_speech(&hello(3, 10)).ok(), Some(10));
        let refused = ours.check_speech(&hello(3, 9)).expect_err("too old");
        let advice = "stop all nodes, upgrade them all, and start them";
        assert!(refused.message().contains(advice), "{refused}");
    }

    #[test]
    fn a_node_is_only_what_its_certificate_names() {
        let n1 = NodeId::new("n1").expect("a good name");
        assert!(check_named(&n1, "n1").is_ok());
        for other in ["n2", "n1.", "N1", ""] {
            let refused = check_named(&n1, other).expect_err("another");
            assert_eq!(refused.code(), tonic::Code::PermissionDenied);
            assert!(refused.message().contains("its own certificate"));
        }
    }
}
