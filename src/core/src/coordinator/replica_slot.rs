//! The slot of one primary: the primary and its fallbacks (Dynamo 4.6).
//!
//! Invariant: the nodes of a slot are distinct.

use crate::names::NodeId;

/// A node to send a request to and, for a fallback, the primary that it replaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaRequest {
    pub to: NodeId,
    pub hint_for: Option<NodeId>,
}

/// In which capacity a node answers a read or a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Standing {
    /// The one in which it was asked.
    #[default]
    Asked,
    /// The same, but its disk may lack the partition: its values count, and its silence about a key does not.
    Unfilled,
    /// The same, but it has lately been unable to take writes, which may be hints on other nodes.
    Behind,
    /// The node has handed off the partition under the change that the request named: its heirs hold all its data.
    GaveAway,
    /// It keeps no copy as far as it knows, and cannot say which node does.
    Outsider,
}

impl Standing {
    pub fn is_as_asked(self) -> bool {
        matches!(self, Self::Asked | Self::Unfilled | Self::Behind)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Silent,
    Answered,
    /// The node no longer owns the key. Its remaining data was merged, and may be older than that of its heirs.
    Former,
    /// Its data was merged, and may be older than that of the fallbacks after it.
    Behind,
    /// The node is a fallback or unfilled, and has no data for the key.
    Empty,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Asked {
    pub(super) node: NodeId,
    pub(super) state: State,
    /// Asked before the present wait round began.
    pub(super) is_waited_for: bool,
    pub(super) is_unfilled: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReplicaSlot {
    pub(super) home: NodeId,
    pub(super) asked: Vec<Asked>,
    /// The nodes that take over the home's data while the owners change.
    pub(super) heirs: Vec<NodeId>,
    /// A node in this slot has reported that it no longer owns the key.
    pub(super) is_given_away: bool,
    /// The heirs hold all that the home had: it has said so itself.
    pub(super) is_inherited: bool,
    /// This process has had no contact with the home yet, so its silence proves nothing.
    pub(super) is_awaited: bool,
}

impl ReplicaSlot {
    pub(super) fn new(home: NodeId, first: Asked, heirs: Vec<NodeId>) -> Self {
        Self {
            home,
            asked: vec![first],
            heirs,
            is_given_away: false,
            is_inherited: false,
            is_awaited: false,
        }
    }

    pub(super) fn has(&self, state: State) -> bool {
        self.asked.iter().any(|asked| asked.state == state)
    }

    pub(super) fn has_distinct_nodes(&self) -> bool {
        let mut numbered = self.asked.iter().enumerate();
        numbered.all(|(index, one)| {
            self.asked[..index]
                .iter()
                .all(|other| other.node != one.node)
        })
    }

    pub(super) fn home_is(&self, state: State) -> bool {
        let mut home = self.asked.iter().filter(|asked| asked.node == self.home);
        home.any(|asked| asked.state == state)
    }
}

pub(super) fn asked(node: NodeId, is_waited_for: bool) -> Asked {
    Asked {
        node,
        state: State::Silent,
        is_waited_for,
        is_unfilled: false,
    }
}

pub(super) fn replica_request(home: &NodeId, node: &NodeId) -> ReplicaRequest {
    ReplicaRequest {
        to: node.clone(),
        hint_for: (home != node).then(|| home.clone()),
    }
}
