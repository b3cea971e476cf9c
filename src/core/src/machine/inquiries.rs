//! A shard that is asked by others in which records it differs from them, and that takes what they give.
//!
//! Dynamo 4.7, 4.9. Remembers nothing between two questions.
//!
//! Invariant: what is given is taken only by a node that keeps the partition, and acknowledged from the disk.

use super::effect::Effect;
use super::message::Message;
use super::router::Machine;
use crate::causality::object::Object;
use crate::limits::N_MAX;
use crate::names::{Key, NodeId, Ticket};
use crate::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::Storage;
use crate::replica::tombstone_gc::is_long_expired;
use crate::ring::partition::PartitionId;

impl<S: Storage> Machine<S> {
    /// Answers a peer's question about one partition and one number of copies.
    pub(super) fn on_repair(
        &mut self,
        to: NodeId,
        ticket: Ticket,
        (partition, n): (PartitionId, u8),
        ask: TreeQuery,
        effects: &mut Vec<Effect>,
    ) {
        self.note_changes();
        // What a vouch rests on must outlive a crash, or a lost tail of the disk could bring an older copy back.
        let waits = match ask {
            TreeQuery::Give { .. } | TreeQuery::Sync => true,
            TreeQuery::Vouch { standing_ms, .. } => standing_ms > 0,
            _ => false,
        };
        let is_known = partition.0 < self.view.placement.partitions().count();
        let answer = match is_known && (1..=N_MAX).contains(&n) {
            true => self.answer(partition, n, ask),
            false => TreeAnswer::Refused(TreeRefusal::NotKept),
        };
        let waits = waits && !matches!(answer, TreeAnswer::Refused(_));
        let answer = Box::new(answer);
        let message = Message::Repaired { ticket, answer };
        match waits {
            true => effects.push(Effect::SendOnceSynced { to, message }),
            false => self.send(to, message, effects),
        }
        self.background_turn(effects); // A tree may be wanted now.
    }

    fn answer(&mut self, partition: PartitionId, n: u8, ask: TreeQuery) -> TreeAnswer {
        let now = self.requests.now.monotonic;
        match ask {
            TreeQuery::Root | TreeQuery::Leaves => {
                self.want_tree(partition);
                let hash_trees = &self.background.hash_trees;
                match (hash_trees.tree(partition, n), ask) {
                    (None, _) => TreeAnswer::Building {
                        records: hash_trees.records(partition),
                    },
                    (Some(tree), TreeQuery::Root) => TreeAnswer::Root(tree.root()),
                    (Some(tree), _) => TreeAnswer::Leaves(Box::new(*tree.leaves())),
                }
            }
            TreeQuery::Keys {
                leaves,
                after,
                upto,
            } => {
                let slice = self
                    .replicas
                    .slice(partition, after.as_ref(), upto.as_ref());
                let slice = match slice {
                    Ok(slice) => slice,
                    Err(error) => return storage_failed(&error),
                };
                let last = slice.items.last().map(|(key, _)| key.clone());
                let covered = if slice.is_last { None } else { last };
                let keys = slice
                    .items
                    .into_iter()
                    .filter(|(key, _)| leaves.holds(key) && self.view.copies_of(key) == Some(n));
                TreeAnswer::Keys {
                    keys: keys.collect(),
                    covered,
                }
            }
            TreeQuery::Copy { key } if self.belongs(&key, partition) => {
                match self.whole_copy(partition, &key) {
                    Ok((object, replaced)) => TreeAnswer::Copy { object, replaced },
                    Err(error) => storage_failed(&error),
                }
            }
            TreeQuery::Give {
                key,
                object,
                replaced,
            } if self.belongs(&key, partition) => {
                self.accept(partition, n, &key, object, &replaced)
            }
            TreeQuery::Copy { .. } | TreeQuery::Give { .. } => {
                TreeAnswer::Refused(TreeRefusal::NotKept)
            }
            TreeQuery::Sync => TreeAnswer::Done { is_changed: false },
            TreeQuery::Vouch {
                change,
                standing_ms,
                expired_at_ms,
                keys,
            } if is_long_expired(expired_at_ms, self.requests.now.wall_ms) => {
                self.vouch(partition, change, standing_ms, &keys)
            }
            TreeQuery::Vouch { keys, .. } => TreeAnswer::Granted(vec![false; keys.len()]),
            TreeQuery::Reap { keys } => self.let_go(partition, &keys),
            TreeQuery::Doubt => {
                self.background.hash_trees.doubt(partition, now);
                TreeAnswer::Done { is_changed: false }
            }
        }
    }

    fn belongs(&self, key: &Key, partition: PartitionId) -> bool {
        self.view.placement.partition_of(key) == partition
    }

    fn accept(
        &mut self,
        partition: PartitionId,
        n: u8,
        key: &Key,
        object: Object,
        replaced: &[MergeLogEntry],
    ) -> TreeAnswer {
        let copies = self.view.copies_of(key).unwrap_or(n);
        if !self.view.placement.keeps(partition, copies, &self.me) {
            return TreeAnswer::Refused(TreeRefusal::NotKept);
        }
        match self.merge_copy(partition, key, object, replaced) {
            Ok(is_changed) => TreeAnswer::Done { is_changed },
            Err(refusal) => TreeAnswer::Refused(refusal),
        }
    }

    /// Merges a copy with all that came with it. Says whether the object changed.
    pub(super) fn merge_copy(
        &mut self,
        partition: PartitionId,
        key: &Key,
        object: Object,
        replaced: &[MergeLogEntry],
    ) -> Result<bool, TreeRefusal> {
        let written = self
            .replicas
            .write_compared(partition, key, object, replaced);
        written.map_err(|error| TreeRefusal::Storage(error.to_string()))
    }
}

fn storage_failed(error: &dyn std::fmt::Display) -> TreeAnswer {
    TreeAnswer::Refused(TreeRefusal::Storage(error.to_string()))
}
