//! Checks a get, a listing or a scan against its bucket, and chooses the nodes that it asks (Dynamo 4.5, 4.6).
//!
//! Invariant: all kinds of read count the same replicas.

use crate::bucket::zones::QuorumScope;
use crate::bucket::{Properties, PropertiesError};
use crate::coordinator::quorum::ReadKind;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::ReadOptions;
use crate::health::Ability;
use crate::machine::context::ShardContext;
use crate::machine::context::peer_state::PeerState;
use crate::ring::partition::PartitionId;

/// A read that its bucket allows.
pub struct ReadPlan<'a> {
    properties: &'a Properties,
    scope: QuorumScope,
    r: Option<u8>,
    pr: Option<u8>,
}

impl<'a> ReadPlan<'a> {
    /// The options take the place of the bucket's settings.
    pub fn new(properties: &'a Properties, options: ReadOptions) -> Result<Self, PropertiesError> {
        let ReadOptions { r, pr, quorum, .. } = options;
        let scope = quorum.unwrap_or(properties.zoning.quorum);
        properties.check_request(scope, ("r", r), ("pr", pr))?;
        Ok(Self {
            properties,
            scope,
            r,
            pr,
        })
    }

    pub fn tracker(
        &self,
        cx: &ShardContext,
        partition: PartitionId,
        kind: ReadKind,
    ) -> QuorumTracker {
        let scope = cx.view.scope(partition, self.properties, self.scope);
        let needed = scope.read_quorum(self.properties, self.r, self.pr);
        let distant = scope
            .remote
            .iter()
            .flatten()
            .filter(|node| cx.peers.state(node) != PeerState::Down)
            .cloned()
            .collect();
        cx.peers
            .read_tracker(&scope.list, self.properties, needed)
            .with_groups(scope.read_groups(self.properties, needed))
            .for_read(kind, self.properties.w, scope.added.clone(), distant)
            .beside_slow(cx.nodes_that(|health| !health.can(Ability::Read)))
    }

    /// Whether any R primaries will do, and each can be expected to answer at once.
    pub fn may_hedge(&self, cx: &ShardContext, partition: PartitionId) -> bool {
        let scope = cx.view.scope(partition, self.properties, self.scope);
        self.properties
            .open_transition()
            .is_none_or(|open| open.zoned.is_none())
            && cx.peers.is_calm(&scope.list, cx.now.monotonic)
            && scope
                .list
                .primaries
                .iter()
                .all(|node| cx.can(node, Ability::Store))
    }
}
