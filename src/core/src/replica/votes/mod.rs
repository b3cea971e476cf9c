//! What a shard keeps as a voter: its promises, and the proposals that it has accepted (`docs/design-votes.md`).
//!
//! Proposals are few and short-lived, so all are in memory, and their rows are read only at the start. No get sees them.
//!
//! Invariant: a proposal leaves the disk only together with a record that shows its fate, or for a proposal that outranks it.

pub mod promises;
pub mod proposal;
mod rows;

use super::storage::StorageError;
use crate::causality::object::Object;
use crate::limits::votes::{PROPOSAL_BYTES_MAX, PROPOSALS_MAX};
use crate::names::{Key, Millis};
use crate::ring::partition::PartitionId;
use promises::Promises;
use proposal::{BallotNumber, ProposalFate, ProposedWrite};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct VoterState {
    /// None until the rows have been read. After an error, this process has no vote.
    loaded: Option<Result<(), StorageError>>,
    /// Under which this shard stores its ceiling. Another number of shards would choose others, so a start reads them all.
    first_partition: Option<PartitionId>,
    promises: Promises,
    accepted: BTreeMap<Key, AcceptedWrite>,
    accepted_bytes: usize,
    /// Accepted proposals that have turned out to be stored, until the machine has taken them.
    stored: Vec<Arc<ProposedWrite>>,
    /// Partitions that are about to be handed over, and take no new proposals.
    closing: BTreeSet<PartitionId>,
}

#[derive(Debug, Clone)]
pub struct AcceptedWrite {
    pub partition: PartitionId,
    pub ballot: BallotNumber,
    pub proposal: Arc<ProposedWrite>,
    pub since: Millis,
}

impl VoterState {
    pub fn check_loaded(&self) -> Result<(), StorageError> {
        self.loaded.clone().unwrap_or(Err(StorageError::NotLoaded))
    }

    pub fn promises(&self) -> &Promises {
        &self.promises
    }

    pub fn accepted(&self) -> &BTreeMap<Key, AcceptedWrite> {
        &self.accepted
    }

    pub fn has_room_for(&self, key: &Key) -> bool {
        (self.accepted.len() < PROPOSALS_MAX && self.accepted_bytes < PROPOSAL_BYTES_MAX)
            || self.accepted.contains_key(key)
    }

    pub fn is_closing(&self, partition: PartitionId) -> bool {
        self.closing.contains(&partition)
    }

    /// Whether this record of a key decides the proposal that waits for it.
    pub(super) fn is_decided_by(&self, key: &Key, object: &Object) -> bool {
        let accepted = self.accepted.get(key);
        accepted.is_some_and(|it| it.proposal.fate_in(object) != ProposalFate::Open)
    }

    /// The row of a key's proposal is gone. `decided` holds nothing but decided writes.
    pub(super) fn on_removed(&mut self, key: &Key, decided: &Object) {
        if let Some(AcceptedWrite { proposal, .. }) = self.accepted.remove(key) {
            self.accepted_bytes -= proposal.size_bytes();
            if proposal.fate_in(decided) == ProposalFate::Stored {
                self.stored.push(proposal);
            }
        }
    }

    fn insert(&mut self, key: Key, accepted: AcceptedWrite) {
        self.accepted_bytes += accepted.proposal.size_bytes();
        self.accepted.insert(key, accepted);
    }
}
