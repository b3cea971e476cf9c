//! What a shard knows of its own disk: whether it is sick, and whether it may have missed writes (invariants 17, 19).
//!
//! Invariant: an ailment begins with its first sign, and ends only after a time without one, so it does not flap.

use crate::health::{Ailment, Health};
use crate::limits::disk::{
    BEHIND_MS, FULL_REMEMBERED_MS, HEALTH_TOLD_MS, RECOVERED_AFTER_MS, SICK_AFTER_MS,
};
use crate::names::{Millis, NodeId, RequestId};
use crate::replica::disk_space::{DiskReport, DiskSpace};
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Vitals {
    pub disk: DiskReport,
    /// When each ailment ends, unless there is another sign of it.
    ailments: BTreeMap<Ailment, Millis>,
    behind_until: Millis,
    /// The partitions that were copied from an owner without room, and until when its hints may still come.
    inherited: BTreeSet<PartitionId>,
    inherited_until: Millis,
    /// The shard of each peer that was told of an ailment, by its incarnation: its request, and when.
    told: BTreeMap<u64, (NodeId, RequestId, Millis)>,
}

impl Vitals {
    /// Begins a step. `room` is what the disk has allowed since the last one.
    pub fn on_time(&mut self, room: DiskSpace, now: Millis) {
        if self.refuses_writes(room) {
            self.behind_until = now.after(BEHIND_MS);
        }
        if now >= self.inherited_until {
            self.inherited.clear();
        }
        self.ailments.retain(|_, until| *until > now);
    }

    pub fn on_sign(&mut self, ailment: Ailment, now: Millis) {
        self.ailments.insert(ailment, now.after(RECOVERED_AFTER_MS));
    }

    /// An idle disk keeps reporting its last sync, which is no new sign.
    pub fn on_report(&mut self, report: DiskReport, now: Millis) {
        if report.sync_ms >= SICK_AFTER_MS && report.sync_ms != self.disk.sync_ms {
            self.on_sign(Ailment::SlowSyncs, now);
        }
        self.disk = report;
    }

    /// A hint has arrived. A shard that is catching up has to expect more.
    pub fn on_hint(&mut self, now: Millis) {
        self.on_hints_held_up(now);
        if now < self.behind_until {
            self.behind_until = now.after(BEHIND_MS);
        }
    }

    pub fn inherit_gaps(&mut self, partition: PartitionId, now: Millis) {
        self.inherited.insert(partition);
        self.on_hints_held_up(now);
    }

    /// The hints that would fill inherited gaps cannot all have arrived.
    pub fn on_hints_held_up(&mut self, now: Millis) {
        self.inherited_until = now.after(BEHIND_MS);
    }

    pub fn has_inherited_gaps(&self, partition: PartitionId) -> bool {
        self.inherited.contains(&partition)
    }

    pub fn health(&self, room: DiskSpace) -> Health {
        Health::from_iter(self.ailments.keys().copied()).and(room.into())
    }

    /// Whether fallbacks may hold acknowledged writes that this shard could not take.
    pub fn is_behind(&self, room: DiskSpace, now: Millis) -> bool {
        self.refuses_writes(room) || now < self.behind_until
    }

    /// Whether the shard that sent a request is due to hear of an ailment. It then counts as told.
    pub fn tells(&mut self, peer: &NodeId, request_id: RequestId, now: Millis) -> bool {
        match self.told.get(&request_id.life) {
            Some((.., at)) if now.since(*at) < HEALTH_TOLD_MS => return false,
            Some(_) => {}
            None => self
                .told
                .retain(|_, (.., at)| now.since(*at) < RECOVERED_AFTER_MS),
        }
        self.told
            .insert(request_id.life, (peer.clone(), request_id, now));
        true
    }

    /// The shards that have to hear of a change of health.
    pub fn told(&self, now: Millis) -> impl Iterator<Item = (NodeId, RequestId)> {
        let lately = self
            .told
            .values()
            .filter(move |(.., at)| now.since(*at) < FULL_REMEMBERED_MS);
        lately.map(|(peer, request_id, _)| (peer.clone(), *request_id))
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        self.ailments.values().min().copied()
    }

    fn refuses_writes(&self, room: DiskSpace) -> bool {
        room != DiskSpace::Ok || self.ailments.contains_key(&Ailment::FailingReads)
    }
}
