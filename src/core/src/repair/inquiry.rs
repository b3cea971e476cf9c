//! What two nodes ask each other to find out in which records of a partition they differ (Dynamo 4.7, 4.9).
//!
//! The one who asks keeps the thread; whoever is asked answers each question by itself and remembers nothing.
//!
//! Invariant: every question and every answer has a bound of its own.

use super::hash_tree::{LeafSet, Leaves};
use crate::causality::object::Object;
use crate::names::Key;
use crate::replica::record::MergeLogEntry;
use crate::ring::change::ChangeId;

/// A question about one partition and one number of copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TreeQuery {
    /// The root of your tree.
    Root,
    /// The leaves of your tree.
    Leaves,
    /// Your keys in these leaves, with their fingerprints: those behind `after` and up to `upto`.
    Keys {
        leaves: LeafSet,
        after: Option<Key>,
        upto: Option<Key>,
    },
    /// Your copy of this key.
    Copy { key: Key },
    /// Merge this into your copy, and answer once it is on your disk.
    Give {
        key: Key,
        object: Object,
        replaced: Vec<MergeLogEntry>,
    },
    /// Answer once all that you hold is on your disk.
    Sync,
    /// Our trees differ and our records do not: look whether yours is right.
    Doubt,
    /// Is all that you know of these keys the objects with these fingerprints, and has been for so long (law 9)? Where
    /// some time is asked for, answer once it is on your disk.
    Attest {
        change: ChangeId,
        standing_ms: u64,
        /// When the last of what is to be forgotten because it expired did so, by the clock that set its time; 0:
        /// nothing is. Whoever vouches agrees, by its own clock, that this is over.
        expired_at_ms: u64,
        keys: Vec<(Key, u128)>,
    },
    /// Everybody has vouched: let go of what can go from these keys.
    Reap { keys: Vec<(Key, u128)> },
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TreeAnswer {
    Root(u128),
    /// The tree is not there yet; so many records have been looked at.
    Building {
        records: u64,
    },
    Leaves(Box<Leaves>),
    /// The keys in the order of the storage. They are all up to `upto` of the question, or up to `covered`.
    Keys {
        keys: Vec<(Key, u128)>,
        covered: Option<Key>,
    },
    Copy {
        object: Object,
        replaced: Vec<MergeLogEntry>,
    },
    /// It is there. Says whether the copy changed.
    Done {
        is_changed: bool,
    },
    /// Which of the keys it attests, or has let go of, in the order of the question.
    Granted(Vec<bool>),
    Refused(TreeRefusal),
}

/// Why a question has no other answer.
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
            Self::Give {
                key,
                object,
                replaced,
            } => key.bytes().len() + object.size_bytes() + retained_bytes(replaced),
            Self::Copy { key } => key.bytes().len(),
            Self::Keys { after, upto, .. } => {
                let keys = after.iter().chain(upto);
                keys.map(|key| key.bytes().len()).sum()
            }
            Self::Attest { keys, .. } | Self::Reap { keys } => {
                keys.iter().map(|(key, _)| key.bytes().len() + 64).sum()
            }
            Self::Root | Self::Leaves | Self::Sync | Self::Doubt => 0,
        }
    }
}

impl TreeAnswer {
    /// Bytes that the answer takes in a queue, roughly.
    pub fn size_bytes(&self) -> usize {
        match self {
            Self::Leaves(leaves) => size_of_val(leaves.as_slice()),
            Self::Keys { keys, .. } => keys.iter().map(|(key, _)| key.bytes().len() + 64).sum(),
            Self::Copy { object, replaced } => object.size_bytes() + retained_bytes(replaced),
            Self::Granted(granted) => granted.len(),
            Self::Root(_) | Self::Building { .. } | Self::Done { .. } | Self::Refused(_) => 0,
        }
    }
}

/// What the inputs of merges weigh.
pub fn retained_bytes(replaced: &[MergeLogEntry]) -> usize {
    let inputs = replaced.iter().flat_map(|replaced| &replaced.inputs);
    inputs.map(|version| version.size_bytes()).sum()
}
