//! The slot of one primary: it, and whoever was asked in its place (Dynamo 4.6).
//!
//! Invariant: the nodes of a slot are distinct.

use crate::names::NodeId;

/// Somebody to be asked, and for whom it stands in.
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
    /// It has given the partition away under the change that the question named: its heirs hold all that it had.
    GaveAway,
    /// It keeps no copy as far as it knows, and cannot say who does.
    Outsider,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Silent,
    Answered,
    /// It keeps the key no more. What it left behind was taken in, and may be older than what its heirs hold.
    Former,
    /// It stands in and knows nothing of the key.
    Empty,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Asked {
    pub(super) node: NodeId,
    pub(super) state: State,
    /// Asked before the present wait round began.
    pub(super) is_waited_for: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReplicaSlot {
    pub(super) home: NodeId,
    pub(super) asked: Vec<Asked>,
    /// Who will hold what the home holds, while the owners change.
    pub(super) heirs: Vec<NodeId>,
    /// Somebody in it has said that it keeps the key no more.
    pub(super) is_given_away: bool,
    /// The heirs hold all that the home had: it has said so itself.
    pub(super) is_inherited: bool,
    /// This process has not met the home yet, so that its silence says nothing.
    pub(super) is_awaited: bool,
}

impl ReplicaSlot {
    pub(super) fn has(&self, state: State) -> bool {
        self.asked.iter().any(|asked| asked.state == state)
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
    }
}

pub(super) fn replica_request(home: &NodeId, node: &NodeId) -> ReplicaRequest {
    ReplicaRequest {
        to: node.clone(),
        hint_for: (home != node).then(|| home.clone()),
    }
}
