//! What a request needs of its replicas, and where it stands (Dynamo 4.5, 4.6). `quorum_tracker` does the counting.

use crate::bucket::Properties;

/// Where a quorum stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumState {
    Pending,
    Reached,
    /// Too few answers can still come.
    Impossible,
}

/// How many answers are needed, and how many of them from primaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Needed {
    pub answers: u8,
    pub primaries: u8,
}

impl Needed {
    /// Of a read that is to meet every acknowledged write, also while N, R or W of its bucket change: added replicas hold
    /// nothing of before, so R of them prove nothing.
    pub fn widened(self, properties: &Properties, replicas: usize) -> Self {
        let open = properties.open_transition();
        let answers = open.map_or(0, |open| open.answers(replicas));
        Self {
            answers: self.answers.max(answers),
            primaries: match self.primaries {
                0 => 0,
                primaries => primaries.max(answers),
            },
        }
    }
}
