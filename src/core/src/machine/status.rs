//! What a shard reports of its work and its peers, for metrics and operators. Reads no record.

use super::activity::Activity;
use super::context::ShardContext;
use super::router::Machine;
use crate::health::Health;
use crate::names::{BucketName, Millis, NodeId};
use crate::repair::convergence::Converged;
use crate::repair::hints::HintBacklog;
use crate::repair::schedule::AntiEntropy;
use crate::repair::tombstone_gc::Reaping;
use crate::repair::transfer::Transfer;
use crate::repair::zone_lag::ZoneLag;
use crate::replica::storage::Storage;
use crate::replica::usage::UsageTable;
use std::collections::BTreeMap;

impl<S: Storage> Machine<S> {
    /// The shard's counters.
    pub fn activity(&self) -> Activity {
        let (handoff, merges) = (&self.router.background.handoff, self.converged());
        let hints = self.cx.store.hint_index().total();
        let dead = self.cx.dead_keys.total();
        Activity {
            dead_keys: dead.keys,
            dead_key_age_ms: dead
                .oldest_ms
                .map_or(0, |oldest_ms| self.cx.now.wall_ms.saturating_sub(oldest_ms)),
            hint_age_ms: self
                .hints()
                .iter()
                .map(|hints| hints.waiting_ms)
                .max()
                .unwrap_or(0),
            clearing_age_ms: self.router.background.buckets.age_ms(self.cx.now.monotonic),
            copies: self.cx.store.counters(),
            anti_entropy_repairs: self.anti_entropy().keys_repaired,
            keys_transferred: handoff.transfers().keys_moved(),
            strays_handed_over: handoff.misplaced_handed_over(),
            background_rate: self.cx.rate.rate(),
            conflicts_open: merges.open,
            background_merges: merges.merged,
            background_merges_failed: merges.failed,
            reaps_refused: self.reaping().refused,
            attestations: self.cx.store.attestations_given(),
            hints_pending: hints.count as u64,
            hint_bytes: hints.bytes as u64,
            cached_bytes: self.cx.store.disk().cached_bytes() as u64,
            journal_bytes: self
                .cx
                .store
                .journals()
                .iter()
                .map(|(.., journal)| journal.bytes())
                .sum(),
            journals_unreadable: self.cx.store.journals().unreadable_partitions() as u64,
            disk_waiting: self.disk_waiting() as u64,
            blocking_reads: self.blocking_reads(),
            ..self.cx.activity
        }
    }

    /// The number of requests and hint deliveries in flight.
    pub fn in_flight(&self) -> usize {
        self.cx.in_flight.count() + self.cx.disk_queue.written_keys().count()
    }

    /// The number of running exchanges.
    pub fn exchanges(&self) -> usize {
        self.router.background.exchanges.count()
    }

    /// The status of anti-entropy.
    pub fn anti_entropy(&self) -> AntiEntropy {
        self.router.background.rounds.status()
    }

    /// The partitions that this shard has to move to or from other owners.
    pub fn transfers(&self) -> Vec<Transfer> {
        self.router.background.handoff.transfers().status()
    }

    /// The stored hints, by the node that they are for.
    pub fn hints(&self) -> Vec<HintBacklog> {
        self.router.background.hints.backlog(&self.cx)
    }

    /// How far each zone is behind this shard.
    pub fn zone_lags(&self, now: Millis) -> Vec<ZoneLag> {
        let placement = self.cx.view.placement();
        let backlogs = self.hints();
        let idle_ms = now.since(self.cx.now.monotonic);
        let lag = |zone: &str| {
            let hints = backlogs
                .iter()
                .filter(|hints| placement.zone_of(&hints.home) == zone);
            let mut relays = self.router.requests.unconfirmed_relays();
            let oldest = relays.find(|(home, _)| placement.zone_of(home) == zone);
            let starts = oldest
                .map(|(_, since)| since)
                .into_iter()
                .chain(self.cx.zone_gaps.since(zone))
                .chain(self.router.background.refills.zone_since(zone));
            let waits = hints.clone().map(|hints| hints.waiting_ms + idle_ms);
            ZoneLag {
                zone: zone.to_owned(),
                lag_ms: starts
                    .map(|since| now.since(since))
                    .chain(waits)
                    .max()
                    .unwrap_or(0),
                hints: hints.map(|hints| hints.count as u64).sum(),
            }
        };
        placement.zones().into_iter().map(lag).collect()
    }

    /// The status of tombstone collection.
    pub fn reaping(&self) -> Reaping {
        self.router.background.tombstones.status()
    }

    /// The status of background merges.
    pub fn converged(&self) -> Converged {
        self.router.background.merges.conflicts().status()
    }

    /// The number of keys in conflict, by bucket.
    pub fn conflicts(&self) -> BTreeMap<BucketName, u64> {
        self.router.background.merges.conflicts().by_bucket()
    }

    /// What this shard's own copies hold of each bucket.
    pub fn usage(&self) -> UsageTable {
        let partitions = self.cx.view.partitions().count();
        self.cx.store.usage().estimate(partitions)
    }

    /// The peers that this shard considers down, with the milliseconds for which each has been silent.
    pub fn opinions(&self) -> Vec<(NodeId, u64)> {
        self.cx.peers.detector.opinions(self.cx.now.monotonic)
    }

    /// What is wrong with this shard.
    pub fn health(&self) -> Health {
        ShardContext::health(&self.cx)
    }

    /// What this shard has lately heard or inferred of its peers.
    pub fn ailing_peers(&self) -> Vec<(NodeId, Health)> {
        let ailing = self.cx.peers.reports.ailing(self.cx.now.monotonic);
        ailing
            .map(|(peer, health)| (peer.clone(), health))
            .collect()
    }

    /// The peers that this shard suspects, or considers down.
    pub fn doubted(&self) -> Vec<NodeId> {
        self.cx.peers.detector.doubted()
    }
}
