//! Counts the dead keys of a partition from the index, and says which of them this node has to collect.
//!
//! Invariant: it reads records only until it has found the oldest true entry of each class, so outdated entries go at every node.

use crate::limits::{CENSUS_KEYS_MAX, SLICE_ITEMS_MAX};
use crate::machine::context::ShardContext;
use crate::names::NodeId;
use crate::repair::tombstone_gc::DeadKeyTally;
use crate::replica::candidates::{CandidatePage, Removable, RemovalCandidate};
use crate::replica::storage::StorageError;
use crate::replica::tombstone_gc::expired_by;
use crate::ring::partition::PartitionId;
use crate::ring::placement::PreferenceList;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

#[derive(Debug)]
pub struct DeadKeyCensus {
    pub partition: PartitionId,
    pub backlog: DeadKeyTally,
    /// The candidates that this node collects.
    pub own: usize,
    /// The nodes that should free its overdue values.
    pub overdue_at: BTreeSet<NodeId>,
    /// It has not counted everything, so there may be work for this node beyond it.
    pub is_cut_short: bool,
    from: Bytes,
    expired_by_ms: u64,
    verified: Option<Discriminant<Removable>>,
}

impl DeadKeyCensus {
    pub fn new(partition: PartitionId, wall_ms: u64) -> Self {
        Self {
            partition,
            backlog: DeadKeyTally::default(),
            own: 0,
            overdue_at: BTreeSet::new(),
            is_cut_short: false,
            from: Removable::Deleted(0).start(partition),
            expired_by_ms: expired_by(wall_ms),
            verified: None,
        }
    }

    /// Tries the reads of `advance`. Outdated entries come in runs, so after the first it reads the records of all.
    pub fn probe(&self, cx: &ShardContext) {
        let (mut verified, mut has_outdated) = (self.verified, false);
        for (candidate, _) in self.page(cx).unwrap_or_default().entries {
            let class = discriminant(&candidate.removable);
            if verified.replace(class) != Some(class) || has_outdated {
                has_outdated |= cx.store.probe_candidate(&candidate) == Some(false);
            }
        }
    }

    fn page(&self, cx: &ShardContext) -> Result<CandidatePage, StorageError> {
        cx.store.candidates(
            self.partition,
            self.from.clone(),
            self.expired_by_ms,
            SLICE_ITEMS_MAX,
        )
    }

    /// Counts one slice. Returns whether there is more.
    pub fn advance(&mut self, cx: &mut ShardContext) -> Result<bool, StorageError> {
        let page = self.page(cx)?;
        for (candidate, stamp) in &page.entries {
            let class = Some(discriminant(&candidate.removable));
            if self.verified != class && cx.store.verify(candidate)?.is_none() {
                continue;
            }
            self.verified = class;
            let oldest_ms = candidate.removable.dead_since_ms();
            self.backlog = self.backlog.plus(DeadKeyTally {
                keys: u64::from(oldest_ms.is_some()),
                oldest_ms,
            });
            self.own += usize::from(collects(cx, candidate, stamp));
            self.overdue_at.extend(releaser(cx, candidate));
        }
        let Some(next) = page.next else {
            return Ok(false);
        };
        self.from = next;
        self.is_cut_short = self.backlog.keys >= CENSUS_KEYS_MAX;
        Ok(!self.is_cut_short)
    }
}

/// Whether this node is the first owner of a key that is not known to wait for its merge log.
pub fn collects(cx: &ShardContext, candidate: &RemovalCandidate, stamp: &[u8]) -> bool {
    owners(cx, candidate).is_some_and(|list| list.primaries.first() == Some(cx.view.me()))
        && !cx.store.is_retained(&candidate.key, stamp, cx.now.wall_ms)
}

/// The first fit owner of a plain value that a proof should have removed by now. An absent owner may have renewed a typed key,
/// whose state would then be needed.
pub fn releaser(cx: &ShardContext, candidate: &RemovalCandidate) -> Option<NodeId> {
    let overdue_ms =
        expired_by(cx.now.wall_ms).saturating_sub(2 * cx.view.settings().tombstone_horizon_ms);
    let is_overdue = matches!(candidate.removable, Removable::Expiring(at_ms) if at_ms <= overdue_ms)
        && !candidate.key.is_receipt()
        && cx
            .view
            .properties(&candidate.key)
            .is_some_and(|bucket| !bucket.has_one_state());
    let list = is_overdue.then(|| owners(cx, candidate))??;
    cx.first_fit(&list.primaries).cloned()
}

fn owners(cx: &ShardContext, candidate: &RemovalCandidate) -> Option<Arc<PreferenceList>> {
    let n = cx.view.n_of(&candidate.key)?;
    Some(cx.view.preference_list(candidate.partition, n))
}
