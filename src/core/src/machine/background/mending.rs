//! Replaces damaged records with the copies of the other owners, one key at a time.
//!
//! The store says which records are suspect. What this misses is left to anti-entropy, whose trees omit damaged records.
//!
//! Invariant: a damaged record is dropped only if this node does not keep it, or all other owners are whole and lack the key. An
//! only copy stays, so that its key is never reported as absent (invariant 17).

use super::batches::ask_node;
use super::tree_queries::accept;
use crate::health::Ability;
use crate::limits::damage::{DAMAGE_FETCH_MS, DAMAGE_RETRY_MS};
use crate::machine::context::ShardContext;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::record::Presence;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;
use std::collections::BTreeSet;

/// The repair of a shard's damaged records.
#[derive(Debug, Default)]
pub struct Mending {
    fetch: Option<RecordFetch>,
    retry_at: Option<Millis>,
}

#[derive(Debug)]
struct RecordFetch {
    partition: PartitionId,
    n: Replicas,
    key: Key,
    awaited: BTreeSet<RequestId>,
    /// The other owners that have not confirmed that they lack the key.
    possible_holders: usize,
    until: Millis,
}

impl Mending {
    pub fn awaits(&self, id: RequestId) -> bool {
        self.fetch
            .as_ref()
            .is_some_and(|fetch| fetch.awaited.contains(&id))
    }

    /// Has the records that are still damaged tried again after a pause.
    pub fn retry_later(&mut self, cx: &ShardContext) {
        if cx.store.has_damage() && self.retry_at.is_none() {
            self.retry_at = Some(cx.now.monotonic.after(DAMAGE_RETRY_MS));
        }
    }

    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        if let Some(fetch) = &self.fetch {
            return Some(fetch.until);
        }
        if cx.store.damage().next_suspect().is_none() {
            return self.retry_at;
        }
        (!cx.store.disk().is_loading(&DiskWaiter::Mending)).then_some(cx.now.monotonic)
    }

    /// Reads the next suspect, and starts its repair if it is damaged.
    pub fn turn(&mut self, cx: &mut ShardContext) {
        let now = cx.now.monotonic;
        if self.fetch.take_if(|fetch| fetch.until <= now).is_some() {
            self.retry_later(cx);
        }
        if self.fetch.is_some() {
            return;
        }
        // A retry waits for the end of the queue, or the first keys could starve the others.
        let Some((partition, key)) = cx.store.damage().next_suspect() else {
            if self.retry_at.take_if(|at| *at <= now).is_some() {
                cx.store.damage().requeue();
            }
            return;
        };
        if !cx.is_loaded(&DiskWaiter::Mending, || probe_key(cx, partition, &key)) {
            return;
        }
        // The damage may be in the storage key, which then names any partition.
        let is_served =
            partition.0 < cx.view.placement().partitions().count() && cx.view.holds(partition);
        let is_read = is_served && cx.store.record(partition, &key).is_ok();
        cx.store.damage().dismiss_suspect(partition, &key);
        if is_read && cx.store.damage().contains(partition, &key) {
            self.start(cx, partition, key);
        }
    }

    /// Tries the reads of `on_answer`.
    pub fn probe(&self, cx: &ShardContext) {
        if let Some(fetch) = &self.fetch {
            probe_key(cx, fetch.partition, &fetch.key);
        }
    }

    /// Takes an answer that it `awaits`.
    pub fn on_answer(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        answer: TreeAnswer,
        holding: Holding,
    ) {
        let Some(mut fetch) = self.fetch.take() else {
            return;
        };
        fetch.awaited.remove(&id);
        if !fetch.merge(cx, answer, holding) {
            self.retry_later(cx);
        }
        if fetch.possible_holders == 0 && cx.view.placement().is_settled() {
            self.discard(cx, fetch.partition, &fetch.key);
        }
        self.fetch = (!fetch.awaited.is_empty()).then_some(fetch);
    }

    fn start(&mut self, cx: &mut ShardContext, partition: PartitionId, key: Key) {
        let placement = cx.view.placement();
        if cx.view.knows_buckets()
            && placement.is_switched(partition)
            && !cx.view.keeps(partition, key.bucket())
        {
            return self.discard(cx, partition, &key);
        }
        let Some(n) = cx.view.n_of(&key) else {
            return;
        };
        let mut owners = placement.primaries(partition, n);
        owners.retain(|owner| owner != cx.view.me());
        let possible_holders = owners.len();
        if possible_holders > 0 && cx.view.partition_of(&key) != partition {
            // The key itself is damaged. The rebuilt tree shows which one is missing.
            return self.discard(cx, partition, &key);
        }
        owners.retain(|owner| cx.can(owner, Ability::Read));
        if owners.len() < possible_holders {
            self.retry_later(cx);
        }
        let ask = |peer: NodeId| {
            let query = TreeQuery::Copy {
                keys: vec![key.clone()],
            };
            ask_node(cx, peer, partition, n, query)
        };
        let awaited: BTreeSet<RequestId> = owners.into_iter().map(ask).collect();
        if !awaited.is_empty() {
            self.fetch = Some(RecordFetch {
                partition,
                n,
                key,
                awaited,
                possible_holders,
                until: cx.now.monotonic.after(DAMAGE_FETCH_MS),
            });
        }
    }

    /// Drops a record unless a write has replaced it meanwhile.
    fn discard(&mut self, cx: &mut ShardContext, partition: PartitionId, key: &Key) {
        let is_damaged =
            cx.store.record(partition, key).is_ok() && cx.store.damage().contains(partition, key);
        if is_damaged && cx.store.forget(partition, key).is_err() {
            self.retry_later(cx);
        }
    }
}

impl RecordFetch {
    /// Merges an owner's copy. False if that owner is worth asking again.
    fn merge(&mut self, cx: &mut ShardContext, answer: TreeAnswer, holding: Holding) -> bool {
        let copy = match answer {
            TreeAnswer::Copies(mut copies) => copies.pop(),
            TreeAnswer::Refused(TreeRefusal::Storage(_)) => return true,
            _ => None,
        };
        match copy {
            Some(copy) if !copy.object.is_empty() => accept(
                cx,
                self.partition,
                self.n,
                &self.key,
                copy,
                Presence::Unknown,
            )
            .is_ok(),
            Some(_) if holding == Holding::Whole => {
                self.possible_holders -= 1;
                true
            }
            _ => false,
        }
    }
}

fn probe_key(cx: &ShardContext, partition: PartitionId, key: &Key) {
    cx.store.probe_record(partition, key);
    cx.store.probe_log(partition, key, true);
}
