//! What a shard believes of one peer, and what reads and writes do about it (Dynamo 4.8.3).
//!
//! A peer's load and the health of its disk are kept apart from this, because they say nothing about whether it can be reached.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerState {
    /// It is connected, and owes no overdue answer.
    ///
    /// Reads and writes go to it. Before a write is forwarded to it, it must have answered lately, or else answer a ping.
    Answering,
    /// It has no connection, but nothing has been asked of it in vain. All peers start like this.
    ///
    /// A read that needs it waits a short while for the first contact. A write does not count on it, and is refused before anything is
    /// stored if too few other nodes are left.
    Connecting,
    /// It is connected, but an answer is overdue. A frozen process looks like this.
    ///
    /// Reads and writes still go to it. Scans and feeds go on without it, a write with a token asks the other decider first, and a
    /// write that needs it for its quorum is held back until it answers or is down.
    Late,
    /// It has no connection, and an answer is overdue. Reads treat it as `Late`, and writes as `Connecting`.
    Unreachable,
    /// It has been silent for so long that nothing waits for it.
    ///
    /// Reads and writes go to a fallback in its place, which keeps hints for it. It gets only probes, and its first answer ends this.
    Down,
}

impl PeerState {
    /// Whether it has failed to answer.
    pub fn is_doubted(self) -> bool {
        matches!(self, Self::Late | Self::Unreachable | Self::Down)
    }

    /// Whether a message that is sent now may get to it.
    pub fn can_receive(self) -> bool {
        matches!(self, Self::Answering | Self::Late)
    }
}
