//! The queries with which two nodes find the records of a partition that differ (Dynamo 4.7, 4.9).
//!
//! The initiator holds the state; the responder answers each query independently and keeps none.
//!
//! Invariant: every question and every answer has a bound of its own.

use super::hash_tree::{LeafSet, Leaves};
use super::key_ranges::KeySpan;
use crate::causality::object::Object;
use crate::names::Key;
use crate::replica::attestations::ProofId;
use crate::replica::record::MergeLogEntry;
use crate::ring::change::ChangeId;

/// A question about one partition and one number of copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TreeQuery {
    /// The root of the receiver's tree.
    Root,
    /// The leaves of the receiver's tree.
    Leaves,
    /// Whether the fingerprints of the receiver's records in this span have this sum.
    Sum { span: KeySpan, sum: u128 },
    /// The receiver's keys in these leaves, with their fingerprints: those after `after` and up to `upto`.
    Keys {
        leaves: LeafSet,
        after: Option<Key>,
        upto: Option<Key>,
    },
    /// The receiver's copies of these keys, or of the first few. A refusal is about the first key.
    Copy { keys: Vec<Key> },
    /// Merge these into the receiver's copies, or the first few, and answer once they are on disk: with `Done` for one, and
    /// `Granted` for more. A refusal is about the first key.
    Give { copies: Vec<(Key, RecordCopy)> },
    /// Answer once all the receiver's data is on disk.
    Sync,
    /// The trees differ but the records do not: the receiver should check its tree.
    Doubt,
    /// A step of a proof that keys can be removed (law 9).
    Attest {
        change: ChangeId,
        proof: ProofId,
        step: AttestStep,
    },
    /// All nodes have attested these keys: the receiver removes their collectable data.
    Reap { keys: Vec<(Key, u128)> },
}

/// A key's object, with as much of its merge log as fits in a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordCopy {
    pub object: Object,
    pub replaced: Vec<MergeLogEntry>,
}

impl RecordCopy {
    pub fn size_bytes(&self) -> usize {
        self.object.size_bytes() + retained_bytes(&self.replaced)
    }
}

/// What a proof asks of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttestStep {
    /// Only tell the time.
    Clock,
    /// The first round: begin to watch the partition.
    Open,
    /// The second round: say for how long it has been watched, once all data is on the disk.
    Close,
    /// Say of which of these keys it has had nothing since the first round, except the object with this fingerprint.
    Keys(Vec<(Key, u128)>),
}

/// A member's answer about a whole partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attestation {
    pub wall_ms: u64,
    /// None: it has no watch for the proof.
    pub watched_ms: Option<u64>,
    /// It owns or has held something of the partition, so it must be asked about each key.
    pub is_holder: bool,
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TreeAnswer {
    Root(u128),
    /// The tree is still being built, or hints are still arriving. The number grows with either.
    Building {
        records: u64,
    },
    Leaves(Box<Leaves>),
    /// Whether the sums are known to be equal.
    Sum {
        is_equal: bool,
    },
    /// The keys in the order of the storage. They are all up to `upto` of the question, or up to `covered`.
    Keys {
        keys: Vec<(Key, u128)>,
        covered: Option<Key>,
    },
    Copies(Vec<RecordCopy>),
    /// The data is stored. Says whether the copy changed.
    Done {
        is_changed: bool,
    },
    /// Which of the keys it attests, has removed or has changed, in the order of the question.
    Granted(Vec<bool>),
    Attested(Attestation),
    Refused(TreeRefusal),
}

/// Why a query was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TreeRefusal {
    #[error("the node cannot be reached")]
    Unreachable,
    #[error("its storage failed: {0}")]
    Storage(String),
    /// It is not an owner, as far as it knows.
    #[error("it keeps no copy of the partition")]
    NotKept,
}

impl TreeQuery {
    /// Bytes that the question takes in a queue, roughly.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Give { copies } => copies
                .iter()
                .map(|(key, copy)| key.bytes().len() + copy.size_bytes())
                .sum(),
            Self::Copy { keys } => keys.iter().map(|key| key.bytes().len()).sum(),
            Self::Keys { after, upto, .. }
            | Self::Sum {
                span: KeySpan { after, upto },
                ..
            } => {
                let keys = after.iter().chain(upto);
                keys.map(|key| key.bytes().len()).sum()
            }
            Self::Attest {
                step: AttestStep::Keys(keys),
                ..
            }
            | Self::Reap { keys } => keys.iter().map(|(key, _)| key.bytes().len() + 64).sum(),
            Self::Root | Self::Leaves | Self::Sync | Self::Doubt | Self::Attest { .. } => 0,
        }
    }
}

impl TreeAnswer {
    /// Bytes that the answer takes in a queue, roughly.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Leaves(leaves) => size_of_val(leaves.as_slice()),
            Self::Keys { keys, .. } => keys.iter().map(|(key, _)| key.bytes().len() + 64).sum(),
            Self::Copies(copies) => copies.iter().map(RecordCopy::size_bytes).sum(),
            Self::Granted(granted) => granted.len(),
            Self::Root(_)
            | Self::Attested(_)
            | Self::Sum { .. }
            | Self::Building { .. }
            | Self::Done { .. }
            | Self::Refused(_) => 0,
        }
    }
}

/// The size of merge log entries in bytes.
pub fn retained_bytes(replaced: &[MergeLogEntry]) -> usize {
    let inputs = replaced.iter().flat_map(|replaced| &replaced.inputs);
    inputs.map(|version| version.size_bytes()).sum()
}
