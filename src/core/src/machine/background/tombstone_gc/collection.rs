//! Executes the steps of one `repair::proof`: reads its batches from the index, and asks the members.
//!
//! Invariant: one batch is in memory at a time, bounded in keys and, except for its last record, in bytes.

use super::census::{collects, releaser};
use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::limits::{REAP_BATCH_MAX, SLICE_BYTES};
use crate::machine::context::ShardContext;
use crate::machine::context::peer_state::PeerState;
use crate::machine::message::Message;
use crate::names::{Key, NodeId};
use crate::repair::inquiry::{AttestStep, TreeQuery};
use crate::repair::proof::{ProofStep, RemovalProof};
use crate::repair::tombstone_gc::Reaping;
use crate::replica::attestations::ProofId;
use crate::replica::candidates::{Removable, RemovalCandidate};
use crate::replica::layout::ReplicaRole;
use crate::replica::storage::StorageError;
use crate::replica::store::CoordinateError;
use crate::ring::partition::PartitionId;
use crate::ring::replicas::Replicas;
use bytes::Bytes;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// These queries are about a whole partition, whatever the N of its buckets.
const ANY_N: Replicas = Replicas::spread(1);

/// The work on one partition.
#[derive(Debug)]
pub struct Collection {
    pub proof: RemovalProof,
    /// The keys that the last census found for it, less those that it has dealt with.
    pub pending: usize,
    /// The partition was due again meanwhile.
    pub is_repeated: bool,
    /// It frees values beside a sick member, and a proof for so many keys follows: that member may still answer one.
    pub then_proves: Option<usize>,
    id: ProofId,
    partition: PartitionId,
    /// Where the next batch begins; none at the end.
    from: Option<Bytes>,
}

/// Asks the shard that has a partition at another node for the time. All that matters is that it says so if it is sick.
pub fn sound_out(cx: &mut ShardContext, partition: PartitionId, node: NodeId) {
    let ask = Box::new(TreeQuery::Attest {
        change: cx.view.placement().change(),
        proof: ProofId(0),
        step: AttestStep::Clock,
    });
    let request_id = cx.in_flight.next_id();
    cx.outbox.send(
        node,
        Message::Repair {
            request_id,
            partition,
            n: ANY_N,
            ask,
        },
    );
}

impl Collection {
    pub fn new(
        cx: &mut ShardContext,
        partition: PartitionId,
        first: ProofStep,
        pending: usize,
    ) -> Self {
        let id = cx.in_flight.next_id();
        let start = if first == ProofStep::Clocks {
            Removable::Expiring(0)
        } else {
            Removable::Deleted(0)
        };
        Self {
            proof: RemovalProof::new(
                first,
                cx.view.placement().nodes().len(),
                cx.view.settings().tombstone_horizon_ms.max(1),
            ),
            pending,
            is_repeated: false,
            then_proves: None,
            id: ProofId(xxh3_64_with_seed(&id.count.to_be_bytes(), id.life)),
            partition,
            from: Some(start.start(partition)),
        }
    }

    /// Whether the next step reads a batch.
    pub fn needs_permit(&self) -> bool {
        self.from.is_some() && matches!(self.proof.step, ProofStep::Attest | ProofStep::Release)
    }

    pub fn step(&mut self, cx: &mut ShardContext, status: &mut Reaping) {
        let members = || cx.view.placement().nodes().to_vec();
        match self.proof.step.clone() {
            ProofStep::Open => self.ask(members(), AttestStep::Open, cx),
            ProofStep::Close => self.ask(members(), AttestStep::Close, cx),
            ProofStep::Clocks => {
                let reachable = members()
                    .into_iter()
                    .filter(|node| cx.peers.state(node) != PeerState::Down)
                    .collect();
                self.ask(reachable, AttestStep::Clock, cx);
            }
            ProofStep::Remove(keys) => {
                status.granted += keys.len() as u64;
                self.send(self.proof.holders.clone(), TreeQuery::Reap { keys }, cx);
            }
            ProofStep::Attest | ProofStep::Release if self.from.is_none() => {
                self.proof.step = ProofStep::Done
            }
            ProofStep::Attest => self
                .attest(cx)
                .unwrap_or_else(|_| self.proof.step = ProofStep::Failed),
            ProofStep::Release => self
                .release(cx)
                .unwrap_or_else(|_| self.proof.step = ProofStep::Failed),
            ProofStep::Rest(_) | ProofStep::Failed | ProofStep::Done => {}
        }
    }

    fn attest(&mut self, cx: &mut ShardContext) -> Result<(), StorageError> {
        let batch = self.next_batch(cx)?;
        let mut keys: Vec<(Key, u128)> = Vec::new();
        for (candidate, object) in &batch {
            if cx.store.is_due(candidate, cx.now) {
                keys.push((
                    candidate.key.clone(),
                    cx.store.name_removal(candidate, self.id, object),
                ));
            } else {
                cx.store.note_last_merge(candidate)?;
            }
        }
        self.pending = self.pending.saturating_sub(batch.len());
        if !keys.is_empty() {
            self.ask(self.proof.holders.clone(), AttestStep::Keys(keys), cx);
        }
        Ok(())
    }

    /// A tombstone covers only what this node has, all of which has expired. Absent owners get it from anti-entropy.
    fn release(&mut self, cx: &mut ShardContext) -> Result<(), CoordinateError> {
        let mut told = BTreeSet::new();
        for (
            RemovalCandidate {
                partition,
                key,
                removable,
            },
            object,
        ) in self.next_batch(cx)?
        {
            let tombstone = Version::released(removable.dead_since_ms().unwrap_or_default());
            let object = cx
                .store
                .coordinate(
                    &ReplicaRole::Home,
                    partition,
                    &key,
                    &object.context(),
                    tombstone,
                    None,
                )?
                .object;
            cx.store.release_hints(partition, &key, &object);
            cx.activity.expired_keys_released += 1;
            let owners = cx
                .view
                .preference_list(partition, cx.view.n_of(&key).unwrap_or_default());
            let message = Message::Write {
                request_id: cx.in_flight.next_id(),
                key,
                object,
                replaced: Vec::new(),
                ack: Ack::Buffered,
                hint_for: None,
                placement_version: cx.view.placement().precedence(),
                is_new: false,
                passes_on: false,
                is_from_hint: false,
                offer: None,
            };
            for node in owners
                .primaries
                .iter()
                .filter(|node| *node != cx.view.me() && cx.peers.state(node) != PeerState::Down)
            {
                cx.outbox.send(node.clone(), message.clone());
                told.insert(node.clone());
            }
        }
        // The question follows the writes on each link, so its answer paces them.
        if !told.is_empty() {
            self.ask(told.into_iter().collect(), AttestStep::Clock, cx);
        }
        Ok(())
    }

    /// Tries the reads of a step that needs a permit. Objects may be smaller than their records, so it goes a little further.
    pub fn probe(&self, cx: &ShardContext) -> Option<()> {
        let page = cx.store.candidates(
            self.partition,
            self.from.clone()?,
            self.proof.expired_by_ms,
            REAP_BATCH_MAX,
        );
        let mut bytes = 0;
        for (candidate, stamp) in page.ok()?.entries {
            if bytes < 2 * SLICE_BYTES && self.is_wanted(cx, &candidate, &stamp) {
                let record =
                    cx.store
                        .probe_key(&ReplicaRole::Home, self.partition, &candidate.key, false);
                bytes += record.map_or(0, |record| record.len());
            }
        }
        Some(())
    }

    fn is_wanted(&self, cx: &ShardContext, candidate: &RemovalCandidate, stamp: &[u8]) -> bool {
        if self.proof.step == ProofStep::Release {
            releaser(cx, candidate).as_ref() == Some(cx.view.me())
        } else {
            collects(cx, candidate, stamp)
                && (candidate.removable == Removable::IdleActors
                    || cx.store.covers(candidate.partition, self.id, stamp))
        }
    }

    fn next_batch(
        &mut self,
        cx: &mut ShardContext,
    ) -> Result<Vec<(RemovalCandidate, Object)>, StorageError> {
        let mut batch = Vec::new();
        let Some(from) = self.from.take() else {
            return Ok(batch);
        };
        let page = cx.store.candidates(
            self.partition,
            from,
            self.proof.expired_by_ms,
            REAP_BATCH_MAX,
        )?;
        self.from = page.next;
        let mut bytes = 0;
        for (candidate, stamp) in page.entries {
            if bytes >= SLICE_BYTES {
                self.from = Some(candidate.place());
                break;
            }
            if self.is_wanted(cx, &candidate, &stamp)
                && let Some(object) = cx.store.verify(&candidate)?
            {
                bytes += object.size_bytes().max(object.encode().len());
                batch.push((candidate, object));
            }
        }
        Ok(batch)
    }

    fn ask(&mut self, nodes: Vec<NodeId>, step: AttestStep, cx: &mut ShardContext) {
        let query = TreeQuery::Attest {
            change: cx.view.placement().change(),
            proof: self.id,
            step,
        };
        self.send(nodes, query, cx);
    }

    fn send(&mut self, nodes: Vec<NodeId>, query: TreeQuery, cx: &mut ShardContext) {
        let request_id = cx.in_flight.next_id();
        let keys = match &query {
            TreeQuery::Attest {
                step: AttestStep::Keys(keys),
                ..
            }
            | TreeQuery::Reap { keys } => &keys[..],
            _ => &[],
        };
        self.proof
            .on_asked(cx.now.monotonic, request_id, &nodes, keys);
        let message = Message::Repair {
            request_id,
            partition: self.partition,
            n: ANY_N,
            ask: Box::new(query),
        };
        for node in nodes {
            cx.activity.proof_requests += u64::from(node != *cx.view.me());
            cx.outbox.send(node, message.clone());
        }
    }
}
