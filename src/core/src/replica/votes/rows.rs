//! Writes a voter's ceilings and accepted proposals to the store, and reads them at the start (`docs/formats.md`).

use super::proposal::{BallotNumber, ProposalFate, ProposedWrite};
use super::{AcceptedWrite, VoterState};
use crate::causality::object::Object;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::SLICE_ITEMS_MAX;
use crate::names::{Key, Millis, RequestId};
use crate::replica::layout::{ReplicaRole, behind, ceiling_key, vote_at, vote_key, votes_range};
use crate::replica::storage::{Batch, Storage, StorageError};
use crate::replica::store::{ReplicaStore, WriteError};
use crate::replica::walk::walk;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;

const FORMAT: u8 = 1;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn votes(&self) -> &VoterState {
        &self.votes
    }

    /// Call it before the first write. It tries only once, because a failing disk would block the shard.
    pub fn load_votes(&mut self, partitions: impl Iterator<Item = PartitionId>, now: Millis) {
        if self.votes.loaded.is_none() {
            let partitions = BTreeSet::from_iter(partitions);
            self.votes.first_partition = partitions.first().copied();
            self.votes.loaded = Some(self.read_votes(&partitions, now));
        }
    }

    /// Promises a ballot that is not below the key's present one. Returns whether that took a write, which the answer must wait for.
    pub fn promise(&mut self, key: &Key, ballot: BallotNumber) -> Result<bool, StorageError> {
        let raised = self.votes.promises.ceiling_for(ballot);
        if let Some(ceiling) = raised {
            let partition = self.votes.first_partition.unwrap_or(PartitionId(0));
            let mut batch = Batch::default();
            batch.put(ceiling_key(partition), encode_row(ceiling, None));
            self.apply_guarded(batch)?;
            self.votes.promises.raise(ceiling);
        }
        self.votes.promises.promise(key, ballot);
        Ok(raised.is_some())
    }

    /// Stores a proposal whose ballot has been promised.
    pub fn accept(
        &mut self,
        request: RequestId,
        key: &Key,
        accepted: AcceptedWrite,
    ) -> Result<(), StorageError> {
        self.guard()
            .check_open(&ReplicaRole::Home, accepted.partition, key)?;
        let written = &accepted.proposal.written;
        let earlier = self.votes.accepted.get(key);
        // One ballot can serve several writes in a row, and the request for an earlier one may come late.
        let is_overtaken = earlier.is_some_and(|it| {
            it.ballot == accepted.ballot
                && accepted.proposal.fate_in(&it.proposal.written.object) == ProposalFate::Stored
        });
        if !is_overtaken {
            let is_same = earlier.is_some_and(|it| it.proposal.written.dot == written.dot);
            let decided = if is_same {
                Object::default()
            } else {
                written.object.clone()
            };
            self.keep_receipts(key, &decided)?;
            let mut batch = Batch::default();
            let row = encode_row(accepted.ballot, Some(&accepted.proposal));
            batch.put(vote_key(accepted.partition, key), row);
            self.apply_guarded(batch)?;
            self.votes.on_removed(key, &decided);
            self.votes.insert(key.clone(), accepted);
        }
        self.votes.promises.on_accepted(request);
        Ok(())
    }

    /// Removes a key's proposal although no write of its record does. `decided` is the record, if that shows its fate.
    pub fn drop_proposal(&mut self, key: &Key, decided: &Object) -> Result<(), StorageError> {
        self.keep_receipts(key, decided)?;
        if let Some(accepted) = self.votes.accepted.get(key) {
            let mut batch = Batch::default();
            batch.delete(vote_key(accepted.partition, key));
            self.apply_guarded(batch)?;
            self.votes.on_removed(key, decided);
        }
        Ok(())
    }

    /// Stores the receipts of a key's proposal if `decided` has that write. Call it before the proposal's row goes, so that a voter
    /// always has one of the two.
    pub(in crate::replica) fn keep_receipts(
        &mut self,
        key: &Key,
        decided: &Object,
    ) -> Result<(), StorageError> {
        let accepted = self.votes.accepted.get(key);
        let stored = accepted.filter(|it| it.proposal.fate_in(decided) == ProposalFate::Stored);
        let Some(AcceptedWrite {
            partition,
            proposal,
            ..
        }) = stored.cloned()
        else {
            return Ok(());
        };
        for (key, record) in proposal.receipt_records(key) {
            match self.write(&ReplicaRole::Home, partition, &key, record, &[]) {
                Err(WriteError::Storage(error)) => return Err(error),
                // A record that is too large for another receipt has some with this id already.
                Ok(_) | Err(WriteError::Unreadable { .. }) => {}
            }
        }
        Ok(())
    }

    /// The accepted proposals that have turned out to be stored since the last call.
    pub fn take_stored_proposals(&mut self) -> Vec<Arc<ProposedWrite>> {
        std::mem::take(&mut self.votes.stored)
    }

    /// Takes no new proposals in these partitions.
    pub fn close_votes(&mut self, partitions: BTreeSet<PartitionId>) {
        self.votes.closing = partitions;
    }

    fn read_votes(&mut self, own: &BTreeSet<PartitionId>, now: Millis) -> Result<(), StorageError> {
        let mut range = votes_range();
        loop {
            let mut rows = Vec::new();
            let is_last = walk(
                &self.storage,
                range.clone(),
                SLICE_ITEMS_MAX,
                |place, row| rows.push((place, row)),
            )?;
            for (place, row) in rows {
                range.start = behind(&place);
                let (ballot, proposal) = decode_row(row)
                    .map_err(|error| StorageError::Corrupt(format!("a vote {error}")))?;
                match vote_at(&place).zip(proposal) {
                    None => self.votes.promises.inherit(ballot),
                    Some(((partition, key), proposal)) if own.contains(&partition) => {
                        let accepted = AcceptedWrite {
                            partition,
                            ballot,
                            proposal: Arc::new(proposal),
                            since: now,
                        };
                        self.votes.insert(key, accepted);
                    }
                    Some(_) => {}
                }
            }
            if is_last {
                return Ok(());
            }
        }
    }
}

/// A row without a proposal is a ceiling.
fn encode_row(ballot: BallotNumber, proposal: Option<&ProposedWrite>) -> Bytes {
    let mut writer = Writer::with_capacity(64 + proposal.map_or(0, ProposedWrite::size_bytes));
    writer.byte(FORMAT);
    ballot.encode(&mut writer);
    writer.optional(proposal, ProposedWrite::encode);
    writer.finish()
}

fn decode_row(row: Bytes) -> Result<(BallotNumber, Option<ProposedWrite>), DecodeError> {
    let mut reader = Reader::new(row);
    reader.format(FORMAT)?;
    let ballot = BallotNumber::decode(&mut reader)?;
    let proposal = reader.optional(ProposedWrite::decode)?;
    reader.finish()?;
    Ok((ballot, proposal))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{ActorSource, Incarnation};
    use crate::causality::ordinals::VoteOrder;
    use crate::causality::trail::RequestTag;
    use crate::causality::version::Version;
    use crate::replica::pending_write::Coordinated;

    #[test]
    fn stored_rows_keep_their_bytes() {
        const CEILING: &[u8] = b"\x01\x02\x03\0\0\0\0\0\0\0\x04\0";
        const ACCEPTED: &[u8] = b"\x01\x02\x03\0\0\0\0\0\0\0\x04\x01\x03\0\0\0\0\0\0\0\x06\x01\x01\x01\x01\0\0\0\0\0\0\0\x06\x01\x01\x01\x10\x05\0\0\x01v\x01\0\0\0\0\0\0\0\0\x03\x01\0\0\0\x01\0\0\0\0\0\0\0\x07\x08\x01\0\x01\x09";
        let ballot = BallotNumber {
            era: 2,
            round: 3,
            proposer: 4,
        };
        let mut object = Object::default();
        let mut version = Version::value("v", 5);
        version.note_ordinals(&object.next_ordinals(Some(VoteOrder::GLOBAL)));
        let dot = object.event(ActorSource::new(Incarnation(6)).fresh(), version);
        let proposal = ProposedWrite {
            order: VoteOrder::GLOBAL,
            written: Coordinated {
                dot,
                object,
                replaced: Vec::new(),
            },
            requests: vec![RequestTag { id: 7, content: 8 }],
            claims: Bytes::from_static(b"\0"),
            keeps_ids_ms: Some(9),
        };
        for (row, proposal) in [(CEILING, None), (ACCEPTED, Some(proposal))] {
            assert_eq!(encode_row(ballot, proposal.as_ref()), row);
            assert_eq!(decode_row(row.into()), Ok((ballot, proposal)));
        }
    }
}
