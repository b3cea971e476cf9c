//! Collects tombstones and expired values: executes the steps of `repair::tombstone_gc`, and answers other nodes' (law 9).
//!
//! Not in the paper. The first owner of a partition asks all nodes to attest a key twice, one horizon apart, and then tells the
//! owners to remove it.
//!
//! Invariant: a node does not attest a key of which it has a hint, an open put or a different record. It attests nothing while
//! the owners change, or while a member is given up without a majority.

use super::turn::TurnOutcome;
use crate::machine::context::ShardContext;
use crate::machine::message::Message;
use crate::machine::requests::ClientRequests;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::repair::admission::WorkKind;
use crate::repair::inquiry::{TreeAnswer, TreeQuery};
use crate::repair::settings::RepairSettings;
use crate::repair::tombstone_gc::{ReapBatch, Reaper, Reaping};
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;

/// These queries are about a whole partition, whatever the N of its buckets.
const ANY_N: Replicas = Replicas::spread(1);

/// The collection in the partitions of which this node is the first owner.
#[derive(Debug)]
pub struct TombstoneGc {
    reaper: Reaper,
}

impl TombstoneGc {
    pub fn new(seed: u64) -> Self {
        Self {
            reaper: Reaper::new(seed),
        }
    }

    pub fn on_settings(&mut self, settings: &RepairSettings, now: Millis) {
        self.reaper.set(
            now,
            settings.reap_interval_ms,
            settings.tombstone_horizon_ms,
        );
    }

    pub fn status(&self) -> Reaping {
        self.reaper.status()
    }

    pub fn next_scan(&self) -> Option<Millis> {
        self.reaper.next_walk_at()
    }

    pub fn next_deadline(&self, now: Millis) -> Option<Millis> {
        self.reaper.wakes_at(now).filter(|at| *at > now)
    }

    pub fn start_scan(&mut self, cx: &ShardContext) {
        let placement = cx.view.placement();
        let is_stable = is_stable(placement);
        let own = cx.view.partitions().filter(|partition| {
            let mut kinds = cx.view.for_transfers().counts.iter().chain([&ANY_N]);
            is_stable && kinds.any(|n| is_first_owner(cx, *partition, *n))
        });
        self.reaper.begin(cx.now.monotonic, own);
    }

    /// Starts the second round of the batches whose horizon has passed, and scans one slice.
    pub fn turn(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let (now, change) = (cx.now.monotonic, cx.view.placement().change());
        cx.store.attestations().set_change(change);
        self.reaper.set_change(change);
        self.reaper.on_time(now);
        while let Some(batch) = self.reaper.rested(now) {
            self.request_attestations(cx, batch, self.reaper.horizon_ms());
        }
        if self.reaper.is_due(now) {
            self.start_scan(cx);
        }
        self.scan(cx)
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.reaper.has_asked(id)
    }

    pub fn on_answer(
        &mut self,
        cx: &mut ShardContext,
        from: &NodeId,
        id: RequestId,
        answer: &TreeAnswer,
    ) {
        let granted = match answer {
            TreeAnswer::Granted(granted) => Some(granted.as_slice()),
            _ => None,
        };
        let now = cx.now.monotonic;
        if let Some(batch) = self.reaper.on_answer(now, id, from, granted) {
            let n = batch
                .keys
                .iter()
                .filter_map(|(key, _)| cx.view.n_of(key))
                .reduce(Replicas::union);
            let owners = cx
                .view
                .placement()
                .primaries(batch.partition, n.unwrap_or_default());
            let keys = batch.keys.clone();
            let id = broadcast(cx, &owners, batch.partition, TreeQuery::Reap { keys });
            self.reaper.remove(now, id, batch, &owners);
        }
    }

    fn scan(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let Some((partition, from)) = self.reaper.place() else {
            return TurnOutcome::Idle;
        };
        if !cx.permit(WorkKind::Removal) {
            return TurnOutcome::Throttled;
        }
        // A slice that cannot be read is left to the next scan.
        let survey = cx
            .store
            .survey(partition, from, cx.now.wall_ms)
            .unwrap_or_default();
        self.reaper.on_looked(survey.next);
        // Two batches, so that a wrong clock holds up expired values only.
        let found = [(survey.found, 0), (survey.expired, survey.expired_at_ms)];
        let found = found.map(|(mut keys, expired_at_ms)| {
            keys.retain(|(key, _)| {
                !self.reaper.is_pending(key)
                    && cx
                        .view
                        .n_of(key)
                        .is_some_and(|n| is_first_owner(cx, partition, n))
            });
            ReapBatch {
                partition,
                expired_at_ms,
                keys,
            }
        });
        for batch in self.reaper.gather(found) {
            let placement = cx.view.placement();
            if !is_stable(placement) || placement.nodes().iter().any(|node| cx.peers.is_down(node))
            {
                self.reaper.refuse(batch.keys.len());
            } else {
                self.request_attestations(cx, batch, 0);
            }
        }
        TurnOutcome::Progressed
    }

    /// Asks all nodes whether they have attested these keys for `standing_ms`, which is 0 in the first round.
    fn request_attestations(&mut self, cx: &mut ShardContext, batch: ReapBatch, standing_ms: u64) {
        let nodes = cx.view.placement().nodes().to_vec();
        let query = TreeQuery::Attest {
            change: cx.view.placement().change(),
            standing_ms,
            expired_at_ms: batch.expired_at_ms,
            keys: batch.keys.clone(),
        };
        let id = broadcast(cx, &nodes, batch.partition, query);
        match standing_ms {
            0 => self.reaper.ask(cx.now.monotonic, id, batch, &nodes),
            _ => self.reaper.again(cx.now.monotonic, id, batch, &nodes),
        }
    }
}

/// Whether this node has completed the same ring change as the node that asks. Discards attestations of other changes.
pub fn agrees_on(cx: &mut ShardContext, change: ChangeId) -> bool {
    let placement = cx.view.placement();
    cx.store.attestations().set_change(placement.change());
    change == placement.change() && is_stable(placement)
}

/// Attests keys with their fingerprints. Returns for each whether its attestation has stood for `standing_ms`.
pub fn attest(
    cx: &mut ShardContext,
    requests: &ClientRequests,
    partition: PartitionId,
    standing_ms: u64,
    keys: &[(Key, u128)],
) -> Vec<bool> {
    let being_put = requests.keys_being_put();
    let granted = keys.iter().map(|(key, fingerprint)| {
        let is_eligible = cx.view.partition_of(key) == partition && !being_put.contains(key);
        let Some(n) = cx.view.n_of(key).filter(|_| is_eligible) else {
            cx.store.attestations().strike(key);
            return false;
        };
        let is_primary = cx.view.is_primary(partition, n);
        let age_ms = cx
            .store
            .attest(partition, (key, *fingerprint), is_primary, cx.now);
        let is_granted = age_ms.is_some_and(|age_ms| age_ms >= standing_ms);
        if is_granted && standing_ms > 0 {
            cx.store.attestations().on_confirmed(key);
        }
        is_granted
    });
    granted.collect()
}

/// Removes what was attested. Returns for each key whether that is done; a node that is no primary has nothing to remove.
pub fn reap(cx: &mut ShardContext, partition: PartitionId, keys: &[(Key, u128)]) -> Vec<bool> {
    let done = keys.iter().map(|(key, fingerprint)| {
        !cx.view
            .is_primary(partition, cx.view.n_of(key).unwrap_or_default())
            || cx
                .store
                .reap(partition, key, *fingerprint, cx.now)
                .unwrap_or(false)
    });
    done.collect()
}

fn is_first_owner(cx: &ShardContext, partition: PartitionId, n: Replicas) -> bool {
    cx.view.placement().primaries(partition, n).first() == Some(cx.view.me())
}

fn is_stable(placement: &Placement) -> bool {
    placement.may_reap() && placement.is_complete()
}

fn broadcast(
    cx: &mut ShardContext,
    nodes: &[NodeId],
    partition: PartitionId,
    query: TreeQuery,
) -> RequestId {
    let request_id = cx.in_flight.next_id();
    let message = Message::Repair {
        request_id,
        partition,
        n: ANY_N,
        ask: Box::new(query),
    };
    for node in nodes {
        cx.activity.proof_requests += u64::from(node != cx.view.me());
        cx.outbox.send(node.clone(), message.clone());
    }
    request_id
}
