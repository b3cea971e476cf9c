//! What a shard has heard or inferred of the ailments of its peers (invariant 19).
//!
//! A sick peer says so when it is asked anything, and is then probed for as long as it keeps saying so.
//!
//! Invariant: every report expires, so no peer is given up for good.

use crate::health::{Ability, Ailment, Health};
use crate::limits::disk::{
    FULL_REMEMBERED_MS, HEALTH_PROBE_MS, NO_PROGRESS_MS, RECOVERED_AFTER_MS, UNPROBED_REMEMBERED_MS,
};
use crate::names::{Millis, NodeId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct HealthReports {
    /// When each ailment of a peer is forgotten.
    ailments: BTreeMap<NodeId, BTreeMap<Ailment, Millis>>,
    probes: BTreeMap<NodeId, Millis>,
    /// The first and the latest of a run of failed exchanges.
    failing: BTreeMap<NodeId, (Millis, Millis)>,
}

impl HealthReports {
    /// All shards of a peer have the same room. Other ailments may be those of another shard, so they only expire.
    pub fn on_pong(&mut self, peer: &NodeId, health: Health, now: Millis) {
        if let Some(known) = self.ailments.get_mut(peer) {
            known.retain(|ailment, _| !Health::from(*ailment).lacks_room());
        }
        self.on_told(peer, health, now);
    }

    pub fn on_told(&mut self, peer: &NodeId, health: Health, now: Millis) {
        for ailment in health.ailments() {
            let remembered_ms = match ailment {
                Ailment::NearlyFull | Ailment::Full => FULL_REMEMBERED_MS,
                Ailment::FailingReads | Ailment::SlowSyncs | Ailment::Damaged => RECOVERED_AFTER_MS,
                Ailment::NoProgress | Ailment::Crowded => UNPROBED_REMEMBERED_MS,
            };
            let known = self.ailments.entry(peer.clone()).or_default();
            known.insert(ailment, now.after(remembered_ms));
        }
        if !health.can(Ability::Store) {
            self.probes.insert(peer.clone(), now.after(HEALTH_PROBE_MS));
        }
    }

    /// An exchange for a refill or a move has ended. A peer that is known to be slow gets no second chance.
    pub fn on_exchange(&mut self, peer: &NodeId, has_progressed: bool, now: Millis) {
        let run = self.failing.remove(peer);
        if has_progressed {
            if let Some(known) = self.ailments.get_mut(peer) {
                known.remove(&Ailment::NoProgress);
            }
            return;
        }
        let since = run
            .filter(|(_, latest)| now.since(*latest) < UNPROBED_REMEMBERED_MS)
            .map_or(now, |(since, _)| since);
        self.failing.insert(peer.clone(), (since, now));
        if now.since(since) >= NO_PROGRESS_MS || self.of(peer, now).is_slow() {
            self.on_told(peer, Ailment::NoProgress.into(), now);
        }
    }

    pub fn of(&self, peer: &NodeId, now: Millis) -> Health {
        let known = self.ailments.get(peer).into_iter().flatten();
        known
            .filter_map(|(ailment, until)| (*until > now).then_some(*ailment))
            .collect()
    }

    pub fn ailing(&self, now: Millis) -> impl Iterator<Item = (&NodeId, Health)> {
        let peers = self.ailments.keys();
        peers
            .map(move |peer| (peer, self.of(peer, now)))
            .filter(|(_, health)| !health.is_sound())
    }

    pub fn retain(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.ailments.retain(|peer, _| is_known(peer));
        self.probes.retain(|peer, _| is_known(peer));
        self.failing.retain(|peer, _| is_known(peer));
    }

    /// When `on_time` has something to do.
    pub fn next_at(&self) -> Option<Millis> {
        let ends = self.ailments.values().flat_map(BTreeMap::values);
        ends.chain(self.probes.values()).min().copied()
    }

    /// Returns the peers to probe now.
    pub fn on_time(&mut self, now: Millis) -> Vec<NodeId> {
        self.ailments.retain(|_, known| {
            known.retain(|_, until| *until > now);
            !known.is_empty()
        });
        let due = self.probes.extract_if(.., |_, at| *at <= now);
        due.map(|(peer, _)| peer).collect()
    }
}
