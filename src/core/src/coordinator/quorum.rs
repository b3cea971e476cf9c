//! The quorum that a request needs, and its state (Dynamo 4.5, 4.6). `quorum_tracker` does the counting.

use crate::bucket::Properties;
use crate::names::Millis;

/// The state of a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumState {
    Pending,
    Reached,
    /// Too few answers can still come.
    Impossible,
}

/// What a read is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReadKind {
    /// A client's get, which needs no replica with the whole partition if it finds a value.
    #[default]
    Key,
    /// The same for a write. Other zones do not make up its numbers, because they would not acknowledge it either.
    ForWrite,
    /// A listing or a scan, which needs a replica with the whole partition.
    Range,
}

/// How many answers are needed, and how many of them from primaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Needed {
    pub answers: u8,
    pub primaries: u8,
    /// Only this many primaries, from the top of the preference list, count for `primaries`.
    pub among: u8,
}

/// A quorum among some of the primaries, which a read needs besides its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotGroup {
    /// One bit for each index in the preference list.
    pub slots: u32,
    pub answers: u8,
    pub primaries: u8,
}

impl Needed {
    /// A quorum for which every primary counts.
    pub fn new(answers: u8, primaries: u8) -> Self {
        Self {
            answers,
            primaries,
            among: u8::MAX,
        }
    }

    /// The quorum of a read that must overlap every acknowledged write, also while N, R or W of its bucket change: added replicas
    /// hold no earlier writes, so R of them prove nothing. With replicas per zone, [`SlotGroup`]s do this instead.
    pub fn widened(self, properties: &Properties, replicas: usize) -> Self {
        let open = properties
            .open_transition()
            .filter(|open| open.zoned.is_none());
        let answers = open.map_or(0, |open| open.answers(replicas));
        Self {
            answers: self.answers.max(answers),
            primaries: match self.primaries {
                0 => 0,
                primaries => primaries.max(answers),
            },
            ..self
        }
    }
}

/// The time that replicas have to answer before fallbacks are asked beside them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitRound {
    ends_at: Millis,
    length_ms: u64,
}

impl WaitRound {
    pub fn starting(now: Millis, length_ms: u64) -> Self {
        Self {
            ends_at: now.after(length_ms),
            length_ms,
        }
    }

    pub fn ends_at(self) -> Millis {
        self.ends_at
    }

    /// Starts the next round, which ends later than now.
    pub fn restart(&mut self, now: Millis) {
        self.ends_at = now.after(self.length_ms.max(1));
    }
}
